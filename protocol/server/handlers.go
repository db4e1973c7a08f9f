package server

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// handler performs one call and replies to it.
type handler func(q *request)

// handlers is the dispatch table. It is not changed.
var handlers = [wire.OpEnd]handler{
	wire.OpLookup:      plain(&wire.Lookup, boundedLookup),
	wire.OpMkdir:       plain(&wire.Mkdir, xlator.Xlator.Mkdir),
	wire.OpMknod:       plain(&wire.Mknod, xlator.Xlator.Mknod),
	wire.OpSymlink:     plain(&wire.Symlink, xlator.Xlator.Symlink),
	wire.OpLink:        plain(&wire.Link, xlator.Xlator.Link),
	wire.OpUnlink:      plain(&wire.Unlink, xlator.Xlator.Unlink),
	wire.OpRmdir:       plain(&wire.Rmdir, xlator.Xlator.Rmdir),
	wire.OpRename:      plain(&wire.Rename, xlator.Xlator.Rename),
	wire.OpStat:        plain(&wire.Stat, xlator.Xlator.Stat),
	wire.OpSetattr:     plain(&wire.Setattr, xlator.Xlator.Setattr),
	wire.OpTruncate:    plain(&wire.Truncate, xlator.Xlator.Truncate),
	wire.OpReadlink:    plain(&wire.Readlink, xlator.Xlator.Readlink),
	wire.OpStatfs:      statfs,
	wire.OpFind:        plain(&wire.Find, xlator.Xlator.Find),
	wire.OpLinks:       plain(&wire.Links, xlator.Xlator.Links),
	wire.OpGetxattr:    plain(&wire.Getxattr, xlator.Xlator.Getxattr),
	wire.OpSetxattr:    plain(&wire.Setxattr, xlator.Xlator.Setxattr),
	wire.OpRemovexattr: plain(&wire.Removexattr, xlator.Xlator.Removexattr),
	wire.OpXattrop:     plain(&wire.Xattrop, xlator.Xlator.Xattrop),
	wire.OpRelease:     plain(&wire.Release, xlator.Xlator.Release),
	wire.OpBatch:       batch,
	wire.OpFetch:       fetch,
	wire.OpForget:      plain(&wire.Forget, xlator.Xlator.Forget),
	wire.OpInodelk: locking(&wire.Inodelk, xlator.Xlator.Inodelk,
		func(q *fop.InodelkReq) bool { return q.Cmd == fop.LockWait }),
	wire.OpEntrylk: locking(&wire.Entrylk, xlator.Xlator.Entrylk,
		func(q *fop.EntrylkReq) bool { return q.Cmd == fop.LockWait }),

	wire.OpBusy:         busy,
	wire.OpQuota:        plain(&wire.Quota, xlator.OfBrick(xlator.Brick.Quota)),
	wire.OpGrant:        plain(&wire.Grant, xlator.OfBrick(xlator.Brick.Grant)),
	wire.OpInUse:        plain(&wire.InUse, xlator.OfBrick(xlator.Brick.InUse)),
	wire.OpProgramLocks: plain(&wire.ProgramLocks, xlator.OfBrick(xlator.Brick.ProgramLocks)),
	wire.OpTrackWrites:  plain(&wire.TrackWrites, xlator.OfBrick(xlator.Brick.TrackWrites)),
	wire.OpPending:      plain(&wire.Pending, xlator.OfBrick(xlator.Brick.Pending)),
	wire.OpBlamed:       plain(&wire.Blamed, xlator.OfBrick(xlator.Brick.Blamed)),
	wire.OpProbeDisk:    plain(&wire.ProbeDisk, xlator.OfBrick(xlator.Brick.ProbeDisk)),
	wire.OpWitness:      plain(&wire.Witness, xlator.OfBrick(xlator.Brick.Witness)),
	wire.OpQuarantine:   plain(&wire.Quarantine, xlator.OfBrick(xlator.Brick.Quarantine)),
	wire.OpAck:          plain(&wire.Ack, xlator.OfBrick(xlator.Brick.Ack)),
	wire.OpLocked:       plain(&wire.Locked, xlator.OfBrick(xlator.Brick.Locked)),
	wire.OpRegions:      plain(&wire.Regions, xlator.OfBrick(xlator.Brick.Regions)),
	wire.OpFragment:     plain(&wire.Fragment, xlator.OfBrick(xlator.Brick.Fragment)),
	wire.OpRot:          plain(&wire.Rot, xlator.OfBrick(xlator.Brick.Rot)),
	wire.OpDelegated:    plain(&wire.Delegated, xlator.OfBrick(xlator.Brick.Delegated)),
	wire.OpJournal:      plain(&wire.Journal, xlator.OfBrick(xlator.Brick.Journal)),

	wire.OpCreate:  create,
	wire.OpOpen:    open,
	wire.OpOpendir: opendir,

	wire.OpReadv:         readv,
	wire.OpWritev:        writev,
	wire.OpRelayedWrite:  relayedWrite,
	wire.OpFsync:         onFile(&wire.Fsync, xlator.File.Fsync),
	wire.OpFlush:         onFile(&wire.Flush, xlator.File.Flush),
	wire.OpFallocate:     onFile(&wire.Fallocate, xlator.File.Fallocate),
	wire.OpSeek:          onFile(&wire.Seek, xlator.File.Seek),
	wire.OpRchecksum:     onFile(&wire.Rchecksum, xlator.File.Rchecksum),
	wire.OpLk:            lk,
	wire.OpCopyFileRange: copyFileRange,
	wire.OpReaddirp:      onDir(&wire.Readdirp, xlator.Dir.Readdirp),
	wire.OpFsyncdir:      onDir(&wire.Fsyncdir, xlator.Dir.Fsync),
}

// maxContent is the most file data that a Lookup or Open returns. Clients ask for 64 KiB, and read larger files.
const maxContent = 256 << 10

func boundedLookup(x xlator.Xlator, ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	q.Content = min(q.Content, maxContent)
	return x.Lookup(ctx, q)
}

// mayWait says which fops can wait for a lock.
func mayWait(op wire.Op) bool {
	return op == wire.OpInodelk || op == wire.OpEntrylk || op == wire.OpLk
}

// mayCancel says which calls a client can cancel.
func mayCancel(op wire.Op) bool {
	return mayWait(op) || op == wire.OpRelayedWrite || op == wire.OpFetch
}

// parse reads a request's message. A malformed one ends the connection.
func parse[Q, R any](q *request, f *wire.Fop[Q, R]) *Q {
	var b []byte
	if q.msg != nil {
		b = q.msg.B
	}
	m, err := f.Req.ParseFor(q, b)
	if err != nil {
		q.c.abort(fmt.Errorf("op %d: %w", f.Op, err))
		return nil
	}
	caller := f.Base(m).Caller
	q.c.sign(caller)
	q.caller.Store(caller)
	q.noteRequest(m)
	if q.program = q.c.s.callBegins(f.Op, caller); q.program {
		q.c.beginWaiting()
	}
	return m
}

// reply answers a call; payload is no longer used when it returns.
func reply[Q, R any](q *request, f *wire.Fop[Q, R], r *R, err error, payload []byte) {
	if err != nil {
		q.fail(err)
		return
	}
	q.noteReply(r)
	q.count(payload)
	q.replied = true
	if q.h.ID == 0 {
		return
	}
	head := wire.Head(&q.c.s.pool, r, payload)
	if head.B = f.Reply.Append(head.B, r); len(head.B) > wire.MaxReply {
		head.Free()
		q.replied = false
		q.fail(syscall.EMSGSIZE)
		return
	}
	size := len(head.B)
	if f.Op != wire.OpReadv { // whose buffer is counted already
		size += len(payload)
	}
	if !q.chargeReply(size) {
		head.Free()
		return
	}
	q.c.send(wire.Header{Kind: wire.KindReply, Op: q.h.Op, ID: q.h.ID}, head, payload)
}

// fail answers a call with an error, unless it was answered already.
func (q *request) fail(err error) {
	if q.count(nil); q.replied || q.h.ID == 0 {
		return
	}
	q.replied = true
	h := wire.Header{Kind: wire.KindReply, Op: q.h.Op, ID: q.h.ID, Errno: q.c.s.errno(err)}
	q.c.send(h, q.c.s.pool.Get(wire.HeaderSize), nil)
}

// errno returns what a client is told of err. A client goes on without an offline brick, whereas it takes EIO for an
// answer about the file, which it may pass on to a program.
func (s *Server) errno(err error) syscall.Errno {
	e := fop.Errno(err)
	if (e == syscall.EIO || e == syscall.EUCLEAN) && s.cfg.DiskIsDead != nil && s.cfg.DiskIsDead() {
		return syscall.ENOTCONN
	}
	return e
}

// plain handles a fop that is not on a handle.
func plain[Q, R any](f *wire.Fop[Q, R], do func(xlator.Xlator, context.Context, *Q) (*R, error)) handler {
	return func(q *request) {
		if m := parse(q, f); m != nil {
			r, err := do(q.c.top, q.ctx, m)
			reply(q, f, r, err, nil)
		}
	}
}

// locking handles Inodelk and Entrylk.
func locking[Q, R any](f *wire.Fop[Q, R], do func(xlator.Xlator, context.Context, *Q) (*R, error),
	waits func(*Q) bool) handler {
	return func(q *request) {
		m := parse(q, f)
		if m == nil {
			return
		}
		if waits(m) {
			if err := q.wait(); err != nil {
				q.fail(err)
				return
			}
		}
		r, err := do(q.c.top, q.ctx, m)
		reply(q, f, r, err, nil)
	}
}

// onFile handles a fop on an open file.
func onFile[Q, R any](f *wire.Fop[Q, R], do func(xlator.File, context.Context, *Q) (*R, error)) handler {
	return func(q *request) {
		m := parse(q, f)
		if m == nil {
			return
		}
		h := q.file()
		if h == nil {
			return
		}
		defer q.c.put(h)
		r, err := do(h.file, q.ctx, m)
		reply(q, f, r, err, nil)
	}
}

// file returns the file that q is on, with a reference, or replies EBADF.
func (q *request) file() *handle {
	h, err := q.c.use(q.h.Handle)
	if err == nil && h.file == nil {
		q.c.put(h)
		err = syscall.EBADF
	}
	if err != nil {
		q.fail(err)
		return nil
	}
	return h
}

// onDir handles a fop on an open directory.
func onDir[Q, R any](f *wire.Fop[Q, R], do func(xlator.Dir, context.Context, *Q) (*R, error)) handler {
	return func(q *request) {
		m := parse(q, f)
		if m == nil {
			return
		}
		h, err := q.c.use(q.h.Handle)
		if err != nil {
			q.fail(err)
			return
		}
		defer q.c.put(h)
		if h.dir == nil {
			q.fail(syscall.EBADF)
			return
		}
		r, err := do(h.dir, q.ctx, m)
		reply(q, f, r, err, nil)
	}
}

// opening reserves handle number id, lets do open it, and takes it back if that fails.
func (c *conn) opening(id uint64, do func(h *handle) error) error {
	h, err := c.reserve(id)
	if err != nil {
		return err
	}
	done := false
	defer func() { // after a panic too
		if !done {
			c.unreserve(id, h)
		}
		c.put(h)
	}()
	err = do(h)
	done = err == nil
	return err
}

// install makes an opened file or directory usable.
func (c *conn) install(h *handle, g fop.GFID, flags uint32, pid uint32, file xlator.File, dir xlator.Dir) {
	c.mu.Lock()
	h.gfid, h.flags, h.pid, h.file, h.dir = g, flags, pid, file, dir
	c.mu.Unlock()
}

// create creates a file, and opens it as handle number id.
func (c *conn) create(ctx context.Context, id uint64, m *fop.CreateReq) (reply *fop.EntryReply, _ error) {
	err := c.opening(id, func(h *handle) error {
		r, err := c.top.Create(ctx, m)
		if err == nil {
			c.install(h, m.GFID, m.Flags, m.Caller.PID, r.File, nil)
			reply = &r.EntryReply
		}
		return err
	})
	return reply, err
}

// openFile opens a file as handle number id.
func (c *conn) openFile(ctx context.Context, id uint64, m *fop.OpenReq) (reply *wire.OpenReply, _ error) {
	err := c.opening(id, func(h *handle) error {
		r, err := c.top.Open(ctx, m)
		if err == nil {
			c.install(h, m.GFID, m.Flags, m.Caller.PID, r.File, nil)
			reply = &wire.OpenReply{OpenAnswer: r.OpenAnswer, HasContent: r.Content != nil}
		}
		return err
	})
	return reply, err
}

func create(q *request) {
	if m := parse(q, &wire.Create); m != nil {
		r, err := q.c.create(q.ctx, q.h.Handle, m)
		reply(q, &wire.Create, r, err, nil)
	}
}

func open(q *request) {
	m := parse(q, &wire.Open)
	if m == nil {
		return
	}
	if m.Content > maxContent {
		m.Content = 0 // the client would take a shorter reply for the end of the file
	}
	if r, err := q.c.openFile(q.ctx, q.h.Handle, m); err != nil {
		q.fail(err)
	} else {
		reply(q, &wire.Open, r, nil, r.Content)
	}
}

func opendir(q *request) {
	m := parse(q, &wire.Opendir)
	if m == nil {
		return
	}
	err := q.c.opening(q.h.Handle, func(h *handle) error {
		r, err := q.c.top.Opendir(q.ctx, m)
		if err != nil {
			return err
		}
		q.c.install(h, m.GFID, syscall.O_DIRECTORY, m.Caller.PID, nil, r.Dir)
		reply(q, &wire.Opendir, &wire.DirReply{Iatt: r.Iatt}, nil, nil)
		return nil
	})
	if err != nil {
		q.fail(err)
	}
}

func readv(q *request) {
	m := parse(q, &wire.Readv)
	if m == nil {
		return
	}
	if m.Size > wire.MaxPayload {
		q.fail(syscall.EINVAL)
		return
	}
	h := q.file()
	if h == nil {
		return
	}
	defer q.c.put(h)
	release, err := q.c.reserveBuffer(q.c.open, int64(m.Size), m.Ahead)
	if err != nil {
		q.fail(syscall.ENOTCONN)
		return
	}
	defer release()
	buf := q.c.s.pool.Get(int(m.Size))
	defer buf.Free()
	lend := m.Lend && local.IsSocket(q.c.nc)
	r, err := h.file.Readv(q.ctx, &fop.ReadvReq{Req: m.Req, Off: m.Off, Buf: buf.B, Lend: lend, Version: m.Version,
		Ahead: m.Ahead})
	if err != nil {
		q.fail(err)
		return
	}
	if !m.Timed {
		r.Waited = 0
	}
	reply(q, &wire.Readv, r, nil, buf.B[:r.N])
}

func writev(q *request) {
	m := parse(q, &wire.Writev)
	if m == nil {
		return
	}
	h := q.file()
	if h == nil {
		return
	}
	defer q.c.put(h)
	if q.payload != nil {
		m.Data = q.payload.B
	}
	r, err := writeEach(q.ctx, h.file, m)
	reply(q, &wire.Writev, r, err, nil)
}

// writeEach gives f the writes of q one by one, until one fails. The client sends that one again, and hears why.
// The brick's translators look at Off and Data only: further pieces would pass them unchecked.
func writeEach(ctx context.Context, f xlator.File, q *fop.WritevReq) (*fop.WritevReply, error) {
	more := q.More
	q.More = nil
	all, err := f.Writev(ctx, q)
	if err != nil || all.N < len(q.Data) {
		return all, err
	}
	for _, p := range more {
		q.Off, q.Data = p.Off, p.Data
		r, err := f.Writev(ctx, q)
		if err != nil || r.N < len(p.Data) {
			break
		}
		all.More, all.Post = all.More+1, r.Post
	}
	return all, nil
}

func lk(q *request) {
	m := parse(q, &wire.Lk)
	if m == nil {
		return
	}
	h := q.file()
	if h == nil {
		return
	}
	defer q.c.put(h)
	if m.Cmd != fop.LkGet {
		q.c.mu.Lock()
		h.locked = true
		q.c.mu.Unlock()
		q.c.locked.Store(true)
	}
	if m.Cmd == fop.LkWait {
		if err := q.wait(); err != nil {
			q.fail(err)
			return
		}
	}
	r, err := h.file.Lk(q.ctx, m)
	reply(q, &wire.Lk, r, err, nil)
}

func copyFileRange(q *request) {
	m := parse(q, &wire.CopyFileRange)
	if m == nil {
		return
	}
	src := q.file()
	if src == nil {
		return
	}
	defer q.c.put(src)
	dst, err := q.c.use(m.Dst)
	if err != nil {
		q.fail(err)
		return
	}
	defer q.c.put(dst)
	if dst.file == nil {
		q.fail(syscall.EBADF)
		return
	}
	r, err := src.file.CopyFileRange(q.ctx, &m.CopyRangeReq, dst.file)
	reply(q, &wire.CopyFileRange, r, err, nil)
}
