package sessions

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A coordinator runs the rounds of one session. It has no state that its successor would need.
type coordinator struct {
	link  *link // kept between rounds; may be nil
	first int   // the host to try first

	mu       sync.Mutex // guards the fields below
	progress mgmt.GeoProgress
	worker   *worker // of the current attempt, or nil
}

func (c *coordinator) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (ss *Sessions) progressHere(_ context.Context, q *mgmt.NameReq) (p mgmt.GeoProgress, _ error) {
	if found, ok := ss.coordinators.Load(q.Name); ok {
		c := found.(*coordinator)
		c.locked(func() {
			if p = c.progress; c.worker != nil {
				r := c.worker.report()
				p.Full, p.Files, p.Bytes, p.Sent = c.worker.Mode == geo.SendAll, r.Files, r.Bytes, c.worker.sent.Load()
			}
		})
	}
	for share := range ss.shares.Range {
		if w := share.(*worker); cmp.Or(w.job(), &store.Job{}).ID == q.Name {
			p.Bytes, p.Sent = p.Bytes+w.report().Bytes, p.Sent+w.sent.Load()
		}
	}
	return p, nil
}

// run returns when this node should no longer run the job, or has to abandon its round for a resync.
func (c *coordinator) run(ctx context.Context, began end, job string) {
	ctx, stop := began.while(ctx, func(e end) bool {
		j := e.runningJob()
		return runner(j) == e.pool.Self() && j.ID == job && e.Resync <= began.Resync
	})
	defer stop()
	defer c.hangUp()
	for backoff := time.Duration(0); ctx.Err() == nil; {
		start := time.Now()
		e, err := began.current(ctx)
		if err == nil {
			err = c.round(ctx, e)
		}
		took := time.Since(start)
		rest := max(seconds(e.Session, "sync_interval")-took, time.Second/2)
		if err == nil {
			backoff = 0
			c.locked(func() { c.progress.Failures, c.progress.LastTook = 0, took })
		} else {
			backoff = min(backoff*3/2+time.Second, 30*time.Second)
			rest = backoff
			c.failed(ctx, e, err)
		}
		waiting, stop := e.while(ctx, func(now end) bool {
			due := err == nil && now.Checkpoint.IsPending() // it was set after the round's snapshot
			return !due && now.Checkpoint.Set.Equal(e.Checkpoint.Set) &&
				now.Options["sync_interval"] == e.Options["sync_interval"]
		})
		sleep.For(waiting, rest)
		stop()
	}
}

func (c *coordinator) hangUp() {
	if c.link != nil {
		c.link.Close()
		c.link = nil
	}
}

func (c *coordinator) connect(ctx context.Context, e end) (err error) {
	if c.link != nil {
		select {
		case <-c.link.Done(): // the other side closes idle connections
			c.hangUp()
		default:
			return nil
		}
	}
	if c.link, err = e.connect(ctx, c.first); err == nil {
		c.first = c.link.at
		c.locked(func() { c.progress.PeerHost = c.link.host })
	}
	return err
}

// finished returns the worker of the attempt that has just ended, which is an idle one if there was none.
func (c *coordinator) finished() (w *worker) {
	c.locked(func() { w, c.worker = c.worker, nil })
	return cmp.Or(w, &worker{})
}

func (c *coordinator) failed(ctx context.Context, e end, err error) {
	c.hangUp()
	c.first++ // that node may be cut off from its pool
	c.locked(func() { c.progress.Failures++ })
	w, problem := c.finished(), printable(err.Error())
	if w.report().Diverged {
		problem += "; were its bricks changed directly? The next round compares everything"
	} else if ctx.Err() != nil {
		problem = e.Problem
	}
	if problem != e.Problem {
		e.cfg.Log.Warn("a round of geo-replication has failed; will retry", "volume", e.v.Name, "secondary", e.Peer,
			"error", problem)
	} else if w.sent.Load() == 0 {
		return
	}
	// Without a majority this fails, and so will the next attempt, which then tries again.
	_ = e.set(context.WithoutCancel(ctx), func(change *store.ChangeSession) {
		if change.Sent += w.sent.Load(); ctx.Err() == nil {
			change.Problem = problem
		}
		if w.report().Diverged {
			change.Resync = max(change.Resync, w.snapshot.ID)
		}
	})
}

// plan chooses the snapshots for the next attempt. Without from it has to compare everything, and without to it needs a
// new one. An unfinished round has to be finished as it was begun: the difference to a newer snapshot would not mention
// a file that has come and gone since.
func (e end) plan(peer *geo.Site) (from, to *store.Snapshot) {
	from, to = e.v.Round(e.Session, peer.Last), e.v.Round(e.Session, peer.Receiving.Round)
	if to != nil && (to.ID < e.Resync || to.Round.Received || from != nil && from.ID >= to.ID) {
		to = nil
	}
	if e.Resync != 0 || peer.Receiving.Round != "" && (to == nil || peer.Receiving.Base != peer.Last) {
		from = nil
	}
	return from, to
}

func (c *coordinator) round(ctx context.Context, e end) error {
	if err := c.connect(ctx, e); err != nil {
		return err
	}
	peer, err := e.hello(ctx, c.link)
	if err != nil {
		return err
	} else if peer.Primary {
		return mgmt.Errorf("both %s and %s are primaries, because one was promoted; run reverse on the one whose "+
			"changes are to be set aside", e.v.Name, e.Peer)
	}
	from, to := e.plan(&peer)
	if to == nil {
		var idle bool
		if e, to, idle, err = e.takeRound(ctx, from, peer.Last); err != nil {
			return err
		} else if idle {
			return c.commit(ctx, e, to, 0)
		}
	}
	w, err := e.newSender(ctx, from, to)
	if err != nil {
		return err
	}
	begin := geo.BeginReq{Round: to.Round.ID, Base: cmp.Or(from, &store.Snapshot{}).Round.ID}
	if w.Epoch, err = call(ctx, c.link, geo.Begin, begin); err != nil {
		return err
	}
	c.locked(func() { c.worker = w })
	if err := c.send(ctx, w); err != nil {
		return err
	}
	return c.commit(ctx, e, to, w.Epoch)
}

// send runs the worker. An attempt that keeps going for a while is no longer a faulty one, however long it takes.
func (c *coordinator) send(ctx context.Context, w *worker) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		if sleep.For(ctx, 3*geo.Silence); ctx.Err() == nil && w.Problem != "" {
			_ = w.set(ctx, func(change *store.ChangeSession) { change.Problem = "" }) // the commit does it too
		}
	})
	return w.send(ctx, c.link.at)
}

// takeRound takes the snapshot for a new round. If nothing has changed since from, it is deleted again and described as
// being of that round.
func (e end) takeRound(ctx context.Context, from *store.Snapshot, last string) (_ end, n *store.Snapshot, idle bool,
	_ error) {
	round := store.Round{Session: e.ID, ID: fop.NewGFID().String(), Time: time.Now().UTC()}
	t, err := e.snapshots.Temporary(ctx, e.v.Name)
	if err != nil {
		return e, nil, false, err
	}
	defer t.Release()
	n = named(t, "geo", "For geo-replication to "+e.Peer)
	if n.Round = round; from != nil {
		var d *snapshots.Delta
		if d, err = e.delta(ctx, t.Volume, from, t.Snapshot); err == nil {
			idle, err = d.IsEmpty(ctx)
		}
		if err != nil || idle {
			n.Round.ID = from.Round.ID
			return e, n, idle, err
		}
	}
	e, err = e.update(ctx, func(e end, c *store.ChangeSession) error {
		c.Keep, c.Drop = n, e.sentExcept(last, e.Last, e.Hold)
		return e.checkPrimary()
	})
	if n = e.v.Snapshot(n.ID); err == nil && n == nil {
		err = errNoRound
	}
	return e, n, false, err
}

var errNoRound = mgmt.Errorf("the snapshot of the round has been deleted")

func (e end) delta(ctx context.Context, v *store.Volume, from, to *store.Snapshot) (*snapshots.Delta, error) {
	d, err := e.snapshots.Delta(ctx, v, from, to)
	if err != nil {
		return nil, mgmt.Errorf("%v. If the bricks will not return, use resync", err)
	}
	return d, nil
}

// reader returns a worker for the snapshot of a round.
func (e end) reader(mode geo.Mode, n *store.Snapshot) *worker {
	w := &worker{end: e, Task: geo.Task{Mode: mode}, snapshot: n, answers: mgmt.Routes{}}
	w.Round, _ = fop.ParseGFID(n.Round.ID) // it was checked or made here
	for text := range n.SplitBrain {
		g, _ := fop.ParseGFID(text)
		w.Split = append(w.Split, g)
	}
	return w
}

func (e end) newSender(ctx context.Context, from, to *store.Snapshot) (*worker, error) {
	w := e.reader(geo.SendAll, to)
	w.Helpers = len(e.helpers()) > 1
	geo.Spread.Answer(w.answers, mgmt.Done(w.spread))
	if from != nil {
		d, err := e.delta(ctx, e.v, from, to)
		if err != nil {
			return nil, err
		}
		w.Mode = geo.SendChanges
		geo.Directories.Answer(w.answers, d.Directories)
		geo.Names.Answer(w.answers, d.Names)
		geo.Inodes.Answer(w.answers, d.Inodes)
	}
	e.snapshots.AwaitServed(ctx, e.v, to, true)
	return w, nil
}

func (c *coordinator) commit(ctx context.Context, e end, n *store.Snapshot, token uint64) error {
	e, err := e.current(ctx) // for Hold
	if err = cmp.Or(err, c.connect(ctx, e)); err != nil {
		return err
	}
	q := geo.CommitReq{Round: n.Round.ID, FencingToken: token, Time: n.Round.Time, Hold: e.Hold}
	if _, err := call(ctx, c.link, geo.Commit, q); err != nil {
		return err
	}
	w := c.finished()
	_, err = e.update(ctx, func(e end, change *store.ChangeSession) error {
		change.Last, change.Synced, change.Problem = q.Round, q.Time, ""
		change.Sent, change.Drop = e.Sent+w.sent.Load(), e.sentExcept(q.Round, e.Hold)
		if w.Mode == geo.SendAll && n.ID >= e.Resync {
			change.Resync, change.Differences, change.LeftOut = 0, 0, nil
		}
		for _, line := range w.report().LeftOut {
			if len(change.LeftOut) < geo.MostLeftOut && !slices.Contains(change.LeftOut, line) {
				change.LeftOut = append(slices.Clip(change.LeftOut), line)
			}
		}
		if mark := &change.Checkpoint; mark.IsPending() && n.ID > mark.After {
			mark.Completed = time.Now().UTC()
		}
		return e.checkPrimary()
	})
	return err
}

// helpers returns the nodes that can share a round.
func (e end) helpers() []string {
	nodes := []string{e.pool.Self()}
	for i, b := range e.v.Bricks {
		if alive, _ := e.pool.Alive(b.Node); alive && !e.v.IsArbiter(i) && !slices.Contains(nodes, b.Node) {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes[:min(len(nodes), mostParts)]
}

// spread answers geo.Spread. Each file goes to the node that has the least so far, beginning with the largest.
func (w *worker) spread(ctx context.Context, files *[]geo.Copy) error {
	nodes := w.helpers()
	nodes = nodes[:min(len(nodes), len(*files))]
	shares, loads := make([][]geo.Copy, len(nodes)), make([]int64, len(nodes))
	slices.SortFunc(*files, func(a, b geo.Copy) int { return cmp.Compare(b.Size(), a.Size()) })
	for _, f := range *files {
		i := slices.Index(loads, slices.Min(loads))
		shares[i], loads[i] = append(shares[i], f), loads[i]+f.Size()
	}
	const unlimited = 365 * 24 * time.Hour // a node that dies is noticed all the same
	group, ctx := errgroup.WithContext(ctx)
	for i, node := range nodes {
		group.Go(func() error {
			q := geo.SendReq{Index: w.pool.Index(), Volume: w.v.Name, Session: w.ID, Ticket: w.Ticket, Part: i,
				Parts: len(nodes), Files: shares[i]}
			sent, errs := pool.Each(ctx, w.pool, nodes[i:i+1], unlimited, geo.MemberSend,
				&snap.Binary[geo.SendReq]{Value: q})
			w.sent.Add(sent[node])
			return w.pool.FirstRefusal(nodes, errs, "on %s: %v")
		})
	}
	return group.Wait()
}

// sendShare answers geo.MemberSend.
func (ss *Sessions) sendShare(ctx context.Context, request *snap.Binary[geo.SendReq]) (uint64, error) {
	q := &request.Value
	if err := ss.pool.Await(ctx, q.Index); err != nil {
		return 0, err
	}
	for _, e := range ss.ends() {
		if n := e.v.Round(e.Session, q.Round.String()); n != nil && e.v.Name == q.Volume && e.ID == q.Session {
			ctx, stop := e.while(ctx, func(e end) bool { return e.runningJob() != nil })
			defer stop()
			w := e.reader(geo.SendFiles, n)
			w.Ticket, w.Files, w.parts = q.Ticket, q.Files, q.Parts
			ss.shares.Store(w, nil)
			defer ss.shares.Delete(w)
			err := w.send(ctx, q.Part)
			return w.sent.Load(), err
		}
	}
	return 0, errNoRound
}
