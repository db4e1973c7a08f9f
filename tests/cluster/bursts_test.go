package cluster

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
)

var (
	burstsTime    = flag.Duration("burststime", 8*time.Second, "how long the programs of TestBursts go on")
	burstsWorkers = flag.Int("burstsworkers", 8, "how many programs TestBursts has on each volume")
)

const (
	// kernelForgets is a little more than the time for which the kernel keeps names and attributes by default.
	kernelForgets = 1100 * time.Millisecond
	// hangsAfter is how long programs may go on beyond their time before they count as hanging.
	hangsAfter = time.Minute
)

// TestBursts has programs take turns on two mounts, each in a tree of its own that has a twin on a local filesystem.
//
// TestModel changes mounts at each call and never pauses: its two mounts rarely buffer changes, and no lease is swept.
// Here a program stays on one mount for bursts of calls, and pauses for about as long as an idle lease lasts.
func TestBursts(t *testing.T) {
	t.Parallel()
	for name, lay := range map[string]layout{"replicated": arbiter, "both": twoArbiters,
		"subtrees": together(twoArbiters)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, lay)
			takeTurns(c, *burstsWorkers, disturbance{}, func(*rand.Rand) { time.Sleep(*burstsTime) })
			c.checkClean()
		})
	}
}

// takeTurns has the programs work while meanwhile is called again and again, for burstsTime.
func takeTurns(c *cluster, programs int, d disturbance, meanwhile func(*rand.Rand)) {
	const quick = "attribute-timeout=0,entry-timeout=0"
	s := *seed
	if s == 0 {
		s = time.Now().UnixNano() % 1000000
	}
	usual, uncached := [2]*mounted{c.mount(""), c.mount("")}, [2]*mounted{c.mount(quick), c.mount(quick)}
	var takers []*turnTaker
	for i := range programs {
		if i%2 == 0 {
			takers = append(takers, newTurnTaker(c, s, i, usual, kernelForgets, d))
		} else {
			takers = append(takers, newTurnTaker(c, s, i, uncached, 0, d))
		}
	}
	runTurns(c, takers, func() {
		r := rand.New(rand.NewSource(s))
		for from := time.Now(); time.Since(from) < *burstsTime; {
			meanwhile(r)
		}
	})
	calls := 0
	for _, w := range takers {
		calls += w.calls
	}
	c.T.Logf("seed %d, %d calls", s, calls)
	fresh := c.mount("")
	for _, w := range takers {
		if how := brickdiff.Differences(treeOf(w.local.root), treeOf(fresh.path(w.name))); how != "" && !w.failed {
			w.fail("the local tree and that of a new mount: %s", how)
		}
	}
	if lost := c.Sh("grep -h 'did not reach the bricks' %s/log/m*.log || true", c.Dir); lost != "" {
		c.T.Errorf("changes were lost, although there always was a quorum:\n%s", lost)
	}
}

// runTurns runs the programs side by side until meanwhile ends. If one hangs, the mounts are killed: nothing else ends
// its call.
func runTurns(c *cluster, takers []*turnTaker, meanwhile func()) {
	var wg sync.WaitGroup
	var end atomic.Bool
	for _, w := range takers {
		wg.Go(func() { w.run(&end) })
	}
	defer func() { // also after Fatal
		end.Store(true)
		watchdog := time.AfterFunc(hangsAfter, func() {
			for _, w := range takers {
				if what := w.doing.Load(); what != nil {
					c.T.Errorf("%s hangs: %s", w.name, *what)
				}
			}
			for _, m := range c.mounts {
				m.kill()
			}
		})
		defer watchdog.Stop()
		wg.Wait()
	}()
	meanwhile()
}

// A turnTaker is one program of TestBursts.
type turnTaker struct {
	*gofsd.Fixture
	name        string
	rand        *rand.Rand
	local       *world
	mounts      [2]*world
	distributed bool // the volume has several replica sets
	disturbed   disturbance
	keeps       time.Duration // how long the mounts' kernel may tell old names and attributes

	on      int          // the mount whose turn it is
	left    [2]time.Time // when each mount's turn ended
	opener  [6]int       // the mount on which each of world.fds is open
	locked  [6]bool      // which of them may have a flock
	removed [6]bool      // which of them have no name
	last    string       // the path of the last call

	calls  int
	log    []string
	failed bool
	doing  atomic.Pointer[string] // the call under way; nil: none
}

func newTurnTaker(c *cluster, seed int64, i int, mounts [2]*mounted, keeps time.Duration, d disturbance) *turnTaker {
	name := fmt.Sprint("w", i)
	w := &turnTaker{Fixture: c.Fixture, name: name, rand: rand.New(rand.NewSource(seed*1000 + int64(i))), keeps: keeps,
		distributed: d.moves || c.layout.bricks > c.layout.set, disturbed: d,
		local:  newWorld(c.disks[0] + "/" + name),
		mounts: [2]*world{newWorld(mounts[0].path(name)), newWorld(mounts[1].path(name))}, last: "a"}
	c.Sh("mkdir %s %s", w.local.root, w.mounts[0].root)
	return w
}

// run makes bursts of calls, with pauses and changes of the mount between them.
func (w *turnTaker) run(end *atomic.Bool) {
	for !w.failed && !end.Load() {
		for n := 1 + w.rand.Intn(pick(w.rand, 3, 12, 60)); n > 0 && !w.failed; n-- {
			w.call(w.operation())
			w.closeRemoved()
		}
		switch k := w.rand.Intn(40); {
		case k < 7:
			time.Sleep(time.Duration(900+w.rand.Intn(300)) * time.Millisecond)
		case k < 8:
			time.Sleep(time.Duration(2000+w.rand.Intn(1000)) * time.Millisecond)
		case k < 16:
			time.Sleep(time.Duration(w.rand.Intn(120)) * time.Millisecond)
		}
		if w.rand.Intn(3) == 0 {
			w.changeMount()
		}
		if w.rand.Intn(4) == 0 && !w.failed {
			w.call(operation{"the tree", func(in *world) string { return lines(treeOf(in.root)) }})
		}
	}
	for slot := range w.opener {
		w.close(slot)
	}
}

// changeMount gives the turn to the other mount, unless its kernel may still tell what it learnt in its last one.
func (w *turnTaker) changeMount() {
	if time.Since(w.left[1-w.on]) >= w.keeps {
		w.left[w.on] = time.Now()
		w.on = 1 - w.on
	}
}

var fileLinks = regexp.MustCompile(` links \d+`)

// call makes a call on the mount and on the twin, and compares the results.
//
// Two results may differ for a moment, and the call is made again then. It has changed nothing in either case.
//
//   - ESTALE: the other mount has moved a directory, and the kernel cannot follow during any rename (__d_unalias).
//   - A file's link count is old while the other mount's unlink is on its way (docs/reference/durability.md).
func (w *turnTaker) call(op operation) {
	line := fmt.Sprintf("%s on mount %d: %s", time.Now().Format("04:05.000"), w.on, op.what)
	w.doing.Store(&line)
	defer w.doing.Store(nil)
	got := op.do(w.mounts[w.on])
	if strings.Contains(got, "ESTALE") {
		got = w.again(op, func(got string) bool { return !strings.Contains(got, "ESTALE") })
	}
	want := op.do(w.local)
	w.calls++
	w.log = append(w.log, fmt.Sprintf("%s = %.100q", line, want))
	if got != want && fileLinks.ReplaceAllString(got, "") == fileLinks.ReplaceAllString(want, "") {
		got = w.again(op, func(got string) bool { return got == want })
	}
	if got != want {
		w.fail("%s\nonly the mount says:\n%sonly the twin says:\n%s", line, otherLines(got, want),
			otherLines(want, got))
	}
}

// again repeats a call on the mount until its result is good, or for too long.
func (w *turnTaker) again(op operation, good func(got string) bool) (got string) {
	gofsd.Eventually(10*time.Second, func() error {
		if got = op.do(w.mounts[w.on]); !good(got) {
			return unix.EAGAIN
		}
		return nil
	})
	return got
}

func (w *turnTaker) fail(format string, args ...any) {
	w.failed = true
	w.T.Errorf("%s: %s\nits last calls:\n%s", w.name, fmt.Sprintf(format, args...),
		strings.Join(w.log[max(0, len(w.log)-12):], "\n"))
	w.Keep(w.name, strings.Join(w.log, "\n"))
}

// otherLines returns the lines of a that b lacks.
func otherLines(a, b string) (out string) {
	for l := range strings.SplitSeq(a, "\n") {
		if !strings.Contains("\n"+b+"\n", "\n"+l+"\n") {
			out += "\t" + l + "\n"
		}
	}
	return out
}

func lines(tree map[string]string) (out string) {
	for _, p := range slices.Sorted(maps.Keys(tree)) {
		out += p + ": " + tree[p] + "\n"
	}
	return out
}

// treeOf is snapshot with the root, and with the link counts of directories.
func treeOf(root string) map[string]string {
	tree := map[string]string{}
	filepath.WalkDir(root, func(p string, _ fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(root, p)
		if tree[rel] = inspect(p); err != nil {
			tree[rel] = "cannot be listed: " + errno(errors.Unwrap(err))
		}
		return nil
	})
	return tree
}

// inspect is describe with a file's content, a symbolic link's target, or a directory's link count.
func inspect(p string) string {
	var st unix.Stat_t
	if err := unix.Lstat(p, &st); err != nil {
		return errno(err)
	}
	s := describe(p)
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		b, err := os.ReadFile(p)
		s += fmt.Sprintf(" %.30s %s", sum(b), errno(errors.Unwrap(err)))
	case unix.S_IFLNK:
		to, err := os.Readlink(p)
		s += " -> " + to + " " + errno(errors.Unwrap(err))
	case unix.S_IFDIR:
		s += fmt.Sprint(" subdirectories ", int(st.Nlink)-2)
	}
	return s
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.Intn(len(of))] }

// paths returns the twin's directories, with its root, its regular files, and all its names.
func (w *turnTaker) paths() (dirs, files, all []string) {
	filepath.WalkDir(w.local.root, func(p string, d fs.DirEntry, _ error) error {
		rel, _ := filepath.Rel(w.local.root, p)
		if d.IsDir() {
			dirs = append(dirs, rel)
		} else if d.Type().IsRegular() {
			files = append(files, rel)
		}
		if rel != "." {
			all = append(all, rel)
		}
		return nil
	})
	return dirs, files, all
}

// choose returns one of the paths, often that of the last call: buffered changes then interact.
func (w *turnTaker) choose(of []string) string {
	if len(of) > 0 && (w.rand.Intn(5) < 3 || !slices.Contains(of, w.last)) {
		w.last = pick(w.rand, of...)
	}
	return w.last
}

// place returns a name that may be free, often beside or in the path of the last call.
func (w *turnTaker) place(dirs []string) string {
	dir := pick(w.rand, dirs...)
	if near := pick(w.rand, w.last, filepath.Dir(w.last)); w.rand.Intn(4) > 0 && slices.Contains(dirs, near) {
		dir = near
	}
	for strings.Count(dir, "/") > 1 { // without the kernel's caches, deep paths would take most of the time
		dir = filepath.Dir(dir)
	}
	w.last = filepath.Join(dir, pick(w.rand, "a", "b", "c", "d", "e", "f", "g"))
	return w.last
}

// operation makes the next call. Big trees lose names, so that a look at one stays quick.
func (w *turnTaker) operation() operation {
	dirs, files, all := w.paths()
	switch k := w.rand.Intn(100); {
	case k < 14 || len(all) > 14 && k < 32:
		p := w.choose(all)
		if slices.Contains(dirs, p) {
			return onPath("rmdir", p, unix.Rmdir)
		}
		return onPath("unlink", p, unix.Unlink)
	case k < 34:
		return w.making(w.place(dirs))
	case k < 50:
		return w.naming(w.choose(all), w.place(dirs))
	case k < 60:
		return w.opening(w.choose(files))
	case k < 72:
		return w.onOpenFile()
	case k < 88:
		return w.setting(w.choose(append(all, ".")))
	case k < 91:
		p := w.choose(dirs)
		return operation{"list " + p, func(in *world) string {
			list, err := os.ReadDir(in.path(p))
			return fmt.Sprint(list, " ", errno(errors.Unwrap(err)))
		}}
	}
	p := pick(w.rand, w.choose(all), filepath.Dir(w.last), w.place(dirs))
	return operation{"look at " + p, func(in *world) string { return inspect(in.path(p)) }}
}

func onPath(what, p string, do func(string) error) operation {
	return operation{what + " " + p, func(in *world) string { return errno(do(in.path(p))) }}
}

// making makes an inode.
func (w *turnTaker) making(p string) operation {
	switch k := w.rand.Intn(20); {
	case k < 7:
		mode := pick[uint32](w.rand, 0o755, 0o755, 0o700)
		return onPath(fmt.Sprintf("mkdir %o", mode), p, func(p string) error { return unix.Mkdir(p, mode) })
	case k < 8:
		to := fmt.Sprint("nowhere/", w.rand.Intn(1000))
		return onPath("symlink to "+to, p, func(p string) error { return unix.Symlink(to, p) })
	case k < 9:
		return onPath("mkfifo", p, func(p string) error { return unix.Mkfifo(p, 0o640) })
	}
	return w.opening(p)
}

// naming gives the inode at p the name q.
func (w *turnTaker) naming(p, q string) operation {
	if w.rand.Intn(5) == 0 {
		return operation{"link " + p + " " + q, func(in *world) string {
			return errno(unix.Link(in.path(p), in.path(q)))
		}}
	}
	flags := pick[uint](w.rand, 0, 0, 0, 0, 0, unix.RENAME_NOREPLACE, unix.RENAME_EXCHANGE)
	// An exchange is refused across subvolumes. XFS changes the mtime of a directory that it takes to another one.
	if flags == unix.RENAME_EXCHANGE && (w.distributed || filepath.Dir(p) != filepath.Dir(q)) {
		flags = 0
	}
	return operation{fmt.Sprintf("rename %s %s, flags %d", p, q, flags), func(in *world) string {
		err := unix.Renameat2(unix.AT_FDCWD, in.path(p), unix.AT_FDCWD, in.path(q), flags)
		if err == unix.ESTALE { // see call: a rename is in its own way, however often it is made
			describe(in.path(p))
			describe(in.path(q))
		}
		if err == unix.EEXIST && flags == 0 { // POSIX allows both
			err = unix.ENOTEMPTY
		}
		return errno(err)
	}}
}

// setting changes attributes.
func (w *turnTaker) setting(p string) operation {
	name := pick(w.rand, "user.a", "user.b")
	switch k := w.rand.Intn(16); {
	case k < 4:
		mode := pick[uint32](w.rand, 0o600, 0o644, 0o755, 0o711, 0o444, 0o750, 0o2775)
		return onPath(fmt.Sprintf("chmod %o", mode), p, func(p string) error { return unix.Chmod(p, mode) })
	case k < 6:
		u, g := w.rand.Intn(3), w.rand.Intn(3)-1
		return onPath(fmt.Sprintf("lchown %d:%d", u, g), p, func(p string) error { return unix.Lchown(p, u, g) })
	case k < 12:
		at := unix.NsecToTimespec(w.rand.Int63n(1e17))
		return onPath(fmt.Sprint("utimens ", at), p, func(p string) error {
			return unix.UtimesNanoAt(unix.AT_FDCWD, p, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
		})
	case k < 13:
		value := []byte(fmt.Sprint(w.rand.Int()))
		return onPath("lsetxattr "+name, p, func(p string) error { return unix.Lsetxattr(p, name, value, 0) })
	case k < 14:
		return onPath("lremovexattr "+name, p, func(p string) error { return unix.Lremovexattr(p, name) })
	}
	size := w.size()
	return onPath(fmt.Sprint("truncate ", size), p, func(p string) error { return unix.Truncate(p, size) })
}

// size returns a size or an offset. Most are those of files whose content mounts keep.
func (w *turnTaker) size() int64 {
	return 1 + w.rand.Int63n(pick[int64](w.rand, 100, 9000, 9000, 150000))
}

// opening opens a file and uses it. Some stay open, over pauses, the other mount's turns and the loss of their names.
func (w *turnTaker) opening(p string) operation {
	var st unix.Stat_t
	if unix.Lstat(w.local.path(p), &st) == nil && st.Mode&unix.S_IFMT != unix.S_IFREG {
		return operation{"look at " + p, func(in *world) string { return inspect(in.path(p)) }}
	}
	flags := unix.O_CREAT | pick(w.rand, unix.O_RDONLY, unix.O_RDWR, unix.O_RDWR, unix.O_WRONLY|unix.O_TRUNC,
		unix.O_WRONLY|unix.O_APPEND, unix.O_WRONLY|unix.O_EXCL, unix.O_RDWR|unix.O_TRUNC)
	if w.rand.Intn(4) == 0 {
		slot := w.rand.Intn(len(w.opener))
		w.close(slot)
		w.opener[slot] = w.on
		return operation{fmt.Sprintf("open %s %#o as fd %d", p, flags, slot), func(in *world) string {
			fd, err := unix.Open(in.path(p), flags|unix.O_CLOEXEC, 0o644)
			in.fds[slot] = fd
			return errno(err)
		}}
	}
	what, do := w.changing()
	return operation{fmt.Sprintf("open %s %#o, %s", p, flags, what), func(in *world) string {
		fd, err := unix.Open(in.path(p), flags|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return errno(err)
		}
		return do(fd) + " " + errno(unix.Close(fd))
	}}
}

// close closes one of world.fds. Its flock goes first: the other mount does not wait for a release.
func (w *turnTaker) close(slot int) {
	for _, in := range []*world{w.mounts[w.opener[slot]], w.local} {
		if fd := in.fds[slot]; fd >= 0 {
			if w.locked[slot] {
				unix.Flock(fd, unix.LOCK_UN)
			}
			if err := unix.Close(fd); err != nil {
				w.fail("close of fd %d: %v", slot, err)
			}
			in.fds[slot] = -1
		}
	}
	w.locked[slot], w.removed[slot] = false, false
}

// closeRemoved closes files that have just lost their last name, if they may be open on too few bricks:
//
//   - The other mount only reads the file. It is open on one brick, and that is no quorum (afr/single_copy.go).
//   - The other mount has it open, and files move. It may be open only where it was (docs/reference/posix.md).
//   - Bricks are killed. One that lacks the file then never gets it (docs/reference/posix.md).
func (w *turnTaker) closeRemoved() {
	for slot, fd := range w.local.fds {
		var st unix.Stat_t
		if w.removed[slot] || unix.Fstat(fd, &st) != nil || st.Nlink > 0 {
			continue
		}
		w.removed[slot] = true
		flags, _ := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		elsewhere := w.opener[slot] != w.on && (w.disturbed.moves || flags&unix.O_ACCMODE == unix.O_RDONLY)
		if elsewhere || w.disturbed.kills {
			w.close(slot)
		}
	}
}

// onOpenFile uses a file that has stayed open on the mount whose turn it is.
func (w *turnTaker) onOpenFile() operation {
	slot := w.rand.Intn(len(w.opener))
	if w.opener[slot] != w.on || w.local.fds[slot] < 0 {
		return operation{"look at " + w.last, func(in *world) string { return inspect(in.path(w.last)) }}
	}
	what, do := w.changing()
	switch w.rand.Intn(8) {
	case 0, 1:
		what, do = "fstat", func(fd int) string {
			var st unix.Stat_t
			err := unix.Fstat(fd, &st)
			return attributes(&st) + " " + errno(err)
		}
	case 2, 3:
		what, do = "read", func(fd int) string {
			b := make([]byte, 1<<20)
			n, err := unix.Pread(fd, b, 0)
			return sum(b[:max(n, 0)]) + " " + errno(err)
		}
	case 4:
		how := pick(w.rand, unix.LOCK_SH, unix.LOCK_EX)
		w.locked[slot] = true
		what, do = fmt.Sprint("flock ", how), func(fd int) string {
			unix.Flock(fd, unix.LOCK_UN)
			return errno(unix.Flock(fd, how|unix.LOCK_NB))
		}
	}
	return operation{fmt.Sprintf("fd %d: %s", slot, what), func(in *world) string { return do(in.fds[slot]) }}
}

// changing changes an open file.
func (w *turnTaker) changing() (string, func(fd int) string) {
	off, data := pick(w.rand, 0, w.size()), make([]byte, w.size())
	w.rand.Read(data)
	switch w.rand.Intn(14) {
	case 0:
		return fmt.Sprint("ftruncate ", off), func(fd int) string { return errno(unix.Ftruncate(fd, off)) }
	case 1:
		mode := pick[uint32](w.rand, 0, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE)
		return fmt.Sprintf("fallocate %#x %d at %d", mode, len(data), off), func(fd int) string {
			return errno(unix.Fallocate(fd, mode, off, int64(len(data))))
		}
	case 2:
		return fmt.Sprintf("mmap, write %d at %d", len(data), off), func(fd int) string { return mapped(fd, off, data) }
	case 3:
		return "fsync", func(fd int) string { return errno(unix.Fsync(fd)) }
	case 4:
		mode := pick[uint32](w.rand, 0o600, 0o644, 0o755)
		return fmt.Sprintf("fchmod %o", mode), func(fd int) string { return errno(unix.Fchmod(fd, mode)) }
	}
	return fmt.Sprintf("write %d at %d", len(data), off), func(fd int) string {
		n, err := unix.Pwrite(fd, data, off)
		return fmt.Sprint(n, " ", errno(err))
	}
}
