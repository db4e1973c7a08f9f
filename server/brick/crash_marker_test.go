package brick

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

// newDir makes what a brick's directory has at least.
func newDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".glusterfs"), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (p *crashMarker) mustWrite(t *testing.T) {
	t.Helper()
	if err := p.write(); err != nil {
		t.Fatal(err)
	}
}

// The marker names the boot and the mount, and is the same as long as these are.
func TestMarkerTellsPlace(t *testing.T) {
	dir := newDir(t)
	first, err := newCrashMarker(dir)
	if err != nil {
		t.Fatal(err)
	}
	again, err := newCrashMarker(dir)
	if err != nil || *again != *first || !strings.HasPrefix(first.now, "boot ") || strings.Count(first.now, "\n") != 2 {
		t.Errorf("first %+v, then %+v, %v", first, again, err)
	}
	if _, err := newCrashMarker(filepath.Join(dir, "absent")); err == nil {
		t.Error("a directory that is not there is mounted somewhere")
	}
}

// Before Linux 6.8 the kernel gives a new mount the number of the old one.
func TestMountNameWithoutUniqueNumbers(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "mkfs.xfs", "mkfs.ext4")
	for _, fs := range []string{"xfs", "ext4"} {
		dir := t.TempDir()
		t.Cleanup(func() { unix.Unmount(dir+"/disk", unix.MNT_DETACH) })
		after := func(script string) string {
			var st unix.Statx_t
			out, err := exec.Command("sh", "-ec", "cd $0; "+script, dir).CombinedOutput()
			if err = cmp.Or(err, unix.Statx(unix.AT_FDCWD, dir+"/disk", 0, unix.STATX_MNT_ID, &st)); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			return mountName(&st)
		}
		first := after("truncate -s 300M image; mkfs." + fs + " -q image; mkdir disk; mount -o loop image disk")
		if same, next := after("true"), after("umount disk; mount -o loop image disk"); same != first || next == first {
			t.Errorf("%s is %s, then %s, and after another mount %s", fs, first, same, next)
		}
	}
}

func TestCrashed(t *testing.T) {
	const boot, other = "boot 7d9e\nmount 12\n", "boot 7d9e\nmount 13\n"
	reused := &unix.Statx_t{Mask: unix.STATX_MNT_ID, Mnt_id: 12}
	for _, c := range []struct {
		name     string
		was      string // the record; "": there is none
		now      string
		lost, ok bool
	}{
		{"new, GlusterFS's, or stopped in order", "", boot, false, false},
		{"killed", boot, boot, false, true},
		{"another boot", "boot 0000\nmount 12\n", boot, true, false},
		{"another mount", other, boot, true, false},
		{"a kernel that uses numbers again", "mount " + mountName(reused), "mount " + mountName(reused), true, false},
		{"torn", boot[:len(boot)-1], boot, true, false},
		{"torn so that nothing is left", "\n", boot, true, false},
		{"more than there should be", boot + "x", boot, true, false},
		{"rubbish", strings.Repeat("\x00", 1<<20), boot, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := &crashMarker{dir: newDir(t), now: c.now}
			if c.was != "" {
				if err := os.WriteFile(p.file(), []byte(c.was), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if lost, recorded := p.crashed(); lost != c.lost || recorded != c.ok {
				t.Errorf("lost %v, recorded %v; want %v, %v", lost, recorded, c.lost, c.ok)
			}
			p.mustWrite(t)
			if lost, recorded := p.crashed(); lost || !recorded {
				t.Errorf("after it was recorded: lost %v, recorded %v", lost, recorded)
			}
			for range 2 {
				if err := p.remove(); err != nil {
					t.Fatal(err)
				}
			}
			if lost, recorded := p.crashed(); lost || recorded {
				t.Errorf("after a stop: lost %v, recorded %v", lost, recorded)
			}
		})
	}
	t.Run("unreadable", func(t *testing.T) {
		p := &crashMarker{dir: newDir(t), now: boot}
		if err := os.Mkdir(p.file(), 0o700); err != nil {
			t.Fatal(err)
		}
		if lost, recorded := p.crashed(); !lost || recorded {
			t.Errorf("lost %v, recorded %v", lost, recorded)
		}
		if err := p.write(); err == nil || !strings.Contains(err.Error(), "cannot record that the brick") {
			t.Errorf("recorded over it: %v", err)
		}
	})
}

// FuzzLost: any content of the file but what this process would write means a crash.
func FuzzLost(f *testing.F) {
	const now = "boot 7d9e\nmount 12\n"
	for i := range len(now) + 1 {
		f.Add([]byte(now[:i]))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		p := &crashMarker{dir: newDir(t), now: now}
		if err := os.WriteFile(p.file(), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if lost, recorded := p.crashed(); lost == (string(text) == now) || recorded == lost {
			t.Errorf("%q: lost %v, recorded %v", text, lost, recorded)
		}
	})
}

// A client may be cut off until the brick has been restarted once more. It must still hear of the power loss.
func TestCrashOutlastsRestart(t *testing.T) {
	dir := newDir(t)
	start := func(mount string) (*crashMarker, uint64) {
		m, _ := startUnder(t, dir, mount, false)
		return m, m.crash
	}
	_, never := start("1")
	_, first := start("2")
	m, killed := start("2")
	if err := m.remove(); err != nil {
		t.Fatal(err)
	}
	_, stopped := start("3")
	_, second := start("4")
	if never != 0 || first == 0 || killed != first || stopped != first || second == first || second == 0 {
		t.Errorf("the numbers are %x at first, %x after a crash, %x after a kill, %x after a stop, %x after a crash",
			never, first, killed, stopped, second)
	}
}
