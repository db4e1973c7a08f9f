package dht

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A lostLock is a case of TestMoverLosesItsLocks.
type lostLock struct {
	how  string // the file migrates: "large", "small" or "fifo"
	lost int    // the subvolume to which the mover loses its connection: 0 is the old one, 1 the new one
	// inFlight: the request at which that happens is on its way already. Else it is sent over the next connection.
	inFlight bool
}

// A mover loses a connection, and with it its locks, at each of its requests. A program changes the file, and another
// mover moves it. Then the first mover goes on. There is one file, with the program's change (rebalanced replica 3,
// seed 1000000853).
func TestMoverLosesItsLocks(t *testing.T) {
	for _, how := range []string{"large", "small", "fifo"} {
		for k := range 4 {
			c := lostLock{how: how, lost: k % 2, inFlight: k/2 == 1}
			t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
				for at, came := 0, true; came && !t.Failed(); at++ {
					for _, second := range []string{"", "large", "small"} {
						synctest.Test(t, func(t *testing.T) { came = c.run(t, at, second) })
					}
				}
			})
		}
	}
}

// run has the connection lost at the mover's request number at. It reports whether the mover sends so many. second is
// how a second mover moves the file; empty: there is none.
func (c lostLock) run(t *testing.T, at int, second string) (came bool) {
	subs := newSubs(t, 2)
	user, mover := newMortal(t, subs, 1, math.MaxInt), newMortal(t, subs, 2, math.MaxInt)
	mover.moves.CopiedAhead = 0
	dir := dirs(t, user.distribute, fop.RootGFID, "dir")
	name, g := c.misplace(t, user.distribute, dir)

	var others sync.WaitGroup
	disturb := func() {
		mover.links[c.lost].SetDown(true)
		mover.links[c.lost].SetDown(false)
		others.Go(func() {
			c.change(t, user, g)
			if second != "" {
				migrateAs(second, user.distribute, dir, name) // it may be refused: the first mover has a lock left
				c.change(t, user, g)
			}
		})
		time.Sleep(time.Minute) // they are done by then, or wait for the first mover
	}
	var sent atomic.Int64
	for _, l := range mover.links {
		l.SetRule(func(fop.Fop, any) (a faults.Action) {
			switch {
			case sent.Add(1) != int64(at+1):
			case c.inFlight:
				arrives := make(chan struct{})
				a.Wait = arrives
				others.Go(func() {
					time.Sleep(time.Millisecond)
					disturb()
					close(arrives)
				})
			default:
				disturb()
			}
			return a
		})
	}
	migrateAs(c.how, mover.distribute, dir, name)
	others.Wait()
	if came = sent.Load() > int64(at); came {
		c.check(t, subs, dir, name, g)
	}
	if t.Failed() {
		t.Logf("at request %d, with a second mover: %q", at, second)
	}
	return came
}

// migrateAs moves a file from subvolume 0 to 1: together with others if how is "small", else alone.
func migrateAs(how string, d *distribute, dir fop.GFID, name string) {
	if how == "small" {
		d.MigrateSmall(ctx, dir, migrate.Group{From: 0, To: 1, Names: []string{name}})
	} else {
		d.Migrate(ctx, dir, name, nil)
	}
}

// misplace makes a file on subvolume 0, whose name belongs on subvolume 1.
func (c lostLock) misplace(t *testing.T, d *distribute, dir fop.GFID) (name string, g fop.GFID) {
	first, name, g := nameOn(d, dir, 0, "a"), nameOn(d, dir, 1, "b"), fop.NewGFID()
	q := &fop.MknodReq{Req: req(), Parent: dir, Name: first, GFID: g, Type: fop.TypeReg, Mode: 0o644}
	if c.how == "fifo" {
		q.Type = fop.TypeFifo
	}
	if _, err := d.Mknod(ctx, q); err != nil {
		t.Fatal(err)
	}
	c.write(t, d, g, "old")
	if err := move1(d, dir, first, name); err != nil {
		t.Fatal(err)
	}
	return name, g
}

// change gives the file the mode 600, and new content.
func (c lostLock) change(t *testing.T, x xlator.Xlator, g fop.GFID) {
	if _, err := x.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}); err != nil {
		t.Errorf("chmod: %v", err)
	}
	c.write(t, x, g, "the new")
}

func (c lostLock) write(t *testing.T, x xlator.Xlator, g fop.GFID, text string) {
	if c.how == "fifo" {
		return
	}
	r, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err == nil {
		defer r.File.Close()
		err = write(r.File, 0, text)
	}
	if err != nil {
		t.Errorf("writing: %v", err)
	}
}

// check has a new client look at the file that change has changed.
func (c lostLock) check(t *testing.T, subs []xlator.Xlator, dir fop.GFID, name string, g fop.GFID) {
	d := newDHT(t, subs)
	r, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
	if err != nil {
		t.Errorf("lookup: %v", err)
		return
	}
	if r.Iatt.Mode != 0o600 {
		t.Errorf("the mode is %o, want 600", r.Iatt.Mode)
	}
	if on := d.finder.FilesNamed(ctx, dir, name); len(on) != 1 {
		t.Errorf("the file is on %v", on)
	}
	if c.how != "fifo" {
		f := open(t, d, g)
		defer f.Close()
		if got := content(t, f); got != "the new" {
			t.Errorf("the file has %q", got)
		}
	}
}
