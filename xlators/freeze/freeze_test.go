package freeze

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
	"github.com/gofs/gofs/xlators/xlatortest"
)

func open(t *testing.T) xlator.Xlator {
	x, err := mem.New(xlator.Env{}, nil, nil)
	if err == nil {
		x, err = New(xlator.Env{}, nil, []xlator.Xlator{x})
	}
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, open, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
}

func TestChangesWaitForAllHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, req, g := open(t).(*Freeze), fop.Req{Caller: &fop.Caller{}}, fop.NewGFID()
		defer x.Close()
		madeAfter := func(d time.Duration) bool {
			time.Sleep(d)
			_, err := x.Stat(t.Context(), &fop.StatReq{Req: req, GFID: g})
			return err == nil
		}
		x.Hold("a", time.Second)
		x.Hold("b", time.Second)
		go x.Mkdir(t.Context(), &fop.MkdirReq{Req: req, Parent: fop.RootGFID, Name: "d", GFID: g})
		if !x.Thaw("a") || !x.Renew("b", time.Hour) || madeAfter(time.Minute) {
			t.Error("a renewed hold has ended")
		}
		if !madeAfter(time.Hour) || x.Renew("b", time.Hour) || x.Thaw("b") {
			t.Error("a forgotten hold lasts")
		}
	})
}
