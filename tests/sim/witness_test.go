package sim

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/server/mgmt/pairs"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/brick/witness"
	"github.com/gofs/gofs/xlators/fop"
)

// A pool is the log and the daemons of a volume whose sets of two have it as their witness. The state machine and the
// steps of a readmission are the real ones.
type pool struct {
	s    *sim
	stop context.CancelFunc
	loop sync.WaitGroup

	mu    sync.Mutex
	state *store.State // guarded by mu

	readmitted atomic.Bool // a brick has been healed and made current again
}

// commitTime is how long a command takes to reach the log, and its answer to come back.
const commitTime = 3 * time.Millisecond

// startPool makes the volume's sets pairs. It is called before anybody connects, and stopPool has to follow.
func (s *sim) startPool() {
	v := &store.Volume{Name: "v", ID: "v", Status: store.Started, Replica: 2, Checksummed: time.Now()}
	for i := range s.bricks {
		v.Bricks = append(v.Bricks, store.Brick{ID: fmt.Sprint("v-client-", i), Node: "n", Path: fmt.Sprint("/b", i)})
	}
	empty := &store.State{Level: feature.Witness, Nodes: map[string]store.Node{"n": {}},
		Volumes: map[string]*store.Volume{}}
	state, err := empty.Apply(&store.Command{CreateVolume: v})
	ctx, stop := context.WithCancel(ctx)
	s.pool = &pool{s: s, state: state, stop: stop}
	for i, b := range s.bricks {
		if b.pool = (brickLog{s.pool, v.Bricks[i].Holder()}); err == nil {
			err = b.start(b.fsJournal, false)
		}
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.pool.loop.Go(func() { s.pool.tend(ctx) })
}

func (s *sim) stopPool() {
	s.pool.stop()
	s.pool.loop.Wait()
}

func (p *pool) volume() *store.Volume {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state.Volumes["v"]
}

// tend does what the daemons would, including the heal daemons' recovery of epochs.
func (p *pool) tend(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(100*time.Millisecond + 17):
		}
		for i := range p.s.bricks {
			if v := p.volume(); pairs.NeedsTending(v, i) {
				p.s.confirmerOf(i).Recover(ctx, i%2)
				pairs.Tend(ctx, p, v, i)
			}
		}
	}
}

// AskPair implements pairs.Pool.
func (p *pool) AskPair(ctx context.Context, _ *store.Volume, i int, q *mgmt.PairAsk) (*mgmt.PairReport, error) {
	time.Sleep(commitTime)
	if err := p.s.clinks[i].check(); err != nil {
		return nil, err
	}
	r, err := p.s.bricks[i].stack.Load().Pair(ctx, stack.PairAsk(*q))
	return (*mgmt.PairReport)(&r), err
}

// ChangePair implements pairs.Pool.
func (p *pool) ChangePair(_ context.Context, c *store.ChangePair) error {
	time.Sleep(commitTime)
	defer time.Sleep(commitTime)
	return p.apply(c)
}

func (p *pool) apply(c *store.ChangePair) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	next, err := p.state.Apply(&store.Command{ChangePair: c})
	if p.s.logf("pool: %s %s: %v", c.Do, c.Brick.ID, err); err != nil {
		return fmt.Errorf("%w: %w", witness.ErrRefused, err)
	}
	if p.state = next; c.Do == store.Readmit {
		p.readmitted.Store(true)
	}
	return nil
}

// A brickLog is the witness.Log of one brick. Its commands take no time, since callers hold mutexes meanwhile.
type brickLog struct {
	p     *pool
	brick store.Holder
}

func (l brickLog) Claim(_ context.Context, onlyIfAlone bool) error {
	c := &store.ChangePair{Volume: "v", Brick: l.brick, Do: store.Claim}
	if onlyIfAlone {
		c.Do = store.Resume
	}
	return l.p.apply(c)
}

func (l brickLog) Resign(context.Context) error {
	return l.p.apply(&store.ChangePair{Volume: "v", Brick: l.brick, Do: store.Resign})
}

// check returns an error while the link is down.
func (l *link) check() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held > 0 {
		return fmt.Errorf("%s is down", l.name)
	}
	return nil
}

// A restricted client may not recover another's epoch, so the heal daemon must not wait for the dead brick either.
func TestHealerRecoversOnTheBrickThatServesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, config{name: "pair", bricks: 2, sets: 1})
		s.startPool()
		defer s.stopPool()
		s.connectConfirmers()
		writer, other := s.connect(0), s.connect(1)
		defer other.Close()
		defer writer.Close()
		s.do(writer, "touch f", "rm f")
		s.cutOff(0, nil)
		writer.crash()
		time.Sleep(time.Second) // the other client claims the set
		if err := s.confirmer.Recover(ctx, 1); err != nil {
			t.Error(err)
		}
	})
}

// Just after add-brick has made pairs, all bricks are online, none serves alone, and the new ones lack a directory. A
// client must not be told that it is gone.
func TestDirectoryIsUsedBeforeThePairsAreHealed(t *testing.T) {
	besideNewBricks := func(sets int, use func(c *client, d fop.GFID) error) func(*testing.T) {
		return func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, config{name: "pairs", bricks: 2 * sets, sets: sets})
				s.startPool()
				defer s.stopPool()
				s.connectConfirmers()
				first := s.connect(0)
				s.do(first, "mkdir d", "touch d/a")
				d := s.path(first, "d")
				first.Close()
				for i := 1; i < 2*sets; i += 2 {
					s.bricks[i].Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: d, Name: "a"}) // only one has it
					_, err := s.bricks[i].Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"})
					if s.blameFor(fop.RootGFID, i-1, i, changes.Data, changes.Metadata, changes.Entry); err != nil {
						t.Error(err)
					}
				}
				c := s.connect(1)
				defer c.Close()
				if err := use(c, d); err != nil {
					t.Error(err)
				}
			})
		}
	}
	t.Run("rename", besideNewBricks(2, func(c *client, d fop.GFID) error {
		return sending(c.Rename, &fop.RenameReq{Req: req(), OldParent: d, OldName: "a", NewParent: d, NewName: "b"})()
	}))
	t.Run("fsync", besideNewBricks(1, func(c *client, d fop.GFID) error {
		r, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: d})
		if err != nil {
			return err
		}
		defer r.Dir.Close()
		return sending(r.Dir.Fsync, &fop.FsyncReq{Req: req()})()
	}))
}
