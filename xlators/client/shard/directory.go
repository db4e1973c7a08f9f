package shard

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// withDirectories calls create, which creates a name in /.shard or the queue. If these directories do not exist yet, it
// creates them and tries again.
func (s *sharder) withDirectories(ctx context.Context, q *fop.Req, create func() error) error {
	if !s.sawDirectories.Load() {
		s.awaitDirectories(ctx, q)
	}
	if err := create(); !fop.IsGone(err) {
		return s.explain(err)
	}
	if err := s.createDirectories(ctx, q); err != nil {
		return s.explain(err)
	}
	return create()
}

// awaitDirectories keeps this client from using the directories while somebody is still creating them, as their fixed
// GFIDs would let it. The replicas that the mkdir has yet to reach would miss our names, and need healing. The queue is
// created last, and a lookup of its name waits for that (TestShardDirectoryIsNotUsedHalfMade).
//
// After an error the caller goes ahead anyway, since GlusterFS may have made /.shard without a queue.
func (s *sharder) awaitDirectories(ctx context.Context, q *fop.Req) {
	_, err := s.Child.Lookup(ctx, &fop.LookupReq{Req: internal(q), Parent: fop.ShardDir, Name: fop.ShardQueueName})
	if fop.IsGone(err) {
		err = s.createDirectories(ctx, q)
	}
	if err == nil {
		s.sawDirectories.Store(true)
	}
}

// createDirectories holds a lock, because the layers below cannot tell two mkdirs with the same GFID apart.
func (s *sharder) createDirectories(ctx context.Context, q *fop.Req) error {
	in := s.get(fop.ShardDir)
	defer in.put()
	if in.gate.Acquire(ctx, exclusive) != nil {
		return syscall.EINTR
	}
	defer in.gate.Release(exclusive)
	if _, err := in.acquire(ctx); err != nil {
		return err
	}
	defer in.sendLock(ctx, fop.LockUnlock)
	defer s.watchers.Tell(xlator.Event{Kind: xlator.Recall, GFID: fop.RootGFID}) // its link count changes
	for _, dir := range []fop.MkdirReq{
		{Parent: fop.RootGFID, Name: fop.ShardDirName, GFID: fop.ShardDir},
		{Parent: fop.ShardDir, Name: fop.ShardQueueName, GFID: fop.ShardQueue},
	} {
		dir.Req, dir.Mode = bookkeeping(q), 0o755
		dir.Caller.Time = fop.Unnoticed
		if err := s.ensureDirectory(ctx, &dir); err != nil {
			return err
		}
	}
	return nil
}

func (s *sharder) ensureDirectory(ctx context.Context, q *fop.MkdirReq) error {
	lookup := &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: q.Name}
	r, err := s.Child.Lookup(ctx, lookup)
	if fop.IsGone(err) {
		if _, err = s.Child.Mkdir(ctx, q); fop.Errno(err) != syscall.EEXIST {
			return err
		}
		r, err = s.Child.Lookup(ctx, lookup)
	}
	if err == nil && r.Iatt.GFID != q.GFID {
		s.complain("cannot store shards, because a user's file or directory has the name /.shard; rename it")
		return syscall.EIO
	}
	return err
}

// bookkeeping is internal for a request that may use a full brick's reserve, so that files can still be deleted.
func bookkeeping(q *fop.Req) fop.Req {
	h := internal(q)
	h.Caller.Role = fop.Translator
	return h
}

// explain logs why the bricks refuse access to /.shard, and returns err.
func (s *sharder) explain(err error) error {
	if fop.Errno(err) == syscall.EACCES {
		s.complain("this client is squashed or confined to subdirectories, so it cannot use a sharded file beyond " +
			"its first shard; use an unrestricted client, or have one copy the file while features.shard is off")
	}
	return err
}

// forget lets the translators below drop what they know about a shard, as the kernel does for other inodes.
func (s *sharder) forget(g fop.GFID) {
	s.Child.Forget(context.Background(), &fop.ForgetReq{Req: internal(&fop.Req{}), GFIDs: []fop.GFID{g}})
}

// lookupShard returns the attributes of a shard, or nil if it certainly does not exist. A shard that could be on an
// offline subvolume is an error, never a hole.
func (s *sharder) lookupShard(ctx context.Context, q *fop.Req, file fop.GFID, n int64) (*fop.Iatt, error) {
	for range 2 {
		r, err := s.Child.Lookup(ctx, &fop.LookupReq{Req: internal(q), Parent: fop.ShardDir, Name: shardName(file, n)})
		switch fop.Errno(err) {
		case 0:
			return &r.Iatt, nil
		case syscall.ENOENT:
			return nil, nil
		case syscall.ESTALE:
			if _, err := s.Child.Lookup(ctx, &fop.LookupReq{Req: internal(q), GFID: fop.ShardDir}); err != nil {
				return nil, unlessGone(err)
			}
		default:
			return nil, s.explain(err)
		}
	}
	return nil, syscall.ENOTCONN
}

func unlessGone(err error) error {
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// maxProbes is how many shards are looked up by name. A sparse file of 100 TiB could have 1.6 million, so for a wider
// range we list /.shard, whose length is bounded by the data in the volume.
const maxProbes = 1024

// existing returns, in order, the numbers of a file's shards that exist, starting with from and ending before to.
func (s *sharder) existing(ctx context.Context, q *fop.Req, file fop.GFID, from, to int64) (found []int64, err error) {
	if from == 0 && to > 0 {
		found, from = []int64{0}, 1
	}
	if to-from > maxProbes {
		err = s.list(ctx, q, fop.ShardDir, func(names []string) error {
			for _, name := range names {
				if g, n, ok := parseName(name); ok && g == file && from <= n && n < to {
					found = append(found, n)
				}
			}
			return nil
		})
		slices.Sort(found)
		return slices.Compact(found), err
	}
	candidates := numbers(from, to)
	exists := make([]bool, len(candidates))
	err = each(candidates, func(n int64) error {
		a, err := s.lookupShard(ctx, q, file, n)
		exists[n-from] = a != nil
		return err
	})
	return append(found, slices.DeleteFunc(candidates, func(n int64) bool { return !exists[n-from] })...), err
}

// list calls visit with batches of the names in a directory, which need not exist. It fails if any may be missing.
func (s *sharder) list(ctx context.Context, q *fop.Req, dir fop.GFID, visit func(names []string) error) error {
	r, err := s.Child.Opendir(ctx, &fop.OpendirReq{Req: internal(q), GFID: dir})
	if err != nil {
		return s.explain(unlessGone(err))
	}
	defer r.Dir.Close()
	return xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: internal(q), Size: 128 << 10}, func(es []fop.Dirent) error {
		names := make([]string, len(es))
		for i, e := range es {
			if names[i] = e.Name; !e.Iatt.GFID.IsZero() {
				continue
			}
			// An incomplete listing has an entry that cannot be looked up.
			_, err := s.Child.Lookup(ctx, &fop.LookupReq{Req: internal(q), Parent: dir, Name: e.Name})
			if fop.IsDown(err) {
				return err
			}
		}
		return visit(names)
	})
}
