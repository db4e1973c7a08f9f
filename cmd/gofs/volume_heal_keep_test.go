package main

import (
	"bytes"
	"context"
	"syscall"
	"testing"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// powerLoss has a rollback at each change of attributes.
type powerLoss struct {
	xlator.Xlator
	tell func(xlator.Event)
}

func (p *powerLoss) Watch(f func(xlator.Event)) { p.tell = f }
func (p *powerLoss) Close() error               { return nil }

func (p *powerLoss) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	p.tell(xlator.Event{Kind: xlator.Rollback})
	return p.Xlator.Setattr(ctx, q)
}

func TestKeepBothCopies(t *testing.T) {
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	vol, err := mem.New(xlator.Env{}, nil, nil)
	ok(vol, err)
	defer vol.Close()
	ctx, s := t.Context(), &splitFile{vol: vol}
	dir, g, content := fop.NewGFID(), fop.NewGFID(), bytes.Repeat([]byte("abc"), 100_000)
	ok(vol.Mkdir(ctx, &fop.MkdirReq{Req: s.req(), Parent: fop.RootGFID, Name: "d", GFID: dir, Mode: 0o755}))
	f, err := vol.Create(ctx, &fop.CreateReq{Req: s.req(), Parent: dir, Name: "f", GFID: g, Flags: syscall.O_WRONLY})
	ok(f, err)
	defer f.File.Close()
	ok(f.File.Writev(ctx, &fop.WritevReq{Req: s.req(), Data: content}))
	ok(vol.Setattr(ctx, &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetUID | fop.SetGID | fop.SetMode, UID: 7,
		GID: 8, Mode: 0o4750}))
	for name, to := range map[string]string{"here": "../d", "out": "../..", "abs": "/d", "loop": "loop"} {
		ok(vol.Symlink(ctx, &fop.SymlinkReq{Req: s.req(), Parent: dir, Name: name, GFID: fop.NewGFID(), Target: to}))
	}
	for name, want := range map[string]syscall.Errno{"/": 0, "d/here": 0, "d/out/f": syscall.EXDEV,
		"d/abs/f": syscall.EXDEV, "d/loop/f": syscall.ELOOP, "d/f/x": syscall.ENOTDIR, "x": syscall.ENOENT} {
		s.name = name
		if regular, err := s.find(ctx); regular || fop.Errno(err) != want {
			t.Errorf("%s: regular %v, %v; want %v", name, regular, err, want)
		}
	}

	s.name, s.vol = "/d/here/f", recovery.NewTranslator(&powerLoss{Xlator: vol}, recovery.Options{})
	defer s.vol.Close()
	ok(s.find(ctx))
	if s.copyBeside(ctx, "copy") == nil {
		t.Fatal("a copy counts although bricks have lost power")
	}
	s.vol = vol
	ok(nil, s.copyBeside(ctx, "copy"))
	if err := s.copyBeside(ctx, "copy"); fop.Errno(err) != syscall.EEXIST {
		t.Errorf("copying to a name that exists: %v", err)
	}
	l, err := vol.Lookup(ctx, &fop.LookupReq{Req: s.req(), Parent: dir, Name: "copy"})
	ok(l, err)
	c, err := vol.Open(ctx, &fop.OpenReq{Req: s.req(), GFID: l.Iatt.GFID})
	ok(c, err)
	defer c.File.Close()
	got := make([]byte, l.Iatt.Size)
	ok(c.File.Readv(ctx, &fop.ReadvReq{Req: s.req(), Buf: got}))
	if a := l.Iatt; a.UID != 7 || a.GID != 8 || a.Mode != 0o750 || !bytes.Equal(got, content) {
		t.Errorf("the copy differs: %+v", a)
	}
}
