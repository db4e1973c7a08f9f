package fuse

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// wentBack are bricks that have an older state of an inode again, as after a loss of power or a split-brain.
type wentBack struct {
	xlator.Xlator
	to fop.Iatt
}

func (w *wentBack) Stat(context.Context, *fop.StatReq) (*fop.StatReply, error) {
	return &fop.StatReply{Iatt: w.to}, nil
}

func (w *wentBack) Lookup(context.Context, *fop.LookupReq) (*fop.LookupReply, error) {
	return &fop.LookupReply{Iatt: w.to}, nil
}

// What the bricks have lost is not shown for ever, although its ctime is the latest.
func TestBricksGoBack(t *testing.T) {
	for _, how := range []string{"getattr", "lookup"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			n := s.file(s.a, "f")
			before := n.Newest()
			time.Sleep(time.Second)
			s.another(n, "lost")
			s.stat(n)
			size := func() uint64 {
				if how == "getattr" {
					var out gofuse.AttrOut
					s.ok(s.b.GetAttr(nil, &gofuse.GetAttrIn{InHeader: header(n)}, &out))
					return out.Size
				}
				var out gofuse.EntryOut
				s.ok(s.b.Lookup(nil, new(header(s.a)), "f", &out))
				return out.Size
			}
			s.top.Xlator = &wentBack{s.top.Xlator, before}
			if size() == 0 {
				t.Errorf("%s: a copy that lags for a moment takes a write back", how)
			}
			time.Sleep(time.Minute)
			if got := size(); got != 0 {
				t.Errorf("%s: the size is %d after a minute, and the bricks have 0", how, got)
			}
		})
	}
}
