package sim

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/sim/scenario"
)

var workerFlag = flag.Bool("worker", false, "internal: execute the scenarios that arrive on standard input")

// A job asks a worker to execute a scenario. The scenario travels as text, so a run cannot depend on anything that its
// saved file lacks.
type job struct {
	Scenario string
	Detail   detail
}

// TestWorker is the main loop of a worker process. It writes its verdicts to descriptor 3.
func TestWorker(t *testing.T) {
	if !*workerFlag {
		return
	}
	jobs, verdicts := json.NewDecoder(os.Stdin), json.NewEncoder(os.NewFile(3, "verdicts"))
	for j := (job{}); !t.Failed() && jobs.Decode(&j) == nil; {
		t.Run("job", func(t *testing.T) {
			sc, err := scenario.Parse(j.Scenario)
			if err == nil {
				err = verdicts.Encode(execute(t, sc, j.Detail))
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A worker executes scenarios in a child process, so that a panic or a hang is a verdict like any other, and can be
// saved and shrunk. It is for one goroutine at a time.
type worker struct {
	cmd      *exec.Cmd // nil until the first job, and after a crash
	jobs     io.WriteCloser
	verdicts *os.File
	output   bytes.Buffer
}

func newWorker(t *testing.T) *worker {
	w := &worker{}
	t.Cleanup(w.stop)
	return w
}

func (w *worker) start() error {
	verdicts, childEnd, err := os.Pipe()
	if err != nil {
		return err
	}
	defer childEnd.Close()
	w.output.Reset()
	cmd := exec.Command(os.Args[0], "-test.run=^TestWorker$", "-worker")
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &w.output, &w.output, []*os.File{childEnd}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if w.jobs, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		verdicts.Close()
		return err
	}
	w.cmd, w.verdicts = cmd, verdicts
	return nil
}

func (w *worker) stop() {
	if w.cmd != nil {
		w.jobs.Close()
		w.cmd.Wait() // run has already reported a crash
		w.verdicts.Close()
		w.cmd = nil
	}
}

// hangTimeout ends a run whose virtual clock stands still. A normal run takes about a second at most.
const hangTimeout = 5 * time.Minute

func (w *worker) run(sc scenario.Scenario, d detail) (v verdict) {
	collectGarbage()
	if w.cmd == nil {
		if err := w.start(); err != nil {
			return verdict{Violation: "cannot start a worker: " + err.Error()}
		}
	}
	process := w.cmd.Process
	defer time.AfterFunc(hangTimeout, func() { process.Signal(syscall.SIGQUIT) }).Stop()
	if json.NewEncoder(w.jobs).Encode(job{sc.String(), d}) == nil && json.NewDecoder(w.verdicts).Decode(&v) == nil {
		return v
	}
	w.stop()
	output := w.output.String()
	cause := regexp.MustCompile(`(?m)^(panic:|fatal error:|SIGQUIT| +\w+\.go:\d+:).*`).FindString(output)
	return verdict{Violation: "the worker died: " + strings.TrimSpace(cause), Trace: []string{output}}
}

func TestWorkerSurvivesCrash(t *testing.T) {
	w := newWorker(t)
	if v := w.run(scenario.Scenario{}, detail{}); !strings.Contains(v.Violation, "want concurrent or sequential") {
		t.Errorf("the verdict does not say why the worker died: %+v", v)
	}
	if v := w.run(parse(t, "volume 1x2"), detail{}); v.Violation != "" {
		t.Errorf("the next scenario: %s", v.Violation)
	}
}
