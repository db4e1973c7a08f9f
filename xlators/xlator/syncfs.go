package xlator

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// SyncFS is syncfs(2) for a volume. It waits until the changes that were buffered below top before the call have been
// sent, and then has every brick flush its filesystem. It succeeds when a quorum of every replica set has done so, and
// has durably recorded what the other bricks missed. Buffered changes report their own failures, through fop.Later.
//
// The error is ENOTCONN if a set has no quorum or only offline bricks have one of this client's changes, the bricks'
// own error if their disks failed, and EINTR if ctx ended.
func SyncFS(ctx context.Context, top Xlator, q fop.Req) error {
	_, err := top.Release(ctx, &fop.ReleaseReq{Req: q, Sync: true})
	return err
}
