package mount

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Healing goes by names, so a new brick of a replica set does not get a file that has none. When the set grows again,
// the bricks that have the file may be no quorum any more. Example: of one brick three are made. Such a file is scarce.
// It would keep the old generation, and the newest brick would wait for that as long as the file is open.
//
// So the file gets a name until it is healed, and open on a quorum. It stays the same inode: mounts that share it need
// not wait for each other.

// isScarceOn reports whether too few bricks of top have the file. Such a file would pass for gone, and be copied onto
// its own brick.
func isScarceOn(ctx context.Context, top xlator.Xlator, g fop.GFID) bool {
	r, err := top.State(ctx, &fop.StateReq{Req: ownReq(), GFID: g, Ask: fop.AskScarce})
	return err == nil && r.Yes
}

// hasNoName does not count the removedName. The mount that has made it may have died, and no other would heal the file.
func hasNoName(ctx context.Context, top xlator.Xlator, g fop.GFID) bool {
	r, err := top.Stat(ctx, &fop.StatReq{Req: ownReq(), GFID: g})
	if err != nil || r.Iatt.Nlink == 0 {
		return err == nil
	}
	named, err := top.Lookup(ctx, &fop.LookupReq{Req: ownReq(), Parent: fop.RootGFID, Name: removedName(g)})
	return err == nil && named.Iatt.GFID == g
}

func (f *openFile) isScarce() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.scarce
}

// spread has a scarce file healed, and moves its files.
func (c *copier) spread(ctx context.Context) error {
	err := c.moveAll(ctx)
	if err != nil && isScarceOn(ctx, c.now.top, c.gfid) {
		err = c.healAndMove(ctx)
	}
	// A file that is still scarce passes for gone, too. It would never be healed, and its copy would meet the original.
	if !fop.IsGone(err) || isScarceOn(ctx, c.now.top, c.gfid) {
		return err
	}
	for _, f := range c.files { // its bricks have left the volume, and the next try makes a copy
		f.mu.Lock()
		f.scarce = false
		f.mu.Unlock()
	}
	return nil
}

// healAndMove gives the file a name while it is healed and moved. Without one, no healer would bring it to a brick.
func (c *copier) healAndMove(ctx context.Context) error {
	_, err := c.old.Link(ctx, &fop.LinkReq{Req: ownReq(), GFID: c.gfid, Parent: fop.RootGFID, Name: c.name()})
	if err != nil && fop.Errno(err) != syscall.EEXIST { // another mount does the same
		return err
	}
	defer c.removeName(ctx, c.old)
	// The newest generation would not heal it: a brick that has not started yet might have a better copy.
	if _, err := c.old.State(ctx, &fop.StateReq{Req: ownReq(), GFID: c.gfid, Ask: fop.TellHeal}); err != nil {
		return err
	}
	r, err := c.now.top.Open(ctx, &fop.OpenReq{Req: ownReq(), GFID: c.gfid, Flags: syscall.O_RDONLY})
	if err != nil {
		return err
	}
	defer r.File.Close()
	// It is answered when a quorum of the copies is good.
	if _, err := r.File.Fsync(ctx, &fop.FsyncReq{Req: ownReq()}); err != nil {
		return err
	}
	return c.moveAll(ctx)
}

// noteSpread notes what became of a try to spread f.
func (s *graphSwitch) noteSpread(f *openFile, err error) {
	if err != nil && s.ctx.Err() == nil && f.copyFailed() {
		s.log.Warn("a deleted file that is still open is under-replicated; new bricks will wait until it is "+
			"healed or closed", "gfid", f.gfid, "reason", err)
	}
}
