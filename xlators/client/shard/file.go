package shard

import (
	"context"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file is an open sharded file. Its Child is the base file, which carries the applications' locks, and keeps the
// servers from deleting the other shards after an unlink.
type file struct {
	xlator.PassFile
	in     *inode
	flags  uint32
	locked atomic.Bool // an application has asked for a lock through it
}

func (s *sharder) newFile(base xlator.File, g fop.GFID, flags uint32) *file {
	return &file{PassFile: xlator.PassFile{Child: base}, in: s.get(g), flags: flags}
}

func (f *file) Close() error {
	f.in.put()
	return f.Child.Close()
}

// Lk locks the base file.
func (f *file) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	f.locked.Store(true)
	return f.Child.Lk(ctx, q)
}

// checkLocks fails if the base file has lost an application's lock. I/O on the other shards would not notice.
func (f *file) checkLocks(ctx context.Context) error {
	if !f.locked.Load() {
		return nil
	}
	return xlator.CheckLocks(ctx, f.Child)
}

// Rchecksum is for healers, which work on single shards.
func (f *file) Rchecksum(context.Context, *fop.RchecksumReq) (*fop.RchecksumReply, error) {
	return nil, syscall.EOPNOTSUPP
}

// current returns the file's record and attributes, from memory if this client has the lock.
func (f *file) current(ctx context.Context, q *fop.Req) (record, fop.Iatt, error) {
	in := f.in
	in.mu.Lock()
	holds, rec, a := in.holds(), in.record, in.attributes()
	in.mu.Unlock()
	if holds {
		a.Flags &^= fop.IattWriteDelegated | fop.IattReadDelegated
		return rec, a, nil
	}
	rec, a, err := in.stat(ctx, q)
	if fop.IsGone(err) { // a deleted file that is open for reading may only be reachable through its handle
		var r *fop.ReadvReply
		if r, err = f.Child.Readv(ctx, &fop.ReadvReq{Req: *q, Buf: make([]byte, 1)}); err == nil {
			a = r.Iatt
			rec, err = in.s.recordOf(&a)
		}
	}
	in.s.show(&a)
	return rec, a, err
}

// Readv implements xlator.File.
func (f *file) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	switch {
	case f.flags&syscall.O_ACCMODE == syscall.O_WRONLY:
		return nil, syscall.EBADF
	case q.Off < 0:
		return nil, syscall.EINVAL
	}
	if err := f.checkLocks(ctx); err != nil {
		return nil, err
	}
	if q.Cached != nil {
		if rec, ok := parseRecord(q.Cached.Iatt.Sharding); ok {
			rec.size = int64(q.Cached.Iatt.Size) // it includes the writes that were buffered
			r, _, err := f.read(ctx, q, rec, q.Cached)
			r.Iatt, r.Past = q.Cached.Iatt, true
			return &r, err
		}
	}
	rec, a, err := f.current(ctx, &q.Req)
	for try := 0; err == nil; try++ {
		r, holes, was := fop.ReadvReply{}, false, rec
		if r, holes, err = f.read(ctx, q, rec, nil); err == nil && holes {
			// A concurrent truncation may have removed the data, and the zeros were then never part of the file.
			rec, a, err = f.current(ctx, &q.Req)
		}
		// Writers that take turns also change the stamp, and must not starve us.
		if err == nil && (rec.stamp == was.stamp || try >= 2 && rec.size >= q.Off+int64(r.N)) {
			r.Iatt = a
			return &r, nil
		}
	}
	return nil, err
}

// read fills q.Buf up to the size in rec, and reports whether any shard was missing or short. kept is the read
// delegation for the base file, or nil.
func (f *file) read(ctx context.Context, q *fop.ReadvReq, rec record, kept *fop.Cached) (all fop.ReadvReply,
	holes bool, err error) {
	f.in.observe(rec.stamp)
	buf := q.Buf[:max(min(int64(len(q.Buf)), rec.size-q.Off), 0)]
	for k, p := range rec.split(fop.Piece{Off: q.Off, Data: buf}) {
		part, r := &fop.ReadvReq{Req: q.Req, Off: p.Off, Buf: p.Data, Ahead: q.Ahead}, &fop.ReadvReply{}
		if k == 0 {
			part.Cached = kept
			r, err = f.Child.Readv(ctx, part)
		} else {
			part.Req = internal(&q.Req)
			err = f.in.onShardOf(ctx, &q.Req, rec, k, reading, func(h *handle) error {
				got, err := f.in.readShard(ctx, h, *part, kept)
				if err == nil {
					r = got
				}
				return err
			})
		}
		if err != nil {
			return all, false, err
		}
		clear(p.Data[r.N:])
		all.N, all.Waited, all.Local = all.N+len(p.Data), all.Waited+r.Waited, r.Local
		holes = holes || r.N < len(p.Data)
	}
	return all, holes, nil
}

// readShard reads from a shard. If the base file is kept, the read may bypass a local brick (fop.ReadvReq.Cached). That
// takes a delegation for the shard too, since migrating it does not recall the one for the base file.
func (in *inode) readShard(ctx context.Context, h *handle, q fop.ReadvReq, base *fop.Cached) (*fop.ReadvReply, error) {
	if base == nil || h.writable {
		return h.Readv(ctx, &q)
	}
	clock := func() uint64 { return base.Clock + in.s.recalls[h.gfid[15]].Load() }
	holds := func(kept *fop.Cached) bool { // the shard may be on another set than the base file
		since, now := in.s.volume.RecallsSince(kept.Iatt.Sets)
		return now && since <= kept.Term && clock() == kept.Clock
	}
	term, _ := in.s.volume.DelegationTerm()
	kept := in.cachedShard(ctx, h, &q.Req, term, clock())
	if kept.Iatt.Flags&fop.IattReadDelegated != 0 && holds(&kept) {
		with := q
		with.Cached = &kept
		if r, err := h.Readv(ctx, &with); err != nil || !r.Past || holds(&kept) {
			return r, err
		}
	}
	return h.Readv(ctx, &q)
}

// cachedShard returns a shard's attributes at this term and clock, flagged if there is a read delegation for them. It
// asks for one only with the second read at the same clock, so a file that keeps changing costs no extra requests.
func (in *inode) cachedShard(ctx context.Context, h *handle, q *fop.Req, term, clock uint64) fop.Cached {
	in.mu.Lock()
	kept := h.kept
	in.mu.Unlock()
	switch {
	case kept.Term != term || kept.Clock != clock:
		kept = fop.Cached{Term: term, Clock: clock}
	case kept.Iatt.Known():
		return kept
	default:
		r, err := in.s.Child.Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: q.Caller, ReadDelegation: true}, GFID: h.gfid})
		if err == nil {
			kept.Iatt = r.Iatt
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	h.kept = kept
	return kept
}

// Seek implements xlator.File.
func (f *file) Seek(ctx context.Context, q *fop.SeekReq) (*fop.SeekReply, error) {
	if q.Whence != unix.SEEK_DATA && q.Whence != unix.SEEK_HOLE {
		return nil, syscall.EINVAL
	}
	rec, _, err := f.current(ctx, &q.Req)
	if err != nil {
		return nil, err
	}
	if q.Off < 0 || q.Off >= rec.size {
		return nil, syscall.ENXIO
	}
	f.in.observe(rec.stamp)
	switch suspect := f.in.s.isSuspect(rec); { // a copy must not skip what may be lost
	case suspect && q.Whence == unix.SEEK_DATA:
		return &fop.SeekReply{Off: q.Off}, nil
	case suspect:
		return &fop.SeekReply{Off: rec.size}, nil
	case q.Whence == unix.SEEK_DATA:
		return f.seekData(ctx, q, rec)
	}
	for n := q.Off / rec.blockSize; ; n++ {
		off, _, err := f.seekIn(ctx, q, rec, n)
		if err != nil || off < (n+1)*rec.blockSize || off >= rec.size {
			return &fop.SeekReply{Off: min(off, rec.size)}, err
		}
	}
}

// seekData searches ever wider ranges of shards, because data is usually near but may be a million shards away.
func (f *file) seekData(ctx context.Context, q *fop.SeekReq, rec record) (*fop.SeekReply, error) {
	from, end := q.Off/rec.blockSize, rec.shardsUpTo(rec.size)
	for _, width := range [...]int64{1, 1, fanOut, maxProbes / 4, end} {
		to, shards := from+min(width, end-from), []int64{from}
		if to-from != 1 {
			var err error
			if shards, err = f.in.s.existing(ctx, &q.Req, f.in.gfid, from, to); err != nil {
				return nil, err
			}
		}
		for _, n := range shards {
			if off, found, err := f.seekIn(ctx, q, rec, n); err != nil || found && off < rec.size {
				return &fop.SeekReply{Off: off}, err
			}
		}
		from = to
	}
	return nil, syscall.ENXIO
}

// seekIn seeks in shard n, and returns an offset in the file. If it finds nothing, that is where the search began.
func (f *file) seekIn(ctx context.Context, q *fop.SeekReq, rec record, n int64) (off int64, found bool, err error) {
	off = rec.within(n, fop.From(q.Off)).Off
	seek := func(shard xlator.File) error {
		r, err := shard.Seek(ctx, &fop.SeekReq{Req: internal(&q.Req), Off: off, Whence: q.Whence})
		if err == nil {
			off, found = r.Off, true
		} else if fop.Errno(err) != syscall.ENXIO {
			return err
		}
		return nil
	}
	if n == 0 {
		err = seek(f.Child)
	} else {
		err = f.in.onShard(ctx, &q.Req, n, reading, func(h *handle) error { return seek(h) })
	}
	return n*rec.blockSize + off, found, err
}
