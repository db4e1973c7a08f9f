package mount

import (
	"context"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A mount that dies, or whose unlink fails, leaves a removedName behind. The file would take space for good, and no
// program can delete it. So every mount sweeps the root for such leftovers.
//
// Without its name a file that is being copied or healed would miss some bricks. So the name stays while any mount has
// the file open. A copy is open from its making until its name is gone, and a scarce file is open for its programs.
// Locks would tell less: only mounts that share a file take some, and on the old bricks.
//
// A mount may open the file just after the bricks were asked, or be cut off from them. Its try may fail then, and the
// next one makes the name again. The original is still open where it was.

const (
	// firstSweep is how long after its start a mount sweeps. A root may be large, and many mounts end sooner.
	firstSweep = 10 * time.Minute
	sweepPause = 24 * time.Hour
)

// keepSweeping sweeps from time to time, and when it is asked to, until Close.
func (s *graphSwitch) keepSweeping() {
	for pause := firstSweep; ; pause = sweepPause {
		select {
		case <-time.After(pause):
		case <-s.sweepNow:
		case <-s.ctx.Done():
			return
		}
		s.sweep(s.ctx)
	}
}

// sweepSoon asks for a sweep, and does not wait.
func (s *graphSwitch) sweepSoon() {
	select {
	case s.sweepNow <- struct{}{}:
	default:
	}
}

// sweep removes the leftovers that it finds.
func (s *graphSwitch) sweep(ctx context.Context) {
	for _, g := range s.findHidden(ctx) {
		removed, err := s.removeLeftover(ctx, g)
		switch {
		case removed:
			s.log.Info("cleaned up a deleted file that a mount had left behind", "name", "/"+removedName(g))
		case err != nil && !fop.IsGone(err) && fop.Errno(err) != syscall.EROFS && ctx.Err() == nil:
			s.log.Warn("a deleted file still uses space under a hidden name; to clean it up, list the root directory "+
				"on a mount with write access to it", "name", "/"+removedName(g), "reason", err)
		}
	}
}

// findHidden returns the inodes that have their removedName, as far as the root can be listed. A mount of a
// subdirectory may have no right to that.
func (s *graphSwitch) findHidden(ctx context.Context) (found []fop.GFID) {
	g := s.use()
	defer g.drop()
	r, err := g.top.Opendir(ctx, &fop.OpendirReq{Req: ownReq(), GFID: fop.RootGFID})
	if err != nil {
		return nil
	}
	defer r.Dir.Close()
	xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: ownReq(), Size: wholeSize}, func(es []fop.Dirent) error {
		for _, e := range es {
			if isHidden(fop.RootGFID, e.Name, e.Iatt.GFID) {
				found = append(found, e.Iatt.GFID)
			}
		}
		return ctx.Err()
	})
	return found
}

// removeLeftover removes the removedName of g, unless a mount has the file open or the bricks do not tell.
func (s *graphSwitch) removeLeftover(ctx context.Context, g fop.GFID) (removed bool, err error) {
	s.filesMu.Lock()
	open := len(s.files[g]) > 0
	s.filesMu.Unlock()
	if open {
		return false, nil
	}
	others, err := s.State(ctx, &fop.StateReq{Req: ownReq(), GFID: g, Ask: fop.AskOthersOpen})
	if err != nil || others.Yes {
		return false, err
	}
	_, err = through(ctx, s, xlator.Xlator.Unlink,
		&fop.UnlinkReq{Req: ownReq(), Parent: fop.RootGFID, Name: removedName(g), GFID: g})
	return err == nil, err
}
