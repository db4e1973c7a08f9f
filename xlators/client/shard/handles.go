package shard

import (
	"context"
	"maps"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxOpenShards limits the shards that a client keeps open, apart from one for each file.
const maxOpenShards = 4096

// handles are the open shards of a file, from 1 on. They are guarded by inode.mu.
type handles struct {
	open       map[int64]*handle
	stamp      uint64 // for which they are valid
	drops      uint64 // how often they were all dropped
	baseBlocks int64  // handle.blocks of shard 0
}

// A handle is an open shard.
type handle struct {
	xlator.File
	gfid     fop.GFID
	writable bool

	// The fields below are guarded by inode.mu.
	refs   int        // one for each user, and one for being in handles.open
	blocks int64      // what the file's block count includes for this shard
	kept   fop.Cached // see inode.cachedShard
}

// An access says what a shard is opened for.
type access uint8

const (
	reading  access = iota
	writing         // if it exists
	creating        // writing, even if it does not exist yet
)

// observe notes the file's current stamp, and drops the handles that were opened under another.
func (in *inode) observe(stamp uint64) {
	in.mu.Lock()
	var stale []*handle
	if in.handles.stamp != stamp {
		in.handles.stamp, stale = stamp, in.handles.takeAll()
	}
	in.mu.Unlock()
	in.release(stale...)
}

func (in *inode) dropHandles() {
	in.mu.Lock()
	all := in.handles.takeAll()
	in.mu.Unlock()
	in.release(all...)
}

func (hs *handles) takeAll() (all []*handle) {
	for _, n := range slices.Sorted(maps.Keys(hs.open)) {
		all = append(all, hs.open[n])
	}
	hs.open = nil
	hs.drops++
	return all
}

// release gives back a reference to each handle.
func (in *inode) release(hs ...*handle) {
	for _, h := range hs {
		in.mu.Lock()
		h.refs--
		last := h.refs == 0
		in.mu.Unlock()
		if last {
			h.Close()
			in.s.openShards.Add(-1)
			in.s.forget(h.gfid)
		}
	}
}

// onShard calls do with shard n, which is not 0. If the shard does not exist, it does nothing and returns nil.
func (in *inode) onShard(ctx context.Context, q *fop.Req, n int64, how access, do func(*handle) error) error {
	for range 3 {
		h, err := in.handle(ctx, q, n, how)
		if h != nil {
			if err = q.Guards.Err(); err == nil { // a brick without replicas does not check them
				err = do(h)
			}
			in.release(h)
		}
		// The shard has been created or removed since we looked, or a brick has lost the handle.
		if e := fop.Errno(err); !fop.IsGone(err) && e != syscall.EBADFD && e != syscall.EEXIST {
			return err
		} else if h != nil {
			in.dropHandles()
		}
	}
	return syscall.ENOTCONN
}

// handle returns shard n with a reference, or nil if it does not exist.
func (in *inode) handle(ctx context.Context, q *fop.Req, n int64, how access) (*handle, error) {
	in.mu.Lock()
	h, drops := in.handles.use(n, how != reading), in.handles.drops
	in.mu.Unlock()
	if h != nil {
		return h, nil
	}
	h, err := in.openShard(ctx, q, n, how)
	if h == nil {
		return nil, err
	}
	return in.adopt(n, h, drops), nil
}

// adopt caches a newly opened shard, unless the handles have been dropped since they had this count of drops. It
// returns the handle to use instead, with the reference of h.
func (in *inode) adopt(n int64, h *handle, drops uint64) *handle {
	hs := &in.handles
	full := in.s.openShards.Add(1) > maxOpenShards
	var spare *handle
	in.mu.Lock()
	if other := hs.use(n, h.writable); other != nil {
		h, spare = other, h
	} else if hs.drops == drops {
		spare = hs.insert(n, h, full)
	}
	in.mu.Unlock()
	if spare != nil {
		in.release(spare)
	}
	return h
}

// use returns the cached handle of shard n with a reference, or nil if there is no suitable one.
func (hs *handles) use(n int64, writable bool) *handle {
	h := hs.open[n]
	if h == nil || writable && !h.writable {
		return nil
	}
	h.refs++
	return h
}

// insert caches a handle, and returns the one that it displaces, if any. When the cache is full that is a random one.
func (hs *handles) insert(n int64, h *handle, full bool) (displaced *handle) {
	if hs.open == nil {
		hs.open = map[int64]*handle{}
	}
	if displaced = hs.open[n]; displaced == nil && full {
		for k, victim := range hs.open {
			displaced = victim
			delete(hs.open, k)
			break
		}
	}
	hs.open[n] = h
	h.refs++
	return displaced
}

func (in *inode) openShard(ctx context.Context, q *fop.Req, n int64, how access) (*handle, error) {
	a, err := in.s.lookupShard(ctx, q, in.gfid, n)
	switch {
	case err != nil || a == nil && how != creating:
		return nil, err
	case a == nil:
		return in.createShard(ctx, q, n, fop.GFID{})
	}
	open := &fop.OpenReq{Req: internal(q), GFID: a.GFID, Flags: syscall.O_RDWR}
	if how == reading {
		open.Flags = syscall.O_RDONLY
	}
	r, err := in.s.Child.Open(ctx, open)
	if err != nil {
		return nil, err
	}
	return &handle{File: r.File, gfid: a.GFID, writable: how != reading, refs: 1, blocks: blocksOf(a)}, nil
}

// createShard creates a shard that only root can read. GlusterFS copies the file's mode, but no later chmod.
// beside is as in fop.CreateReq.
func (in *inode) createShard(ctx context.Context, q *fop.Req, n int64, beside fop.GFID) (*handle, error) {
	defer in.namesChanged()
	h := &handle{gfid: fop.NewGFID(), writable: true, refs: 1}
	err := in.s.withDirectories(ctx, q, func() error {
		r, err := in.s.Child.Create(ctx, &fop.CreateReq{Req: internal(q), Parent: fop.ShardDir,
			Name: shardName(in.gfid, n), GFID: h.gfid, Mode: 0o600, Flags: syscall.O_RDWR, Beside: beside})
		if err == nil {
			h.File = r.File
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}
