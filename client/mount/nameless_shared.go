package mount

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Mounts do not get a new graph at the same moment. If one went on with a copy of a file without a name, and another
// with the original, writes would be lost and locks granted twice. So they leave together, by locks on the old bricks:
//
//  1. A mount pauses its files, and says so with a shared lock in pausedDomain.
//  2. It waits for its turn: the exclusive lock in turnDomain.
//  3. If there is no whole copy, it waits until all mounts that have the file open are paused, and makes one.
//  4. It moves its files to the copy, with their locks. It gives up the lock of step 1, and then its turn.
//  5. Its programs go on when no other mount has the original open. Else the copy could be closed, and gone, too soon.
//
// A mount that has said that it is paused stays so until it has had its turn. So nothing changes during a copy.
//
// A mount that never gets the new graph would have all lose the file with the old bricks. So step 3 ends after
// sharersPatience, and that mount is left behind. Step 5 waits only for the paused mounts then.
//
// A mount that dies loses its locks and open files. The next one finds half a copy, and fills it anew.
//
// If a mount went on after its copy had failed, the next one would wait for it, and they would take turns at waiting.
// So it stays paused until the others have tried, and follows if one of them has made a copy.

const (
	pausedDomain = "gofs.nameless.paused"
	turnDomain   = "gofs.nameless.turn"

	// sharersPatience is how long steps 3 and 5 wait for other mounts. It is longer than longestPause: two mounts that
	// try again and again would miss each other.
	sharersPatience = time.Minute
	sharersPause    = 20 * time.Millisecond
)

// leaveTogether is leave for a file that other mounts have open.
func (c *copier) leaveTogether(ctx context.Context) error {
	if err := c.takeTurn(ctx); err != nil || c.was.Nlink > 0 { // a file with a name stays where the others have it open
		return err
	}
	if c.leftBehind {
		c.awaitPaused(ctx)
	} else if err := c.awaitOthers(ctx, ""); fop.Errno(err) == syscall.EBUSY {
		c.s.log.Warn("a deleted but open file was migrated, and another mount has not switched to the new copy; that "+
			"mount's writes will be lost",
			"gfid", c.gfid)
	}
	return nil
}

// takeTurn does steps 1 to 4.
func (c *copier) takeTurn(ctx context.Context) error {
	unpause, err := c.lock(ctx, pausedDomain, fop.LkRead)
	if err != nil {
		return err
	}
	endTurn, err := c.lock(ctx, turnDomain, fop.LkWrite)
	if err != nil {
		unpause()
		return err
	}
	var tried bool
	failure := c.leave(ctx, func() error {
		err := c.awaitOthers(ctx, pausedDomain)
		if fop.Errno(err) == syscall.EBUSY {
			c.s.log.Warn("migrating a deleted but open file while another mount still uses the old brick list; that "+
				"mount's writes will be lost, its locks are ignored, and it will get errors when the old bricks stop",
				"gfid", c.gfid)
			err = nil
		}
		tried = err == nil
		return err
	})
	if failure != nil && tried {
		endTurn()
		if endTurn, err = c.lock(ctx, turnDomain, fop.LkWrite); err != nil {
			unpause()
			return failure
		}
		failure = c.leave(ctx, func() error { return failure })
	}
	c.leftBehind, _ = othersOpen(ctx, c.old, c.gfid, pausedDomain)
	unpause()
	endTurn()
	return failure
}

// awaitPaused returns when the paused mounts have had their turns, or after sharersPatience.
func (c *copier) awaitPaused(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sharersPatience)
	defer cancel()
	if unlock, err := c.lock(ctx, pausedDomain, fop.LkWrite); err == nil {
		unlock()
	}
}

// lock waits for a lock of the inode on the old generation.
func (c *copier) lock(ctx context.Context, domain string, typ fop.LkType) (unlock func(), err error) {
	q := fop.InodelkReq{Req: ownReq(), GFID: c.gfid, Domain: domain, Owner: fop.LkOwner(c.files[0].number),
		Cmd: fop.LockWait, Type: typ}
	if _, err := c.old.Inodelk(ctx, &q); err != nil {
		return nil, err
	}
	end := q
	end.Cmd = fop.LockUnlock
	// If it fails, the lock went with the connection.
	return func() { c.old.Inodelk(context.WithoutCancel(ctx), &end) }, nil
}

// awaitOthers returns when othersOpen says no. EBUSY: it has not within sharersPatience.
func (c *copier) awaitOthers(ctx context.Context, domain string) error {
	for end := time.Now().Add(sharersPatience); time.Now().Before(end); {
		if yes, err := othersOpen(ctx, c.old, c.gfid, domain); !yes {
			return err
		}
		select {
		case <-time.After(sharersPause):
		case <-ctx.Done():
			return syscall.EINTR
		}
	}
	return fmt.Errorf("another mount uses it on the old bricks: %w", syscall.EBUSY)
}

// othersOpen reports whether another mount has the file open, and holds no lock in the domain. None has one in "".
func othersOpen(ctx context.Context, top xlator.Xlator, g fop.GFID, domain string) (bool, error) {
	r, err := top.State(ctx, &fop.StateReq{Req: ownReq(), GFID: g, Ask: fop.AskOthersOpen, Domain: domain})
	if fop.IsDown(err) {
		return false, err
	}
	return err == nil && r.Yes, nil // a brick of an older version refuses the question
}
