package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// everydaySteps are what single programs do all day long. amount scales how much each does.
func everydaySteps(prefix string, amount int) []step {
	line := []byte(strings.Repeat("a line of a log ", 6) + "\n")
	steps := []step{
		{name: prefix + "writes of 512 bytes", unit: "writes/s", run: pieces("pieces", 0, block[:512], 20*amount)},
		{name: prefix + "lines appended", unit: "lines/s", run: pieces("log", os.O_APPEND, line, 10*amount)},
		{name: prefix + "two logs at once", unit: "lines/s", run: twoLogs(line, 5*amount)},
		{name: prefix + "file replaced", unit: "files/s", run: times(amount, replaceFile)},
		{name: prefix + "one program creates", unit: "files/s", run: times(2*amount, createAlone)},
		{name: prefix + "sqlite commits", unit: "commits/s", run: times(3*amount/10, commits)},
	}
	for i := range steps {
		steps[i].writes = true
	}
	return steps
}

// times returns the run of a step that repeats its work n times.
func times(n int, do func(dir string, n int) error) func(string) (float64, error) {
	return func(dir string) (float64, error) { return float64(n), do(dir, n) }
}

// below has steps run in a directory of their own, where they do not meet the files of others.
func below(name string, steps []step) []step {
	for i, s := range steps {
		steps[i].run = func(root string) (float64, error) {
			dir := filepath.Join(root, name)
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return 0, err
			}
			return s.run(dir)
		}
	}
	return steps
}

// pieces writes a file in n small writes. flags are added to those with which it is opened.
func pieces(name string, flags int, piece []byte, n int) func(string) (float64, error) {
	return func(dir string) (float64, error) {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_WRONLY|flags, 0o644)
		if err != nil {
			return 0, err
		}
		for range n {
			if _, err := f.Write(piece); err != nil {
				f.Close()
				return 0, err
			}
		}
		return float64(n), f.Close()
	}
}

// twoLogs has two threads append n lines each, to a file of their own.
func twoLogs(line []byte, n int) func(string) (float64, error) {
	return func(dir string) (float64, error) {
		var wg sync.WaitGroup
		var errs [2]error
		for i := range errs {
			wg.Go(func() { _, errs[i] = pieces(fmt.Sprint("log", i), os.O_APPEND, line, n)(dir) })
		}
		wg.Wait()
		return float64(len(errs) * n), errors.Join(errs[:]...)
	}
}

// replaceFile does what editors and programs with a configuration do: the new file takes the old one's place.
func replaceFile(dir string, n int) error {
	file := filepath.Join(dir, "settings")
	for i := range n {
		if err := os.WriteFile(file+".new", settings(i), 0o644); err != nil {
			return err
		}
		if err := os.Rename(file+".new", file); err != nil {
			return err
		}
	}
	return nil
}

// settings is the content of the file after replacement i: 4 KiB.
func settings(i int) []byte { return append(fmt.Appendf(nil, "%7d\n", i), block[8:]...) }

func createAlone(dir string, n int) error {
	if err := os.Mkdir(filepath.Join(dir, "alone"), 0o755); err != nil {
		return err
	}
	for i := range n {
		if err := os.WriteFile(fmt.Sprintf("%s/alone/f%d", dir, i), block, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func commits(dir string, n int) error {
	return shell(dir, fmt.Sprintf(`{ echo 'create table t(a integer primary key, b text);'
for i in $(seq %d); do echo "insert into t(b) values('$i');"; done; } | sqlite3 db`, n))
}

// takeTurns has two clients create files in one directory, each of which the other one reads at once.
func takeTurns(dirs []string) (float64, error) {
	const n = 500
	dir, second := dirs[0], dirs[1]
	if err := os.Mkdir(filepath.Join(dir, "turns"), 0o755); err != nil {
		return 0, err
	}
	for i := range n {
		maker, reader := dir, second
		if i%2 == 1 {
			maker, reader = second, dir
		}
		name := fmt.Sprintf("turns/f%d", i)
		if err := os.WriteFile(filepath.Join(maker, name), block, 0o644); err != nil {
			return 0, err
		}
		text, err := os.ReadFile(filepath.Join(reader, name))
		if err != nil {
			return 0, err
		}
		if !bytes.Equal(text, block) {
			return 0, fmt.Errorf("%s has %d bytes for the other client, want %d", name, len(text), len(block))
		}
	}
	return n, nil
}
