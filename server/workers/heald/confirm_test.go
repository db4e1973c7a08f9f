package heald

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// dark is the first brick of a set of two after its machine lost power, and the engine that
// confirms it.
type dark struct {
	Engine
	mu          sync.Mutex
	running     bool // guarded by mu
	quarantined bool // guarded by mu
	alone       bool // guarded by mu; the other brick is offline
	noQuorum    bool // guarded by mu; so many are offline that the rest is no quorum
	impatient   int  // guarded by mu; attempts without the bricks that are offline
	confirmed   int  // guarded by mu; attempts
	visits      int  // guarded by mu; open connections of healers that confirm
	early       bool // guarded by mu; a crawl began before the brick was let in
	set         *set
}

func (d *dark) is(running, quarantined bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running, d.quarantined = running, quarantined
}

func (d *dark) counts() (attempts, visits int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.confirmed, d.visits
}

func (d *dark) Confirm(_ context.Context, child int) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.confirmed++
	switch {
	case child != 0:
		return false, errors.New("the other brick is not here")
	case d.noQuorum:
		return true, heal.ErrAlone
	case d.alone:
		return true, syscall.ENOTCONN
	}
	d.quarantined = false
	time.AfterFunc(time.Second, func() { d.set.event(0, xlator.Event{Kind: xlator.ChildUp}) }) // as clients come again
	return true, nil
}

func (d *dark) ConfirmWithoutOffline(ctx context.Context, child int) (bool, error) {
	d.mu.Lock()
	d.impatient++
	d.mu.Unlock()
	return d.Confirm(ctx, child)
}

// Pending is asked by crawls.
func (d *dark) Recover(context.Context, int) error { return nil }
func (d *dark) Sweep(context.Context, int) error   { return nil }

func (d *dark) Pending(context.Context, int, func(fop.GFID) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.early = d.early || !d.running || d.quarantined
	return nil
}

// path is a connection to a brick.
type path struct {
	xlator.Xlator
	d     *dark
	visit bool
}

func (p *path) Watch(func(xlator.Event)) {}

func (p *path) Close() error {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if p.visit {
		p.d.visits--
	}
	return nil
}

func (p *path) Getxattr(context.Context, *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if !p.serves() {
		return nil, syscall.ENOTCONN
	}
	return nil, syscall.ENODATA // fop.ForeignXattr
}

type pathControl struct {
	xlator.Brick
	p *path
}

func (p *path) Brick() xlator.Brick { return pathControl{xlator.BareBrick{}, p} }

func (c pathControl) Quarantine(context.Context, *fop.QuarantineReq) (*fop.Answer, error) {
	if !c.p.serves() {
		return nil, syscall.ENOTCONN
	}
	c.p.d.mu.Lock()
	defer c.p.d.mu.Unlock()
	return &fop.Answer{Yes: c.p.d.quarantined}, nil
}

func (c pathControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	if !c.p.serves() {
		return nil, syscall.ENOTCONN
	}
	return &fop.PendingReply{}, nil
}

// serves reports whether the brick answers over this connection.
func (p *path) serves() bool {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	return p.d.running && (!p.d.quarantined || p.visit)
}

// newDarkSet makes a set whose first brick, which is here, is d.
func newDarkSet(t *testing.T, d *dark) *set {
	t.Helper()
	g, err := volfile.Parse(setVolfile)
	if err != nil {
		t.Fatal(err)
	}
	d.set, err = newSet(&Config{Log: slog.New(slog.DiscardHandler),
		Client: func(_ xlator.Env, opts xlator.Options, _ []xlator.Xlator) (xlator.Xlator, error) {
			d.mu.Lock()
			defer d.mu.Unlock()
			p := &path{d: d, visit: opts["confirms"] == "on"}
			if p.visit {
				d.visits++
			}
			return p, nil
		},
		Engine: func(*volfile.Node, []xlator.Xlator, *slog.Logger) (Engine, error) { return d, nil }}, g, g.Top(), "")
	if err != nil {
		t.Fatal(err)
	}
	return d.set
}

// A brick of this node that lost power is confirmed when it is back, and so is every other
// brick of the set; who only confirmed is gone then.
func TestConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dark{alone: true}
		s := newDarkSet(t, d)
		s.start(t.Context())
		defer s.close()
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(time.Minute)
		if attempts, visits := d.counts(); attempts != 0 || visits != 1 {
			t.Errorf("while it is away: confirmed it %d times over %d connections, want one that waits for it",
				attempts, visits)
		}
		d.is(true, true)
		time.Sleep(5 * time.Second)
		if attempts, visits := d.counts(); attempts < 5 || visits != 2 {
			t.Errorf("while another brick is away: %d attempts over %d connections", attempts, visits)
		}
		d.mu.Lock()
		d.alone = false
		d.mu.Unlock()
		time.Sleep(3 * time.Second)
		done, visits := d.counts()
		if up, _ := s.connected(0); !up || visits != 0 {
			t.Errorf("with all there: the brick is connected %v, %d connections are left", up, visits)
		}
		time.Sleep(time.Minute)
		if n, visits := d.counts(); n != done || visits != 0 {
			t.Errorf("afterwards it confirmed %d times more, %d connections are left", n-done, visits)
		}
		if d.early || len(s.crawlers[0].stats().Crawls) == 0 {
			t.Errorf("healed from the brick's index before it was confirmed: %v; crawls %v", d.early,
				s.crawlers[0].stats().Crawls)
		}
	})
}

// Where healing is off, bricks that lost power are blamed for what they forgot all the same.
func TestConfirmWithoutHealing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dark{running: true, quarantined: true}
		s := newDarkSet(t, d)
		s.passive = true
		s.start(t.Context())
		defer s.close()
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(5 * time.Second)
		if up, _ := s.connected(0); !up {
			t.Error("the brick was not confirmed")
		}
		if crawls := s.crawlers[0].stats().Crawls; len(crawls) != 0 {
			t.Errorf("crawls %v", crawls)
		}
	})
}

// A brick that was only away, and one that lets clients in by itself, are not confirmed.
func TestNothingToConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dark{alone: true}
		s := newDarkSet(t, d)
		s.start(t.Context())
		defer s.close()
		up := func() { s.event(0, xlator.Event{Kind: xlator.ChildUp}) }
		time.Sleep(time.Minute)
		d.is(true, false)
		time.AfterFunc(time.Second, up)
		time.Sleep(time.Minute)
		if attempts, visits := d.counts(); attempts != 0 || visits != 0 {
			t.Errorf("%d attempts to confirm a brick that was only away; %d connections are left", attempts, visits)
		}
		s.event(0, xlator.Event{Kind: xlator.ChildDown})
		d.is(true, true)
		time.Sleep(10 * time.Second)
		d.is(true, false)
		up()
		time.Sleep(time.Second)
		before, visits := d.counts()
		time.Sleep(time.Minute)
		if after, _ := d.counts(); after != before || visits != 0 {
			t.Errorf("%d attempts to confirm a brick that had let clients in; %d connections were left", after-before,
				visits)
		}
	})
}

// The end of a set does not wait for a brick.
func TestCloseWhileConfirming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dark{alone: true, running: true, quarantined: true}
		s := newDarkSet(t, d)
		s.start(t.Context())
		time.Sleep(10 * time.Second)
		s.close()
		if attempts, visits := d.counts(); attempts == 0 || visits != 0 {
			t.Errorf("%d attempts, %d connections are left", attempts, visits)
		}
	})
}

// After a blackout the last brick is waited for from when a quorum is there, however long that took.
func TestConfirmWithoutOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dark{alone: true, noQuorum: true, running: true, quarantined: true}
		s := newDarkSet(t, d)
		s.start(t.Context())
		defer s.close()
		for _, step := range []struct {
			noQuorum  bool
			lasts     time.Duration
			impatient bool
		}{
			{true, 5 * time.Minute, false},
			{false, confirmPatience - time.Second, false},
			{false, 2 * time.Second, true},
		} {
			d.mu.Lock()
			d.noQuorum = step.noQuorum
			d.mu.Unlock()
			time.Sleep(step.lasts)
			d.mu.Lock()
			if (d.impatient > 0) != step.impatient {
				t.Errorf("after %+v: %d attempts without the brick that is away", step, d.impatient)
			}
			d.mu.Unlock()
		}
	})
}
