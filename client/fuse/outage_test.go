package fuse_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestHardMount: a call outlasts the outage timeout, and a signal that its program handles. Terminating the program
// ends the wait.
func TestHardMount(t *testing.T) {
	opts := fuse.DefaultOptions()
	opts.Hard, opts.OutageTimeout = true, time.Millisecond
	v := newVolume(t, opts)
	v.cut(true)
	v.wait(xlator.ChildDown)
	signalled := func(s syscall.Signal) *exec.Cmd {
		cmd := exec.Command("bash", "-c", "trap : USR1; test -d "+v.dir+"/. && echo >"+v.dir+"/f")
		check(t, "start", cmd.Start())
		for waits := false; !waits; time.Sleep(50 * time.Millisecond) {
			stat := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))))
			waits = strings.Contains(stat, ") S ") || strings.Contains(stat, ") Z ")
		}
		check(t, "signal", cmd.Process.Signal(s))
		return cmd
	}
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if err := signalled(s).Wait(); fmt.Sprint(err) != "signal: "+s.String() {
			t.Errorf("after %v: %v", s, err)
		}
	}
	patient := signalled(syscall.SIGUSR1)
	time.Sleep(time.Second)
	v.cut(false)
	check(t, "the program that waited", patient.Wait())
}
