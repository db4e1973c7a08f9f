package shard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The queue is the directory /.shard/.remove_me, with an empty file for each GFID. An entry only means that the file
// may have shards that it no longer needs. The server checks that for itself, so a needless entry does no harm.

// enqueue queues a file. The entry carries rec, from which GlusterFS would tell which shards to delete.
func (s *sharder) enqueue(ctx context.Context, q *fop.Req, file fop.GFID, rec record) error {
	entry := &fop.MknodReq{Req: bookkeeping(q), Parent: fop.ShardQueue, Name: file.String(), GFID: fop.NewGFID(),
		Type: fop.TypeReg, Xattrs: record{blockSize: rec.blockSize, size: rec.size}.xattrs()}
	defer s.forget(entry.GFID)
	return s.withDirectories(ctx, q, func() error {
		switch _, err := s.Child.Mknod(ctx, entry); fop.Errno(err) {
		case 0:
			return unlessGone(s.syncInode(ctx, q, entry.GFID))
		case syscall.EEXIST:
			return nil
		default:
			return err
		}
	})
}

// enqueueIfLarge queues the file with the base attributes a, if it may have more than one shard.
func (s *sharder) enqueueIfLarge(ctx context.Context, q *fop.Req, a *fop.Iatt) error {
	rec, ok := parseRecord(a.Sharding)
	if a.Sharding == "" || ok && rec.size < rec.blockSize {
		return nil
	} else if !ok {
		rec = record{blockSize: s.blockSize}
	}
	return s.enqueue(ctx, q, a.GFID, rec)
}

// A purge is one pass through the queue.
type purge struct {
	*sharder
	req   fop.Req
	inUse func(context.Context, *fop.InodeReq) (*fop.Answer, error)
	dead  map[fop.GFID]bool  // queued files that are gone
	alive map[fop.GFID]int64 // queued files that have a name, with the number of their last shard
}

// Purge deletes the shards that the queued files no longer need, and returns how many deleted files it has finished.
// x must come from New, and its child must have the method InUse of xlator.Storage. A deleted file stays queued while
// it is open anywhere, or while a brick that could have it open is offline.
//
// Purge may be interrupted at any point, and several servers may run it at once. An error about one file does not keep
// it from the others.
func Purge(ctx context.Context, x xlator.Xlator) (files int, err error) {
	p := &purge{sharder: x.(*sharder), req: unnoticed(&fop.Req{}), dead: map[fop.GFID]bool{},
		alive: map[fop.GFID]int64{}}
	p.inUse = p.Child.(interface {
		InUse(context.Context, *fop.InodeReq) (*fop.Answer, error)
	}).InUse
	skipped := p.readQueue(ctx)
	if len(p.dead)+len(p.alive) == 0 {
		return 0, skipped
	}
	if err := p.deleteShards(ctx); err != nil {
		return 0, err
	}
	for _, g := range slices.SortedFunc(maps.Keys(p.alive), fop.GFID.Compare) {
		skipped = errors.Join(skipped, about(g, p.finishAlive(ctx, g)))
	}
	return len(p.dead), skipped
}

func about(g fop.GFID, err error) error {
	if err != nil {
		return fmt.Errorf("file %v: %w", g, err)
	}
	return nil
}

// state reports whether a file has a name, and whether it is gone. It is neither if it may still be open.
func (p *purge) state(ctx context.Context, g fop.GFID) (named, gone bool, err error) {
	r, err := p.Child.Lookup(ctx, &fop.LookupReq{Req: p.req, GFID: g})
	if !fop.IsGone(err) {
		return err == nil && r.Iatt.Nlink > 0, false, err
	}
	used, err := p.inUse(ctx, &fop.InodeReq{Req: p.req, GFID: g})
	return false, err == nil && !used.Yes, err
}

// readQueue fills dead and alive, and returns the last error that made it skip something.
func (p *purge) readQueue(ctx context.Context) (skipped error) {
	err := p.list(ctx, &p.req, fop.ShardQueue, func(names []string) error {
		for _, name := range names {
			g, err := fop.ParseGFID(name)
			if err != nil {
				continue
			}
			switch named, gone, err := p.state(ctx, g); {
			case err != nil:
				skipped = about(g, err)
			case named:
				p.alive[g] = 0
			case gone:
				p.dead[g] = true
			}
		}
		return nil
	})
	return errors.Join(err, skipped)
}

// deleteShards goes through /.shard once, for all files. It deletes the shards of the dead ones, and dequeues those.
func (p *purge) deleteShards(ctx context.Context) error {
	dead := slices.SortedFunc(maps.Keys(p.dead), fop.GFID.Compare)
	sync := func() error {
		if len(dead) == 0 {
			return nil
		}
		return xlator.SyncFS(ctx, p.Child, p.req)
	}
	if err := sync(); err != nil { // a power failure must not bring a file back without its shards
		return err
	}
	for _, g := range dead { // one may have done so just before the sync
		if _, gone, _ := p.state(ctx, g); !gone {
			delete(p.dead, g)
		}
	}
	err := p.list(ctx, &p.req, fop.ShardDir, func(names []string) error {
		var doomed []string
		for _, name := range names {
			if g, n, ok := parseName(name); ok && p.dead[g] {
				doomed = append(doomed, name)
			} else if last, alive := p.alive[g]; ok && alive {
				p.alive[g] = max(last, n)
			}
		}
		return each(doomed, func(name string) error { return p.unlink(ctx, fop.ShardDir, name) })
	})
	if err == nil && len(dead) > 0 { // a listing removes what migrations have left of these shards on other sets
		err = p.list(ctx, &p.req, fop.ShardDir, func([]string) error { return nil })
	}
	if err == nil {
		err = sync() // nor may it bring shards back without their entry in the queue
	}
	if err != nil {
		return err
	}
	dead = slices.DeleteFunc(dead, func(g fop.GFID) bool { return !p.dead[g] })
	return each(dead, func(g fop.GFID) error { return p.unlink(ctx, fop.ShardQueue, g.String()) })
}

func (p *purge) unlink(ctx context.Context, dir fop.GFID, name string) error {
	r, err := p.Child.Unlink(ctx, &fop.UnlinkReq{Req: p.req, Parent: dir, Name: name})
	if err == nil {
		p.forget(r.Iatt.GFID)
	}
	return unlessGone(err)
}

// finishAlive removes what an interrupted truncation has left of a file that still has a name, and dequeues the file.
func (p *purge) finishAlive(ctx context.Context, g fop.GFID) error {
	in := p.get(g)
	defer in.put()
	c, err := in.begin(ctx, &p.req, anywhere)
	if err != nil {
		return err
	}
	defer c.finish()
	if last := min(p.alive[g], maxSize/c.was.blockSize-1); last >= max(c.was.shardsUpTo(c.was.size), 1) {
		if err = p.syncInode(ctx, &c.req, g); err == nil { // as in shrink
			err = c.trim(ctx, (last+1)*c.was.blockSize)
		}
		if err == nil {
			_, err = c.commit(ctx, c.was)
		}
		if err != nil {
			return err
		}
	}
	err = p.unlink(ctx, fop.ShardQueue, g.String())
	if named, _, _ := p.state(ctx, g); !named { // it was deleted just now, by a client that found it already queued
		return p.enqueue(ctx, &p.req, g, c.was)
	}
	return err
}
