package recovery

import (
	"context"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// unsyncable is a graph whose directories cannot be opened, and so not synced, for some attempts.
type unsyncable struct {
	xlator.Pass
	failures, opened int
}

func (u *unsyncable) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if u.failures > 0 {
		u.failures--
		return nil, syscall.ENOTCONN
	}
	u.opened++
	return u.Child.Opendir(ctx, q)
}

// An outage begins between a namespace operation and the sync of its directory. The next attempt has to make up for it.
func TestDirSyncAfterLostReply(t *testing.T) {
	disk, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	graph := &unsyncable{Pass: xlator.Pass{Child: disk}}
	x := NewTranslator(graph, Options{WriteThrough: true, DirSync: true})
	defer x.Close()
	c, ctx, top, file, dir := x.(*translator).c, t.Context(), fop.RootGFID, fop.NewGFID(), fop.NewGFID()
	h := fop.Req{Caller: &fop.Caller{}}
	errorOf := func(_ any, err error) error { return err }
	for i, attempt := range []func(Attempt) error{
		func(a Attempt) error {
			return errorOf(c.Create(ctx, a, &fop.CreateReq{Req: h, Parent: top, Name: "f", GFID: file}))
		},
		func(a Attempt) error {
			return errorOf(c.Mkdir(ctx, a, &fop.MkdirReq{Req: h, Parent: top, Name: "d", GFID: dir}))
		},
		func(a Attempt) error {
			return errorOf(c.Link(ctx, a, &fop.LinkReq{Req: h, GFID: file, Parent: top, Name: "g"}))
		},
		func(a Attempt) error {
			return errorOf(c.Unlink(ctx, a, &fop.UnlinkReq{Req: h, Parent: top, Name: "g"}))
		},
		func(a Attempt) error {
			return errorOf(c.Rename(ctx, a,
				&fop.RenameReq{Req: h, OldParent: top, OldName: "f", NewParent: top, NewName: "h"}))
		},
	} {
		graph.failures, graph.opened = 1, 0
		a := Attempt{Request: uint64(i + 1), Subject: file}
		if err := attempt(a); !IsTransient(err) {
			t.Fatalf("operation %d, at first: %v", i, err)
		}
		a.Repeated = true
		if err := attempt(a); err != nil && err != ErrAlreadyDone || graph.opened == 0 {
			t.Errorf("operation %d: %v, after %d syncs", i, err, graph.opened)
		}
	}
}
