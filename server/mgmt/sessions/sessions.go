// Package sessions is the daemon's part of geo-replication: pairing two volumes, running the rounds, and swapping the
// roles. The files themselves are read and written by worker processes (server/workers/georep).
//
// A round goes like this (rounds.go on the primary, secondary.go on the secondary):
//
//  1. The secondary says which round it has completed last, and whether it has begun another.
//  2. The primary takes a snapshot, unless it still has that of the unfinished round.
//  3. The secondary records the attempt, and raises its volume's fencing token.
//  4. Workers send the difference between the two rounds' snapshots, or compare everything if one is gone.
//  5. The secondary takes a snapshot, which one entry in its log makes the last complete round.
//
// Invariants:
//
//   - A secondary without a recorded attempt is in the state of its last round, since bricks let nobody else write.
//   - A difference is applied only to its base, or on top of attempts at that same difference.
//   - Step 5 succeeds only with the fencing token of step 3, and bricks serve only the latest. A worker or a
//     coordinator that was taken for dead can therefore do no harm.
//   - Roles, retention and the decision to send change only by a command in the pool that they affect.
package sessions

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Config has what Sessions needs of the daemon's.
type Config struct {
	Exe, Address   string
	Port           int
	RunDir, LogDir string
	Log            *slog.Logger
	Audit          func(mgmt.AuditEntry)
}

// Sessions is this part of a daemon. All methods may be called concurrently.
type Sessions struct {
	cfg       Config
	pool      *pool.Pool
	snapshots *snapshots.Snapshots
	routes    mgmt.Routes

	coordinators sync.Map // a *coordinator for the ID of each job that this node runs
	shares       sync.Map // each *worker that helps a coordinator
	verifying    sync.Map // the IDs of the sessions that this node is verifying
	receivers    sync.Map // a *semaphore.Weighted of mostParts for the ID of each session that has sent us a stream
}

// mostParts bounds the workers that share a round.
const mostParts = 8

// New creates the Sessions of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, snaps *snapshots.Snapshots, routes mgmt.Routes, cfg Config) *Sessions {
	ss := &Sessions{cfg: cfg, pool: p, snapshots: snaps, routes: routes}
	mgmt.GeoControl.Handle(routes, ss.control)
	mgmt.GeoStatus.Handle(routes, ss.status)
	mgmt.MemberGeoProgress.Handle(routes, ss.progressHere)
	geo.MemberSend.Handle(routes, ss.sendShare)
	return ss
}

// An end is a session with its volume, as of one state of the configuration.
type end struct {
	*Sessions
	*store.Session
	v *store.Volume
}

// ends lists the sessions of all volumes.
func (ss *Sessions) ends() (all []end) {
	for _, v := range ss.pool.State().Volumes {
		for _, s := range v.Sessions {
			all = append(all, end{ss, s, v})
		}
	}
	return all
}

// latest returns the session as this node has it now.
func (e end) latest() (end, error) {
	v := e.pool.State().Volumes[e.v.Name]
	if v == nil || v.ID != e.v.ID || v.Session(e.ID) == nil {
		return e, mgmt.Errorf("the session has been deleted")
	}
	return end{e.Sessions, v.Session(e.ID), v}, nil
}

// current returns the session as the whole pool has it.
func (e end) current(ctx context.Context) (end, error) {
	if err := e.pool.CatchUp(ctx); err != nil {
		return e, err
	}
	return e.latest()
}

// update has f edit a copy of the latest session, and commits that. It starts over if another change comes between.
func (e end) update(ctx context.Context, f func(now end, c *store.ChangeSession) error) (end, error) {
	e, err := e.latest()
	for err == nil {
		c := &store.ChangeSession{VolumeID: e.v.ID, Session: *e.Session}
		if err := f(e, c); err != nil {
			return e, err
		}
		_, failed := e.pool.Commit(ctx, &store.Command{ChangeSession: c})
		if failed == nil && !c.Delete {
			return e.latest()
		} else if !pool.Refused(failed) {
			return e, failed
		} else if e, err = e.current(ctx); e.Revision == c.Revision {
			return e, failed
		}
	}
	return e, err
}

// set is update for a change without conditions.
func (e end) set(ctx context.Context, f func(*store.ChangeSession)) error {
	_, err := e.update(ctx, func(_ end, c *store.ChangeSession) error { f(c); return nil })
	return err
}

// while returns a context that ends once the session no longer meets a condition. stop must be called.
func (e end) while(ctx context.Context, holds func(end) bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		for ctx.Err() == nil {
			changed := e.pool.Changed()
			if now, err := e.latest(); err != nil || !holds(now) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
	return ctx, func() { cancel(); wg.Wait() }
}

func (e end) job() *store.Job { return e.pool.State().Sending(e.v, e.Session) }

// runner returns the node that runs a job, which may be nil, or "".
func runner(j *store.Job) string {
	if j == nil || len(j.Parts) == 0 || !j.Runs(len(j.Parts)-1) {
		return ""
	}
	return j.Parts[len(j.Parts)-1].Node
}

// runningJob returns the session's job if rounds should be sent now, or nil.
func (e end) runningJob() *store.Job {
	if j := e.job(); j != nil && !j.Paused && e.Role == store.Primary && e.v.Status == store.Started {
		return j
	}
	return nil
}

func (e end) receiverSlots() *semaphore.Weighted {
	slots, _ := e.receivers.LoadOrStore(e.ID, semaphore.NewWeighted(mostParts+2)) // the coordinator's, and a verifier
	return slots.(*semaphore.Weighted)
}

// Run runs the sessions that are assigned to this node, until ctx ends.
func (ss *Sessions) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { ss.releaseSnapshots(ctx) })
	for ended := make(chan struct{}, 1); ctx.Err() == nil; {
		changed := ss.pool.Changed()
		for _, e := range ss.ends() {
			j, c := e.runningJob(), &coordinator{}
			if runner(j) != ss.pool.Self() {
				continue
			} else if _, runs := ss.coordinators.LoadOrStore(j.ID, c); runs {
				continue
			}
			wg.Go(func() {
				c.run(ctx, e, j.ID)
				ss.coordinators.Delete(j.ID)
				select {
				case ended <- struct{}{}: // it may have been resumed meanwhile
				default:
				}
			})
		}
		select {
		case <-changed:
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// releaseSnapshots keeps the snapshots of a primary from filling its disks, until ctx ends.
func (ss *Sessions) releaseSnapshots(ctx context.Context) {
	for tick := time.Tick(15 * time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		for _, e := range ss.ends() {
			if err := e.release(ctx); err != nil && ctx.Err() == nil {
				ss.cfg.Log.Warn("cannot release a snapshot of geo-replication", "volume", e.v.Name, "error", err)
			}
		}
	}
}

func (e end) release(ctx context.Context) error {
	_, busy := e.verifying.Load(e.ID)
	if alive, _ := e.pool.Alive(e.Verifier); e.Verifier != "" && !busy &&
		(e.Verifier == e.pool.Self() || !alive && e.pool.Leads()) {
		return e.set(ctx, func(c *store.ChangeSession) { c.Hold, c.Verifier = "", "" })
	}
	if !e.pool.Leads() || e.Role != store.Primary || e.Problem == "" && e.runningJob() != nil {
		return nil
	}
	for _, id := range e.sentExcept() {
		if why := e.snapshots.CheckSpace(ctx, e.v, e.v.Snapshot(id)); why != nil {
			e.cfg.Log.Warn("deleting the snapshots of a session that makes no progress; its next round will compare "+
				"everything", "volume", e.v.Name, "secondary", e.Peer, "reason", why)
			return e.set(ctx, func(c *store.ChangeSession) { c.Drop = e.sentExcept() })
		}
	}
	return nil
}

// sentExcept returns the IDs of the snapshots that this end has taken as the primary, other than those of some rounds.
func (e end) sentExcept(rounds ...string) (ids []uint64) {
	for _, n := range e.v.Rounds(e.Session) {
		if !n.Round.Received && !slices.Contains(rounds, n.Round.ID) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// named describes a temporary snapshot as it is to be kept. Part of its UUID tells apart those of one second.
func named(t *snapshots.Taken, kind, description string) *store.Snapshot {
	n := t.Snapshot
	return &store.Snapshot{ID: n.ID, Description: description,
		Name: t.Volume.Name + "." + kind + n.Created.Format("_GMT-2006.01.02-15.04.05-") + n.UUID[:4]}
}

// printable makes a text from the other site fit for a terminal and for the configuration.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), 2000)])
}
