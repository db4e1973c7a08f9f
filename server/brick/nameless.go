package brick

import (
	"context"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/posix"
)

// namelessGrace is how long files without a name that the last process has left wait for their clients. These try to
// connect once in a second.
const namelessGrace = 10 * time.Second

// endNamelessGrace calls dropNameless when the grace period is over, unless ctx ends before.
func (b *process) endNamelessGrace(ctx context.Context) {
	select {
	case <-time.After(namelessGrace):
		b.dropNameless(ctx)
	case <-ctx.Done():
	}
}

// dropNameless removes the files without a name that the last process has left, and that no client has opened again.
// They would count as pending until the next healer comes by. So they are taken from the index, as that one does it: by
// adding zero to their marks.
func (b *process) dropNameless(ctx context.Context) {
	for _, g := range posix.ReleaseNameless(b.xlators.posix) {
		b.below.Xattrop(ctx, &fop.XattropReq{Req: fop.Req{Caller: &fop.Caller{PID: -1}}, GFID: g, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: make([]byte, 12)}}}) // it only tidies up
	}
}
