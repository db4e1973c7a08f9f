package posix

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// A link has found a deleted open file just before another file is created with its GFID. It must not take that
// file's handle, nor come back outside the table if that has gone again.
func TestLinkOfSupersededFile(t *testing.T) {
	t.Run("successor exists", func(t *testing.T) { linkSupersededFile(t, false) })
	t.Run("successor is gone", func(t *testing.T) { linkSupersededFile(t, true) })
}

func linkSupersededFile(t *testing.T, successorGoes bool) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	ctx, g, h := t.Context(), fop.NewGFID(), fop.Req{Caller: &fop.Caller{}}
	ok := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	first, err := b.Create(ctx, &fop.CreateReq{Req: h, Parent: fop.RootGFID, Name: "first", GFID: g})
	ok(first, err)
	defer first.File.Close()
	ok(b.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: fop.RootGFID, Name: "first"}))
	found, err := b.get(g)
	ok(found, err)
	defer b.put(found)
	second, err := b.Create(ctx, &fop.CreateReq{Req: h, Parent: fop.RootGFID, Name: "second", GFID: g})
	ok(second, err)
	second.File.Close()
	if successorGoes {
		ok(b.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: fop.RootGFID, Name: "second"}))
	}
	if _, err := b.link(found, b.root, "link", h.Caller); err != syscall.ESTALE {
		t.Errorf("the link: %v", err)
	}
	if !successorGoes {
		ok(b.Lookup(ctx, &fop.LookupReq{Req: h, Parent: fop.RootGFID, Name: "second"}))
	}
}
