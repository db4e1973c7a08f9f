package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// These are the workloads of the comparison. The result of each is checked, by its check or as it runs.

// originals is a local directory with what the workloads write.
type originals string

// A tree is the path of a local directory that workloads copy.
type tree string

func (o originals) sources() tree    { return tree(o + "/sources") }
func (o originals) repository() tree { return tree(o + "/repository") } // the sources, committed
func (o originals) project() tree    { return tree(o + "/project") }    // more sources, for git to commit
func (o originals) large() string    { return string(o) + "/large" }
func (o originals) image() string    { return string(o) + "/image" } // larger still

// The commands that put the current directory under git.
const (
	gitInit   = "git init -q --template="
	gitCommit = "git add -A; git -c user.name=b -c user.email=b@b commit -qm x"
)

// write creates the originals. The large files are random, because some systems do not store zeros.
func (o originals) write(scale float64) error {
	image := make([]byte, scaled(imageMiB, scale)<<20)
	rand.Read(image)
	return cmp.Or(
		writeTree(string(o.sources()), scaled(sourceFiles, scale), sourcePerDir),
		writeTree(string(o.project()), scaled(projectFiles, scale), sourcePerDir),
		script("cp -r %s %s; cd %[2]s; %s; %s", o.sources(), o.repository(), gitInit, gitCommit)(string(o)),
		os.WriteFile(o.large(), image[:scaled(largeMiB, scale)<<20], 0o644), os.WriteFile(o.image(), image, 0o644))
}

// script returns the action that runs a shell command.
func script(format string, args ...any) action {
	return func(dir string) error { return shell(dir, "set -o pipefail; "+fmt.Sprintf(format, args...)) }
}

// counted returns the run of a step that does so much.
func counted(amount int, do action) func(string) (float64, error) {
	return func(dir string) (float64, error) { return float64(amount), do(dir) }
}

// repeat calls do with 0, 1 and so on, until period has passed or limit calls are made. It calls it at least once, and
// returns how often.
func repeat(period time.Duration, limit int, do func(i int) error) (n int, err error) {
	for end := time.Now().Add(period); err == nil && (n == 0 || n < limit && time.Now().Before(end)); n++ {
		err = do(n)
	}
	return n, err
}

// manyTimes is a limit that repeat does not reach.
const manyTimes = 9999

// treeName names the copies of the tree in a directory, so that they sort by i.
func treeName(i int) string { return fmt.Sprintf("tree%04d", i) }

func (t tree) put(i int) action  { return script("cp -r %s %s", t, treeName(i)) }
func (t tree) diff(i int) action { return script("diff -rq %s %s >&2", t, treeName(i)) }

// count returns how many files and directories the tree has, with its root.
func (t tree) count() (files, dirs int, err error) {
	err = filepath.WalkDir(string(t), func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			dirs++
		} else {
			files++
		}
		return err
	})
	return files, dirs, err
}

// fill copies the tree into dir for a period, and returns how often.
func (t tree) fill(dir string, period time.Duration) (int, error) {
	return repeat(period, manyTimes, func(i int) error { return t.put(i)(dir) })
}

// checkCopies checks that a directory holds the first n copies of the tree, and nothing else.
func (t tree) checkCopies(dir string, n int) error {
	var names []string
	for i := range n {
		if err := t.diff(i)(dir); err != nil {
			return err
		}
		names = append(names, treeName(i))
	}
	return holdsOnly(dir, names...)
}

// holdsOnly checks that a directory has these names, which are sorted, and no others.
func holdsOnly(dir string, want ...string) error {
	entries, err := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if err == nil && !slices.Equal(names, want) {
		return fmt.Errorf("the directory holds %q, want %q", names, want)
	}
	return err
}

func copyTrees(t tree, files int, period time.Duration) step {
	held := map[string]int{} // how many copies each directory should hold
	return step{name: "cp -r", unit: "files/s", writes: true,
		run: func(dir string) (_ float64, err error) {
			held[dir], err = t.fill(dir, period)
			return float64(held[dir] * files), err
		},
		check: func(dir string) error { return t.checkCopies(dir, held[dir]) }}
}

// readTrees reads each copy at most once, so that none comes from the client's cache.
func readTrees(t tree, files int, period time.Duration) step {
	held := map[string]int{} // how many copies each directory holds
	return step{name: "diff -r", unit: "files/s",
		prepare: func(dir string) (err error) {
			held[dir], err = t.fill(dir, period)
			return err
		},
		run: func(dir string) (float64, error) {
			n, err := repeat(period, held[dir], func(i int) error { return t.diff(i)(dir) })
			return float64(n * files), err
		}}
}

func removeTrees(t tree, period time.Duration) step {
	held := map[string]int{} // how many copies each directory should hold
	var files int
	return step{name: "rm -rf", unit: "files/s", writes: true,
		prepare: func(dir string) (err error) {
			if files, _, err = t.count(); err == nil {
				held[dir], err = t.fill(dir, period)
			}
			return err
		},
		run: func(dir string) (float64, error) {
			n, err := repeat(period, held[dir], func(int) error {
				held[dir]--
				return shell(dir, "rm -rf "+treeName(held[dir]))
			})
			return float64(n * files), err
		},
		check: func(dir string) error { return t.checkCopies(dir, held[dir]) }}
}

func commitTree(t tree, files int) step {
	return step{name: "git add, commit", unit: "files/s", writes: true,
		prepare: script("cp -r %s tree; cd tree; %s", t, gitInit),
		run:     counted(files, script("cd tree; %s", gitCommit)),
		check: script(`out=$(mktemp -d %s.XXXXXX); git -C tree archive HEAD | tar -xC $out
diff -rq %[1]s $out >&2; rm -r $out`, t)}
}

// repeatDu runs du again and again. The period should be longer than the second for which kernels cache attributes.
func repeatDu(t tree, period time.Duration) step {
	var files, dirs int
	du := func(dir string) error { // without a shell, whose start would be much of a fast system's time
		out, err := exec.Command("du", "-s", "--inodes", filepath.Join(dir, treeName(0))).CombinedOutput()
		if err != nil || !bytes.HasPrefix(out, fmt.Appendf(nil, "%d\t", files+dirs)) {
			return errors.Join(fmt.Errorf("du should count %d inodes, but says %q", files+dirs, out), err)
		}
		return nil
	}
	return step{name: "du again", unit: "files/s", warm: du,
		prepare: func(dir string) (err error) {
			files, dirs, err = t.count()
			return cmp.Or(err, t.put(0)(dir))
		},
		run: func(dir string) (float64, error) {
			n, err := repeat(period, manyTimes, func(int) error { return du(dir) })
			return float64(n * files), err
		}}
}

func writeAndRename(n int) step {
	return step{name: "write and rename", unit: "files/s", writes: true, run: times(n, replaceFile),
		check: func(dir string) error {
			text, err := os.ReadFile(filepath.Join(dir, "settings"))
			if err == nil && !slices.Equal(text, settings(n-1)) {
				return errors.New("the file is not the last one that was written")
			}
			return cmp.Or(err, holdsOnly(dir, "settings"))
		}}
}

func sqliteCommits(n int) step {
	return step{name: "sqlite", unit: "commits/s", writes: true, run: times(n, commits),
		check: script(`test "$(sqlite3 db 'pragma integrity_check; select sum(b) from t' | xargs)" = 'ok %d'`,
			n*(n+1)/2)}
}

// writeLarge is warmed up by a short write, because servers that pass data on may connect to each other only then.
func (o originals) writeLarge(mib int) step {
	return step{name: "large write and fsync", unit: "MiB/s", stores: int64(mib) << 20,
		warm:  script("dd if=%s of=first bs=1M count=2 conv=fsync status=none", o.large()),
		run:   counted(mib, script("dd if=%s of=large bs=1M conv=fsync status=none", o.large())),
		check: script("cmp %s large >&2", o.large())}
}
