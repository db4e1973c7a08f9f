package afr

import (
	"bytes"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestLogTellsWhyIOError: programs get EIO, again and again. The log says once for each reason which file it is, what
// the bricks said, and what to do.
func TestLogTellsWhyIOError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, xlator.Options{"arbiter-count": "1"})
		defer c.Close()
		var log bytes.Buffer
		onlyErrors := &slog.HandlerOptions{Level: slog.LevelError}
		c.Xlator.(*replicate).group.Log = slog.New(slog.NewTextHandler(&log, onlyErrors))
		f, g := create(t, c, "f")
		defer f.Close()
		// expect does three times what fails, and checks that the log has one line for it, with the words.
		expect := func(what string, do func() error, words ...string) {
			t.Helper()
			log.Reset()
			for range 3 {
				if err := do(); fop.Errno(err) != syscall.EIO {
					t.Errorf("%s: %v, want EIO", what, err)
				}
				time.Sleep(3 * time.Second)
			}
			synctest.Wait() // for the goroutines that log
			line := log.String()
			if strings.Count(line, "\n") != 1 {
				t.Errorf("%s: the log has not one line:\n%s", what, line)
			}
			for _, w := range words {
				if !strings.Contains(line, w) {
					t.Errorf("%s: %q is not in the log:\n%s", what, w, line)
				}
			}
		}
		write := func() error {
			_, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("x")})
			return err
		}
		if err := write(); err != nil {
			t.Fatal(err)
		}
		for _, l := range c.links[:2] {
			l.SetRule(func(op fop.Fop, _ any) faults.Action {
				if op == fop.OpWritev {
					return faults.Action{Err: syscall.EIO}
				}
				return faults.Action{}
			})
		}
		names := c.Xlator.(*replicate).group.Names
		expect("write to bad disks", write, g.String(), names[0]+" says: input/output error", names[1]+" says")
		for _, l := range c.links {
			l.SetRule(nil)
		}
		healAll(t, bs, g)
		for i := range bs {
			for j := range 2 {
				if i != j {
					bs.blameOn(t, i, j, g, changes.Data)
				}
			}
		}
		c.Xlator.(*replicate).leases.Forget(g)
		split := []string{"split-brain", g.String(), names[0] + " blames " + names[1],
			"gofs volume heal v info split-brain"}
		expect("write", write, split...)
		c.Xlator.(*replicate).group.EndClean()
		synctest.Wait()
		log.Reset()
		if _, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)}); fop.Errno(err) != syscall.EIO {
			t.Errorf("read: %v, want EIO", err)
		}
		synctest.Wait()
		if log.Len() > 0 {
			t.Errorf("the log repeats the reason when the file is read:\n%s", &log)
		}
		time.Sleep(time.Hour)
		expect("read after an hour", func() error {
			_, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)})
			return err
		}, split...)
	})
}
