package package_test

import (
	"bytes"
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// Packages for other processors hold programs for them.
func TestProcessors(t *testing.T) {
	tier.All(t)
	for arch, want := range map[string]struct {
		deb     string
		machine elf.Machine
		qemu    string
	}{
		"armhf":   {"armhf", elf.EM_ARM, "qemu-arm-static"},
		"arm64":   {"arm64", elf.EM_AARCH64, "qemu-aarch64-static"},
		"riscv64": {"riscv64", elf.EM_RISCV, "qemu-riscv64-static"},
	} {
		t.Run(arch, func(t *testing.T) {
			out := packages(t, "ARCH="+arch)
			debs, _ := filepath.Glob(out + "/*_" + want.deb + ".deb")
			rpms, _ := filepath.Glob(out + "/gofs-[0-9]*.rpm")
			if len(debs) != 1 || len(rpms) != 1 {
				t.Fatalf("packages: %q, %q", debs, rpms)
			}
			if about := output(t, "dpkg-deb", "-f", debs[0], "Architecture"); about != want.deb+"\n" {
				t.Errorf("the package is for %s", about)
			}
			output(t, "dpkg-deb", "-x", debs[0], out+"/x")
			for _, program := range []string{"gofs", "gofs-s3"} {
				f, err := elf.Open(out + "/x/usr/bin/" + program)
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				if f.Machine != want.machine {
					t.Errorf("%s is for %v", program, f.Machine)
				}
			}
			if text := output(t, want.qemu, out+"/x/usr/bin/gofs", "--version"); !strings.HasPrefix(text, "gofs 0.") {
				t.Errorf("--version: %s", text)
			}
			if arch == "armhf" {
				mountWith(t, out+"/gofs", want.qemu, out+"/x/usr/bin/gofs")
			}
		})
	}
}

// mountWith mounts a volume with a program for another processor, and writes and reads a file. The binary
// here, which is for this processor, serves the volume.
func mountWith(t *testing.T, here, qemu, program string) {
	t.Helper()
	tier.Root(t)
	dir, err := os.MkdirTemp("", "gofsarm") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	begin := func(name string, args ...string) {
		t.Helper()
		cmd := exec.Command(name, args...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			cmd.Process.Signal(syscall.SIGTERM)
			cmd.Wait()
		})
	}
	const host = "127.78.1.2"
	gofs := func(args ...string) error {
		cmd := exec.Command(here, append([]string{"--mode=script", "--gofsd-sock=" + dir + "/run/gofsd.socket"},
			args...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("gofs %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	eventually := func(do func() error) {
		t.Helper()
		if err := gofsd.Eventually(30*time.Second, do); err != nil {
			t.Fatal(err)
		}
	}
	begin(here, "daemon", "--address", host, "--workdir", dir+"/work", "--rundir", dir+"/run", "--logdir", dir+"/log")
	eventually(func() error { return gofs("pool", "list") })
	for _, args := range [][]string{{"create", "v", "replica", "3", host + ":" + dir + "/1", host + ":" + dir + "/2",
		host + ":" + dir + "/3", "force"}, {"start", "v"}} {
		if err := gofs(append([]string{"volume"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { gofs("volume", "stop", "v") })
	at := dir + "/mnt"
	if err := os.Mkdir(at, 0o755); err != nil {
		t.Fatal(err)
	}
	begin(qemu, program, "mount", "--foreground", host+":/v", at)
	t.Cleanup(func() { syscall.Unmount(at, syscall.MNT_DETACH) })
	text := bytes.Repeat([]byte("0123456789abcdef"), 1<<17)
	eventually(func() error {
		var st syscall.Statfs_t
		if err := syscall.Statfs(at, &st); err != nil || st.Type != 0x65735546 { // FUSE
			return fmt.Errorf("%s is not mounted: %v", at, err)
		}
		return os.WriteFile(at+"/f", text, 0o644)
	})
	hasText := func(path string) error {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, text) {
			return fmt.Errorf("%s has %d bytes, %v, want %d", path, len(got), err, len(text))
		}
		return nil
	}
	if err := hasText(at + "/f"); err != nil {
		t.Error(err)
	}
	for _, path := range []string{dir + "/1/f", dir + "/3/f"} {
		eventually(func() error { return hasText(path) }) // the mount may have begun before a brick was connected
	}
}

// on32 are packages whose tests say whether gofs works where int has 32 bits and 64-bit atomics need alignment: what is
// on the disk, on the network, in the log, in a brick and in a daemon. They take a minute or two.
var on32 = []struct{ packages, run string }{
	{"./internal/disk/brickid ./volfile/... ./protocol/mgmt ./server/mgmt/store ./server/mgmt/portmap " +
		"./server/workers/heald ./afr/changelog ./dht/layout ./xlators/fop ./xlators/brick/posix", "."},
	{"./server/brick ./server/mgmt", "TestServes|TestAccess|TestLost|TestOrdersAtOnce"},
}

// lacking are tests of what qemu's emulation of Linux has not: pwritev2(2), the ioctls that stop a filesystem and
// tell a project, and execve(2) of an emulated program.
const lacking = "TestConformance/(append|synchronous_writes|concurrent_appends)|TestReleaseSyncsAttributes|" +
	"TestChecksumsFollowChanges|TestChecksumsUnderConcurrency|TestCrashIsNotRot|TestRotIsNotLaundered|" +
	"TestDiskOfProject|TestInPlaceWhenFull|TestFailedFsyncIsRemembered/O_SYNC|TestSyncOfAbortedJournal|" +
	"TestSyncedWriteKeepsItsTime|TestSyncsShareFlushesOfADisk"

// gofs works on ARM boards of 32 bits.
func TestARM32(t *testing.T) {
	const qemu = "qemu-arm-static"
	tier.All(t)
	tier.Needs(t, qemu)
	mod := t.TempDir()
	run := func(name string, args ...string) {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir = "../.."
		if name == "go" {
			cmd.Env = append(os.Environ(), "GOARCH=arm", "GOARM=6", "CGO_ENABLED=0")
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
	}
	run("dist/gofuse32.sh", mod)
	for _, o := range on32 {
		args := []string{"test", "-count=1", "-timeout=8m", "-modfile=" + mod + "/go.mod", "-exec=" + qemu,
			"-run=" + o.run, "-skip=" + lacking}
		run("go", append(args, strings.Fields(o.packages)...)...)
	}
}
