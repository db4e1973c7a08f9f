package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Receiver fills an empty brick that has no clients with the batches of a Sender. Like a Builder, it uses ordinary
// operations, and the caller syncs the brick afterwards. It is for one goroutine, and useless after an error.
//
// Names arrive in any order. So an inode that loses its last name is not deleted, but parked in the root until it gets
// another or the Sender says that it is gone.
type Receiver struct {
	b       Builder
	prefix  string // of the names of parked inodes; random, so that no user's file has one
	parked  map[fop.GFID]bool
	open    map[fop.GFID]bool // files that are deleted but open on the Sender's brick; here they may still have a name
	created []fop.GFID
	// postponed are the names of directories that would have ended up below themselves. That resolves itself once all
	// other names of the round have arrived.
	postponed map[fop.Link]*fop.InodeState
}

// NewReceiver returns a Receiver for target. top is as in Builder.
func NewReceiver(target *Store, top xlator.Xlator) *Receiver {
	return &Receiver{b: Builder{Target: target, Top: top}, prefix: ".gofs-move-" + fop.NewGFID().String() + "-",
		parked: map[fop.GFID]bool{}, open: map[fop.GFID]bool{}, postponed: map[fop.Link]*fop.InodeState{}}
}

// Created returns the inodes that have been created since the last call, and so have yet to be sent.
func (r *Receiver) Created() (list []fop.GFID) {
	list, r.created = r.created, nil
	return list
}

// Apply carries out a batch, except for its Final.
func (r *Receiver) Apply(ctx context.Context, b *fop.Batch) error {
	s := r.b.Target
	for _, id := range b.Deleted {
		if err := cmp.Or(s.Delete(id), s.Sweep(ctx)); err != nil {
			return err
		}
	}
	if b.Take != nil {
		if err := r.clearParking(ctx, false); err != nil {
			return err
		} else if err := s.Take(b.Take.ID, b.Take.Blamed...); err != nil {
			return err
		}
	}
	for i := range b.Updates {
		if err := r.update(ctx, &b.Updates[i]); err != nil {
			return r.about(ctx, b.Updates[i].State.GFID, "", err)
		}
	}
	entries := slices.Clip(b.Entries)
	if b.RoundEnds {
		for at, in := range r.postponed {
			entries = append(entries, fop.Entry{Link: at, Inode: *in})
		}
	}
	for _, e := range entries {
		if err := r.bind(ctx, e.Link, &e.Inode); err != nil {
			return r.about(ctx, e.Parent, "/"+e.Name, err)
		}
	}
	return nil
}

func (r *Receiver) about(ctx context.Context, g fop.GFID, below string, err error) error {
	return fmt.Errorf("cannot write %q: %w", cmp.Or(r.b.Target.pathIn(ctx, fop.Present, g)+below, "/"), err)
}

// Finish completes the copy after a batch with a Final. It returns the files that are deleted but open. The caller
// closes them in the way that leaves them to the brick's next process.
func (r *Receiver) Finish(ctx context.Context, f *fop.Final) (unlinked []xlator.File, err error) {
	if err := r.clearParking(ctx, true); err != nil {
		return nil, err
	}
	for _, l := range *r.b.Target.chain.Load() {
		for _, s := range f.Suspects {
			if s.Snapshot == l.id {
				err = cmp.Or(err, os.MkdirAll(l.dir+suspectDir+s.File.String(), 0o700))
			}
		}
	}
	for g := range r.parked {
		o, failed := r.b.Top.Open(ctx, &fop.OpenReq{Req: own(), GFID: g})
		if failed == nil {
			unlinked, failed = append(unlinked, o.File), r.b.detach(ctx, r.parking(g), false)
		}
		err = cmp.Or(err, failed)
	}
	return unlinked, err
}

func (r *Receiver) parking(g fop.GFID) fop.Link {
	return fop.Link{Parent: fop.RootGFID, Name: r.prefix + g.String()}
}

// clearParking is called when all names are right, so that whatever is still parked is gone.
func (r *Receiver) clearParking(ctx context.Context, spareOpen bool) error {
	if len(r.postponed) > 0 || len(r.created) > 0 {
		return errors.New("the directories of the original do not form a tree")
	}
	for g := range r.parked {
		if r.open[g] && spareOpen {
			continue
		} else if err := r.discard(ctx, g); err != nil {
			return err
		}
	}
	return nil
}

// discard deletes a parked inode. Whatever is still wanted below a directory is created again when its name arrives.
func (r *Receiver) discard(ctx context.Context, g fop.GFID) error {
	delete(r.parked, g)
	return cmp.Or(r.b.detach(ctx, r.parking(g), false), r.truncateLog(g, 0))
}

// bind makes a name refer to an inode, or to none.
func (r *Receiver) bind(ctx context.Context, at fop.Link, want *fop.InodeState) error {
	s := r.b.Target
	delete(r.postponed, at)
	if dir, err := s.disk.Stat(ctx, &fop.StatReq{Req: own(), GFID: at.Parent}); fop.IsGone(err) {
		return nil // a directory that is created later gets all its names then
	} else if err != nil || !dir.Iatt.IsDir() {
		return err
	}
	if err := r.removeNamesake(ctx, want); err != nil {
		return err
	}
	now, err := s.liveName(ctx, at)
	if err != nil || now.Known() && want.Known() && now.GFID == want.GFID {
		return err
	}
	if now.Known() {
		err = r.vacate(ctx, at, &now)
	}
	if err != nil || !want.Known() {
		return err
	}
	if err = r.attach(ctx, at, want); fop.Errno(err) == syscall.EINVAL && want.IsDir() {
		r.postponed[at], err = want, nil
	}
	return err
}

// vacate takes a name from the inode that has it.
func (r *Receiver) vacate(ctx context.Context, at fop.Link, now *fop.Iatt) error {
	if !now.IsDir() && now.Nlink > 1 {
		return r.b.detach(ctx, at, false)
	}
	r.parked[now.GFID] = true
	return r.b.move(ctx, at, r.parking(now.GFID))
}

func (r *Receiver) attach(ctx context.Context, at fop.Link, in *fop.InodeState) error {
	if r.parked[in.GFID] {
		err := r.b.move(ctx, r.parking(in.GFID), at)
		if err == nil {
			delete(r.parked, in.GFID)
		}
		return err
	}
	if err := r.b.Target.disk.CheckSpace(&fop.Caller{}, fop.Space{Inodes: 1}); err != nil {
		return err
	}
	created, err := r.b.attach(ctx, at, in)
	if created {
		r.created = append(r.created, in.GFID)
	}
	return err
}

// removeNamesake deletes an inode that has the GFID of another, and cannot be turned into it. A migration leaves a
// linkto file with the GFID of a symlink, for example.
func (r *Receiver) removeNamesake(ctx context.Context, want *fop.InodeState) error {
	if !want.Known() {
		return nil
	}
	now, err := r.b.Target.liveInode(ctx, want.GFID)
	if err != nil || !now.Known() || sameKind(now, want) {
		return err
	} else if r.parked[want.GFID] {
		return r.discard(ctx, want.GFID)
	} else if !now.IsDir() && len(now.Links) < int(now.Nlink) {
		return errors.New("an older inode with its GFID has names that cannot be found; try again")
	}
	for _, at := range now.Links {
		err = cmp.Or(err, r.b.detach(ctx, at, false))
	}
	return err
}

func sameKind(a, b *fop.InodeState) bool {
	return a.Type == b.Type && a.Target == b.Target && a.Rdev == b.Rdev
}

// update ignores an inode that the copy lacks. That is sent whole when its name arrives.
func (r *Receiver) update(ctx context.Context, u *fop.Update) error {
	want, g := &u.State, u.State.GFID
	if delete(r.open, g); !want.Known() {
		if r.parked[g] {
			return r.discard(ctx, g)
		}
		return nil
	}
	now, err := r.b.Target.liveInode(ctx, g)
	if err != nil {
		return err
	} else if want.Nlink == 0 {
		if r.open[g] = true; !now.Known() {
			err = r.attach(ctx, r.parking(g), want)
			r.parked[g] = true
		}
	}
	if err != nil || !sameKind(now, want) {
		return err
	}
	if want.Type == fop.TypeReg {
		err = r.writeFile(ctx, now, u)
	}
	if err != nil || !u.Last {
		return err
	}
	return r.b.setAttributes(ctx, want)
}

func (r *Receiver) writeFile(ctx context.Context, now *fop.InodeState, u *fop.Update) (err error) {
	g := now.GFID
	if now.Size != u.State.Size {
		_, err = r.b.Top.Truncate(ctx, &fop.TruncateReq{Req: own(), GFID: g, Size: u.State.Size})
	}
	if err == nil && now.LogSize > u.State.LogSize {
		err = r.truncateLog(g, u.State.LogSize)
	}
	if err != nil || len(u.Extents) == 0 {
		return err
	}
	o, err := r.b.Top.Open(ctx, &fop.OpenReq{Req: own(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		return err
	}
	defer o.File.Close()
	for _, e := range u.Extents {
		need := fop.Space{Bytes: int64(len(e.Data))}
		if e.Allocated {
			need.Bytes = e.End - e.Off
		}
		// Unlike a healer, we leave the disk's reserve to the bricks that are in service there.
		switch err = r.b.Target.disk.CheckSpace(&fop.Caller{}, need); {
		case err != nil:
		case e.Stream == fop.LogStream:
			err = r.writeLog(g, &e)
		case e.Data == nil:
			err = punch(ctx, o.File, &e)
		default:
			err = r.writeData(ctx, o.File, g, &e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func punch(ctx context.Context, f xlator.File, e *fop.Extent) error {
	q := &fop.FallocateReq{Req: own(), Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, Off: e.Off,
		Len: e.End - e.Off}
	if _, err := f.Fallocate(ctx, q); err != nil || !e.Allocated {
		return err
	}
	q.Mode = 0
	if _, err := f.Fallocate(ctx, q); fop.Errno(err) != syscall.EOPNOTSUPP {
		return err
	}
	return nil
}

func (r *Receiver) writeData(ctx context.Context, f xlator.File, g fop.GFID, e *fop.Extent) error {
	written, err := f.Writev(ctx, &fop.WritevReq{Req: own(), Off: e.Off, Data: e.Data})
	switch disk := r.b.Target.disk; {
	case err != nil:
		return err
	case written.N < len(e.Data):
		return syscall.ENOSPC
	case e.Checksum == 0:
		return nil
	case !disk.KeepsChecksums():
		return errors.New("it has a corrupt block, and checksums were turned on after the copy began; try again")
	default:
		err = disk.ImportChecksums(g, e.Off/blockSize, []uint32{e.Checksum})
	}
	// Reading the block puts it on the brick's damage list, from where the heal daemon repairs it.
	_, _ = f.Readv(ctx, &fop.ReadvReq{Req: own(), Off: e.Off, Buf: make([]byte, len(e.Data))})
	return err
}

func (r *Receiver) writeLog(g fop.GFID, e *fop.Extent) error {
	s := r.b.Target
	if s.logDir == "" {
		return syscall.EINVAL
	} else if err := cmp.Or(os.MkdirAll(s.logDir, 0o700), s.BeforeLogChange(g, e.Off)); err != nil {
		return err
	}
	f, err := os.OpenFile(s.livePath(g, fop.LogStream), os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(e.Data, e.Off)
	return cmp.Or(err, f.Close())
}

func (r *Receiver) truncateLog(g fop.GFID, size int64) error {
	s := r.b.Target
	if s.logDir == "" {
		return nil
	} else if err := s.BeforeLogChange(g, size); err != nil {
		return err
	} else if size == 0 {
		return os.RemoveAll(s.livePath(g, fop.LogStream))
	}
	return os.Truncate(s.livePath(g, fop.LogStream), size)
}
