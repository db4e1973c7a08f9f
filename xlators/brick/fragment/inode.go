package fragment

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// freshXattr marks a file as fop.FragmentState.Fresh.
const freshXattr = "trusted.ec.gofs-fresh"

// An inode has the versions of one fragment. For other file types only its lock is used.
type inode struct {
	x    *store
	gfid fop.GFID
	refs int // guarded by store.mu

	logged   atomic.Bool // it may have a log
	disputed atomic.Bool // its dirty count may include fop.Disputed; see isDisputed
	loaded   atomic.Bool // state matches the disk; cleared after an error that leaves this in doubt

	lock *semaphore.Weighted // guards the fields below, the fragment, its log and its marks
	state
	generation int // counts the inodes that have had this GFID
}

type state struct {
	base    fop.Version // the version before the first record
	records []*record
	extents int   // in all records
	direct  int64 // bytes that they have written in place
	// committing is set once the xattrs may name the newest version. The older ones cannot be read any more.
	committing bool
	damaged    bool
	rebuilding bool // the fragment is incomplete, and has no log
	following  bool // while rebuilding: it has had every change since FragmentBegin, and base is the latest
}

// versionAt returns the version after n records, and its top.
func (in *inode) versionAt(n int) (v fop.Version, top int64) {
	if n == 0 {
		return in.base, in.x.Length(in.base.Size)
	}
	return in.records[n-1].next, in.records[n-1].top
}

func (in *inode) newest() (v fop.Version, top int64) { return in.versionAt(len(in.records)) }

// oldest returns how many records lead to the oldest readable version. If there is none, it exceeds their number.
func (in *inode) oldest() int {
	switch {
	case in.damaged || in.rebuilding:
		return len(in.records) + 1
	case in.committing:
		return len(in.records)
	}
	return 0
}

// find returns how many records lead to a readable version, or fop.ErrVersion.
func (in *inode) find(number uint64) (int, error) {
	for n := len(in.records); n >= in.oldest(); n-- {
		if v, _ := in.versionAt(n); v.Number == number {
			return n, nil
		}
	}
	return 0, fop.ErrVersion
}

func (in *inode) logSize() int64 {
	if len(in.records) == 0 {
		return 0
	}
	return in.records[len(in.records)-1].end
}

// push adds a record that has been placed.
func (in *inode) push(r *record) {
	in.records, in.extents = append(in.records, r), in.extents+len(r.extents)
	for _, e := range r.extents {
		if e.kind == inPlace {
			in.direct += e.End - e.Off
		}
	}
}

// keep forgets all but the first n records.
func (in *inode) keep(n int) {
	kept := in.records[:n]
	in.records, in.extents, in.direct = nil, 0, 0
	for _, r := range kept {
		in.push(r)
	}
}

// exceeds reports whether the log is so many times as large as it should get. That bounds memory, the cost of a read,
// and how much has to be verified after a restart.
func (in *inode) exceeds(times int) bool {
	return len(in.records)+in.extents > times<<13 || in.logSize() > int64(times)<<25 || in.direct > int64(times)<<29
}

func (in *inode) lookup(ctx context.Context, want ...string) (*fop.LookupReply, error) {
	return in.x.Child.Lookup(ctx, &fop.LookupReq{Req: own(), GFID: in.gfid, Want: want})
}

// load reads the state from the disk, unless that has been done.
func (in *inode) load(ctx context.Context) error {
	if in.loaded.Load() {
		return nil
	}
	a, err := in.lookup(ctx, fop.FragmentXattr, fop.FragmentSizeXattr, fop.FragmentVersionXattr, fop.DirtyXattr)
	switch {
	case err != nil:
		return err
	case a.Iatt.IsDir():
		return syscall.EISDIR
	case a.Iatt.Type != fop.TypeReg:
		return syscall.EINVAL
	}
	if in.x.readOnly { // its logs cannot be listed
		in.logged.Store(in.x.logs.ReadAt(in.gfid, make([]byte, 1), 0) != io.EOF)
	}
	in.disputed.Store(hasDispute(a.Xattrs))
	config, _ := fop.XattrOf(a.Xattrs, fop.FragmentXattr)
	number := fop.PairOf(a.Xattrs, fop.FragmentVersionXattr).Data
	size := fop.PairOf(a.Xattrs, fop.FragmentSizeXattr).Data
	in.state = state{rebuilding: number >= fop.Rebuilding,
		base: fop.Version{Number: number % fop.Rebuilding, Size: int64(min(size, uint64(in.x.MaxSize())))}}
	if !in.rebuilding && !bytes.Equal(config, in.x.Config().Value) &&
		(size > 0 || a.Iatt.Size > 0 && !in.logged.Load()) {
		in.condemn(ctx, "it was not written for this volume's number of bricks and redundancy")
	} else if in.logged.Load() {
		if err := in.recover(ctx, int64(a.Iatt.Size)); err != nil {
			return err
		}
	} else {
		in.checkLength(ctx, int64(a.Iatt.Size))
	}
	in.loaded.Store(true)
	return nil
}

// recover reads the log, and cuts it off at the first record that is incomplete. length is that of the fragment.
func (in *inode) recover(ctx context.Context, length int64) error {
	var buf []byte
	committed := in.base
	for !in.rebuilding && !in.committing {
		r, err := in.readRecord(in.logSize(), &buf)
		if err != nil {
			return err
		}
		if r != nil && len(in.records) == 0 {
			in.base = r.prev
		}
		prev, top := in.newest()
		if r == nil || r.prev != prev {
			break
		}
		r.place(in.logSize(), top)
		in.push(r)
		in.committing = r.next.Number == committed.Number
	}
	if !in.committing && in.base.Number != committed.Number { // a deleted log has come back after a power failure
		in.keep(0)
		in.base = committed
	}
	if !in.committing && len(in.records) > 0 {
		if err := in.verify(ctx); err != nil {
			return err
		}
	}
	if in.checkLength(ctx, length); in.damaged || in.committing || in.x.readOnly {
		return nil
	}
	return in.rewind(ctx, len(in.records))
}

// verify drops the records from the first one whose data has not reached its place in the fragment.
func (in *inode) verify(ctx context.Context) error {
	o, err := in.x.Child.Open(ctx, &fop.OpenReq{Req: own(), GFID: in.gfid})
	if err != nil {
		return err
	}
	defer o.File.Close()
	var buf []byte
	for n, r := range in.records {
		for _, e := range r.extents {
			if e.kind != inPlace {
				continue
			}
			buf = slices.Grow(buf[:0], int(e.End-e.Off))[:e.End-e.Off]
			got, err := o.File.Readv(ctx, &fop.ReadvReq{Req: own(), Off: e.Off, Buf: buf})
			if err != nil && !fop.IsRotten(err) {
				return err
			}
			if err != nil || got.N < len(buf) || checksum(buf) != e.sum {
				in.keep(n)
				return nil
			}
		}
	}
	return nil
}

// checkLength condemns a fragment that has been truncated behind our back. It must precede anything that could extend
// the fragment, since zeros would then take the place of the lost data.
func (in *inode) checkLength(ctx context.Context, length int64) {
	v, top := in.newest()
	if in.committing {
		top = min(top, in.x.Length(v.Size))
	}
	if length < top && !in.rebuilding && !in.damaged {
		in.condemn(ctx, "it is too short")
	}
}

// stat returns the fragment's own attributes, after checking its length.
func (in *inode) stat(ctx context.Context, want ...string) (*fop.LookupReply, error) {
	a, err := in.lookup(ctx, want...)
	if err == nil {
		in.checkLength(ctx, int64(a.Iatt.Size))
	}
	return a, err
}

// condemn stops serving the fragment, and calls the healer.
func (in *inode) condemn(ctx context.Context, why string) {
	in.damaged = true
	if n, err := in.dirty(ctx); err == nil && n == 0 {
		in.x.log.Error("not serving a damaged fragment until it is rebuilt from the other bricks; check this disk",
			"gfid", in.gfid, "reason", why)
		_ = in.ensureDirty(ctx) // the next access tries again
	}
}

// dirty returns the dirty counter for data.
func (in *inode) dirty(ctx context.Context) (uint32, error) {
	a, err := in.lookup(ctx, fop.DirtyXattr)
	if err != nil {
		return 0, err
	}
	return dirtyData(a.Xattrs), nil
}

// dirtyData returns the dirty counter for data among xattrs or deltas. A malformed one counts as 1.
func dirtyData(xs []fop.Xattr) uint32 {
	mark, _ := fop.DirtyMark(xs)
	c, err := changes.Parse(mark.Value)
	if err != nil {
		return 1
	}
	return c[changes.Data]
}

// hasDispute reports whether the dirty count among xattrs or deltas includes fop.Disputed.
func hasDispute(xs []fop.Xattr) bool { return int32(dirtyData(xs)) >= fop.Disputed }

// isDisputed reports whether a healer has found that the file's fragments contradict each other, and none has settled
// that yet. Any K of them would decode without an error, and possibly to wrong bytes.
func (in *inode) isDisputed(ctx context.Context) bool {
	if !in.disputed.Load() {
		return false
	}
	a, err := in.lookup(ctx, fop.DirtyXattr)
	return err != nil || hasDispute(a.Xattrs)
}

// endDispute lets a file that has been emptied be read again, so that it can be restored in place.
func (in *inode) endDispute(ctx context.Context) {
	if a, err := in.lookup(ctx, fop.DirtyXattr); err == nil && hasDispute(a.Xattrs) {
		less := changes.Counters{changes.Data: changes.Back(fop.Disputed)}
		_, _ = in.x.Child.Xattrop(ctx, &fop.XattropReq{Req: own(), GFID: in.gfid, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: less.Bytes()}}}) // otherwise the next heal does it
	}
}

func (in *inode) ensureDirty(ctx context.Context) error {
	n, err := in.dirty(ctx)
	if err == nil && n == 0 {
		_, err = in.x.Child.Xattrop(ctx, &fop.XattropReq{Req: own(), GFID: in.gfid, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: changes.One(changes.Data).Bytes()}}})
	}
	return err
}

// trimLog cuts the log to the records that are in memory.
func (in *inode) trimLog() error {
	if !in.logged.Load() {
		return nil
	}
	err := in.x.logs.Truncate(in.gfid, in.logSize())
	in.logged.Store(err != nil || len(in.records) > 0)
	return err
}

// reset forgets a fragment that has been deleted or replaced.
func (in *inode) reset() {
	in.state = state{}
	in.generation++
	in.loaded.Store(false)
	if err := in.trimLog(); err != nil {
		in.x.log.Warn("cannot remove the redo log of a deleted file", "gfid", in.gfid, "error", err)
	}
}

// describe turns the attributes of the fragment into those of the file's newest version.
func (in *inode) describe(a *fop.Iatt) {
	v, _ := in.newest()
	a.Size, a.Blocks = uint64(v.Size), a.Blocks*uint64(in.x.Data)
}
