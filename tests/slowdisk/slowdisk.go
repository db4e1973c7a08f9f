package slowdisk

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// New returns the path of a block device with the contents of the file image, which must not be used otherwise until
// the test ends. The test unmounts the device in a cleanup of its own. It needs root, and see ServeIfOrdered.
func New(t testing.TB, image string, timing Timing) (device string) {
	t.Helper()
	return attach(t, order{Timing: timing, Image: image, At: image + ".slow"})
}

// Flushes returns how many flushes a loop device has got so far, be it one of this package or not. A write that has to
// bypass the disk's cache (FUA) counts too, since a loop device follows it with a flush. dir is on its filesystem.
func Flushes(t testing.TB, dir string) int {
	t.Helper()
	device, err := exec.Command("findmnt", "--noheadings", "--output", "SOURCE", "--target", dir).Output()
	if err != nil {
		t.Fatalf("findmnt %s: %v", dir, err)
	}
	const column = 15 // see Linux's Documentation/block/stat.rst
	stat, err := os.ReadFile("/sys/block/" + filepath.Base(strings.TrimSpace(string(device))) + "/stat")
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(strings.Fields(string(stat))[column])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// attach returns a loop device on top of a new server, which carries out an order until the test ends.
func attach(t testing.TB, o order) (device string) {
	t.Helper()
	stop, err := startServer(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("the server of the slow disk: %v", err)
		}
	})
	out, err := exec.Command("losetup", "--direct-io=on", "--find", "--show", o.At+"/"+servedName).CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v: %s", err, out)
	}
	device = strings.TrimSpace(string(out))
	t.Cleanup(func() { exec.Command("losetup", "--detach", device).Run() })
	return device
}

// Serve is New for a program that is no test. It returns a file for a loop device with direct I/O, which works until
// stop is called.
func Serve(image string, timing Timing) (file string, stop func() error, err error) {
	o := order{Timing: timing, Image: image, At: image + ".slow"}
	stop, err = startServer(o)
	return o.At + "/" + servedName, stop, err
}

// startServer has a process serve an order until stop is called.
func startServer(o order) (stop func() error, _ error) {
	text, err := json.Marshal(o)
	if err == nil {
		err = os.Mkdir(o.At, 0o700)
	}
	if err != nil {
		return nil, err
	}
	server := exec.Command(os.Args[0])
	server.Env, server.Stderr = append(os.Environ(), orderVariable+"="+string(text)), os.Stderr
	needed, err := server.StdinPipe()
	if err != nil {
		return nil, err
	}
	starting, err := server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := server.Start(); err != nil {
		return nil, err
	}
	_, _ = io.Copy(io.Discard, starting) // if it has failed, there is no file, and stop says why
	return func() error {
		syscall.Unmount(o.At, syscall.MNT_DETACH)
		needed.Close()
		return server.Wait()
	}, nil
}
