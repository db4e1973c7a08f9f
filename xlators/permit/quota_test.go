package permit

import (
	"context"
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// reserving is a brick that notes the reservations that reach it.
type reserving struct {
	xlator.BareBrick
	got []fop.Reservation
}

func (b *reserving) Quota(_ context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	b.got = q.Reservations
	return &fop.QuotaReply{}, nil
}

func TestConfinedClientSeesOnlyItsQuotas(t *testing.T) {
	x, brick, ctx := memBrick(t), &reserving{}, t.Context()
	mine, theirs, gone := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
	x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: "mine", GFID: mine})
	x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: "theirs", GFID: theirs})
	c := control{Over(x, x, Rights{Dirs: []string{"/mine"}, Squash: SquashRoot}), brick}
	_, err := c.Quota(ctx, &fop.QuotaReq{Req: own,
		Reservations: []fop.Reservation{{Dir: theirs}, {Dir: gone}, {Dir: mine}, {Dir: fop.RootGFID}}})
	if err != nil || !slices.Equal(brick.got, []fop.Reservation{{}, {}, {Dir: mine}, {Dir: fop.RootGFID}}) {
		t.Errorf("%v, %v", brick.got, err)
	}
	for g, want := range map[fop.GFID]error{mine: nil, gone: nil, theirs: syscall.EACCES} {
		if _, err := c.Quota(ctx, &fop.QuotaReq{Req: own, Of: g}); err != want {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
