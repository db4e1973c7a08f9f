package afr

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A write that is durable when it returns has missed a brick. The others must not forget that blame in a loss of power,
// whichever way the program has asked for durability.
func TestBlameOfSyncedWriteIsDurable(t *testing.T) {
	for name, flags := range map[string]struct{ open, write uint32 }{
		"open with O_DSYNC": {open: syscall.O_DSYNC},
		"one write alone":   {write: syscall.O_SYNC},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newBricks(t, 3).client(t, 1, nil)
			defer c.Close()
			made, g := create(t, c, "f")
			made.Close()
			c.links[2].SetDown(true)
			time.Sleep(time.Minute)
			f, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR | flags.open})
			if err != nil {
				t.Fatal(err)
			}
			defer f.File.Close()
			var synced atomic.Bool
			c.links[0].SetRule(func(_ fop.Fop, q any) faults.Action {
				if r, ok := q.(*fop.ReleaseReq); ok && r.Sync {
					synced.Store(true)
				}
				return faults.Action{}
			})
			_, err = f.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("x"), Flags: flags.write})
			if err != nil || !synced.Load() {
				t.Errorf("%s: the write returns before its blame is synced: %v", name, err)
			}
		})
	}
}

// A lease that ends blames a brick without syncing that. A later fsync must not return until the blame is durable.
func TestFsyncMakesEarlierBlameDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBricks(t, 3).client(t, 1, xlator.Options{"arbiter-count": "1"})
		defer c.Close()
		f, _ := create(t, c, "f")
		defer f.Close()
		time.Sleep(time.Minute)
		write(t, f, 0, "x")
		c.links[0].SetDown(true)
		time.Sleep(time.Minute)
		var synced atomic.Bool
		c.links[2].SetRule(func(_ fop.Fop, q any) faults.Action {
			if r, ok := q.(*fop.ReleaseReq); ok && r.Sync {
				synced.Store(true)
			}
			return faults.Action{}
		})
		if _, err := f.Fsync(ctx, &fop.FsyncReq{Req: req(), Datasync: true}); err != nil || !synced.Load() {
			t.Errorf("fsync: %v; the arbiter has synced its blame: %v", err, synced.Load())
		}
	})
}

// SyncFS succeeds without a brick only after the others have synced their blame of it, and fails without a quorum.
func TestSyncFSBlamesDurably(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		defer c.Close()
		f, g := create(t, c, "f")
		defer f.Close()
		write(t, f, 0, "x")
		c.links[2].SetDown(true)
		var synced atomic.Bool
		c.links[0].SetRule(func(_ fop.Fop, q any) faults.Action {
			if r, ok := q.(*fop.ReleaseReq); ok && r.SyncsAll() {
				synced.Store(strings.Count(bs.marks(t, 0, g)+bs.marks(t, 0, fop.RootGFID), "client-2") == 2)
			}
			return faults.Action{}
		})
		if err := xlator.SyncFS(ctx, c, req()); err != nil || !synced.Load() {
			t.Errorf("SyncFS: %v; the blame for the file and its name is synced: %v", err, synced.Load())
		}
		if _, err := c.Release(ctx, &fop.ReleaseReq{Req: req(), Sync: true, EveryBrick: true}); !fop.IsDown(err) {
			t.Errorf("a sync of every brick: %v, want ENOTCONN", err)
		}
		c.links[1].SetDown(true)
		if err := xlator.SyncFS(ctx, c, req()); fop.Errno(err) != syscall.ENOTCONN {
			t.Errorf("without a quorum: %v, want ENOTCONN", err)
		}
	})
}

// strandWrite writes to a new file while brick 0 is offline. Then brick 1 goes offline, and brick 0 returns.
func strandWrite(t *testing.T, c *client) {
	f, _ := create(t, c, "f")
	defer f.Close()
	time.Sleep(time.Minute)
	c.links[0].SetDown(true)
	write(t, f, 0, "x")
	c.links[1].SetDown(true)
	c.links[0].SetDown(false)
}

// A quorum that lacks a change cannot make it durable, whether or not its lease has ended.
func TestSyncFSWaitsForTheOnlyCopy(t *testing.T) {
	for kind, want := range map[string]syscall.Errno{"arbiter": syscall.ENOTCONN, "three": 0} {
		for _, pause := range []time.Duration{0, time.Minute} {
			t.Run(kind+"/"+pause.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var c *client
					switch kind {
					case "arbiter":
						c = newBricks(t, 3).client(t, 1, xlator.Options{"arbiter-count": "1"})
					default:
						c = newBricks(t, 3).client(t, 1, nil)
					}
					strandWrite(t, c)
					time.Sleep(pause)
					for i, want := range []syscall.Errno{want, 0, 0} { // offline, back, and offline again
						c.links[1].SetDown(i != 1)
						if err := xlator.SyncFS(ctx, c, req()); fop.Errno(err) != want {
							t.Errorf("sync %d: %v, want %v", i, err, want)
						}
						time.Sleep(time.Minute)
					}
				})
			})
		}
	}
}

// Brick 0 stops while the file's lease is held. It is blamed for data only if a write is not on its disk. Otherwise
// the file is available when it returns, although brick 1 has stopped before any healing.
func TestSyncedBrickIsNotBlamed(t *testing.T) {
	for steps, available := range map[string]bool{
		"write fsync stop":             true,
		"write fdatasync stop":         true,
		"write syncfs stop":            true,
		"dsync dsync stop":             true,
		"write fsync stop fsync":       true,
		"write fsync pause stop fsync": true,
		"write stop":                   false,
		"write stop fsync":             false,
		"write dsync stop":             false,
		"write fsync write stop":       false,
		"write fsync stop dsync":       false,
		"slow fsync wait stop":         false,
	} {
		t.Run(steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newBricks(t, 3).client(t, 1, xlator.Options{"arbiter-count": "1", "post-op-delay-secs": "10"})
				f, _ := create(t, c, "f")
				defer f.Close()
				time.Sleep(time.Minute)
				for step := range strings.FieldsSeq(steps) {
					if err := stepBeforeStop(t, c, f, step); err != nil {
						t.Fatal(step, err)
					}
				}
				time.Sleep(time.Minute)
				c.links[1].SetDown(true)
				c.links[0].SetDown(false)
				_, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)})
				if available && err != nil || !available && !fop.IsDown(err) {
					t.Errorf("reading from brick 0: %v; want it to be available: %v", err, available)
				}
			})
		})
	}
}

// stepBeforeStop is one step of TestSyncedBrickIsNotBlamed.
func stepBeforeStop(t *testing.T, c *client, f xlator.File, step string) (err error) {
	switch step {
	case "write":
		write(t, f, 0, "x")
	case "slow": // a write that reaches brick 0 after the next step
		c.links[0].SetRule(func(_ fop.Fop, q any) faults.Action {
			if _, ok := q.(*fop.WritevReq); ok {
				return faults.Action{Delay: time.Second}
			}
			return faults.Action{}
		})
		go f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("x")})
		synctest.Wait()
	case "dsync":
		_, err = f.Writev(ctx, &fop.WritevReq{Req: req(), Off: 1, Data: []byte("x"), Flags: syscall.O_DSYNC})
	case "fsync", "fdatasync":
		_, err = f.Fsync(ctx, &fop.FsyncReq{Req: req(), Datasync: step == "fdatasync"})
	case "syncfs":
		err = xlator.SyncFS(ctx, c, req())
	case "pause": // the lease ends
		time.Sleep(time.Minute)
	case "wait":
		time.Sleep(2 * time.Second)
	case "stop":
		c.links[0].SetDown(true)
	}
	return err
}
