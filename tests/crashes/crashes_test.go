package crashes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// gofs is the binary under test.
var gofs string

func TestMain(m *testing.M) {
	slowdisk.ServeIfOrdered()
	os.Exit(gofsd.Main(m, &gofs))
}

type filesystem struct {
	name, size, mkfs string
}

func TestXFS(t *testing.T) { enumerateAll(t, filesystem{"xfs", "300M", "mkfs.xfs -q"}) }

func TestExt4(t *testing.T) {
	enumerateAll(t, filesystem{"ext4", "64M", "mkfs.ext4 -q -b 4096 -I 512 -E lazy_itable_init=0"})
}

func TestBtrfs(t *testing.T) { enumerateAll(t, filesystem{"btrfs", "256M", "mkfs.btrfs -q -m single"}) }

// A setting is what surrounds a workload. Features are also tried without each other, because the sync that one needs
// would hide one that another has forgotten.
type setting struct {
	name        string
	noChecksums bool
	snapshot    bool // there is one from before the workload
	kills       bool // the process is killed after each step
	mountFlags  uintptr
	// meanwhile follows each step with something that the kernel may do at any time.
	meanwhile func(b *brick) error
}

func settings() []setting {
	return []setting{
		{name: "plain"},
		{name: "data-first", meanwhile: writeBackData},
		{name: "unchecked", meanwhile: writeBackData, noChecksums: true},
		{name: "snapshot", meanwhile: writeBackData, snapshot: true},
		{name: "metadata-first", meanwhile: commitMetadata, snapshot: true},
		{name: "killed", meanwhile: writeBackData, noChecksums: true, kills: true},
		// XFS and ext4 then flush in most system calls, which shows the states in the middle of a fop.
		{name: "each-call", mountFlags: unix.MS_SYNCHRONOUS | unix.MS_DIRSYNC, snapshot: true},
	}
}

// writeBackData writes the dirty pages of the brick's files, and commits no metadata.
func writeBackData(b *brick) error {
	return filepath.WalkDir(b.path(), func(path string, d fs.DirEntry, err error) error {
		if d != nil && d.Name() == ".glusterfs" {
			return fs.SkipDir
		} else if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	})
}

// commitMetadata commits the filesystem's journal, and writes as little data as it can.
func commitMetadata(b *brick) error {
	f, err := os.CreateTemp(b.mountPoint(), "")
	if err != nil {
		return err
	}
	defer f.Close()
	// btrfs would log that file alone. Other filesystems do not know these two.
	const btrfsStartSync, btrfsWaitSync = 0x80089418, 0x40089416
	for _, request := range []uintptr{btrfsStartSync, btrfsWaitSync} {
		unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, 0)
	}
	return f.Sync()
}

// enumerateAll runs the subtests WORKLOAD/SETTING.
func enumerateAll(t *testing.T, f filesystem) {
	tier.Root(t)
	// All but the last tier run only these.
	few := []string{"xfs/save/plain", "ext4/overwrite/data-first", "xfs/truncate/unchecked",
		"ext4/unlink/each-call", "btrfs/blame/plain", "btrfs/missed-names/plain",
		"ext4/attributes/killed", "ext4/verdicts/snapshot", "xfs/database/unchecked"}
	for _, w := range workloads() {
		for _, s := range settings() {
			name := w.name + "/" + s.name
			if (tier.IsAll() || slices.Contains(few, f.name+"/"+name)) && !(w.checksums && s.noChecksums) {
				t.Run(name, func(t *testing.T) { enumerate(t, f, w, s) })
			}
		}
	}
}

// enumerate runs a workload, and then examines the brick on each image. It reports a fault only where it first appears.
func enumerate(t *testing.T, f filesystem, w workload, s setting) {
	b, disk := newDisk(t, f, w, s)
	h := record(t, b, disk, f, w, s)
	images, reported := 0, map[string]bool{}
	disk.Replay(h[0].answered, h[len(h)-1].answered, func(image slowdisk.Image) {
		images++
		o := h.oracleFor(image)
		faults := slices.DeleteFunc(examineImage(t, b, f, image, o), func(fault string) bool { return reported[fault] })
		for _, fault := range faults {
			reported[fault] = true
		}
		if len(faults) > 0 {
			t.Errorf("image %d, after the answer to step %d (%v):\n%s", images, o.answered, h[o.answered],
				strings.Join(faults, "\n"))
		}
	})
	t.Logf("%d images", images)
}

// newDisk returns a disk with an empty filesystem, and the brick that is to be on it.
func newDisk(t *testing.T, f filesystem, w workload, s setting) (*brick, *slowdisk.Recording) {
	tier.Needs(t, "mkfs."+f.name)
	dir, err := os.MkdirTemp("/dev/shm", "crashes")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	b := newBrick(dir, !s.noChecksums, w.dispersed)
	must(t, run("sh", "-ec", fmt.Sprintf("mkdir %s; truncate -s %s $0; %s $0", b.mountPoint(), f.size, f.mkfs),
		dir+"/image"))
	return b, slowdisk.Record(t, dir+"/image")
}

// record runs a workload. The history ends with the moment before the brick is killed.
func record(t *testing.T, b *brick, disk *slowdisk.Recording, f filesystem, w workload, s setting) (h history) {
	must(t, unix.Mount(disk.Device, b.mountPoint(), f.name, 0, ""))
	defer unmount(t, b)
	must(t, b.create())
	must(t, b.start(t.Context()))
	first := syncfs()
	if s.snapshot {
		first = takeSnapshot(1)
	}
	for _, step := range w.setUp() {
		if step.stops { // only now, since the flags would slow the set-up down
			must(t, unix.Mount("", b.mountPoint(), "", unix.MS_REMOUNT|s.mountFlags, ""))
		}
		if err := step.do(t.Context(), b); err != nil {
			t.Fatalf("set-up: %v: %v", step, err)
		}
	}
	for i, step := range append([]step{first}, w.stepsIn(s)...) {
		e := event{step: step, sent: disk.Now()}
		err := step.do(t.Context(), b)
		if e.answered = disk.Now(); err == nil {
			e.state, err = observer{b.live, t.Context()}.state()
		}
		if err == nil && s.meanwhile != nil {
			err = s.meanwhile(b)
			disk.Flush()
		}
		if err != nil {
			t.Fatalf("step %d: %v: %v", i, step, err)
		}
		if e.volume = b.volume; step.kills {
			for _, fault := range judgeKill(e.state, h[i-1]) {
				t.Errorf("killed after step %d (%v): %s", i-1, h[i-1], fault)
			}
		}
		h = append(h, e)
		for l, in := range e.state {
			if in.facts[refusedFact] != "" && !slices.ContainsFunc(h, func(e event) bool { return e.disputes == l }) {
				t.Fatalf("step %d: %v: %s cannot be read: %s", i, step, l, in.facts[refusedFact])
			}
		}
	}
	end := disk.Now()
	return append(h, event{step: step{about: "the end"}, sent: end, answered: end, state: h[len(h)-1].state,
		volume: b.volume})
}

// examineImage starts the brick on an image, and returns what is wrong with it.
func examineImage(t *testing.T, b *brick, f filesystem, image slowdisk.Image, o oracle) []string {
	options := "loop"
	if f.name == "xfs" {
		options += ",nouuid" // all images have one UUID, and another mount namespace may still have an earlier one
	}
	must(t, run("mount", "-n", "-t", f.name, "-o", options, image.Path, b.mountPoint()))
	defer unmount(t, b)
	b.volume = o.history[o.begun()].volume
	if err := b.start(t.Context()); err != nil {
		return []string{err.Error()}
	}
	return examine(t.Context(), b, o)
}

func unmount(t *testing.T, b *brick) {
	b.stop(syscall.SIGKILL)
	must(t, unix.Unmount(b.mountPoint(), 0))
}

func run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return errors.Join(fmt.Errorf("%s %q: %w", program, args, err), errors.New(string(out)))
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
