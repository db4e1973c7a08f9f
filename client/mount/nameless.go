package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program may go on for months with a file that has no name any more. Databases do so with temporary files. Nothing
// moves such a file when its bricks are drained, since a rebalance goes by names. So when the bricks have left the
// volume, the mount that has the file open copies it to the others. Until then they are kept by the old generation.
//
// Mounts that share such a file go on with one copy (nameless_shared.go). No file moves to a copy that is not whole
// (halfMark). A file that too few bricks of its replica set have is healed instead (nameless_scarce.go).
// Either way the file has a name for a while, which programs do not see (nameless_hidden.go).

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
	if f.isLeft() {
		return do(p.g.top, ctx, q)
	}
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
		if f.isBehind() {
			byInode[f.gfid] = append(byInode[f.gfid], f)
		}
	}
	// Two mounts would wait for each other at different files. So those that are shared are copied at the same time.
	var together sync.WaitGroup
	defer together.Wait()
	var later []func() // a mount that is busy with these would be left behind by those that share a file with it
	for _, same := range byInode {
		slices.SortFunc(same, func(a, b *openFile) int { return cmp.Compare(a.number, b.number) })
		if !same[0].mayCopy() {
			continue
		}
		if slices.ContainsFunc(same, (*openFile).isScarce) {
			later = append(later, func() { s.noteSpread(same[0], s.copyInode(s.ctx, same, (*copier).spread)) })
			continue
		}
		old := useOld(same)
		if old == nil {
			continue
		}
		shared, err := othersOpen(s.ctx, old.top, same[0].gfid, "")
		old.drop()
		switch {
		case err != nil:
			s.noteCopy(same[0], err)
		case shared:
			together.Go(func() { s.noteCopy(same[0], s.copyInode(s.ctx, same, (*copier).leaveTogether)) })
		default:
			later = append(later, func() { s.noteCopy(same[0], s.copyInode(s.ctx, same, (*copier).leaveAlone)) })
		}
	}
	for _, do := range later {
		do()
	}
}

// noteCopy notes what became of a try to copy f.
func (s *graphSwitch) noteCopy(f *openFile, err error) {
	if err != nil && s.ctx.Err() == nil && f.copyFailed() {
		s.log.Warn("a deleted file that is still open will be lost when its bricks stop", "gfid", f.gfid,
			"reason", err)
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
	return f.left()
}

// left is isLeft; f.mu is held.
func (f *openFile) left() bool { return f.stays && !f.closed && f.at.g != f.s.cur.Load() }

// isBehind reports whether the file is open on an older generation, for whatever reason.
func (f *openFile) isBehind() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.closed && f.at.g != f.s.cur.Load()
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
	for (f.at.refs > 1 || f.moving) && err == nil {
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

// copyInode moves the files of one inode to the newest generation, by leave, while they are paused.
func (s *graphSwitch) copyInode(ctx context.Context, files []*openFile,
	leave func(*copier, context.Context) error) error {
	for _, f := range files {
		resume, err := f.pause(ctx)
		defer resume()
		if err != nil {
			return err
		}
	}
	// A file may have been closed before it was paused, and its generation with it.
	files = slices.DeleteFunc(slices.Clone(files), func(f *openFile) bool { return !f.isBehind() })
	old := useOld(files)
	if old == nil {
		return nil
	}
	defer old.drop()
	c := &copier{s: s, gfid: files[0].gfid, files: files, old: old.top, now: s.use()}
	defer c.now.drop()
	return leave(c, ctx)
}

// useOld returns the generation of the first of files that is left there, with a reference; nil: none is.
func useOld(files []*openFile) *generation {
	for _, f := range files {
		f.mu.Lock()
		g, left := f.at.g, f.left()
		if left {
			g.refs.Add(1)
		}
		f.mu.Unlock()
		if left {
			return g
		}
	}
	return nil
}

// A copier takes the paused files of one inode from an old generation to the newest.
type copier struct {
	s     *graphSwitch
	gfid  fop.GFID
	files []*openFile
	old   xlator.Xlator
	now   *generation
	was   fop.Iatt // on the old generation, as leave has seen it last
	// leftBehind: at the end of this mount's turn, another one had the original open, and was not paused.
	leftBehind bool
}

// leaveAlone is leave for a file that no other mount has open.
func (c *copier) leaveAlone(ctx context.Context) error {
	return c.leave(ctx, func() error { return nil })
}

// leave moves the files, and makes a copy first if there is no whole one. ready returns when the inode may be copied.
func (c *copier) leave(ctx context.Context, ready func() error) error {
	if err := c.checkNoUnusedCopy(ctx); err != nil {
		return err
	}
	source, err := c.openOld(ctx)
	if err != nil {
		// The original may have gone with another mount's descriptors, if this one has it open on one brick only.
		if c.moveAll(ctx) == nil {
			return nil
		}
		return err
	}
	defer source.Close()
	// The file may have a name after all, which the old generation has just brought to the bricks. Moved to a copy, it
	// would lose all that is written from now on.
	if err = c.moveAll(ctx); !fop.IsGone(err) {
		return err
	}
	half := errors.Is(err, errHalf)
	if half && c.was.Nlink > 0 { // a mark by an older mount's program: the file would be copied over itself
		return err
	}
	if err := ready(); err != nil {
		return err
	}
	if err := c.stat(ctx); err != nil {
		return err
	}
	return c.copy(ctx, source, half)
}

func (c *copier) openOld(ctx context.Context) (xlator.File, error) {
	if err := c.stat(ctx); err != nil {
		return nil, err
	}
	r, err := c.old.Open(ctx, &fop.OpenReq{Req: ownReq(), GFID: c.gfid, Flags: syscall.O_RDONLY})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}

func (c *copier) stat(ctx context.Context) error {
	r, err := c.old.Stat(ctx, &fop.StatReq{Req: ownReq(), GFID: c.gfid})
	if err == nil {
		c.was = r.Iatt
	}
	return err
}

func ownReq() fop.Req { return fop.Req{Caller: &reopener} }

// copy makes the copy, and moves the files there. It has the inode's GFID, so that it is the same file for programs. It
// has a name, too, while it is filled. half: a mount that died has begun it.
func (c *copier) copy(ctx context.Context, source xlator.File, half bool) error {
	target, err := c.begin(ctx, c.name(), half)
	if err != nil {
		return err
	}
	defer target.Close()
	if err = copyContent(ctx, source, target, int64(c.was.Size)); err == nil {
		err = c.copyWritable(ctx)
	}
	// If the files cannot move, programs go on with the original. A whole copy that stayed would lack their writes, and
	// the next try would use it. So its name goes before its mark does: then the copy ends with target.
	if err = cmp.Or(err, c.removeName(ctx, c.now.top)); err != nil {
		return err
	}
	if err = c.finish(ctx); err == nil {
		err = c.moveAll(ctx)
	}
	if err != nil {
		for _, f := range c.files {
			f.unusedCopy.Store(true)
		}
	}
	return err
}

// checkNoUnusedCopy returns EBUSY while a whole copy is left of an earlier try. It lacks what was written since. A
// brick that has lost the connection keeps it for the grace period. If another mount has it open, it is the file.
func (c *copier) checkNoUnusedCopy(ctx context.Context) error {
	if !slices.ContainsFunc(c.files, func(f *openFile) bool { return f.unusedCopy.Load() }) {
		return nil
	}
	err := checkWhole(ctx, c.now.top, c.gfid)
	if fop.IsGone(err) { // errHalf, too
		return nil
	} else if err != nil {
		return err
	}
	if used, err := othersOpen(ctx, c.now.top, c.gfid, ""); used || err != nil {
		return err
	}
	return fmt.Errorf("an outdated copy is still on the bricks: %w", syscall.EBUSY)
}

func (c *copier) name() string { return removedName(c.gfid) }

// removeName takes the file's removedName away, if it has it. An error is logged, too.
func (c *copier) removeName(ctx context.Context, top xlator.Xlator) error {
	_, err := top.Unlink(context.WithoutCancel(ctx), &fop.UnlinkReq{Req: ownReq(), Parent: fop.RootGFID, Name: c.name(),
		GFID: c.gfid})
	if err == nil || fop.IsGone(err) {
		return nil
	}
	c.s.log.Warn("a deleted file remains under a hidden name; a mount will clean it up after it is closed",
		"name", "/"+c.name(), "reason", err)
	return err
}

// copyWritable gives the copy its attributes, but lets its owner write. Else a client with a user's rights could not
// take the mark away.
func (c *copier) copyWritable(ctx context.Context) error {
	writable := c.was
	writable.Mode |= syscall.S_IWUSR
	if err := copyAttributes(ctx, c.old, c.now.top, &writable); err != nil {
		return err
	}
	return c.chmodIfReadOnly(ctx, writable.Mode) // an access ACL has brought the original's mode along
}

// finish takes the mark away, and then gives the copy the original's mode.
func (c *copier) finish(ctx context.Context) error {
	if _, err := c.now.top.Removexattr(ctx, &fop.RemovexattrReq{Req: ownReq(), GFID: c.gfid,
		Names: []string{halfMark(c.gfid)}}); err != nil {
		return err
	}
	return c.chmodIfReadOnly(ctx, c.was.Mode)
}

// chmodIfReadOnly sets the copy's mode, if the original's owner may not write.
func (c *copier) chmodIfReadOnly(ctx context.Context, mode uint32) error {
	if c.was.Mode&syscall.S_IWUSR != 0 {
		return nil
	}
	_, err := c.now.top.Setattr(ctx, &fop.SetattrReq{Req: ownReq(), GFID: c.gfid, Mode: mode, Valid: fop.SetMode})
	return err
}

// begin returns an empty copy that is marked as half.
func (c *copier) begin(ctx context.Context, name string, half bool) (xlator.File, error) {
	if half {
		r, err := c.now.top.Open(ctx, &fop.OpenReq{Req: ownReq(), GFID: c.gfid, Flags: syscall.O_RDWR})
		if err != nil {
			return nil, err
		}
		if _, err := c.now.top.Truncate(ctx, &fop.TruncateReq{Req: ownReq(), GFID: c.gfid}); err != nil {
			r.File.Close()
			return nil, err
		}
		return r.File, nil
	}
	r, err := c.now.top.Create(ctx, &fop.CreateReq{Req: ownReq(), Parent: fop.RootGFID, Name: name, GFID: c.gfid,
		Mode: 0o600, Flags: syscall.O_RDWR, Xattrs: []fop.Xattr{{Name: halfMark(c.gfid), Value: []byte{1}}}})
	if err != nil {
		return nil, err
	}
	return r.File, nil
}

// errHalf: a generation has a copy of the file that is not finished. It is an ESTALE.
var errHalf = fmt.Errorf("its copy is incomplete: %w", syscall.ESTALE)

// halfMark is the xattr that a copy has from its making until it is whole. Any client may set one of the class user.
// With the GFID in it, it means nothing on another file, such as a backup. Programs cannot change it.
func halfMark(g fop.GFID) string { return "user.gofs.half." + g.String() }

// checkWhole returns errHalf if the inode has that mark, and another error if that is not known.
func checkWhole(ctx context.Context, top xlator.Xlator, g fop.GFID) error {
	_, err := top.Getxattr(ctx, &fop.GetxattrReq{Req: ownReq(), GFID: g, Name: halfMark(g)})
	switch fop.Errno(err) {
	case 0:
		return errHalf
	case syscall.ENODATA, syscall.EOPNOTSUPP:
		return nil
	case syscall.EACCES: // it may only be written, and a copy gets such a mode after its data
		return nil
	}
	return err
}

// moveAll moves the files to the newest generation. If some moved to a copy and others stayed, writes would be lost.
// So none moves unless all can be opened there, and get their locks.
func (c *copier) moveAll(ctx context.Context) (err error) {
	var handles []*handle
	defer func() {
		for i, p := range handles {
			c.files[i].release(p)
		}
	}()
	for _, f := range c.files {
		file, err := f.reopen(ctx, c.now.top)
		if err != nil {
			return err
		}
		c.now.refs.Add(1)
		handles = append(handles, newHandle(c.now, file))
	}
	handles, err = moveTo(ctx, c.files, handles)
	return err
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
