package shard

import (
	"context"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/xlators/fop"
)

// An inode is this client's state of one sharded file, which all its open files share.
type inode struct {
	s    *sharder
	gfid fop.GFID
	refs int // guarded by sharder.mu

	// gate orders this client's changes. Overwrites share it. Changing the size, and taking or releasing the lock, need
	// all of it.
	gate       *semaphore.Weighted
	committing *semaphore.Weighted // held during a commit
	syncing    *semaphore.Weighted // held during an fsync
	contended  chan struct{}       // asks for the lock to be released

	mu sync.Mutex // guards the fields below

	// The lock (lock.go).
	locked   bool       // a goroutine looks after it, although it may have been lost
	yielding bool       // that goroutine is about to release it
	guards   fop.Guards // fail once it is lost
	loaded   bool       // record was read under the lock, and no commit has failed since
	lastUse  time.Time
	record   record
	base     fop.Iatt // the base file's own attributes, as last seen under the lock
	// ownStamp is the stamp that this client has stored last, or 0 if a commit has failed since.
	ownStamp uint64
	// cleanTo is the offset up to which there is known to be no stray data. It is valid while the file has ownStamp.
	cleanTo int64

	commits  commits
	handles  handles
	unsynced unsynced
}

// get returns the inode of a sharded file with a reference, which put gives back.
func (s *sharder) get(g fop.GFID) *inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.inodes[g]
	if in == nil {
		in = &inode{s: s, gfid: g, gate: semaphore.NewWeighted(exclusive), committing: semaphore.NewWeighted(1),
			syncing: semaphore.NewWeighted(1), contended: make(chan struct{}, 1)}
		s.inodes[g] = in
	}
	in.refs++
	return in
}

func (in *inode) put() {
	s := in.s
	s.mu.Lock()
	in.refs--
	last := in.refs == 0
	if last {
		delete(s.inodes, in.gfid)
	}
	s.mu.Unlock()
	if last {
		in.dropHandles()
	}
}

// find returns the inode without a reference, or nil if the file is not in use.
func (s *sharder) find(g fop.GFID) *inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inodes[g]
}

// recordOf decodes the record in the attributes of a sharded file. The error is EIO.
func (s *sharder) recordOf(a *fop.Iatt) (record, error) {
	r, ok := parseRecord(a.Sharding)
	if !ok {
		s.complain("a sharded file has an invalid size or block size; correct these xattrs on its bricks, or delete it",
			"gfid", a.GFID, "xattrs", fop.ShardPrefix+"*")
		return r, syscall.EIO
	}
	return r, nil
}

// show turns the attributes in a reply into what applications see. A file with an invalid record keeps those of its
// base file, so that it can be listed and deleted; opening it fails.
func (s *sharder) show(as ...*fop.Iatt) {
	for _, a := range as {
		if a.Sharding == "" {
			continue
		}
		a.Flags = a.Flags&^fop.IattWriteDelegated | fop.IattAssembled // writes may be buffered only under our lock
		r, ok := parseRecord(a.Sharding)
		if !ok {
			continue
		}
		if in := s.find(a.GFID); in != nil {
			in.mu.Lock()
			if c := &in.commits; in.locked && (c.deferred || a.Ctime.Before(c.modified)) {
				c.touch(a)
				r.blocks = in.record.blocks
			}
			in.mu.Unlock()
		}
		r.assemble(a)
	}
}

// attributes returns the file's attributes as the holder of the lock knows them. mu is held.
func (in *inode) attributes() fop.Iatt {
	a := in.base
	if !a.Known() {
		return a
	}
	if in.commits.deferred {
		in.commits.touch(&a)
	}
	in.record.assemble(&a)
	if in.yielding || !in.commits.delegated {
		a.Flags &^= fop.IattWriteDelegated
	}
	return a
}

// stat asks the bricks for the record and attributes of the base file.
func (in *inode) stat(ctx context.Context, q *fop.Req) (record, fop.Iatt, error) {
	r, err := in.s.Child.Stat(ctx, &fop.StatReq{Req: internal(q), GFID: in.gfid})
	if err != nil {
		return record{}, fop.Iatt{}, err
	}
	rec, err := in.s.recordOf(&r.Iatt)
	return rec, r.Iatt, err
}
