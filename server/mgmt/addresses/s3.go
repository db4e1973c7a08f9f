package addresses

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/sleep"
)

// A node whose S3 server is down is only a last resort, and not unfit. The cause may be the same on all nodes, such as
// a port that is taken, and that must not cost NFS clients and the web page their addresses.

// watchS3 keeps h.s3Down current until ctx ends. It runs beside the rounds, which a frozen server would delay.
func (h *holder) watchS3(ctx context.Context) {
	for lastServed := time.Now(); sleep.For(ctx, renewalPause) == nil; {
		asking, cancel := context.WithTimeout(ctx, nfsTime)
		if len(h.Pool.State().Addresses) == 0 || !h.S3IsDown(asking) {
			lastServed = time.Now()
		}
		cancel()
		h.s3Down.Store(time.Since(lastServed) > nfsPatience)
	}
}
