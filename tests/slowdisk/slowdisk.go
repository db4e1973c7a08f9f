package slowdisk

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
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

// attach returns a loop device on top of a new server, which carries out an order until the test ends.
func attach(t testing.TB, o order) (device string) {
	t.Helper()
	if err := os.Mkdir(o.At, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := startServer(t, o); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--direct-io=on", "--find", "--show", o.At+"/"+servedName).CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v: %s", err, out)
	}
	device = strings.TrimSpace(string(out))
	t.Cleanup(func() { exec.Command("losetup", "--detach", device).Run() })
	return device
}

// startServer has a process serve an order until the test ends.
func startServer(t testing.TB, o order) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	server := exec.Command(os.Args[0])
	server.Env, server.Stderr = append(os.Environ(), orderVariable+"="+string(text)), os.Stderr
	needed, err := server.StdinPipe()
	if err != nil {
		return err
	}
	starting, err := server.StdoutPipe()
	if err != nil {
		return err
	}
	if err := server.Start(); err != nil {
		return err
	}
	t.Cleanup(func() {
		syscall.Unmount(o.At, syscall.MNT_DETACH)
		needed.Close()
		if err := server.Wait(); err != nil {
			t.Errorf("the server of the slow disk: %v", err)
		}
	})
	_, err = io.Copy(io.Discard, starting)
	return err
}
