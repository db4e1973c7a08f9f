// Run is the test runner of "make test" and "make test-all". It runs the same tests as "go test", but side by side and
// isolated from each other:
//
//	go run ./tests/run [-run REGEXP] [-count N] [DIRECTORY...]
//
// Some of gofs's tests keep a processor busy, while others spend most of their time waiting for an election or a
// timeout. No fixed degree of parallelism suits both, so the runner starts another job whenever the processors have
// time to spare. A job is a package, or a single test of a package whose tests wait (see split). It gets network, mount
// and PID namespaces of its own, so jobs cannot collide, and no process, mount or loop device outlives its job.
//
// Without directories it runs every package below the current one, which must be the top of the repository. It needs
// root. The output of each job is kept in bin/tests/logs. The exit status is 1 if anything failed or nothing ran.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

func main() {
	s := suite{out: "bin/tests"}
	flag.StringVar(&s.run, "run", ".", "run only the top-level tests that match this `regexp`")
	flag.IntVar(&s.count, "count", 1, "run each job this many times, side by side, to look for a flaky test")
	flag.IntVar(&s.most, "jobs", 6*runtime.NumCPU(), "the largest number of jobs that run at once")
	flag.DurationVar(&s.timeout, "timeout", 20*time.Minute, "how long one job may take")
	flag.Func("arg", "an `argument` for every test binary; may be repeated", func(arg string) error {
		s.args = append(s.args, arg)
		return nil
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := s.test(ctx, flag.Args(), &report{out: os.Stdout})
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests/run:", err)
		os.Exit(1)
	}
}

// A suite holds the settings of one run; the flags of main describe them.
type suite struct {
	out     string // the directory for binaries and logs
	run     string
	args    []string
	count   int
	most    int
	timeout time.Duration
}

// test builds and runs the tests in dirs, or all tests if there are none. It returns an error unless they all passed.
func (s suite) test(ctx context.Context, dirs []string, r *report) error {
	if os.Geteuid() != 0 {
		return errors.New("these tests mount filesystems and need root; \"make unit\" runs those that do not")
	}
	jobs, err := s.plan(ctx, dirs, r)
	if err != nil {
		return err
	}
	r.begin(len(jobs))
	var others []job
	for _, j := range jobs {
		if j.name == alone {
			r.add(j.run(ctx, s.timeout))
		} else {
			others = append(others, j)
		}
	}
	s.schedule(ctx, others, r)
	return errors.Join(r.end(), context.Cause(ctx))
}

// schedule starts the jobs in order and waits for them. There is always one job for each processor, and more are added,
// one at a time, while the processors are not fully used. Half of all jobs end before their use could be measured, and
// those pass their turn on at once.
func (s suite) schedule(ctx context.Context, jobs []job, r *report) {
	var wg sync.WaitGroup
	defer wg.Wait()
	results := make(chan result)
	const interval = 500 * time.Millisecond
	tick := time.NewTicker(interval)
	defer tick.Stop()
	last, spare, inTrials := readUsage(), false, 0
	for running := 0; ; {
		next := slices.IndexFunc(jobs, func(j job) bool { return inTrials < runtime.NumCPU() || !j.isTrial() })
		if next >= 0 && ctx.Err() == nil && running < s.most && (running < runtime.NumCPU() || spare) {
			j := jobs[next]
			jobs, running, spare = slices.Delete(jobs, next, next+1), running+1, false
			if j.isTrial() {
				inTrials++
			}
			wg.Go(func() { results <- j.run(ctx, s.timeout) })
			continue
		}
		if running == 0 {
			return
		}
		select {
		case done := <-results:
			running--
			if done.isTrial() {
				inTrials--
			}
			spare = spare || done.wall < interval/2
			r.add(done)
		case <-tick.C:
			now := readUsage()
			last, spare = now, 4*(now.spare-last.spare) > now.total-last.total
		}
	}
}

// usage is the time of all processors since boot, in clock ticks. Time spent on processes of low priority counts as
// spare, because they yield to any other.
type usage struct{ spare, total int64 }

// readUsage reads /proc/stat. If it cannot, nothing ever appears to be spare, and the run is merely slower.
func readUsage() usage {
	text, _ := os.ReadFile("/proc/stat")
	var user, nice, system, idle, iowait, irq, softirq int64
	fmt.Sscanf(string(text), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	spare := nice + idle + iowait
	return usage{spare: spare, total: spare + user + system + irq + softirq}
}
