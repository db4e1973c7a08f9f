package main

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// These are the workloads of the comparison. The result of each is checked, by its check or as it runs.

// originals is a local directory with what the workloads write: a source tree and a large file.
type originals string

func (o originals) tree() string  { return string(o) + "/tree" }
func (o originals) large() string { return string(o) + "/large" }

// write creates them. The file is random, because some systems do not store zeros.
func (o originals) write(scale float64) error {
	large := make([]byte, scaled(largeMiB, scale)<<20)
	rand.Read(large)
	return cmp.Or(writeTree(o.tree(), scaled(sourceFiles, scale), sourcePerDir), os.WriteFile(o.large(), large, 0o644))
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

func (o originals) putTree(i int) action  { return script("cp -r %s %s", o.tree(), treeName(i)) }
func (o originals) diffTree(i int) action { return script("diff -rq %s %s >&2", o.tree(), treeName(i)) }

// holdsTrees checks that a directory holds the first n copies of the tree, and nothing else.
func (o originals) holdsTrees(dir string, n int) error {
	var names []string
	for i := range n {
		if err := o.diffTree(i)(dir); err != nil {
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

// putTrees copies the tree into dir for a period, and returns how often.
func (o originals) putTrees(dir string, period time.Duration) (int, error) {
	return repeat(period, manyTimes, func(i int) error { return o.putTree(i)(dir) })
}

func (o originals) copyTrees(files int, period time.Duration) step {
	trees := map[string]int{} // how many each directory should hold
	return step{name: "cp -r", unit: "files/s", writes: true,
		run: func(dir string) (_ float64, err error) {
			trees[dir], err = o.putTrees(dir, period)
			return float64(trees[dir] * files), err
		},
		check: func(dir string) error { return o.holdsTrees(dir, trees[dir]) }}
}

func (o originals) removeTrees(files int, period time.Duration) step {
	trees := map[string]int{} // how many each directory should hold
	return step{name: "rm -rf", unit: "files/s", writes: true,
		prepare: func(dir string) (err error) {
			trees[dir], err = o.putTrees(dir, period)
			return err
		},
		run: func(dir string) (float64, error) {
			n, err := repeat(period, trees[dir], func(int) error {
				trees[dir]--
				return shell(dir, "rm -rf "+treeName(trees[dir]))
			})
			return float64(n * files), err
		},
		check: func(dir string) error { return o.holdsTrees(dir, trees[dir]) }}
}

func (o originals) readTree(files int) step {
	return step{name: "diff -r", unit: "files/s", prepare: o.putTree(0), run: counted(files, o.diffTree(0))}
}

func (o originals) commitTree(files int) step {
	return step{name: "git add, commit", unit: "files/s", writes: true,
		prepare: script("cp -r %s tree; git init -q --template= tree", o.tree()),
		run:     counted(files, script("cd tree; git add -A; git -c user.name=b -c user.email=b@b commit -qm x")),
		check: script(`out=$(mktemp -d -p %s); git -C tree archive HEAD | tar -xC $out
diff -rq %s $out >&2; rm -r $out`, o, o.tree())}
}

// repeatDu runs du again and again. The period should be longer than the second for which kernels cache attributes.
func (o originals) repeatDu(files int, period time.Duration) step {
	du := script("du -s --inodes %s | grep -w ^%d", treeName(0), files+treeDirs(files, sourcePerDir))
	return step{name: "du again", unit: "files/s", prepare: o.putTree(0), warm: du,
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

func (o originals) writeLarge(mib int) step {
	return step{name: "large write and fsync", unit: "MiB/s", stores: int64(mib) << 20,
		run:   counted(mib, script("dd if=%s of=large bs=1M conv=fsync status=none", o.large())),
		check: script("cmp %s large >&2", o.large())}
}
