package xlator

import (
	"context"
	"math"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// CheckLocks returns nil if the locks that programs have taken through f are valid, EBADFD if one has been lost, and
// ENOTCONN if only an offline brick could tell. It is for I/O that relies on them but does not go through f, and sends
// no request unless a brick has connected or disconnected.
func CheckLocks(ctx context.Context, f File) error {
	q := &fop.LkReq{Req: fop.OwnRequest(), Cmd: fop.LkGet, Type: fop.LkRead, End: math.MaxInt64, Check: true}
	_, err := f.Lk(ctx, q)
	return err
}

// Reopen opens a program's file again, and reclaims the locks that it holds through it. A client does that after a
// reconnect, a migration, a graph switch or its own restart. These rules keep promise 3 (docs/reference/promises.md):
//
//  1. The open has no effects and needs no permission. The program's own open, whose flags these are, has already
//     created or truncated the file, and a chmod since then does not revoke it.
//  2. A lock is reclaimed, never requested anew or waited for. That it is free proves nothing, since another program
//     may have taken and released it. Only the bricks can tell (xlators/brick/locks/reclaim.go).
//  3. The caller gets the file with all of its locks, or no file. EBADFD means that a lock is lost, and the program's
//     I/O must fail. ENOTCONN decides nothing, and the caller may try again.
//
// held is called once the file is open, so that a lock that was released meanwhile does not come back. If it is nil,
// the locks are left to the caller, which has to use ReclaimLocks, or keep them valid elsewhere as CopyLocks does.
func Reopen(ctx context.Context, open func(context.Context, *fop.OpenReq) (*OpenReply, error), g fop.GFID,
	flags uint32, held func() []fop.LkReq) (File, error) {
	flags &^= syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC
	r, err := open(ctx, &fop.OpenReq{Req: fop.OwnRequest(), GFID: g, Flags: flags})
	if err != nil {
		return nil, err
	}
	if held != nil {
		if err := ReclaimLocks(ctx, r.File, held()); err != nil {
			r.File.Close()
			return nil, err
		}
	}
	return r.File, nil
}

// ReclaimLocks takes programs' locks again through a file that has been reopened. It returns EBADFD if another program
// may have had one of them in between. After an error the caller closes f, which releases those that it did get.
func ReclaimLocks(ctx context.Context, f File, held []fop.LkReq) error {
	for _, l := range held {
		l.Req, l.Cmd, l.Reclaim = fop.OwnRequest(), fop.LkSet, true
		if _, err := f.Lk(ctx, &l); fop.Errno(err) == syscall.ENOLCK {
			return syscall.EBADFD
		} else if err != nil {
			return err
		}
	}
	return nil
}

// CopyLocks takes the locks that programs hold through from on the file to as well, whose bricks need not have heard of
// them. It fails as CheckLocks does unless from still has them afterwards, since only then was there no gap.
func CopyLocks(ctx context.Context, from, to File, held []fop.LkReq) error {
	for _, l := range held {
		if err := CheckLocks(ctx, from); err != nil {
			return err
		}
		l.Req, l.Cmd = fop.OwnRequest(), fop.LkSet
		if _, err := to.Lk(ctx, &l); err != nil {
			return err
		}
		l.Cmd = fop.LkGet // unlike CheckLocks, this makes sure that the bricks still have the connection
		// EREMCHG shows that too. A migration may end as soon as to has the last lock (TestSlowClientKeepsLock).
		if _, err := from.Lk(ctx, &l); err != nil && !fop.IsMoved(err) {
			return err
		}
	}
	return nil
}
