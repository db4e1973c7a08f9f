package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// reopener is the caller for opening directories again. Their users had the permission when
// they opened them, and may have lost it since.
var reopener = fop.Caller{Role: fop.Translator}

// opened is what a File and a Dir have in common.
type opened struct {
	c    *client
	id   uint64 // the handle's number, the same in all sessions
	gfid fop.GFID
	// broken is the errno of all later fops, because a reconnect could not restore the
	// handle or its locks. It is set before ChildUp is told.
	broken atomic.Uint32
}

// session is client.session for a fop on this handle.
func (o *opened) session(q *fop.Req) (*session, error) {
	s, err := o.c.session(q)
	if err != nil {
		return nil, err
	}
	if e := o.broken.Load(); e != 0 {
		return nil, fmt.Errorf("handle lost in a reconnect: %w", syscall.Errno(e))
	}
	return s, nil
}

// on performs a fop on a handle.
func on[Q, R any](ctx context.Context, o *opened, f *wire.Fop[Q, R], q *Q, t transfer) (*R, error) {
	s, err := o.session(f.Base(q))
	if err != nil {
		return nil, err
	}
	t.handle = o.id
	return do(ctx, s, f, q, t)
}

// restored is called with the result of reopening. An error of the connection is left to the
// next session.
func (o *opened) restored(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil || fop.IsDown(err) {
		return
	}
	if fop.Errno(err) == syscall.EBADFD {
		err = errors.New("another program may have had its lock meanwhile")
	}
	o.c.env.Log.Warn("open file lost in a reconnect", "gfid", o.gfid.String(), "reason", err)
	o.broken.Store(uint32(syscall.EBADFD))
}

// file is an open file.
type file struct {
	opened
	flags    uint32       // to open it again with
	reads    atomic.Int64 // in this session, that could have gone past the brick
	approval atomic.Pointer[approval]
	listing  atomic.Uint64 // the fop.LkReply.Listing under which it last had all its locks
}

var _ xlator.File = (*file)(nil)

// Create makes and opens a file.
func (c *client) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return c.beginCreate(ctx, q)()
}

// Open opens a file.
func (c *client) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	s, err := c.connected(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	f := c.newFile(q.GFID, q.Flags)
	var content []byte
	r, err := do(ctx, s, &wire.Open, q, transfer{handle: f.id, payload: &content, keep: true})
	if err != nil {
		return nil, err
	}
	if !c.adopt(s, f.id, f) {
		return nil, syscall.ENOTCONN
	}
	if r.HasContent {
		if r.Content = content; content == nil {
			r.Content = []byte{}
		}
	}
	return &xlator.OpenReply{OpenAnswer: r.OpenAnswer, File: f}, nil
}

func (c *client) newFile(gfid fop.GFID, flags uint32) *file {
	f := &file{flags: flags &^ (syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC)}
	f.c, f.id, f.gfid = c, c.lastHandle.Add(1), gfid
	return f
}

// reopen makes the file's handle known to a new session, and reclaims its locks.
func (f *file) reopen(ctx context.Context, s *session) {
	if f.broken.Load() != 0 {
		return
	}
	f.reads.Store(0)
	held := func() []fop.LkReq { return f.c.locks.Of(f.gfid, f.id) }
	again := &sessionFile{file: f, s: s}
	_, err := xlator.Reopen(ctx, again.open, f.gfid, f.flags, held)
	if err == nil {
		f.listing.Store(again.granted)
	}
	if f.restored(ctx, err); f.broken.Load() != 0 { // locks that were taken again could never be given up
		f.c.addLockDoubts(len(held()))
		f.c.locks.Close(f.gfid, f.id)
		s.closeHandle(f.id)
	}
}

// A sessionFile is a file on a session that is not in use yet.
type sessionFile struct {
	*file
	s       *session
	granted uint64 // the listing of its last reclaim
}

func (r *sessionFile) open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	_, err := do(ctx, r.s, &wire.Open, q, transfer{handle: r.id})
	return &xlator.OpenReply{File: r}, err
}

func (r *sessionFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	q.Listing = r.listing.Load()
	reply, err := do(ctx, r.s, &wire.Lk, q, transfer{handle: r.id})
	if err == nil {
		r.granted = reply.Listing
	}
	return reply, err
}

// Close leaves the handle to reopen. If only the session has failed, the brick has to keep the locks for the next one.
func (*sessionFile) Close() error { return nil }

// Readv reads past a brick on this machine where it may (borrow.go).
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	s, err := f.session(&q.Req)
	if err != nil {
		return nil, err
	}
	if q.Cached == nil || s.borrowed.lender == 0 {
		return f.read(ctx, s, q, false)
	}
	if f.approval.Load().covers(q) {
		if r := s.borrowed.read(f.id, q); r != nil {
			return r, nil
		}
	}
	lend, asked := f.reads.Add(1) >= borrowAfter, time.Now()
	r, err := f.read(ctx, s, q, lend)
	if err != nil {
		f.approval.Store(nil)
		return nil, err
	}
	if r.Local = r.Waited == 0; r.Local {
		f.approval.Store(&approval{*q.Cached, asked})
	} else { // the next read would miss the page cache too, and start the disk out of turn
		f.approval.Store(nil)
	}
	if lend {
		s.borrowed.update(f.id, r)
	}
	return r, nil
}

// read reads straight from the socket into q.Buf.
func (f *file) read(ctx context.Context, s *session, q *fop.ReadvReq, lend bool) (*fop.ReadvReply, error) {
	var total int
	for {
		want := q.Buf[total:min(len(q.Buf), total+wire.MaxPayload)]
		var got []byte
		a := &wire.ReadvArgs{Req: q.Req, Off: q.Off + int64(total), Size: uint32(len(want)), Lend: lend,
			Version: q.Version}
		if s.c.hello.Level >= feature.SpreadReads {
			a.Ahead, a.Timed = q.Ahead, true
		}
		r, err := do(ctx, s, &wire.Readv, a, transfer{handle: f.id, into: want, payload: &got})
		if err != nil {
			return nil, err
		}
		total += len(got)
		if len(got) < len(want) || total == len(q.Buf) {
			r.N = total
			return r, nil
		}
	}
}

// Writev sends q.Data, or has another brick pass it on (relay.go).
func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if ch, ok := q.Relay.(*chain); ok {
		return ch.write(ctx, f, q)
	}
	return f.writeDirectly(ctx, q)
}

// writeDirectly sends q.Data; a write above the size of a frame becomes several.
func (f *file) writeDirectly(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if len(q.Data) <= wire.MaxPayload {
		parts := f.c.partsOf(q)
		if len(parts) > 1 {
			return f.writeBurst(ctx, parts)
		}
		return on(ctx, &f.opened, &wire.Writev, parts[0], transfer{send: q.Data})
	}
	var all *fop.WritevReply
	for done := 0; done < len(q.Data); {
		part := *q
		part.Off, part.More = q.Off+int64(done), nil
		part.Data = q.Data[done:min(len(q.Data), done+wire.MaxPayload)]
		r, err := on(ctx, &f.opened, &wire.Writev, &part, transfer{send: part.Data})
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = r
		} else {
			all.N, all.Post = all.N+r.N, r.Post
		}
		done += r.N
		if r.N < len(part.Data) {
			break
		}
	}
	return all, nil
}

func (f *file) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	return on(ctx, &f.opened, &wire.Fsync, q, transfer{})
}

// Flush drops the POSIX locks of an owner.
func (f *file) Flush(ctx context.Context, q *fop.FlushReq) (*fop.Empty, error) {
	locked := f.c.locks.Count(f.gfid) > 0
	f.c.locks.Flush(f.gfid, q.Owner)
	r, err := on(ctx, &f.opened, &wire.Flush, q, transfer{})
	if fop.IsDown(err) && locked && f.c.awaitRestore() {
		return on(ctx, &f.opened, &wire.Flush, q, transfer{})
	}
	return r, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return on(ctx, &f.opened, &wire.Fallocate, q, transfer{})
}

func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	return on(ctx, &f.opened, &wire.Seek, q, transfer{})
}

// Lk locks, and remembers what it locked for the next session. What is given up while there is none is
// not locked again: others may have done the unlock.
func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	var r *fop.LkReply
	s, err := f.session(&q.Req)
	if q.Check && err == nil {
		return &fop.LkReply{Type: fop.LkUnlock}, nil
	}
	if err == nil {
		r, err = do(ctx, s, &wire.Lk, q, transfer{handle: f.id, keep: true})
	}
	if q.Reclaim && fop.Errno(err) == syscall.ENOLCK {
		f.c.addLockDoubts(1)
	}
	if fop.IsDown(err) && f.givesUp(q) {
		locked := f.c.locks.Count(f.gfid) > 0
		if f.c.locks.Record(f.gfid, f.id, q); locked && f.c.awaitRestore() {
			r, err = on(ctx, &f.opened, &wire.Lk, q, transfer{keep: true})
		}
	} else if err != nil && !fop.IsDown(err) && q.Flock && q.Cmd == fop.LkWait { // it gave up what it had meanwhile
		none := *q
		none.Type = fop.LkUnlock
		f.c.locks.Record(f.gfid, f.id, &none)
	}
	if err != nil || q.Cmd == fop.LkGet {
		return r, err
	}
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if f.c.sess != s && q.Type != fop.LkUnlock {
		return nil, syscall.ENOTCONN // the lock went with the session that granted it
	}
	if f.c.locks.Record(f.gfid, f.id, q); q.Type != fop.LkUnlock {
		f.listing.Store(r.Listing)
	}
	return r, nil
}

// givesUp reports whether q only gives up what its owner has. An unlock does, and so does a read lock with which
// replication undoes a write lock. A program's own read lock does not count: after an error the program would still
// rely on its write lock.
func (f *file) givesUp(q *fop.LkReq) bool {
	switch {
	case q.Cmd == fop.LkGet:
		return false
	case q.Type == fop.LkRead && !q.ByProgram():
		return slices.ContainsFunc(f.c.locks.Within(f.gfid, q.Start, q.Start), func(h fop.HeldLock) bool {
			return h.Owner == q.Owner && h.Flock == q.Flock && h.Start <= q.Start && q.End <= h.End
		})
	}
	return q.Type == fop.LkUnlock
}

// CopyFileRange copies on the brick, if dst is on the same one.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok || d.c != f.c {
		return nil, syscall.EXDEV
	}
	if _, err := d.session(&q.Req); err != nil {
		return nil, err
	}
	a := &wire.CopyRangeArgs{CopyRangeReq: *q, Dst: d.id}
	return on(ctx, &f.opened, &wire.CopyFileRange, a, transfer{})
}

func (f *file) Rchecksum(ctx context.Context, q *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return on(ctx, &f.opened, &wire.Rchecksum, q, transfer{})
}

// Close gives the handle up without waiting for the brick.
func (f *file) Close() error {
	if s := f.c.cur.Load(); s != nil && f.reads.Load() >= borrowAfter {
		s.borrowed.drop(f.id)
	}
	f.c.locks.Close(f.gfid, f.id)
	f.c.drop(f.id)
	return nil
}

// dir is an open directory.
type dir struct{ opened }

var _ xlator.Dir = (*dir)(nil)

// Opendir opens a directory.
func (c *client) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	s, err := c.connected(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	d := &dir{}
	d.c, d.id, d.gfid = c, c.lastHandle.Add(1), q.GFID
	r, err := do(ctx, s, &wire.Opendir, q, transfer{handle: d.id, keep: true})
	if err != nil {
		return nil, err
	}
	if !c.adopt(s, d.id, d) {
		return nil, syscall.ENOTCONN
	}
	return &xlator.OpendirReply{Dir: d, Iatt: r.Iatt}, nil
}

func (d *dir) reopen(ctx context.Context, s *session) {
	if d.broken.Load() != 0 {
		return
	}
	q := &fop.OpendirReq{Req: fop.Req{Caller: &reopener}, GFID: d.gfid}
	_, err := do(ctx, s, &wire.Opendir, q, transfer{handle: d.id})
	d.restored(ctx, err)
}

func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	return on(ctx, &d.opened, &wire.Readdirp, q, transfer{})
}

func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	return on(ctx, &d.opened, &wire.Fsyncdir, q, transfer{})
}

// Close gives the handle up without waiting for the brick.
func (d *dir) Close() error {
	d.c.drop(d.id)
	return nil
}
