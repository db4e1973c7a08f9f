package nfs

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// stragglerTime is how long the first call waits for the bricks beyond a quorum. Clients' retransmissions come at once,
// and a brick that misses them has to be healed, or keeps a lock. It is short, since a brick may be on a dead node.
const stragglerTime = 250 * time.Millisecond

// connectTime is after how long an attempt to connect to a volume counts as an outage.
const connectTime = 2 * time.Second

// A volume is what a virtual server's clients of an export share. It is closed when they have no connection and no lock
// left.
type volume struct {
	id    uint64 // of its export
	users int    // guarded by Server.mu
	// awaited is since when calls have been waiting for graph, or zero once it is set; guarded by Server.mu.
	awaited time.Time
	// life ends when the export has gone, the tenure has ended, or the volume is closed.
	life context.Context
	end  context.CancelFunc
	// verifier is random to begin with, and changes with each loss of unsynced changes.
	verifier atomic.Uint64

	connecting sync.Mutex // guards the fields below until graph is set
	graph      Graph
	endTenure  func() // Graph.EndTenure, once
	newGFID    func() fop.GFID
	files      *openFiles
	listings   *listings
	sweeper    sync.WaitGroup
}

// use returns a connected volume, which the caller must release.
func (vs *virtualServer) use(ctx context.Context, e *Export) (*volume, error) {
	vs.mu.Lock()
	v := vs.volumes[e.id]
	if (*vs.exports.Load())[e.id] == nil || vs.life.Err() != nil {
		vs.mu.Unlock()
		return nil, errors.New("the export has just been withdrawn")
	} else if v == nil {
		v = &volume{id: e.id, awaited: time.Now()}
		v.life, v.end = context.WithCancel(vs.life)
		vs.volumes[v.id] = v
	}
	v.users++
	vs.mu.Unlock()
	if err := v.connect(ctx, e, vs); err != nil {
		vs.release(v)
		return nil, err
	}
	vs.mu.Lock()
	defer vs.mu.Unlock()
	v.awaited = time.Time{}
	return v, nil
}

func (v *volume) connect(ctx context.Context, e *Export, vs *virtualServer) error {
	v.connecting.Lock()
	defer v.connecting.Unlock()
	if v.graph != nil {
		return nil
	}
	v.verifier.Store(rand.Uint64())
	graph, err := vs.cfg.Connect(ctx, e.Name, vs.tenure, recovery.Options{WriteThrough: true, DirSync: true, Hard: true,
		FinishAttempts: true, Lineage: lineageOf, OnLoss: v.noteLoss, OnOutage: func() { vs.noteOutage(e.Name) }})
	if err != nil {
		vs.noteOutage(e.Name)
		return err
	} else if graph.VolumeID() != e.VolumeID || e.SnapshotID == "" && graph.Timeline() != e.Timeline {
		graph.Close()
		return errors.New("the volume has just been restored or created anew")
	}
	stragglers, cancel := context.WithTimeout(ctx, stragglerTime)
	defer cancel()
	graph.AwaitBricks(stragglers)
	v.graph, v.newGFID, v.files, v.listings = graph, recovery.NewGFIDSource(), newOpenFiles(graph), newListings()
	v.endTenure = sync.OnceFunc(graph.EndTenure)
	v.sweeper.Go(func() {
		for sleep.For(v.life, time.Second) == nil {
			v.files.closeIdle(fileIdleTime)
			v.listings.forgetIdle()
		}
	})
	return nil
}

// noteLoss has all clients write again what they have not committed.
func (v *volume) noteLoss() { v.verifier.Add(1) }

// noteOutage records for the daemon that a call has to wait for an export.
func (s *Server) noteOutage(export string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waited[export] = time.Now()
}

// hold is use for a volume that the caller is using already.
func (s *Server) hold(v *volume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v.users++
}

// release undoes use or hold.
func (vs *virtualServer) release(v *volume) {
	vs.mu.Lock()
	v.users--
	last := v.users == 0
	if last && vs.volumes[v.id] == v {
		delete(vs.volumes, v.id)
	}
	vs.mu.Unlock()
	if !last {
		return
	}
	if v.end(); v.graph != nil {
		if v.sweeper.Wait(); vs.life.Err() != nil {
			v.endTenure()
		}
		v.files.closeIdle(0)
		v.graph.Close()
	}
}

// asServer is the header of a request that is in no user's name.
func asServer() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }
