package slowdisk

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

func TestMain(m *testing.M) {
	ServeIfOrdered()
	m.Run()
}

// victimVariable has a directory for the process that TestServerOutlivesKilledTest starts.
const victimVariable = "GOFS_SLOW_DISK_VICTIM"

// The server of a killed test is the last process in its mount namespace, so its exit unmounts its own disk.
func TestServerOutlivesKilledTest(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "losetup", "mkfs.ext4")
	if dir := os.Getenv(victimVariable); dir != "" {
		dieWithMountedDisk(t, dir)
	}
	dir := t.TempDir()
	victim := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	victim.Env = append(os.Environ(), victimVariable+"="+dir)
	victim.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	victim.WaitDelay = time.Second // the server shares the output
	out, _ := victim.CombinedOutput()
	var device string
	var connection int
	if _, err := fmt.Sscan(string(out), &device, &connection); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer exec.Command("losetup", "--detach", device).Run()
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		if f, err := os.OpenFile(device, os.O_EXCL, 0); err == nil { // which fails while it is mounted
			f.Close()
			return
		}
	}
	t.Error("the disk is still being unmounted")
	abort := fmt.Sprintf("mount -t fusectl none %s && echo 1 >%[1]s/%d/abort", dir, connection)
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", abort).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// dieWithMountedDisk first prints the device, and the number of its server's FUSE connection.
func dieWithMountedDisk(t *testing.T, dir string) {
	sh := func(script string) {
		if out, err := exec.Command("sh", "-ec", "cd "+dir+"; "+script).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	sh("mkfs.ext4 -q image 16M; mkdir mnt")
	device := New(t, dir+"/image", Timing{Rate: math.MaxInt64})
	sh("mount " + device + " mnt; echo unsynced >mnt/file")
	var served unix.Stat_t
	if err := unix.Stat(dir+"/image.slow/"+servedName, &served); err != nil {
		t.Fatal(err)
	}
	fmt.Println(device, unix.Minor(served.Dev))
	unix.Kill(os.Getpid(), unix.SIGKILL)
}
