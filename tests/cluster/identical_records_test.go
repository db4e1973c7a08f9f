package cluster

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A fastClockFile is open on a client whose clock is ten minutes ahead. Linux has one wall clock for all processes, so
// that client lives in the test's own, and is told the time with each request.
type fastClockFile struct {
	xlator.File
	t *testing.T
}

func byFastClock() fop.Req {
	return fop.Req{Caller: &fop.Caller{PID: 1, Time: fop.TimeOf(time.Now().Add(10 * time.Minute))}}
}

func (c *cluster) appendWithFastClock(name string) fastClockFile {
	ctx := c.T.Context()
	v, err := volume.Connect(ctx, volume.Config{Servers: []string{c.Addr}, Volume: c.vol,
		Recovery: &recovery.Options{OutageTimeout: 3 * time.Minute}})
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { v.Close() })
	v.AwaitBricks(ctx)
	r, err := v.Create(ctx, &fop.CreateReq{Req: byFastClock(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_WRONLY | syscall.O_APPEND})
	if err != nil {
		c.T.Fatal(err)
	}
	return fastClockFile{r.File, c.T}
}

func (f fastClockFile) Write(data []byte) (int, error) {
	_, err := xlator.WriteAll(f.t.Context(), f.File, &fop.WritevReq{Req: byFastClock(), Data: data})
	return len(data), err
}

func (f fastClockFile) Sync() error {
	_, err := f.Fsync(f.t.Context(), &fop.FsyncReq{Req: byFastClock()})
	return err
}

// Clients whose clocks are ten minutes apart append identical records while all bricks are killed, several times. Every
// record is there once.
func TestIdenticalRecordsThroughOutages(t *testing.T) {
	t.Parallel()
	const record = "the same record\n" // its length divides a page, so a kill cannot tear it
	type log interface {
		io.WriteCloser
		Sync() error
	}
	c := start(t, arbiter)
	logs := []log{c.appendWithFastClock("log")}
	for range 2 {
		f, err := os.OpenFile(c.mount("outage-timeout=180").path("log"), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, f)
	}
	var written [3]atomic.Int64
	var stop atomic.Bool
	var wg sync.WaitGroup
	finish := func() { stop.Store(true); wg.Wait() }
	defer finish()
	for k, f := range logs {
		wg.Go(func() {
			defer f.Close()
			for ; !stop.Load(); time.Sleep(time.Millisecond) {
				if _, err := io.WriteString(f, record); err != nil {
					t.Errorf("client %d: %v", k, err)
					return
				}
				written[k].Add(1)
			}
			if err := f.Sync(); err != nil {
				t.Errorf("client %d: %v", k, err)
			}
		})
	}
	for range 3 {
		for k := range logs {
			before := written[k].Load()
			c.WaitFor(2*time.Minute, func() error {
				if written[k].Load() < before+20 && !t.Failed() {
					return fmt.Errorf("client %d makes no progress", k)
				}
				return nil
			})
		}
		pids := []int{c.pid(0), c.pid(1), c.pid(2)}
		syscall.Kill(pids[1], syscall.SIGSTOP) // so that an append reaches only the other data brick
		time.Sleep(100 * time.Millisecond)
		gofsd.Kill(pids...)
		c.waitOnline()
	}
	finish()
	want := int(written[0].Load() + written[1].Load() + written[2].Load())
	if got, err := readAll(c.mount("").path("log")); string(got) != strings.Repeat(record, want) {
		t.Errorf("the log has %d records in %d bytes, want %d: %v",
			strings.Count(string(got), record), len(got), want, err)
	}
}
