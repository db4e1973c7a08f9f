package mounter

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
)

// install copies the gofs program into dir, and returns the copy's path. A mount runs its program again after a crash,
// when the container's files may be long gone. Replacing an earlier copy does not disturb the mounts that run it.
func install(gofs, dir string) (string, error) {
	source, err := exec.LookPath(gofs)
	if err != nil {
		return "", err
	}
	program, err := os.ReadFile(source)
	if err != nil {
		return "", err
	}
	installed := filepath.Join(dir, "gofs")
	return installed, durable.WriteFile(installed, program, 0o700)
}

// inMountNamespace calls f on a thread that has joined the mount namespace of the process pid. Programs that f starts
// inherit the namespace.
func inMountNamespace(pid int, f func() error) (err error) {
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread() // Go discards a thread that is still locked when its goroutine ends
		if unix.Gettid() == unix.Getpid() {
			// The main thread cannot be discarded, so keep it occupied and use another one.
			defer runtime.UnlockOSThread()
			err = inMountNamespace(pid, f)
		} else if err = joinMountNamespace(pid); err != nil {
			err = fmt.Errorf("cannot enter the node's mount namespace: %w; the mounter's pod must be privileged "+
				"and have hostPID", err)
		} else {
			err = f()
		}
	})
	thread.Wait()
	return err
}

func joinMountNamespace(pid int) error {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid))
	if err != nil {
		return err
	}
	defer namespace.Close()
	if err := unix.Unshare(unix.CLONE_FS); err != nil { // threads share their root directory until then
		return err
	}
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS)
}
