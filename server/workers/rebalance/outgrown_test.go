package rebalance

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestConfinedClientMovesOnlyItsFiles(t *testing.T) {
	x, ctx := volume(t, subvolumes(t, 2), nil), t.Context()
	files := map[string]fop.GFID{"missing": fop.NewGFID()}
	for _, user := range []string{"ann", "bob"} {
		home, sub := fop.NewGFID(), fop.NewGFID()
		files[user] = fop.NewGFID()
		x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: user, GFID: home, Mode: 0o700})
		x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: home, Name: "sub", GFID: sub, Mode: 0o700})
		if _, err := x.Mknod(ctx,
			&fop.MknodReq{Req: own, Parent: sub, Name: "f", GFID: files[user], Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
	}
	for name, g := range files {
		if got := isWithin(ctx, x, g, []string{"/gone", "/ann"}); got != (name == "ann") {
			t.Errorf("%s: %v", name, got)
		}
	}
}
