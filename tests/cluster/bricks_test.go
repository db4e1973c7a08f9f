package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// rebuild replaces brick i by an empty directory, which healing fills. replace-brick alone would move a running brick.
func (c *cluster) rebuild(i int, dir string) error {
	old := c.brickNames()[i]
	_, err := c.Try("volume", "reset-brick", "v", old, "start")
	if err == nil {
		_, err = c.Try("volume", "replace-brick", "v", old, c.Addr+":"+dir, "commit", "force")
	}
	if err == nil {
		c.bricks[i] = dir
	}
	return err
}

func (c *cluster) mustRebuild(i int, dir string) {
	c.T.Helper()
	if err := c.rebuild(i, dir); err != nil {
		c.T.Fatal(err)
	}
}

// TestBricksChange moves and replaces bricks, resets one, and lowers and raises the replica count while a mount writes
// and reads. No program gets an error or reads anything but what was written. At the end all bricks are equal.
func TestBricksChange(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	for i := range 60 { // what only healing brings to new bricks
		dir := m.path(fmt.Sprintf("old/%d/sub", i%7))
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(fmt.Sprintf("%s/%d", dir, i),
			rubbish(int64(i), 20<<10), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	w := newWorkers(t, m.path("."), 3)
	step := func(what string, f func()) {
		t.Helper()
		before, from := w.done(), time.Now()
		f()
		w.await(10)
		w.readAll(func() { c.WaitFor(30*time.Second, c.unclean) })
		t.Logf("%s: %d changes meanwhile, %v", what, w.done()-before, time.Since(from).Round(time.Millisecond))
		if w.done() == before {
			t.Errorf("%s: no change was made meanwhile", what)
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	name := func(i int) string { return c.Addr + ":" + c.bricks[i] }
	step("replace a brick", func() {
		gone := c.bricks[1]
		c.mustRebuild(1, c.disks[1]+"/new")
		if _, err := os.Stat(gone + "/old/0/sub/0"); err != nil {
			t.Errorf("what the old brick held is gone: %v", err)
		}
	})
	step("replace the arbiter", func() { c.mustRebuild(2, c.disks[2]+"/new") })
	step("move the arbiter", func() {
		old := name(2)
		c.bricks[2] = c.disks[2] + "/moved"
		c.Must("volume", "replace-brick", "v", old, name(2), "commit", "force")
	})
	step("reset a brick with a new disk", func() {
		c.Must("volume", "reset-brick", "v", name(0), "start")
		c.Sh("rm -rf %s", c.bricks[0])
		c.Must("volume", "reset-brick", "v", name(0), name(0), "commit")
	})
	step("reset a brick as it is", func() {
		c.Must("volume", "reset-brick", "v", name(1), "start")
		w.await(20)
		c.Must("volume", "reset-brick", "v", name(1), name(1), "commit", "force")
	})
	step("give the arbiter up", func() {
		c.Must("--mode=script", "volume", "remove-brick", "v", "replica", "2", name(2), "force")
		c.bricks = c.bricks[:2]
		c.layout = layout{bricks: 2, set: 2}
	})
	step("raise to three copies", func() {
		c.bricks = append(c.bricks, c.disks[2]+"/third")
		c.layout = layout{bricks: 3, set: 3}
		c.Must("volume", "add-brick", "v", "replica", "3", name(2), "force")
	})
	step("lower to two", func() {
		c.Must("--mode=script", "volume", "remove-brick", "v", "replica", "2", name(0), "force")
		c.bricks = c.bricks[1:]
		c.disks = append(c.disks[1:], c.disks[0])
		c.layout = layout{bricks: 2, set: 2}
	})
	step("raise again", func() {
		c.bricks = append(c.bricks, c.disks[2]+"/again")
		c.layout = layout{bricks: 3, set: 3}
		c.Must("volume", "add-brick", "v", "replica", "3", name(2), "force")
	})
	w.stop()
	w.readAll(func() { c.WaitFor(30*time.Second, c.unclean) })
	for i := range 60 {
		got, err := os.ReadFile(m.path(fmt.Sprintf("old/%d/sub/%d", i%7, i)))
		if err != nil || !bytes.Equal(got, rubbish(int64(i), 20<<10)) {
			t.Errorf("old file %d: %d bytes, %v", i, len(got), err)
		}
	}
	if out := c.Must("volume", "heal", "v", "info", "summary"); strings.Count(out, "Total Number of entries: 0") != 3 {
		t.Errorf("heal info summary:\n%s", out)
	}
}

// TestDaemonDiesWhileBricksChange kills the daemon at every step of moving or replacing a brick. Afterwards the
// volume has the old list of bricks or the new one, the same command completes the change, and nothing is lost.
func TestDaemonDiesWhileBricksChange(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	w := newWorkers(t, m.path("."), 1)
	name := func(i int) string { return c.Addr + ":" + c.bricks[i] }
	made := func(fresh string) bool { _, err := os.Stat(fresh); return err == nil }
	marked := func(string) bool { return !c.pending(0, 1, ".").Zero() }
	pid := 0
	left := func(string) bool { return alive(pid) == nil }
	for i, step := range []struct {
		name    string
		moves   bool
		reached func(fresh string) bool
	}{{"directory", true, made}, {"stopped", true, left}, {"empty directory", false, made}, {"marked", false, marked},
		{"marked, directory 2", false, marked}} {
		fresh := fmt.Sprintf("%s/new%d", c.disks[1], i)
		old := name(1)
		if pid = c.pid(1); !step.moves {
			c.Must("volume", "reset-brick", "v", old, "start")
		}
		ended := make(chan struct{})
		go func() {
			// whether it is done shows later
			c.Try("volume", "replace-brick", "v", old, c.Addr+":"+fresh, "commit", "force")
			close(ended)
		}()
		for at := false; !at; time.Sleep(time.Millisecond) {
			select {
			case <-ended:
				at = true // faster than the look
			default:
				at = step.reached(fresh)
			}
		}
		c.KillDaemon()
		<-ended
		c.Start()
		info := c.Must("volume", "info", "v")
		done := strings.Contains(info, fresh)
		t.Logf("killed at %q: replaced: %v", step.name, done)
		if done == strings.Contains(info, old[len(c.Addr)+1:]+"\n") {
			t.Fatalf("there is not one of the two bricks:\n%s", info)
		}
		if !done {
			_, err := c.Try("volume", "replace-brick", "v", old, c.Addr+":"+fresh, "commit", "force")
			if !strings.Contains(c.Must("volume", "info", "v"), fresh) { // a move may also have ended by itself
				t.Fatal(err)
			}
		}
		c.bricks[1] = fresh
		c.waitOnline()
		w.await(5)
		w.readAll(func() { c.WaitFor(30*time.Second, c.unclean) })
		if t.Failed() {
			return
		}
	}
}

// TestOnlyGoodCopy asks to remove the only brick that has the last changes.
func TestOnlyGoodCopy(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2", bricks: 2, set: 2})
	c.Must("volume", "set", "v", "cluster.quorum-type", "none") // hold freezes the daemon, which is the witness
	m := c.mount("")
	if err := os.WriteFile(m.path("f"), []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	release := c.hold(0)
	err := os.WriteFile(m.path("f"), []byte("only here"), 0o644)
	release()
	if err != nil {
		t.Fatal(err)
	}
	c.waitOnline()
	names := c.brickNames()
	for _, words := range [][]string{
		{"replace-brick", "v", names[1], names[1] + "new", "commit", "force"},
		{"reset-brick", "v", names[1], "start"},
		{"remove-brick", "v", "replica", "1", names[1], "force"},
	} {
		if _, err := c.Try(append([]string{"volume"}, words...)...); err == nil || !strings.Contains(err.Error(),
			"The only good copy of ") || !strings.Contains(err.Error(), "gofs volume heal v info") {
			t.Errorf("%s: %v", words[0], err)
		}
	}
	c.waitOnline() // it was not even stopped for long
	c.Must("volume", "set", "v", "cluster.self-heal-daemon", "on")
	c.WaitFor(30*time.Second, c.unclean)
	c.Must("volume", "remove-brick", "v", "replica", "1", names[1], "force")
	c.WaitFor(20*time.Second, func() error { // the mount may not have found the killed brick again before
		got, err := os.ReadFile(m.path("f"))
		if err == nil && string(got) != "only here" {
			t.Fatalf("the file that was healed has %q", got)
		}
		return err
	})
}

// TestAddedBrickWaits adds a copy while a client does not answer. The new brick does not serve before that one knows of
// it. What another client's programs have open moves: files, with their locks and without a name, too, and a directory
// that is being listed.
func TestAddedBrickWaits(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2", bricks: 2, set: 2, heals: true})
	m, other := c.mount(""), c.mount("")
	open := map[string]*os.File{}
	for _, name := range []string{"idle", "locked", "unlinked"} {
		f, err := os.Create(m.path(name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		open[name] = f
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 5, Len: 10}
	if err := errors.Join(unix.FcntlFlock(open["locked"].Fd(), unix.F_OFD_SETLK, &lock),
		os.Remove(m.path("unlinked"))); err != nil {
		t.Fatal(err)
	}
	isLocked := func(when string) {
		t.Helper()
		f, err := os.OpenFile(other.path("locked"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock); err != unix.EAGAIN {
			t.Errorf("%s another machine's program asks for the lock: %v", when, err)
		}
	}
	write := func(names ...string) {
		t.Helper()
		for _, name := range names {
			if _, err := open[name].WriteString("x"); err != nil {
				t.Error(err)
			}
		}
	}
	write("locked", "unlinked")
	many := m.path("many") // more than what the mount reads at once
	c.Sh("mkdir %s && cd %s && seq -f %%0200g 800 | xargs touch", many, many)
	dir, err := os.Open(many)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if _, err := dir.Readdirnames(1); err != nil {
		t.Fatal(err)
	}
	c.addDisk(2, "2G")
	frozen := c.mount("")
	syscall.Kill(frozen.pid, syscall.SIGSTOP)
	defer syscall.Kill(frozen.pid, syscall.SIGCONT)
	const waits = "A new brick will start when all clients use the current brick list"
	if out := c.Must("volume", "add-brick", "v", "replica", "3", c.Addr+":"+c.bricks[2],
		"force"); !strings.Contains(out, "success") || !strings.Contains(out, waits) {
		t.Errorf("add-brick said %q", out)
	}
	write("locked", "unlinked")
	isLocked("while the brick waits,")
	c.WaitFor(20*time.Second, func() error { // a busy machine's bricks may not say at once which clients they have
		if out := c.Must("volume", "status", "v", "--json"); !strings.Contains(out, waits) {
			return fmt.Errorf("the status is\n%s", out)
		}
		return nil
	})
	if c.status()[2].Online {
		t.Error("the new brick runs")
	}
	syscall.Kill(frozen.pid, syscall.SIGCONT)
	if names, err := dir.Readdirnames(-1); len(names) != 799 || err != nil {
		t.Errorf("the rest of the listing has %d names: %v", len(names), err)
	}
	c.layout.bricks, c.layout.set = 3, 3
	c.waitOnline()
	isLocked("with the new brick,")
	write("locked", "idle", "unlinked")
	open["unlinked"].Close() // the new brick cannot get it, and is blamed for that as long as it is open
	c.WaitFor(30*time.Second, c.unclean)
	for name, want := range map[string]string{"locked": "xxx", "idle": "x"} {
		if got, err := os.ReadFile(c.bricks[2] + "/" + name); string(got) != want || err != nil {
			t.Errorf("%s on the new brick: %q, %v", name, got, err)
		}
	}
}

// TestOneCopyToThree makes three copies of each of two distributed bricks while programs work through a mount. The
// third copy is added when the second one is complete. A client that knew both at once would wait for one of them, and
// they for the client.
func TestOneCopyToThree(t *testing.T) {
	t.Parallel()
	c := start(t, layout{bricks: 2, set: 1, heals: true})
	m := c.mount("outage-timeout=42") // the default: a brick that gets a partner turns the old graph away at once
	for i := range 40 {
		if err := os.WriteFile(m.path(fmt.Sprint("old", i)), rubbish(int64(i), 10<<10), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	w := newWorkers(t, m.path("."), 2)
	for i := 2; i < 6; i++ {
		c.addDisk(i, "2G")
	}
	out := c.Must(append([]string{"volume", "add-brick", "v", "replica", "3"},
		append(c.brickNames()[2:], "force")...)...)
	if !strings.Contains(out, "it will join automatically once the other bricks of its replica set are healed") {
		t.Errorf("add-brick said %q", out)
	}
	w.await(20)
	b := c.bricks
	c.bricks = []string{b[0], b[2], b[3], b[1], b[4], b[5]}
	c.layout.bricks, c.layout.set = 6, 3
	c.waitOnline()
	w.await(20)
	w.stop()
	w.readAll(func() { c.WaitFor(60*time.Second, c.unclean) })
	for i := range 40 {
		if got, err := os.ReadFile(m.path(fmt.Sprint("old", i))); err != nil ||
			!bytes.Equal(got, rubbish(int64(i), 10<<10)) {
			t.Errorf("old%d: %d bytes, %v", i, len(got), err)
		}
	}
}

// workers change files of their own, each one after the other, and read what they wrote.
type workers struct {
	t    *testing.T
	quit chan struct{}
	wg   sync.WaitGroup

	mu    sync.Mutex
	files map[string][]byte // guarded by mu; what each must hold; changed before it is written
	count int               // guarded by mu
	alone sync.RWMutex      // held for writing while no worker may change a file
}

func newWorkers(t *testing.T, dir string, n int) *workers {
	w := &workers{t: t, quit: make(chan struct{}), files: map[string][]byte{}}
	for i := range n {
		r := rand.New(rand.NewPCG(uint64(i), 1))
		top := filepath.Join(dir, fmt.Sprintf("worker%d", i))
		if err := os.Mkdir(top, 0o755); err != nil {
			t.Fatal(err)
		}
		w.wg.Go(func() { w.work(r, top) })
	}
	t.Cleanup(w.stop)
	return w
}

func (w *workers) stop() {
	select {
	case <-w.quit:
	default:
		close(w.quit)
	}
	w.wg.Wait()
}

func (w *workers) done() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count
}

// await waits for n more changes.
func (w *workers) await(n int) {
	w.t.Helper()
	until := w.done() + n
	for end := time.Now().Add(20 * time.Second); w.done() < until; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatal("the workers do not get on")
		}
	}
}

// work changes a file after the other until stop; one is held open all the time.
func (w *workers) work(r *rand.Rand, top string) {
	long, err := os.Create(top + "/long")
	if err != nil {
		w.t.Error(err)
		return
	}
	defer long.Close()
	var held []byte
	for n := 0; ; n++ {
		select {
		case <-w.quit:
			return
		default:
		}
		w.alone.RLock()
		err := w.change(r, top, n)
		if err == nil {
			line := fmt.Appendf(nil, "line %d\n", n)
			held = append(held, line...)
			_, err = long.Write(line)
			w.set(top+"/long", bytes.Clone(held))
		}
		w.alone.RUnlock()
		if err != nil {
			w.t.Errorf("change %d in %s: %v", n, top, err)
			return
		}
	}
}

func (w *workers) set(path string, text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count++
	if text == nil {
		delete(w.files, path)
		return
	}
	w.files[path] = text
}

// change makes, overwrites, renames or removes a file, and reads it.
func (w *workers) change(r *rand.Rand, top string, n int) error {
	dir := fmt.Sprintf("%s/d%d", top, r.IntN(4))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	path := fmt.Sprintf("%s/f%d", dir, r.IntN(8))
	text := rubbish(r.Int64(), r.IntN(60<<10))
	switch r.IntN(6) {
	case 0:
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		w.set(path, nil)
		return nil
	case 1:
		if err := os.WriteFile(path+".new", text, 0o600); err != nil {
			return err
		}
		if err := os.Rename(path+".new", path); err != nil {
			return err
		}
	default:
		if err := os.WriteFile(path, text, 0o644); err != nil {
			return err
		}
	}
	w.set(path, text)
	return w.check(path, text)
}

func (w *workers) check(path string, want []byte) error {
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("%s has %d bytes, of which the first differs at %d; want %d bytes", path, len(got),
			firstDiffering(got, want), len(want))
	}
	return err
}

func firstDiffering(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

// readAll reads all files after first, while no worker changes them.
func (w *workers) readAll(first func()) {
	w.t.Helper()
	w.alone.Lock()
	defer w.alone.Unlock()
	first()
	for path, want := range w.files {
		if err := w.check(path, want); err != nil {
			w.t.Error(err)
		}
	}
}
