package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program may go on for months with a file that has no name any more. Databases do so with temporary files. Nothing
// moves such a file when its bricks are drained, since a rebalance goes by names. So when the bricks have left the
// volume, the mount that has the file open copies it to the others. Until then they are kept by the old generation.
//
// Two mounts that share such a file go on with the copy of the first one. The second may see it half made.

const (
	// quietFor is how long fops on a file are waited for before it is copied.
	quietFor = 10 * time.Second
	// namelessPiece is how much is copied at once, in bytes.
	namelessPiece = 1 << 20
)

// onInode is through for a fop that may come from an open file, such as fstat or ftruncate. The newest generation may
// lack a file without a name, or have half a copy. So the fop and the copy wait for each other, and before the copy the
// fop goes to where the file is open.
func onInode[Q, R any](ctx context.Context, s *graphSwitch, gfid fop.GFID,
	do func(xlator.Xlator, context.Context, Q) (R, error), q Q) (R, error) {
	f := s.unmoved(gfid)
	if f == nil {
		return through(ctx, s, do, q)
	}
	p := f.use(ctx)
	defer f.release(p)
	r, err := through(ctx, s, do, q)
	if fop.IsGone(err) && p.g != s.cur.Load() {
		return do(p.g.top, ctx, q)
	}
	return r, err
}

// unmoved returns an open file of the inode that is on an older generation, or being copied; nil: there is none.
func (s *graphSwitch) unmoved(gfid fop.GFID) *openFile {
	if s.older.Load() == 0 {
		return nil
	}
	s.filesMu.Lock()
	files := slices.Collect(maps.Keys(s.files[gfid]))
	s.filesMu.Unlock()
	for _, f := range files {
		f.mu.Lock()
		behind := !f.closed && (f.paused != nil || f.at.g != s.cur.Load())
		f.mu.Unlock()
		if behind {
			return f
		}
	}
	return nil
}

// copyNameless copies the files that could not move to the newest generation, and moves them there.
func (s *graphSwitch) copyNameless(files []*openFile) {
	s.copying.Lock()
	defer s.copying.Unlock()
	byInode := map[fop.GFID][]*openFile{}
	for _, f := range files {
		if f.isLeft() {
			byInode[f.gfid] = append(byInode[f.gfid], f)
		}
	}
	for _, same := range byInode {
		slices.SortFunc(same, func(a, b *openFile) int { return cmp.Compare(a.number, b.number) })
		if !same[0].mayCopy() {
			continue
		}
		if err := s.copyInode(s.ctx, same); err != nil && s.ctx.Err() == nil && same[0].copyFailed() {
			s.log.Warn("a file that was removed while a program had it open is lost when its bricks end", "gfid",
				same[0].gfid, "reason", err)
		}
	}
}

// copyFailed puts the next try off, twice as long as the last and 512 s at most. It reports whether this was the
// first failure.
func (f *openFile) copyFailed() (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nextCopy = time.Now().Add(time.Second << min(f.failedCopies, 9))
	f.failedCopies++
	return f.failedCopies == 1
}

// mayCopy reports whether the pause after a failed copy is over. Without one, a full disk would be filled again and
// again.
func (f *openFile) mayCopy() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !time.Now().Before(f.nextCopy)
}

// isLeft reports whether the file is open, and could not be opened on the newest generation.
func (f *openFile) isLeft() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stays && !f.closed && f.at.g != f.s.cur.Load()
}

// pause keeps fops from the file until resume is called, and waits for those that are under way.
func (f *openFile) pause(ctx context.Context) (resume func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, quietFor)
	defer cancel()
	over := make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paused = over
	at := f.at
	at.leave() // a program that waits for a lock asks again afterwards
	resume = func() {
		f.mu.Lock()
		if f.paused = nil; f.at == at {
			at.current, at.leave = context.WithCancel(context.Background())
		}
		f.mu.Unlock()
		close(over)
	}
	for f.at.refs > 1 && err == nil {
		f.mu.Unlock()
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			err = fmt.Errorf("it is in use: %w", syscall.EBUSY)
		}
		f.mu.Lock()
	}
	return resume, err
}

// copyInode copies the inode that files have open. The copy has its GFID, so that it is the same file for programs. It
// has a name, too, until all files are open there.
func (s *graphSwitch) copyInode(ctx context.Context, files []*openFile) error {
	for _, f := range files {
		resume, err := f.pause(ctx)
		defer resume()
		if err != nil {
			return err
		}
	}
	// A file may have been closed before it was paused, and its generation with it.
	if files = slices.DeleteFunc(slices.Clone(files), func(f *openFile) bool { return !f.isLeft() }); len(files) == 0 {
		return nil
	}
	now, gfid := s.use(), files[0].gfid
	defer now.drop()
	old := files[0].at.g.top
	req := fop.Req{Caller: &reopener}
	was, err := old.Stat(ctx, &fop.StatReq{Req: req, GFID: gfid})
	if err != nil {
		return err
	}
	source, err := old.Open(ctx, &fop.OpenReq{Req: req, GFID: gfid, Flags: syscall.O_RDONLY})
	if err != nil {
		return err
	}
	defer source.File.Close()
	// The file may have a name after all, which the old generation has just brought to the bricks. Moved to a copy, it
	// would lose all that is written from now on.
	if err := moveAll(ctx, files, now); !fop.IsGone(err) {
		return err
	}
	name := ".gofs-removed-" + gfid.String()
	c, err := now.top.Create(ctx, &fop.CreateReq{Req: req, Parent: fop.RootGFID, Name: name, GFID: gfid, Mode: 0o600,
		Flags: syscall.O_RDWR})
	if err != nil {
		return err
	}
	defer c.File.Close()
	defer func() {
		_, err := now.top.Unlink(context.WithoutCancel(ctx), &fop.UnlinkReq{Req: req, Parent: fop.RootGFID, Name: name,
			GFID: gfid})
		if err != nil {
			s.log.Warn("a copy of a removed file was left behind; delete it", "name", "/"+name, "reason", err)
		}
	}()
	if err := copyContent(ctx, source.File, c.File, int64(was.Iatt.Size)); err != nil {
		return err
	}
	if err := copyAttributes(ctx, old, now.top, &was.Iatt); err != nil {
		return err
	}
	return moveAll(ctx, files, now)
}

// moveAll moves files that are paused to a generation, to which the caller has a reference.
func moveAll(ctx context.Context, files []*openFile, to *generation) error {
	for _, f := range files {
		file, err := f.reopen(ctx, to.top)
		if err != nil {
			return err
		}
		to.refs.Add(1)
		f.release(f.moveTo(ctx, newHandle(to, file)))
	}
	return nil
}

// copyContent copies size bytes. Holes stay holes.
func copyContent(ctx context.Context, from, to xlator.File, size int64) error {
	req := fop.Req{Caller: &reopener}
	buf := make([]byte, namelessPiece)
	for off := int64(0); off < size; {
		const seekData, seekHole = 3, 4
		data, err := from.Seek(ctx, &fop.SeekReq{Req: req, Off: off, Whence: seekData})
		if errors.Is(err, syscall.ENXIO) {
			break
		} else if err != nil {
			return err
		}
		hole, err := from.Seek(ctx, &fop.SeekReq{Req: req, Off: data.Off, Whence: seekHole})
		if err != nil {
			return err
		}
		for off = data.Off; off < hole.Off; {
			r, err := from.Readv(ctx, &fop.ReadvReq{Req: req, Off: off, Buf: buf[:min(namelessPiece, hole.Off-off)]})
			if err != nil {
				return err
			}
			if r.N == 0 {
				return fmt.Errorf("it ends at %d, not at %d: %w", off, size, syscall.EIO)
			}
			w, err := to.Writev(ctx, &fop.WritevReq{Req: req, Off: off, Data: buf[:r.N]})
			if err != nil {
				return err
			}
			off += int64(w.N)
		}
	}
	return nil
}

// copyAttributes gives the copy the size, xattrs, owner, mode and times of the inode was.
func copyAttributes(ctx context.Context, from, to xlator.Xlator, was *fop.Iatt) error {
	req := fop.Req{Caller: &reopener}
	if _, err := to.Truncate(ctx, &fop.TruncateReq{Req: req, GFID: was.GFID, Size: was.Size}); err != nil {
		return err
	}
	// The owner comes before the xattrs: its change would take capabilities away.
	if _, err := to.Setattr(ctx, &fop.SetattrReq{Req: req, GFID: was.GFID, UID: was.UID, GID: was.GID, Mode: was.Mode,
		Atime: was.Atime, Mtime: was.Mtime,
		Valid: fop.SetUID | fop.SetGID | fop.SetMode | fop.SetAtime | fop.SetMtime}); err != nil {
		return err
	}
	x, err := from.Getxattr(ctx, &fop.GetxattrReq{Req: req, GFID: was.GFID})
	if err == nil && len(x.Xattrs) > 0 {
		_, err = to.Setxattr(ctx, &fop.SetxattrReq{Req: req, GFID: was.GFID, Xattrs: x.Xattrs})
	}
	return err
}
