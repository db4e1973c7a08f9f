package mount

import (
	"context"
	"crypto/sha256"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
)

// spoolDir has the changes that mounts could not send before they ended, with a directory for each volume.
const spoolDir = "/var/lib/gofs/unsent"

// replaySpool sets opts.Spool, and sends what earlier mounts have left there. The caller must call stop before it
// closes the volume.
//
// Only a mount of the same directory, with the same credential, takes those changes over. Another might not be allowed
// to make them. Nor does one after a restore from a snapshot, which is meant to undo them.
func (p *process) replaySpool(ctx context.Context, v *volume.Volume, opts *recovery.Options) (stop func()) {
	if v.VolumeID() == "" || p.Flags&syscall.MS_RDONLY != 0 {
		return func() {}
	}
	view := sha256.Sum256(fmt.Append(nil, v.Timeline(), opts.Root, p.Credential))
	opts.Spool = fmt.Sprintf("%s/%s-%x", spoolDir, v.VolumeID(), view[:8])
	if p.supervised != nil && p.supervised.kernel != nil { // programs are waiting, and the first process has done it
		return func() {}
	}
	return recovery.ReplaySpool(ctx, v.Xlator, *opts)
}
