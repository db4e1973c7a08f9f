package shard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxSyncs is how many shards an fsync syncs one by one. For more, it has the bricks sync their filesystems.
const maxSyncs = 256

// unsynced is what the next fsync of a file has to cover. It is guarded by inode.mu.
type unsynced struct {
	shards  map[int64]struct{} // that have changed
	size    bool               // the base file's xattr with the size has changed
	names   bool               // shards were created or removed
	unknown bool               // anything may have changed, for example through another client
}

func (u *unsynced) add(n int64) {
	if u.shards == nil {
		u.shards = map[int64]struct{}{}
	}
	if len(u.shards) <= maxSyncs {
		u.shards[n] = struct{}{}
	}
}

func (in *inode) namesChanged() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unsynced.names = true
}

// Fsync makes the file durable, whichever client has written it. If that was only this one, it syncs just the shards
// that have changed since the last time.
func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	in := f.in
	if in.syncing.Acquire(ctx, 1) != nil { // an earlier fsync may have taken over changes that this one must cover
		return nil, syscall.EINTR
	}
	defer in.syncing.Release(1)
	if !q.Datasync {
		in.flush()
	}
	rec, a, err := f.current(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	in.observe(rec.stamp)
	in.mu.Lock()
	u := in.unsynced
	in.unsynced = unsynced{}
	u.unknown = u.unknown || rec.stamp == 0 || rec.stamp != in.ownStamp
	in.mu.Unlock()
	if u.size = u.size || u.unknown || !q.Datasync; u.size {
		u.add(0)
	}
	for n := int64(1); u.unknown && n < rec.shardsUpTo(rec.size) && n <= maxSyncs; n++ {
		u.add(n)
		u.names = true
	}
	if err := f.sync(ctx, q, u); err != nil {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.unsynced.unknown = true
		return nil, err
	}
	return &fop.InodeReply{Pre: a, Post: a}, nil
}

func (f *file) sync(ctx context.Context, q *fop.FsyncReq, u unsynced) error {
	s, h := f.in.s, internal(&q.Req)
	if len(u.shards) > maxSyncs {
		return xlator.SyncFS(ctx, s.Child, h)
	}
	how := writing
	if f.flags&syscall.O_ACCMODE == syscall.O_RDONLY {
		how = reading
	}
	err := each(slices.Sorted(maps.Keys(u.shards)), func(n int64) error {
		if n == 0 { // fdatasync would not cover the xattr with the size
			_, err := f.Child.Fsync(ctx, &fop.FsyncReq{Req: q.Req, Datasync: !u.size})
			return err
		}
		return f.in.onShard(ctx, &h, n, how, func(shard *handle) error {
			_, err := shard.Fsync(ctx, &fop.FsyncReq{Req: h, Datasync: true})
			return err
		})
	})
	if err != nil || !u.names {
		return err
	}
	r, err := s.Child.Opendir(ctx, &fop.OpendirReq{Req: h, GFID: fop.ShardDir, SyncOnly: true})
	if err != nil {
		return unlessGone(err)
	}
	_, err = r.Dir.Fsync(ctx, &fop.FsyncReq{Req: h})
	return cmp.Or(unlessGone(err), r.Dir.Close()) // with SyncOnly, the open may not notice that there is no /.shard
}

// syncInode makes one inode durable without opening it.
func (s *sharder) syncInode(ctx context.Context, q *fop.Req, g fop.GFID) error {
	r, err := s.Child.Release(ctx, fop.SyncOf(internal(q), g))
	if err == nil && len(r.Errnos) > 0 && r.Errnos[0] != 0 {
		return syscall.Errno(r.Errnos[0])
	}
	return err
}
