package afr

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A read-only open goes to one brick if that is sound. But an unlinked file survives only where it is open, so
// this client opens it on all bricks before removing a name. If another client removes the last name, reads can fail
// with ESTALE.

// A fileSet indexes open files by GFID.
type fileSet struct {
	count atomic.Int64 // of files

	mu    sync.Mutex
	files map[fop.GFID]map[*file]struct{} // guarded by mu
}

func (s *fileSet) add(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := f.in.GFID()
	if s.files == nil {
		s.files = map[fop.GFID]map[*file]struct{}{}
	}
	if s.files[g] == nil {
		s.files[g] = map[*file]struct{}{}
	}
	if _, there := s.files[g][f]; !there {
		s.files[g][f] = struct{}{}
		s.count.Add(1)
	}
}

// forget takes f out, if it is there.
func (s *fileSet) forget(f *file) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g := f.in.GFID()
	if _, there := s.files[g][f]; !there {
		return
	}
	s.count.Add(-1)
	if delete(s.files[g], f); len(s.files[g]) == 0 {
		delete(s.files, g)
	}
}

func (s *fileSet) of(g fop.GFID) []*file {
	if s.count.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.files[g]))
}

// all returns the files in the order of their GFIDs, so that requests are deterministic.
func (s *fileSet) all() (files []*file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range slices.SortedFunc(maps.Keys(s.files), fop.GFID.Compare) {
		files = slices.AppendSeq(files, maps.Keys(s.files[g]))
	}
	return files
}

// openSingle opens the file on the sound child i. It registers the file first, so that a concurrent unlink cannot
// miss it.
func (r *replicaSet) openSingle(ctx context.Context, q fop.OpenReq, i int, v *members.View) (*xlator.OpenReply, error) {
	f := &file{r: r, in: r.leases.Get(q.GFID), flags: q.Flags}
	r.single.add(f)
	f.in.Opened(v.Version)
	reply, err := r.group.Children[i].Open(ctx, &q)
	if err != nil {
		f.Close()
		return nil, err
	}
	f.replace(i, reply.File)
	reply.File = f
	if reply.Iatt.Nlink == 0 { // the other copies would vanish with older descriptors, as in a graph switch
		r.openAll(ctx, q.GFID)
	}
	return reply, nil
}

// openNamed is openAll for a name that is about to be removed, and that l locks.
func (r *replicaSet) openNamed(ctx context.Context, q *fop.Req, parent fop.GFID, name string, l *lease.Lease) {
	if r.single.count.Load() == 0 {
		return
	}
	if found, err := r.lookupLeased(ctx, q, l, parent, name); err == nil {
		r.openAll(ctx, found.GFID)
	}
}

// openAll opens g on all copies, if it is open on one only.
func (r *replicaSet) openAll(ctx context.Context, g fop.GFID) {
	for _, f := range r.single.of(g) {
		members.Ask(r.group.View().Up, func(i int) (xlator.File, error) { return f.on(ctx, i) })
		r.single.forget(f)
	}
}
