package devices

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
)

// progress is how far a node is with the bricks of a clone.
type progress struct {
	began        time.Time
	files, bytes atomic.Uint64 // copied
	total        atomic.Uint64 // the bytes in use on the source's bricks, if they count them
}

func (p *progress) add(done snap.Progress) {
	p.files.Add(done.Files)
	p.bytes.Add(done.Bytes)
}

func (p *progress) report(now time.Time) mgmt.JobProgress {
	r := mgmt.JobProgress{State: mgmt.JobRuns, Files: p.files.Load(), Bytes: p.bytes.Load(),
		Took: now.Sub(p.began)}
	r.Left = mgmt.TimeLeft(r.Took, r.Bytes, p.total.Load())
	return r
}

// progressOf returns that of a clone, and forgets those that have ended.
func (ds *Devices) progressOf(r *store.Reservation) *progress {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	going := map[string]*progress{r.Order: {began: time.Now()}}
	for _, r := range ds.pool.State().Reservations {
		if p := ds.clones[r.Order]; p != nil {
			going[r.Order] = p
		}
	}
	ds.clones = going
	return going[r.Order]
}

// cloneProgress answers mgmt.MemberClone.
func (ds *Devices) cloneProgress(_ context.Context, q *mgmt.NameReq) (r mgmt.JobProgress, _ error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if p := ds.clones[q.Name]; p != nil {
		r = p.report(time.Now())
	}
	return r, nil
}
