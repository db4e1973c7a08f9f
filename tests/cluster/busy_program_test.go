package cluster

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// A busyProgram makes, writes, renames and removes in a directory of its own, and checks what it reads there.
type busyProgram struct {
	dir       string
	exchanges bool // it uses RENAME_EXCHANGE, which distribution refuses for files on different subvolumes
	log       *os.File
}

// run does one round after the other until end is set, and returns the first error.
func (b *busyProgram) run(end *atomic.Bool) error {
	err := inTurn(
		func() error { return os.Mkdir(b.dir, 0o755) },
		func() error { return os.WriteFile(b.dir+"/a", []byte{0}, 0o644) },
		func() error { return os.WriteFile(b.dir+"/b", []byte{1}, 0o644) },
		func() (err error) {
			b.log, err = os.OpenFile(b.dir+"/log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
			return err
		})
	if err != nil {
		return err
	}
	defer b.log.Close()
	var lines []byte
	for n := 0; !end.Load(); n++ {
		line := fmt.Appendf(nil, "%08d\n", n)
		lines = append(lines, line...)
		err := inTurn(
			func() error { return b.changeNames(n) },
			func() error { return b.exchange(n + 1) },
			func() error { _, err := b.log.Write(line); return err },
			func() error { return lists(b.dir, "a", "b", "log") })
		if err != nil {
			return fmt.Errorf("round %d: %w", n, err)
		}
	}
	return holds(b.dir+"/log", lines)
}

// changeNames makes each kind of namespace operation once, and leaves none of them.
func (b *busyProgram) changeNames(n int) error {
	name, content := fmt.Sprint(b.dir, "/", n), bytes.Repeat([]byte{byte(n)}, 5000)
	return inTurn(
		func() error { return os.Mkdir(name+".d", 0o755) },
		func() error { return os.WriteFile(name, content, 0o644) },
		func() error { return unix.Rename(name, name+".new") },
		func() error { return holds(name+".new", content) },
		func() error { return os.WriteFile(name+".old", []byte("replaced"), 0o644) },
		func() error { return unix.Rename(name+".new", name+".old") },
		func() error { return os.Link(name+".old", name+".d/l") },
		func() error { return unix.Unlink(name + ".old") },
		func() error { return os.Symlink("l", name+".d/s") },
		func() error { return unix.Rename(name+".d", name+".e") },
		func() error { return holds(name+".e/s", content) },
		func() error { return lists(name+".e", "l", "s") },
		func() error { return unix.Unlink(name + ".e/l") },
		func() error { return unix.Unlink(name + ".e/s") },
		func() error { return unix.Rmdir(name + ".e") })
}

// exchange exchanges the files a and b for the nth time, and checks a.
func (b *busyProgram) exchange(n int) error {
	if !b.exchanges {
		return nil
	}
	if err := unix.Renameat2(unix.AT_FDCWD, b.dir+"/a", unix.AT_FDCWD, b.dir+"/b", unix.RENAME_EXCHANGE); err != nil {
		return err
	}
	return holds(b.dir+"/a", []byte{byte(n % 2)})
}

// inTurn does the steps until one fails.
func inTurn(steps ...func() error) error {
	for k, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %w", k, err)
		}
	}
	return nil
}

// holds returns an error unless the file has that content.
func holds(file string, want []byte) error {
	got, err := os.ReadFile(file)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("%s has %d bytes, %.20q; want %d, %.20q", file, len(got), got, len(want), want)
	}
	return err
}

// lists returns an error unless the directory lists just these names, which are sorted.
func lists(dir string, want ...string) error {
	entries, err := os.ReadDir(dir)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("%s lists %v, want %v", dir, got, want)
	}
	return err
}
