package guard

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/gofs/gofs/xlators/brick/upcall"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client has a file's read delegation, and has buffered its removal. It returns the delegation once that is done.
func TestBufferedRemovalGoesFirst(t *testing.T) {
	healer := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Client: 1}}
	holder := fop.Req{Caller: &fop.Caller{PID: 9, Client: 2}, ReadDelegation: true}
	for name, exclusive := range map[string]func(*Guard, fop.GFID){
		"setattr": func(x *Guard, g fop.GFID) {
			x.Setattr(t.Context(), &fop.SetattrReq{Req: healer, GFID: g, Valid: fop.SetCtime})
		},
		"setxattr": func(x *Guard, g fop.GFID) {
			x.Setxattr(t.Context(), &fop.SetxattrReq{Req: healer, GFID: g, Xattrs: []fop.Xattr{{Name: "user.a"}}})
		},
		"removexattr": func(x *Guard, g fop.GFID) {
			x.Removexattr(t.Context(), &fop.RemovexattrReq{Req: healer, GFID: g, Names: []string{"user.a"}})
		},
		"tracking": func(x *Guard, g fop.GFID) {
			x.Brick().TrackWrites(t.Context(), &fop.TrackReq{Req: healer, GFID: g, Do: fop.StartTracking})
		},
	} {
		t.Run(name, func(t *testing.T) {
			child, err := upcall.New(xlator.Env{}, nil, []xlator.Xlator{newGuard(t).Child})
			if err != nil {
				t.Fatal(err)
			}
			x := Over(child)
			x.Delegations = child.(*upcall.Upcall)
			g, _ := put(t, x)
			if _, err := x.Stat(t.Context(), &fop.StatReq{Req: holder, GFID: g}); err != nil {
				t.Fatal(err)
			}
			var removed atomic.Bool
			var flush sync.WaitGroup
			defer flush.Wait()
			x.Watch(func(e xlator.Event) {
				flush.Go(func() {
					x.Unlink(t.Context(), &fop.UnlinkReq{Req: holder, Parent: fop.RootGFID, Name: "f", GFID: g})
					removed.Store(true)
					x.Brick().Ack(t.Context(), &fop.AckReq{Req: holder, Callback: e.Callback})
				})
			})
			if exclusive(x, g); !removed.Load() {
				t.Error("the removal has not come first")
			}
		})
	}
}
