package cluster

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

var (
	coherenceTime = flag.Duration("coherencetime", 0, "TestCoherence goes on for so long, instead of a number of steps")
	coherenceSeed = flag.Uint64("coherenceseed", 0, "TestCoherence's seed; 0: a new one")
)

// coherenceEnv hands a coherenceWorker, as JSON, to a process of the test's own binary.
const coherenceEnv = "GOFS_TEST_COHERENCE"

const (
	coherenceFiles = 4         // of each kind: locked, closed and appended
	coherenceSize  = 300 << 10 // no file grows beyond it
)

// TestCoherence has processes on two or eight mounts of one volume change a few files in every way that programs have.
// Each file has a twin on a local filesystem that gets the same changes, and is compared with it.
//
//   - "locked" files are used under a lock of the volume: a program sees what was last written under it.
//   - "closed" files are used in turns, under a local lock. Each turn opens and closes them: close-to-open.
//   - "appended" files are appended to by all at once, without any lock: no record is lost or torn.
func TestCoherence(t *testing.T) {
	t.Parallel()
	t.Run("2 mounts", func(t *testing.T) { testCoherence(t, start(t, arbiter), 2, 4, 300) })
	t.Run("8 mounts", func(t *testing.T) { tier.All(t); testCoherence(t, start(t, arbiter), 8, 12, 200) })
	t.Run("dispersed", func(t *testing.T) { tier.All(t); testCoherence(t, start(t, dispersed3), 3, 6, 200) })
}

// TestShardedCoherence gives the files shards of 20,000 bytes, so that many operations cross a boundary. No option
// allows that size, but a file's own xattr decides.
func TestShardedCoherence(t *testing.T) {
	t.Parallel()
	t.Run("replicated", func(t *testing.T) { testShardedCoherence(t, arbiter) })
	t.Run("dispersed", func(t *testing.T) { tier.All(t); testShardedCoherence(t, dispersed3) })
}

func testShardedCoherence(t *testing.T, lay layout) {
	c := start(t, sharded(lay))
	m := c.mount("")
	for i := range coherenceFiles {
		c.Sh("cd %s && touch locked%d closed%[2]d appended%[2]d", m.dir, i)
	}
	m.umount()
	c.checkClean()
	c.Must("volume", "stop", "v")
	for _, b := range c.bricks {
		c.Sh("setfattr -n trusted.glusterfs.shard.block-size -v 0x%016x %s/*", 20000, b)
	}
	c.Must("volume", "start", "v")
	testCoherence(t, c, 2, 4, tier.Size(100, 300))
}

func testCoherence(t *testing.T, c *cluster, clients, processes, steps int) {
	var mounts []*mounted
	for range clients {
		mounts = append(mounts, c.mount(""))
	}
	twins := c.Dir + "/twins"
	if err := os.Mkdir(twins, 0o755); err != nil {
		t.Fatal(err)
	}
	c.Sh("mount -t tmpfs none %s", twins)
	defer syscall.Unmount(twins, syscall.MNT_DETACH)
	for i := range coherenceFiles {
		for _, kind := range []string{"locked", "closed", "appended"} {
			name := fmt.Sprint(kind, i)
			for _, dir := range []string{mounts[0].dir, twins} {
				if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	seed := *coherenceSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", seed)
	var wg sync.WaitGroup
	for i := range processes {
		w := coherenceWorker{ID: i, Seed: seed, Mount: mounts[i%clients].dir, Twins: twins, Steps: steps}
		if *coherenceTime > 0 {
			w.Steps, w.Until = 1<<60, time.Now().Add(*coherenceTime)
		}
		spec, _ := json.Marshal(w)
		wg.Go(func() {
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), coherenceEnv+"="+string(spec))
			if out, err := cmd.CombinedOutput(); err != nil {
				os.WriteFile(twins+"/stop", nil, 0o644)
				t.Errorf("process %d on %s: %v\n%s", i, w.Mount, err, out)
			}
		})
	}
	ended := make(chan struct{})
	var visitor sync.WaitGroup
	visitor.Go(func() { visitLocked(t, mounts, ended) })
	wg.Wait()
	close(ended)
	visitor.Wait()
	if t.Failed() {
		return
	}
	for i := range coherenceFiles {
		name := fmt.Sprint("appended", i)
		want := sortedLines(t, filepath.Join(twins, name))
		for _, m := range mounts {
			if got := sortedLines(t, m.path(name)); got != want {
				t.Errorf("%s on %s has other records than were appended:\n%s", name, m.dir, firstDifference(got, want))
			}
		}
	}
	c.checkClean()
}

// visitLocked opens and closes the files that the workers change under locks. Each time the kernel writes what they
// changed in mappings, whatever they are doing.
func visitLocked(t *testing.T, mounts []*mounted, ended <-chan struct{}) {
	for i := 0; ; i++ {
		select {
		case <-ended:
			return
		case <-time.After(2 * time.Millisecond):
		}
		f, err := os.Open(mounts[i%len(mounts)].path(fmt.Sprint("locked", i/len(mounts)%coherenceFiles)))
		if err != nil {
			t.Error(err)
			return
		}
		f.Close()
	}
}

func sortedLines(t *testing.T, name string) string {
	out, err := gofsd.Shell(time.Minute, "sort %s", name)
	if err != nil {
		t.Error(err)
	}
	return out
}

func firstDifference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return fmt.Sprintf("record %d of %d is %.80q, want %.80q (of %d)", i, len(g), g[i], w[i], len(w))
		}
	}
	return fmt.Sprintf("%d records, want %d", len(g), len(w))
}

// coherenceWorker is one process of TestCoherence.
type coherenceWorker struct {
	ID           int
	Seed         uint64
	Mount, Twins string
	Steps        int
	Until        time.Time // zero: until Steps are done

	rand *rand.Rand
	open map[string]*coherentFile // locked files stay open over many steps
}

// run does the worker's steps and returns the process's exit code.
func (w *coherenceWorker) run() (code int) {
	debug.SetPanicOnFault(true)
	w.rand = rand.New(rand.NewPCG(w.Seed, uint64(w.ID)))
	w.open = map[string]*coherentFile{}
	step := 0
	defer func() {
		if p := recover(); p != nil {
			fmt.Printf("step %d: %v\n", step, p)
			code = 1
		}
	}()
	for ; step < w.Steps && (w.Until.IsZero() || time.Now().Before(w.Until)); step++ {
		if _, err := os.Stat(w.Twins + "/stop"); err == nil {
			return 0 // another process found something
		}
		i := w.rand.IntN(coherenceFiles)
		switch w.rand.IntN(8) {
		case 0, 1:
			w.closed(fmt.Sprint("closed", i))
		case 2:
			w.append(fmt.Sprint("appended", i), step)
		default:
			w.locked(fmt.Sprint("locked", i), i)
		}
	}
	return 0
}

// closed opens a file, looks, changes it and closes it, while no other process does.
func (w *coherenceWorker) closed(name string) {
	f := w.openFile(name)
	defer f.close()
	w.turn(f, w.rand.IntN(3) > 0)
}

// locked uses a file that stays open under one of the kinds of locks: each file has its own.
func (w *coherenceWorker) locked(name string, kind int) {
	f := w.open[name]
	if f != nil && w.rand.IntN(10) == 0 {
		f.close()
		f = nil
	}
	if f == nil {
		f = w.openFile(name)
		f.unlockTwin()
		w.open[name] = f
	}
	change := w.rand.IntN(3) > 0
	lock := func(typ int16) {
		var err error
		switch kind % 3 {
		case 0:
			err = unix.Flock(f.fd, map[int16]int{unix.F_RDLCK: unix.LOCK_SH, unix.F_WRLCK: unix.LOCK_EX,
				unix.F_UNLCK: unix.LOCK_UN}[typ])
		case 1:
			err = unix.FcntlFlock(uintptr(f.fd), unix.F_SETLKW, &unix.Flock_t{Type: typ})
		case 2:
			err = unix.FcntlFlock(uintptr(f.fd), unix.F_OFD_SETLKW, &unix.Flock_t{Type: typ, Start: 7, Len: 1})
		}
		must("lock", err)
	}
	typ := int16(unix.F_RDLCK)
	if change {
		typ = unix.F_WRLCK
	}
	lock(typ)
	w.turn(f, change)
	lock(unix.F_UNLCK)
}

// turn compares a file with its twin, and maybe changes both.
func (w *coherenceWorker) turn(f *coherentFile, change bool) {
	for range 1 + w.rand.IntN(3) {
		w.look(f)
	}
	if !change {
		return
	}
	for range 1 + w.rand.IntN(2) {
		w.change(f)
		if w.rand.IntN(3) == 0 {
			w.look(f)
		}
	}
}

// append adds a record; the twin's order may be another one.
func (w *coherenceWorker) append(name string, step int) {
	record := []byte(fmt.Sprintf("%d %d %s\n", w.ID, step, strings.Repeat("x", w.rand.IntN(9000))))
	for _, dir := range []string{w.Mount, w.Twins} {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_APPEND, 0)
		must("open to append", err)
		_, err = f.Write(record)
		must("append", err)
		must("close", f.Close())
	}
}

// A coherentFile is one file open in several ways, with its twin.
type coherentFile struct {
	name     string
	fd       int
	direct   int    // with O_DIRECT
	appender int    // with O_APPEND
	mapped   []byte // all that the file may grow to
	twin     *os.File
	log      *os.File // what was done to it, for a failure's report
}

func (w *coherenceWorker) openFile(name string) *coherentFile {
	f := &coherentFile{name: name}
	var err error
	f.twin, err = os.OpenFile(filepath.Join(w.Twins, name), os.O_RDWR, 0)
	must("open the twin", err)
	must("lock the twin", unix.Flock(int(f.twin.Fd()), unix.LOCK_EX))
	f.log, err = os.OpenFile(filepath.Join(w.Twins, name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	must("open the log", err)
	f.fd, err = unix.Open(filepath.Join(w.Mount, name), unix.O_RDWR, 0)
	must("open", err)
	f.direct, err = unix.Open(filepath.Join(w.Mount, name), unix.O_RDWR|unix.O_DIRECT, 0)
	must("open for direct I/O", err)
	f.appender, err = unix.Open(filepath.Join(w.Mount, name), unix.O_RDWR|unix.O_APPEND, 0)
	must("open to append", err)
	f.mapped, err = unix.Mmap(f.fd, 0, coherenceSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must("map", err)
	return f
}

func (f *coherentFile) unlockTwin() {
	must("unlock the twin", unix.Flock(int(f.twin.Fd()), unix.LOCK_UN))
}

func (f *coherentFile) close() {
	must("unmap", unix.Munmap(f.mapped))
	must("close", unix.Close(f.appender))
	must("close", unix.Close(f.direct))
	must("close", unix.Close(f.fd))
	f.log.Close()
	f.twin.Close() // with its lock
}

func (f *coherentFile) size() int {
	st, err := f.twin.Stat()
	must("stat of the twin", err)
	return int(st.Size())
}

// look reads some of the file in one of the ways there are.
func (w *coherenceWorker) look(f *coherentFile) {
	size := f.size()
	off := w.rand.IntN(size + 1)
	want := make([]byte, min(1+w.rand.IntN(20000), size-off))
	_, err := f.twin.ReadAt(want, int64(off))
	must("read the twin", err)
	got := make([]byte, len(want)+100)
	n, how := 0, ""
	switch w.rand.IntN(5) {
	case 0:
		w.askSize(f)
		return
	case 1:
		how = "lseek to the end"
		end, err := unix.Seek(f.fd, 0, io.SeekEnd)
		must(how, err)
		if int(end) != size {
			w.fail(f, "lseek to the end says %d, want %d", end, size)
		}
		return
	case 2:
		how = "read"
		n, err = unix.Pread(f.fd, got, int64(off))
	case 3:
		how = "direct read"
		n, err = unix.Pread(f.direct, got, int64(off))
	case 4:
		how = "mapped read"
		w.askSize(f)
		n = copy(got[:len(want)], f.mapped[off:])
	}
	must(how, err)
	got = got[:min(n, len(want))]
	if !bytes.Equal(got, want) {
		at := 0
		for at < len(got) && got[at] == want[at] {
			at++
		}
		w.fail(f, "%s of %d bytes at %d (file: %d): %d bytes, other than written from %d on: %.20q, want %.20q",
			how, len(want), off, size, n, off+at, got[at:], want[at:])
	}
}

// askSize is what a program does before it uses a mapping: the kernel refuses pages beyond the size that it knows.
func (w *coherenceWorker) askSize(f *coherentFile) {
	var st unix.Stat_t
	must("fstat", unix.Fstat(f.fd, &st))
	if int(st.Size) != f.size() {
		w.fail(f, "fstat says %d bytes, want %d", st.Size, f.size())
	}
}

// change changes the file in one of the ways there are, and its twin in the same way.
func (w *coherenceWorker) change(f *coherentFile) {
	size := f.size()
	off := w.rand.IntN(size + 1)
	data := bytes.Repeat([]byte(fmt.Sprintf("%d.%d ", w.ID, w.rand.IntN(1000))), 1+w.rand.IntN(2000))
	data = data[:min(len(data), coherenceSize-off)]
	how, err := "", error(nil)
	switch k := w.rand.IntN(11); {
	case k == 0 || size > coherenceSize*3/4:
		how = "truncate"
		off, data = w.rand.IntN(min(size+10000, coherenceSize*3/4)), nil
		err = unix.Ftruncate(f.fd, int64(off))
		must("truncate the twin", f.twin.Truncate(int64(off)))
	case k == 1 && size > 0:
		how = "mapped write"
		if w.rand.IntN(3) == 0 {
			off = max(0, size-len(data)) // up to the end
		}
		data = data[:min(len(data), size-off)]
		w.askSize(f)
		copy(f.mapped[off:], data)
	case k == 2:
		how = "direct write"
		_, err = unix.Pwrite(f.direct, data, int64(off))
	case k == 3:
		how = "append"
		off = size
		data = data[:min(len(data), coherenceSize-off)]
		_, err = unix.Write(f.appender, data)
	case k == 4 && off < size:
		how = "punch"
		data = make([]byte, min(len(data), size-off))
		err = unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off),
			int64(max(len(data), 1)))
	case k == 5:
		how = "write at the end"
		_, err = unix.Seek(f.fd, 0, io.SeekEnd)
		must("seek", err)
		off = size
		data = data[:min(len(data), coherenceSize-off)]
		_, err = unix.Write(f.fd, data)
	case k == 6:
		how = "allocation"
		err = unix.Fallocate(f.fd, 0, int64(off), int64(len(data)))
		must("allocate in the twin", unix.Fallocate(int(f.twin.Fd()), 0, int64(off), int64(len(data))))
		data = nil
	case k == 7:
		how = "copy"
		off = size
		from := w.rand.IntN(size + 1)
		data = data[:min(len(data), size-from, coherenceSize-off)]
		_, err := f.twin.ReadAt(data, int64(from))
		must("read the twin", err)
		w.copyRange(f, from, off, len(data))
	default:
		how = "write"
		_, err = unix.Pwrite(f.fd, data, int64(off))
	}
	must(how, err)
	if len(data) > 0 {
		_, err = f.twin.WriteAt(data, int64(off))
		must("write to the twin", err)
	}
	fmt.Fprintf(f.log, "process %d: %s of %d bytes at %d: %.10q\n", w.ID, how, len(data), off, data)
}

// copyRange copies within the file.
func (w *coherenceWorker) copyRange(f *coherentFile, from, to, length int) {
	src, dst := int64(from), int64(to)
	for end := dst + int64(length); dst < end; {
		n, err := unix.CopyFileRange(f.fd, &src, f.fd, &dst, int(end-dst), 0)
		must("copy_file_range", err)
		if n == 0 {
			w.fail(f, "copy_file_range of %d bytes from %d to %d ended at %d", length, from, to, dst)
		}
	}
}

func (w *coherenceWorker) fail(f *coherentFile, format string, args ...any) {
	log, _ := os.ReadFile(f.log.Name())
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	panic(fmt.Sprintf("%s: %s\nthe last changes:\n%s", f.name, fmt.Sprintf(format, args...),
		strings.Join(lines[max(0, len(lines)-10):], "\n")))
}

func must(what string, err error) {
	if err != nil {
		panic(fmt.Sprintf("%s: %v", what, err))
	}
}
