package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// A job is one run of a test binary.
type job struct {
	name    string // the package's directory, and the test if it is a single one
	dir     string
	binary  string
	pattern string // for -test.run
	args    []string
	log     string // the file that receives its output
}

// A result is what became of a job.
type result struct {
	job
	err       error // nil if it passed
	output    string
	wall, cpu time.Duration // cpu includes the daemons, bricks and mounts that it started
}

// isolate is the first process of a job's namespaces. The shell stays, instead of replacing itself with the test, to
// reap orphans as init would. When it exits, the kernel kills whatever is left and removes the mounts.
const isolate = `set -e
mount --make-rprivate /
mount --make-rshared / # as under systemd: an unmount then also reaches the namespaces that "ip netns exec" makes
mount -t proc proc /proc
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs -o size=100% tmpfs /dev/shm
ip link set lo up
"$@"
exit`

// lateTimers runs a program, and all that it starts, with a timer slack of 1 ms. The Go runtime's monitor thread naps
// for 20 µs at a time, and with dozens of processes that takes a twentieth of the machine. Go's own timers are no more
// precise than 1 ms anyway.
const lateTimers = `echo 1000000 2>/dev/null >/proc/$$/timerslack_ns; exec "$@"`

// run runs the job in namespaces and a temporary directory of its own.
func (j job) run(ctx context.Context, timeout time.Duration) result {
	tmp, err := os.MkdirTemp("", "t")
	if err != nil {
		return result{job: j, err: err}
	}
	defer os.RemoveAll(tmp)
	if err := os.Chmod(tmp, os.ModeSticky|0o777); err != nil { // some tests act as other users
		return result{job: j, err: err}
	}
	log, err := os.Create(j.log)
	if err != nil {
		return result{job: j, err: err}
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, "sh", "-c", isolate, "sh")
	if j.dir == background {
		// Where the scheduler groups processes by session, nice alone would only count within this job.
		cmd.Args = append(cmd.Args, "sh", "-c", `echo 19 2>/dev/null >/proc/self/autogroup; nice -n 19 "$@"`, "sh")
		timeout *= 3 // it may have to wait until all other jobs have ended
	} else if slices.Contains(split, j.dir) {
		cmd.Args = append(cmd.Args, "sh", "-c", lateTimers, "sh")
	} else {
		cmd.Args = append(cmd.Args, "env", rareCollections) // not above, where many daemons and bricks would inherit it
	}
	cmd.Args = append(cmd.Args, j.binary, "-test.v", "-test.paniconexit0", "-test.timeout", timeout.String(),
		"-test.run", j.pattern)
	cmd.Args = append(cmd.Args, j.args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = j.dir, log, log
	cmd.Env = append(cmd.Environ(), "TMPDIR="+tmp)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL,
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC}
	begin := time.Now()
	err = cmd.Run()
	text, readErr := os.ReadFile(j.log)
	r := result{job: j, err: errors.Join(err, readErr), output: string(text), wall: time.Since(begin)}
	if p := cmd.ProcessState; p != nil {
		r.cpu = p.UserTime() + p.SystemTime()
	}
	return r
}
