package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"

	"golang.org/x/sys/unix"
)

// No brick has the lock in between, so this depends on their lists of holders.
func TestLockOutlastsVolumeRestart(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	f, err := os.Create(c.mount("").path("f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_EX), f.Sync()); err != nil {
		t.Fatal(err)
	}
	c.Must("volume", "stop", c.vol)
	c.Must("volume", "start", c.vol)
	c.WaitFor(time.Minute, func() error { // this mount does not pause while it reconnects
		if err = f.Sync(); errors.Is(err, unix.ENOTCONN) {
			return err
		}
		return nil
	})
	if err := errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_UN)); err != nil {
		t.Errorf("after the restart: %v", err)
	}
}

// TestTwoMountsLock: locks exclude between mounts, and go with their holder.
func TestTwoMountsLock(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	a, b := c.mount(""), c.mount("")
	if err := os.WriteFile(a.path("f"), []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	kinds := []struct {
		name string
		lock func(f *os.File, wait bool) error
	}{
		{"fcntl", func(f *os.File, wait bool) error {
			cmd := unix.F_OFD_SETLK
			if wait {
				cmd = unix.F_OFD_SETLKW
			}
			return unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: unix.F_WRLCK, Start: 5, Len: 10})
		}},
		{"flock", func(f *os.File, wait bool) error {
			how := unix.LOCK_EX
			if !wait {
				how |= unix.LOCK_NB
			}
			return unix.Flock(int(f.Fd()), how)
		}},
	}
	open := func(m *mounted) *os.File {
		var f *os.File
		c.WaitFor(5*time.Second, func() (err error) { f, err = os.OpenFile(m.path("f"), os.O_RDWR, 0); return err })
		return f
	}
	for _, k := range kinds {
		fa, fb := open(a), open(b)
		if err := k.lock(fa, false); err != nil {
			t.Fatalf("%s: %v", k.name, err)
		}
		if err := k.lock(fb, false); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("%s: the second lock: %v, want EAGAIN", k.name, err)
		}
		got := make(chan error, 1)
		go func() { got <- k.lock(fb, true) }()
		select {
		case err := <-got:
			t.Errorf("%s: the second lock came at once: %v", k.name, err)
		case <-time.After(200 * time.Millisecond):
		}
		fa.Close()
		waitLock(t, k.name+", after close", got)
		fb.Close()
	}
	// A mount process that is killed leaves no locks.
	fa, fb := open(a), open(b)
	defer fb.Close()
	if err := kinds[0].lock(fa, false); err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() { got <- kinds[0].lock(fb, true) }()
	a.kill()
	waitLock(t, "after the holder's mount was killed", got)
	fa.Close()
	syscall.Unmount(a.dir, syscall.MNT_DETACH)
	if _, err := fb.WriteAt([]byte("y"), 0); err != nil {
		t.Error(err)
	}
}

func waitLock(t *testing.T, what string, got chan error) {
	t.Helper()
	select {
	case err := <-got:
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case <-time.After(10 * time.Second):
		t.Fatalf("%s: the lock never came", what)
	}
}

// TestTwoMountsAppend: records appended from two mounts stay whole, and none is lost.
func TestTwoMountsAppend(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	a, b := c.mount(""), c.mount("")
	checkAppends(t, []string{a.dir, b.dir}, c.mount("").dir)

	// Such a file can still be mapped.
	f, err := os.OpenFile(a.path("log"), os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	page, err := syscall.Mmap(int(f.Fd()), 0, 1, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	page[0] = 'x'
	f.WriteString("y")
	syscall.Munmap(page)
	f.Close()
	c.Sh(`test $(head -c1 %s)$(tail -c1 %[1]s) = xy`, b.path("log"))
	c.checkClean()
	c.sameData("log")
}

// checkAppends appends records to the file log in each of the directories at once, with both access modes. They all
// have to arrive whole and in order, and to be seen in the other directories too.
func checkAppends(t *testing.T, dirs []string, others ...string) {
	const each, size = 200, 1000
	modes := []int{os.O_WRONLY, os.O_RDWR}
	var wg sync.WaitGroup
	for k := range len(dirs) * len(modes) {
		f, err := os.OpenFile(dirs[k/len(modes)]+"/log", modes[k%len(modes)]|os.O_APPEND|os.O_CREATE, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			defer f.Close()
			for i := range each {
				if _, err := f.WriteString(fmt.Sprintf("%-*s\n", size-1, fmt.Sprintf("%d %d", k, i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	for _, dir := range slices.Concat(dirs, others) {
		var data []byte
		if err := gofsd.Eventually(5*time.Second, func() (err error) {
			data, err = readAll(dir + "/log")
			if want := len(dirs) * len(modes) * each * size; err == nil && len(data) != want {
				err = fmt.Errorf("%d bytes, want %d", len(data), want)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		next := map[string]int{}
		for line := range bytes.Lines(data) {
			var i int
			who, rest, _ := strings.Cut(string(line), " ")
			if fmt.Sscan(rest, &i); len(line) != size || i != next[who] {
				t.Fatalf("a record is %.20q (%d bytes), want number %d of its writer", line, len(line), next[who])
			}
			next[who]++
		}
	}
}

// TestTwoMountsCreate: many files made in one directory from two mounts at once.
func TestTwoMountsCreate(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, plain3} {
		c := start(t, lay)
		ms := []*mounted{c.mount(""), c.mount("")}
		if err := os.Mkdir(ms[0].path("d"), 0o755); err != nil {
			t.Fatal(err)
		}
		c.WaitFor(5*time.Second, func() error { _, err := os.Stat(ms[1].path("d")); return err })
		const each = 300
		begin := time.Now()
		var wg sync.WaitGroup
		for k, m := range ms {
			wg.Go(func() {
				for i := range each {
					if err := os.WriteFile(m.path(fmt.Sprintf("d/%d-%d", k, i)), []byte{byte(i)}, 0o644); err != nil {
						t.Error(err)
						return
					}
					if i%10 == 0 {
						if err := os.Rename(m.path(fmt.Sprintf("d/%d-%d", k, i)),
							m.path(fmt.Sprintf("d/%d-%d.x", k, i))); err != nil {
							t.Error(err)
						}
					}
				}
			})
		}
		wg.Wait()
		t.Logf("%d bricks: %d files from two mounts in %v", lay.bricks, 2*each, time.Since(begin))
		for _, m := range ms {
			c.WaitFor(5*time.Second, func() error {
				list, err := os.ReadDir(m.path("d"))
				if err == nil && len(list) != 2*each {
					err = fmt.Errorf("%d files, want %d", len(list), 2*each)
				}
				return err
			})
		}
		c.checkClean()
	}
}

// TestFullDisk: ENOSPC reaches the program, and nothing that was there is lost.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.size = "330M"
	c := start(t, lay)
	m := c.mount("")
	keep := rubbish(9, 1<<20)
	if err := os.WriteFile(m.path("keep"), keep, 0o644); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(m.path("big"))
	if err != nil {
		t.Fatal(err)
	}
	piece := rubbish(10, 1<<20)
	var written int64
	for range 1000 {
		var n int
		n, err = f.Write(piece)
		written += int64(n)
		if err != nil {
			break
		}
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("writing more than there is room: %v, want ENOSPC", err)
	}
	sameContent(t, m.path("keep"), keep)
	whole := written / int64(len(piece))
	big, err := readAll(m.path("big"))
	if err != nil || int64(len(big)) < whole*int64(len(piece)) {
		t.Errorf("%d pieces were written, %d bytes are there: %v", whole, len(big), err)
	}
	for i := range whole {
		if at := int(i) * len(piece); at+len(piece) <= len(big) && !bytes.Equal(big[at:at+len(piece)], piece) {
			t.Fatalf("piece %d is damaged", i)
		}
	}
	if err := os.Remove(m.path("big")); err != nil {
		t.Errorf("removing a file on a full volume: %v", err)
	}
	c.WaitFor(10*time.Second, func() error { return os.WriteFile(m.path("after"), keep, 0o644) })
	sameContent(t, m.path("after"), keep)
	sameContent(t, m.path("keep"), keep)
	c.sameData("after")
}

// TestReadOnlyBrick: a brick whose disk turns read-only must not make writes fail.
func TestReadOnlyBrick(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	data := rubbish(11, 1<<20)
	if err := os.WriteFile(m.path("f"), data, 0o644); err != nil {
		t.Fatal(err)
	}
	c.WaitFor(8*time.Second, c.unclean)
	// The disk as it is after an error: nothing can be written any more.
	c.Sh("xfs_io -x -c 'shutdown' %s", c.disks[1])
	fresh := rubbish(12, 1<<20)
	c.WaitFor(15*time.Second, func() error { return os.WriteFile(m.path("g"), fresh, 0o644) })
	if err := os.WriteFile(m.path("f"), fresh, 0o644); err != nil {
		t.Errorf("with one disk gone: %v", err)
	}
	sameContent(t, m.path("f"), fresh)
	sameContent(t, m.path("g"), fresh)
	m.remount()
	sameContent(t, m.path("f"), fresh)
	sameContent(t, m.path("g"), fresh)
}

// TestRubbish: bytes that make no sense do no harm on the daemon's and a brick's port.
func TestRubbish(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("")
	pids := c.status()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	data := rubbish(13, 300<<10)
	wg.Go(func() {
		for k := 0; ; k++ {
			select {
			case <-stop:
				return
			default:
			}
			name := m.path(fmt.Sprint("f", k%20))
			if err := os.WriteFile(name, data, 0o644); err != nil {
				t.Error(err)
			}
			sameContent(t, name, data)
		}
	})
	for k := range 60 {
		for _, port := range []int{24007, 49152, 49153, 49154} {
			junk := rubbish(int64(k), 1+k*k*7%5000)
			cmd := exec.Command("bash", "-c", fmt.Sprintf("exec 3<>/dev/tcp/%s/%d && cat >&3", c.Addr, port))
			cmd.Stdin = bytes.NewReader(junk)
			cmd.Run()
		}
	}
	close(stop)
	wg.Wait()
	for i, b := range c.status() {
		if b != pids[i] {
			t.Errorf("brick %d was %+v, is %+v", i, pids[i], b)
		}
	}
	c.checkClean()
}
