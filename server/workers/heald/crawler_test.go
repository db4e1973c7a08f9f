package heald

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// index is a brick as the crawler sees it, and the engine that heals it.
type index struct {
	xlator.Xlator
	mu      sync.Mutex
	pending map[fop.GFID]healing.Kind // guarded by mu; what healing it will say; Healed takes it out
	waits   map[fop.GFID]fop.GFID     // guarded by mu; healed only after the other
	dirty   bool                      // they are dirty only: not counted. guarded by mu
	tried   int
	drops   int // guarded by mu; calls of Sweep
	ejected int
	watch   func(xlator.Event)
}

func (x *index) Eject(string) { x.ejected++ }

func (x *index) Watch(f func(xlator.Event)) { x.watch = f }
func (x *index) Close() error               { return nil }

func (x *index) Getxattr(_ context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return nil, syscall.ENODATA // fop.ForeignXattr
}

type indexControl struct {
	xlator.Brick
	x *index
}

func (x *index) Brick() xlator.Brick { return indexControl{xlator.BareBrick{}, x} }

func (c indexControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	c.x.mu.Lock()
	defer c.x.mu.Unlock()
	n := len(c.x.pending)
	if c.x.dirty {
		n = 0
	}
	return &fop.PendingReply{Count: uint64(n)}, nil
}

func (x *index) Pending(_ context.Context, _ int, yield func(fop.GFID) error) error {
	x.mu.Lock()
	var all []fop.GFID
	for g := range x.pending {
		all = append(all, g)
	}
	x.mu.Unlock()
	for _, g := range all {
		if err := yield(g); err != nil {
			return err
		}
	}
	return nil
}

func (x *index) Inode(_ context.Context, g fop.GFID) (healing.Outcome, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tried++
	if on, ok := x.waits[g]; ok {
		if _, still := x.pending[on]; still {
			return healing.Outcome{Kind: healing.Partly}, nil
		}
	}
	k, ok := x.pending[g]
	switch {
	case !ok:
		return healing.Outcome{}, nil
	case k == healing.Healed:
		delete(x.pending, g)
		return healing.Outcome{Kind: healing.Healed, BytesWritten: 10}, nil
	case k == healing.Failed:
		return healing.Outcome{Kind: k}, errors.New("refused")
	}
	return healing.Outcome{Kind: k}, nil
}

func (x *index) Confirm(context.Context, int) (bool, error) {
	return false, errors.New("no brick should be confirmed")
}

func (x *index) ConfirmWithoutOffline(ctx context.Context, child int) (bool, error) {
	return x.Confirm(ctx, child)
}

func (x *index) tries() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.tried
}

func (x *index) Compare(ctx context.Context, g fop.GFID) (healing.Outcome, error) {
	return x.Inode(ctx, g)
}

func (x *index) Inspect(_ context.Context, g fop.GFID) (heal.State, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch k, ok := x.pending[g]; {
	case !ok:
		return heal.State{}, nil
	case k == healing.SplitBrain:
		return heal.State{Data: heal.SplitBrain}, nil
	case k == healing.Busy:
		return heal.State{Data: heal.Changing}, nil
	case k == healing.Nothing: // only its entry in the index is left
		return heal.State{Gone: true}, nil
	}
	return heal.State{Data: heal.Needs}, nil
}

func (x *index) Resolve(_ context.Context, g fop.GFID, _ heal.Resolution) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.pending[g] != healing.SplitBrain {
		return heal.ErrNoSplitBrain
	}
	delete(x.pending, g)
	return nil
}

const setVolfile = `volume v-client-0
    type protocol/client
    option remote-host h1
    option remote-subvolume /b
end-volume
volume v-client-1
    type protocol/client
    option remote-host h2
    option remote-subvolume /b
end-volume
volume v-replicate-0
    type cluster/replicate
    option volume v
    option local v-client-0
    option quorum-type none
    subvolumes v-client-0 v-client-1
end-volume
`

// newTestSet makes a set whose first brick is here, and lists x.
func newTestSet(t *testing.T, x *index) *set {
	t.Helper()
	g, err := volfile.Parse(setVolfile)
	if err != nil {
		t.Fatal(err)
	}
	cfg := &Config{Log: slog.New(slog.DiscardHandler),
		Client: func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) { return x, nil },
		Engine: func(*volfile.Node, []xlator.Xlator, *slog.Logger) (Engine, error) { return x, nil }}
	s, err := newSet(cfg, g, g.Top(), "")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestInfoAtWork: what clients are only changing is not told, neither by name nor in the counts.
func TestInfoAtWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestSet(t, &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Busy, gfid(2): healing.Failed,
			gfid(3): healing.Busy}})
		s.claim(gfid(2))
		for _, entries := range []bool{false, true} {
			r, err := s.crawlers[0].info(t.Context(), &mgmt.HealInfoAsk{Entries: entries})
			if err != nil || r.Total != 1 || r.Healing != 1 || entries &&
				(len(r.Entries) != 1 || !r.Entries[0].Healing) {
				t.Errorf("info, entries %v: %+v, %v; want one inode that is being healed", entries, r, err)
			}
		}
	})
}

func gfid(n byte) fop.GFID { return fop.GFID{15: n, 0: 9} }

func TestCrawler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Healed, gfid(2): healing.Healed,
			gfid(3): healing.SplitBrain, gfid(4): healing.Failed},
			waits: map[fop.GFID]fop.GFID{gfid(1): gfid(2)}}
		s := newTestSet(t, x)
		s.start(t.Context())
		defer s.close()
		c := s.crawlers[0]
		time.Sleep(5 * time.Second)
		if x.tries() != 0 {
			t.Error("it heals although no brick is connected")
		}
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(10 * time.Second)
		if n, _ := s.count(t.Context(), 0); n != 2 {
			t.Errorf("%d entries are left, want the two that cannot be healed", n)
		}
		info, err := c.info(t.Context(), &mgmt.HealInfoAsk{})
		if err != nil || info.Total != 2 || info.Split != 1 {
			t.Errorf("counts = %+v, %v", info, err)
		}
		if st := c.stats(); st.Healed != 2 || st.Written != 20 || len(st.Crawls) < 2 || st.Crawls[0].SplitBrain != 1 ||
			st.Crawls[0].Failed != 1 {
			t.Errorf("statistics = %+v", st)
		}
		// What cannot be healed is tried less and less often.
		before := x.tries()
		time.Sleep(10 * time.Minute)
		if n := x.tries() - before; n > 60 {
			t.Errorf("two inodes that cannot be healed were tried %d times in ten minutes", n)
		}
		list, err := c.info(t.Context(), &mgmt.HealInfoAsk{Entries: true, Split: true})
		if err != nil || len(list.Entries) != 1 || list.Entries[0].GFID != gfid(3).String() {
			t.Errorf("split-brains = %+v, %v", list, err)
		}
		done, err := c.resolve(t.Context(), &mgmt.ResolveAsk{How: "source-brick"})
		if err != nil || len(done) != 1 || done[0].Error != "" {
			t.Errorf("resolved = %+v, %v", done, err)
		}
		one := &mgmt.ResolveAsk{How: "bigger-file", File: "gfid:" + gfid(4).String()}
		if done, _ := c.resolve(t.Context(), one); len(done) != 1 ||
			done[0].Error != heal.ErrNoSplitBrain.Error() {
			t.Errorf("resolving what is not split = %+v", done)
		}
	})
}

// wide is an engine that makes many directories on a brick, each with many more in it.
type wide struct {
	*index
	left, most atomic.Int64 // directories to be made; goroutines
}

func (x *wide) Inode(context.Context, fop.GFID) (o healing.Outcome, err error) {
	x.most.Store(max(x.most.Load(), int64(runtime.NumGoroutine())))
	for range 100 {
		if x.left.Add(-1) >= 0 {
			o.Made = append(o.Made, fop.NewGFID())
		}
	}
	return o, nil
}

// What waits to be healed is in the index, not in memory.
func TestWideTree(t *testing.T) {
	x := &wide{index: &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Healed}}}
	x.left.Store(20000)
	s := newTestSet(t, x.index)
	s.engine = x
	s.crawlers[0].crawl(t.Context())
	if n := x.most.Load(); n > followed+100 {
		t.Errorf("%d goroutines heal a tree", n)
	}
}

func TestSetsFollowTheVolfile(t *testing.T) {
	x := &index{}
	d := &Daemon{sets: map[string]*set{}, cfg: Config{Log: slog.New(slog.DiscardHandler),
		Socket: filepath.Join(t.TempDir(), "s"),
		Client: func(xlator.Env, xlator.Options, []xlator.Xlator) (xlator.Xlator, error) { return x, nil },
		Engine: func(*volfile.Node, []xlator.Xlator, *slog.Logger) (Engine, error) { return x, nil }}}
	defer d.closeAll()
	top := "volume heald\n    type heal/sets\n    subvolumes v-replicate-0\nend-volume\n"
	if err := d.use(t.Context(), setVolfile+top); err != nil {
		t.Fatal(err)
	}
	first := d.setsOf("v")
	if len(first) != 1 || d.crawler(&mgmt.HealBrick{Volume: "v", Brick: "h1:/b"}) == nil ||
		d.crawler(&mgmt.HealBrick{Volume: "v", Brick: "h2:/b"}) != nil {
		t.Fatalf("sets %v: want one, with a crawler for the brick of this node", first)
	}
	if err := d.use(t.Context(), setVolfile+top); err != nil || d.setsOf("v")[0] != first[0] {
		t.Errorf("a set that is the same was replaced: %v", err)
	}
	if err := d.use(t.Context(), ""); err != nil || len(d.setsOf("v")) != 0 {
		t.Errorf("a volfile without sets leaves %v: %v", d.setsOf("v"), err)
	}
}

// What is only dirty is not counted as pending. If a client is at work on it when the crawl
// comes by, it is healed soon after the client has ended.
func TestDirtyAndInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Busy}, dirty: true}
		s := newTestSet(t, x)
		s.start(t.Context())
		defer s.close()
		s.event(0, xlator.Event{Kind: xlator.ChildUp})
		s.event(1, xlator.Event{Kind: xlator.ChildUp})
		time.Sleep(20 * time.Second)
		if n := x.tries(); n == 0 || n > 20 {
			t.Errorf("an inode in use was tried %d times in 20 seconds", n)
		}
		x.mu.Lock()
		x.pending[gfid(1)] = healing.Healed
		x.mu.Unlock()
		time.Sleep(mostRest)
		x.mu.Lock()
		defer x.mu.Unlock()
		if len(x.pending) > 0 {
			t.Error("it is not healed a minute after it was left")
		}
	})
}

// A brick whose disk hangs would keep locked what is being healed.
func TestSlowBrickIsGivenUp(t *testing.T) {
	x := &index{}
	s := newTestSet(t, x)
	defer s.close()
	s.event(1, xlator.Event{Kind: xlator.ChildHung, Reason: "its disk has written nothing for 10s"})
	if x.ejected != 1 {
		t.Errorf("it was given up %d times", x.ejected)
	}
	s.event(1, xlator.Event{Kind: xlator.ChildUp})
	if x.ejected != 1 {
		t.Error("it was given up when it came back")
	}
}

// unreadable is an index of inodes that Inspect always judges the same.
type unreadable struct {
	*index
	state heal.State
	err   error
}

func (x *unreadable) Inspect(context.Context, fop.GFID) (heal.State, error) { return x.state, x.err }

// distant is an index whose inodes take 50 ms each to inspect.
type distant struct{ *index }

func (x distant) Inspect(ctx context.Context, g fop.GFID) (heal.State, error) {
	time.Sleep(50 * time.Millisecond)
	return x.index.Inspect(ctx, g)
}

// The health report waits three seconds for the count, however many files the clients are changing.
func TestInfoOfBusyVolumeIsQuick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{pending: map[fop.GFID]healing.Kind{}}
		for i := range lookedAt {
			x.pending[fop.GFID{1, byte(i)}] = []healing.Kind{healing.Busy, healing.Failed}[i%2]
		}
		s, began := newTestSet(t, x), time.Now()
		s.engine = distant{x}
		r, err := s.crawlers[0].info(t.Context(), &mgmt.HealInfoAsk{})
		if took := time.Since(began); err != nil || r.Total != lookedAt/2 || took > time.Second {
			t.Errorf("after %v: %+v, %v; want %d pending within a second", took, r, err, lookedAt/2)
		}
	})
}

// An inode whose marks the brick cannot read is not taken for healed.
func TestInfoOfFailingDisk(t *testing.T) {
	x := &index{pending: map[fop.GFID]healing.Kind{gfid(1): healing.Failed}}
	for name, c := range map[string]struct {
		engine *unreadable
		want   int
	}{
		"no brick answers":       {&unreadable{x, heal.State{}, syscall.ENOTCONN}, 1},
		"the other one lacks it": {&unreadable{x, heal.State{Gone: true, Unheard: quorum.Of(0)}, nil}, 1},
		"the other has no marks": {&unreadable{x, heal.State{Unheard: quorum.Of(0)}, nil}, 1},
		"it has gone from here":  {&unreadable{x, heal.State{Gone: true, Unheard: quorum.Of(1)}, nil}, 0},
	} {
		s := newTestSet(t, x)
		s.engine = c.engine
		if r, err := s.crawlers[0].info(t.Context(), &mgmt.HealInfoAsk{}); err != nil || r.Total != c.want {
			t.Errorf("%s: %+v, %v; want %d pending", name, r, err, c.want)
		}
	}
}

func (x *index) Recover(context.Context, int) error { return nil }

func (x *index) Repair(context.Context, int, fop.GFID) (healing.Outcome, error) {
	return healing.Outcome{}, nil
}

func (x *index) Sweep(context.Context, int) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.drops++
	return nil
}

func TestJournalIsSweptWithAllBricksUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &index{}
		s := newTestSet(t, x)
		s.start(t.Context())
		defer s.close()
		for i := range s.children {
			s.event(i, xlator.Event{Kind: xlator.ChildUp})
			time.Sleep(2 * sweepEvery * looking)
			x.mu.Lock()
			if all := i == len(s.children)-1; all != (x.drops > 0) {
				t.Errorf("with %d bricks up, the journal was swept %d times", i+1, x.drops)
			}
			x.mu.Unlock()
		}
	})
}

func (*index) MarkLost(context.Context, int, quorum.Set) error    { return nil }
func (*index) MarkAllLost(context.Context, int, quorum.Set) error { return nil }

// When two dead disks are replaced in turn, the request for the second may arrive before the volfile of the first.
func TestMarkLostFollowsTheVolfile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Daemon{}
		use := func(up ...bool) {
			s := &set{volume: "v", bricks: []string{"a", "b", "c"}, up: up, engine: &index{}}
			s.crawlers = []*crawler{{s: s, child: 2}}
			d.mu.Lock()
			defer d.mu.Unlock()
			d.sets = map[string]*set{"": s}
		}
		use(false, false, true)
		q := &mgmt.LostAsk{HealBrick: mgmt.HealBrick{Volume: "v", Brick: "c"}, Dead: []string{"b"}}
		if d.markLost(t.Context(), q) == nil {
			t.Error("files were marked without a surviving brick")
		}
		time.AfterFunc(time.Second, func() { use(true, false, true) })
		if err := d.markLost(t.Context(), q); err != nil {
			t.Error(err)
		}
	})
}
