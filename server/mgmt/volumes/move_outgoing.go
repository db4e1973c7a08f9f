package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// An outgoingMove does the work of a move, on the node of its brick:
//
//  1. Copy the brick in rounds while it serves, until a round is short.
//  2. Go on with that until the rest of the set can do without the brick for a moment.
//  3. Hold the brick. It stops serving, and sends its last changes.
//  4. Once those are durable, one entry of the log gives its place to the copy.
//
// Invariant: the copy takes the place only if it has every change that the brick has ever acknowledged. The brick sends
// its last chunk after it has stopped serving, and when asked by a daemon that no longer starts it. The entry of step 4
// is refused if it has been released since (TestMoveEndsOnlyWhileHeld).
//
// Until then the brick is what counts, so any failure just ends the attempt, and the next begins with an empty copy.
type outgoingMove struct {
	vs          *Volumes
	volume, job string // its name, and the job's ID
	cutovers    int    // that have failed after the brick was stopped

	mu       sync.Mutex // guards the rest
	progress mgmt.JobProgress
	began    time.Time // when this attempt did
}

const (
	// A round is short if it takes less than shortRound. That is about how long the brick is going to be offline. If
	// the rounds do not get there, the limit rises by a tenth each time, up to longestRound.
	shortRound, longestRound = time.Second, 5 * time.Second
	// cutoverTime bounds step 3 and 4, which include a sync of the new disk.
	cutoverTime = 30 * time.Second
	// mostCutovers is how often a move may stop its brick for the last step, and fail to finish.
	mostCutovers = 3
	// askEvery is after how many chunks the sender asks for a receipt at the latest, to hear of a failure.
	askEvery = 64
	// unreachableFor is how long a stream waits for a node that is offline. TCP would wait much longer.
	unreachableFor = 2 * time.Minute
)

// A lasting error would end the next attempt too, and so ends the job.
type lasting struct{ error }

func (l lasting) Unwrap() error { return l.error }

// A targetError is a failure of the new directory or its server, rather than of the brick.
type targetError struct{ error }

func (m *outgoingMove) update(change func(*mgmt.JobProgress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.progress)
}

func (m *outgoingMove) wait(why string) { m.update(func(p *mgmt.JobProgress) { p.Waiting = why }) }

func (m *outgoingMove) report() *mgmt.JobProgress {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.progress
	if p.Job, p.State = m.job, mgmt.JobRuns; p.Waiting != "" {
		p.State = mgmt.JobWaits
	}
	if !m.began.IsZero() {
		p.Took = time.Since(m.began)
	}
	if p.State == mgmt.JobRuns {
		p.Left = mgmt.TimeLeft(p.Took, p.Bytes+p.Files*mgmt.FileCost, p.TotalBytes+p.Total*mgmt.FileCost)
	}
	return &p
}

// current returns the volume and the job, or nil once that has ended.
func (m *outgoingMove) current() (*store.Volume, *store.Job) {
	s := m.vs.pool.State()
	return s.Volumes[m.volume], s.JobWithID(m.volume, m.job)
}

// run makes attempts until the job or ctx has ended.
func (m *outgoingMove) run(ctx context.Context) {
	backoff := sleep.Doubling(time.Second, 30*time.Second)
	for v, j := m.current(); j != nil && ctx.Err() == nil; v, j = m.current() {
		err := m.attempt(ctx, v, j)
		if v, j = m.current(); err == nil || j == nil || ctx.Err() != nil {
			return
		}
		targetFailed := errors.As(err, new(targetError))
		if errors.As(err, new(lasting)) && m.vs.FailMove(ctx, v, j, err.Error(), targetFailed) == nil {
			return
		}
		if m.report().Waiting != err.Error() {
			m.vs.log.Warn("a move is going to start over", "volume", m.volume, "brick", j.Move.From.Path, "reason", err)
		}
		m.wait(err.Error())
		_ = sleep.For(ctx, backoff.NextBackOff())
	}
}

func (m *outgoingMove) attempt(ctx context.Context, v *store.Volume, j *store.Job) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	streaming, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wg.Go(func() { cancel(m.watch(streaming, j.Move.To.Node)) })
	c, err := m.connect(streaming, v, j)
	if err == nil {
		defer c.close()
		err = c.prepare(streaming)
	}
	if err == nil {
		err = c.cutOver(ctx, cancel)
	}
	if err != nil && !errors.As(err, new(lasting)) {
		if err = cmp.Or(context.Cause(streaming), err); m.cutovers >= mostCutovers {
			return lasting{fmt.Errorf("its last step has failed %d times: %w", m.cutovers, err)}
		}
	}
	return err
}

// watch returns why an attempt has to end, or nil when ctx ends.
func (m *outgoingMove) watch(ctx context.Context, target string) error {
	for seen := time.Now(); sleep.For(ctx, time.Second) == nil; {
		if _, j := m.current(); j == nil {
			return errEnded
		} else if m.vs.here(target) {
			seen = time.Now()
		} else if time.Since(seen) > unreachableFor {
			return fmt.Errorf("server %s is offline", m.vs.pool.NameOf(target))
		}
	}
	return nil
}

var errEnded = errors.New("the move has ended")

// A copying is one attempt's pair of streams.
type copying struct {
	*outgoingMove
	from, to net.Conn
	target   string // the name of the new brick
	close    func()

	pull      snap.Pull // the next one
	unasked   int       // chunks since the last receipt
	caughtUp  bool      // a round of the present has ended
	snapshots []fop.SnapshotID
}

func (m *outgoingMove) connect(ctx context.Context, v *store.Volume, j *store.Job) (_ *copying, err error) {
	brick := v.Bricks[v.Index(j.Move.From.Holder())]
	c := &copying{outgoingMove: m, target: j.Move.To.Name()}
	for _, n := range v.Snapshots {
		if n.Holders != nil && !n.Holds(brick) {
			c.pull.Skip = append(c.pull.Skip, n.ID)
		}
	}
	if c.from, err = m.vs.bricks.OpenMove(ctx, brick.Path); err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.from.Close() })
	if c.to, c.close, err = m.vs.pool.OpenMove(ctx, j.Move.To.Node); err != nil {
		return nil, fmt.Errorf("server %s cannot be reached", j.Move.To.Host)
	}
	err = snap.WriteMessage(c.to, &snap.Opening{Volume: v.Name, Job: j.ID, Index: m.vs.pool.Index()})
	r, failed := snap.ReadMessage[snap.Receipt](c.to)
	if err = cmp.Or(err, failed); err == nil && r.Error != "" {
		err = errors.New(r.Error)
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("%s cannot be filled: %w", c.target, err)
	}
	var total mgmt.JobProgress
	total.Total, total.TotalBytes = bricks.Estimate(v, brick)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.progress, m.began = total, time.Now()
	return c, nil
}

// prepare is steps 1 and 2. It returns right after a short round in which the brick has learned that it is leaving.
func (c *copying) prepare(ctx context.Context) error {
	synced := false
	for limit := shortRound; ; {
		began := time.Now()
		if err := c.round(ctx, false); err != nil {
			return err
		}
		v, j := c.current()
		if j == nil {
			return errEnded
		} else if time.Since(began) > limit {
			if limit, c.pull.Stage = min(limit+limit/10, longestRound), snap.Copying; limit == longestRound {
				c.wait("the brick is changing faster than it can be copied")
			}
			continue
		} else if c.pull.Stage == snap.Leaving && !j.Paused {
			return nil
		}
		why := c.vs.whyNotNow(ctx, v, j.Move)
		c.wait(why)
		switch c.pull.Stage = snap.Copying; {
		case why != "":
			synced = false
			_ = sleep.For(ctx, time.Second+4*min(time.Since(began), time.Minute)) // asking may have taken long
		case !synced: // so that little is left to sync while the brick is offline
			if err := c.round(ctx, true); err != nil {
				return err
			}
			synced = true
		default:
			c.pull.Stage = snap.Leaving
		}
	}
}

// round relays chunks until the copy has all changes from before the call.
func (c *copying) round(ctx context.Context, sync bool) error {
	for {
		if err := c.throttle(ctx); err != nil {
			return err
		}
		chunk, err := c.relay(sync)
		if err != nil {
			return err
		} else if chunk.CaughtUp && c.pull.Created == nil {
			c.caughtUp = true
			return nil
		}
	}
}

// throttle waits while the job is paused. Only the first round yields to applications; the others race with them.
func (c *copying) throttle(ctx context.Context) error {
	for {
		v, j := c.current()
		if j == nil {
			return errEnded
		} else if c.pull.Throttle = ""; !c.caughtUp {
			c.pull.Throttle = bricks.Throttle(v, j).Mode
		}
		if !j.Paused {
			return nil
		}
		c.pull.Stage = snap.Copying // whatever was checked before may no longer hold afterwards
		if err := sleep.For(ctx, time.Second); err != nil {
			return err
		}
	}
}

// relay passes one chunk on. With sync, the end of a round is made durable.
func (c *copying) relay(sync bool) (*snap.Chunk, error) {
	err := snap.WriteMessage(c.from, &c.pull)
	chunk, failed := snap.ReadMessage[snap.Chunk](c.from)
	switch {
	case cmp.Or(err, failed) != nil:
		return nil, errors.New("the brick has stopped")
	case chunk.Later:
		return nil, errors.New(chunk.Error)
	case chunk.Error != "":
		return nil, lasting{errors.New(chunk.Error)}
	}
	c.unasked++
	chunk.Ask, chunk.Sync = chunk.Ask || c.unasked == askEvery, sync && chunk.CaughtUp
	r := &snap.Receipt{}
	if err = snap.WriteMessage(c.to, chunk); err == nil && chunk.Ask {
		r, err = snap.ReadMessage[snap.Receipt](c.to)
		c.unasked = 0
	}
	if errors.Is(err, io.EOF) {
		err = errors.New("its process has ended")
	}
	if err != nil {
		return nil, targetError{fmt.Errorf("the connection to %s was lost: %w", c.target, err)}
	} else if r.Error != "" {
		return nil, lasting{targetError{fmt.Errorf("on %s: %s", c.target, r.Error)}}
	}
	c.pull.Created, c.snapshots = r.Created, r.Snapshots
	c.update(func(p *mgmt.JobProgress) { p.Files, p.Bytes = p.Files+uint64(len(r.Created)), p.Bytes+chunk.Bytes })
	return chunk, nil
}

// cutOver is steps 3 and 4. abort closes the streams.
func (c *copying) cutOver(ctx context.Context, abort context.CancelCauseFunc) error {
	defer time.AfterFunc(cutoverTime, func() { abort(errors.New("the last changes took too long to copy")) }).Stop()
	v, j := c.current()
	if j == nil {
		return errEnded
	}
	change := c.vs.beginChange(v)
	defer change.end(ctx)
	defer c.from.Close() // first, or the brick would wait for the stream before it restarts
	if err := c.hold(ctx, change); err != nil {
		return err
	}
	for c.pull.Stage = snap.Finishing; ; {
		if chunk, err := c.relay(false); err != nil {
			return err
		} else if chunk.Last {
			break
		}
	}
	done := recorded(c.report())
	done.Ended = true
	_, err := c.vs.pool.Commit(ctx, &store.Command{
		ChangeJob: &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.FinishMove, Held: change.token,
			Snapshots: c.snapshots, Progress: done, At: time.Now().UTC()},
		Events: j.Move.FinishedEvent(v.Name, time.Now(), j.Began)})
	return err
}

// hold returns when this daemon is not going to start the brick, even after its own restart.
func (c *copying) hold(ctx context.Context, change *brickChange) error {
	for {
		v, j := c.current()
		if j == nil {
			return errEnded
		}
		change.v = v
		_, err := change.markHeld(ctx, []int{v.Index(j.Move.From.Holder())})
		if err == nil {
			break
		} else if !pool.Refused(err) || c.vs.pool.CatchUp(ctx) != nil {
			return err
		} else if now, _ := c.current(); now == v { // otherwise another set's change has come first
			return err
		}
	}
	c.cutovers++
	if now := c.vs.bricks.Drive().Volumes[c.volume]; now == nil ||
		!slices.ContainsFunc(now.Bricks, func(b store.Brick) bool { return b.Held == change.token }) {
		return errors.New("another command has started or reset the brick")
	}
	return c.vs.pool.SaveState()
}
