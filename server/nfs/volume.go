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

// A volume is what the clients of an export share. It is closed when the last of their connections has ended.
type volume struct {
	id    uint64 // of its export
	users int    // guarded by Server.mu
	// life ends when the export has gone, or the volume is closed.
	life context.Context
	end  context.CancelFunc
	// verifier is random to begin with, and changes with each loss of unsynced changes.
	verifier atomic.Uint64

	connecting sync.Mutex // guards the fields below until graph is set
	graph      Graph
	newGFID    func() fop.GFID
	files      *openFiles
	listings   *listings
	sweeper    sync.WaitGroup
}

// use returns a connected volume, which the caller must release.
func (s *Server) use(ctx context.Context, e *Export) (*volume, error) {
	s.mu.Lock()
	v := s.volumes[e.id()]
	if (*s.exports.Load())[e.id()] == nil {
		s.mu.Unlock()
		return nil, errors.New("the export has just been withdrawn")
	} else if v == nil {
		v = &volume{id: e.id()}
		v.life, v.end = context.WithCancel(context.Background())
		s.volumes[v.id] = v
	}
	v.users++
	s.mu.Unlock()
	if err := v.connect(ctx, e, s.connect); err != nil {
		s.release(v)
		return nil, err
	}
	return v, nil
}

func (v *volume) connect(ctx context.Context, e *Export, connect Connect) error {
	v.connecting.Lock()
	defer v.connecting.Unlock()
	if v.graph != nil {
		return nil
	}
	v.verifier.Store(rand.Uint64())
	graph, err := connect(ctx, e.Name, recovery.Options{WriteThrough: true, DirSync: true, Hard: true,
		FinishAttempts: true, OnLoss: v.noteLoss})
	if err != nil {
		return err
	} else if graph.VolumeID() != e.VolumeID || e.SnapshotID == "" && graph.Timeline() != e.Timeline {
		graph.Close()
		return errors.New("the volume has just been restored or created anew")
	}
	v.graph, v.newGFID, v.files, v.listings = graph, recovery.NewGFIDSource(), newOpenFiles(graph), newListings()
	v.sweeper.Go(func() {
		for sleep.For(v.life, time.Second) == nil {
			v.files.closeIdle(fileIdleTime)
			v.listings.forgetIdle()
		}
	})
	return nil
}

func (v *volume) noteLoss() { v.verifier.Add(1) }

func (v *volume) handleOf(g fop.GFID) []byte { return handle{handleFormat, v.id, g}.bytes() }

// hold is use for a volume that the caller is using already.
func (s *Server) hold(v *volume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v.users++
}

func (s *Server) release(v *volume) {
	s.mu.Lock()
	v.users--
	last := v.users == 0
	if last && s.volumes[v.id] == v {
		delete(s.volumes, v.id)
	}
	s.mu.Unlock()
	if !last {
		return
	}
	if v.end(); v.graph != nil {
		v.sweeper.Wait()
		v.files.closeIdle(0)
		v.graph.Close()
	}
}

// asServer is the header of a request that is in no user's name.
func asServer() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

// forOpening is asServer for opening an inode. Even bricks that squash users allow that, so the caller checks.
func forOpening() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Translator}} }
