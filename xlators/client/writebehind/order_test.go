package writebehind

import (
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// drops are the ways in which a program gets rid of file a.
func drops() map[string]func(p *namer, a fop.GFID) error {
	return map[string]func(p *namer, a fop.GFID) error{
		"unlink": func(p *namer, _ fop.GFID) error { return p.unlink("a") },
		"rename": func(p *namer, _ fop.GFID) error { return p.rename("other", "a") },
		"unlink that waits": func(p *namer, _ fop.GFID) error {
			_, err := p.b.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: fop.RootGFID, Name: "a"})
			return err
		},
		"truncate": func(p *namer, a fop.GFID) error {
			_, err := p.b.Truncate(ctx, &fop.TruncateReq{Req: p.req(), GFID: a})
			return err
		},
		"open": func(p *namer, a fop.GFID) error {
			r, err := p.b.Open(ctx, &fop.OpenReq{Req: p.req(), GFID: a, Flags: syscall.O_WRONLY | syscall.O_TRUNC})
			if err != nil {
				return err
			}
			return r.File.Close()
		},
	}
}

// A program copies file a to b, and gets rid of a. Whenever its machine dies, the brick has one of them.
func TestCopyComesFirst(t *testing.T) {
	for name, drop := range drops() {
		t.Run(name, func(t *testing.T) {
			brick := newBrick(t)
			synctest.Test(t, func(t *testing.T) { copyAndDrop(t, brick, drop) })
		})
	}
}

// A program replaces a file again and again, faster than the bricks. Each change waits for the one before it. Those
// that are made do not stay in memory, with their data, for as long as that goes on.
func TestMadeChangesAreFreed(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, r := newNamer(t, brick, 0)
		defer p.b.finish()
		replace := func() *change {
			if err := p.create("new"); err != nil {
				t.Fatal(err)
			}
			p.has["new"].file.Close()
			if err := p.rename("new", "old"); err != nil {
				t.Fatal(err)
			}
			p.b.mu.Lock()
			defer p.b.mu.Unlock()
			return p.b.dirs[fop.RootGFID].unsent["old"]
		}
		replace()
		p.b.finish()
		r.delay = time.Second
		first := weak.Make(replace())
		if first.Value() == nil {
			t.Fatal("the rename was not buffered")
		}
		for range 10 {
			replace()
		}
		time.Sleep(10 * r.delay) // half of them are made
		if runtime.GC(); first.Value() != nil {
			t.Error("a change that was made long ago is still in memory")
		}
	})
}

func copyAndDrop(t *testing.T, brick xlator.Xlator, drop func(p *namer, a fop.GFID) error) {
	p, r := newNamer(t, brick, 0)
	defer p.b.finish()
	put := func(name, text string) {
		if err := p.create(name); err != nil {
			t.Fatal(err)
		}
		p.write(p.has[name].file, 0, text)
		p.has[name].file.Close()
	}
	text := strings.Repeat("x", mostWhole+1) // it takes two requests
	has := func(name string) bool {
		l, err := brick.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: name})
		return err == nil && l.Iatt.Size == uint64(len(text))
	}
	put("a", text)
	put("other", "short")
	p.b.finish()
	r.delay = time.Second
	put("b", text)
	if err := drop(p, p.has["a"].iatt.GFID); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if !has("a") && !has("b") {
			t.Fatal("the brick has neither the file nor its copy")
		}
		time.Sleep(r.delay / 2)
	}
	if has("a") {
		t.Error("the file is still there")
	}
}

// A program changes a file's mode, and removes the file with an unlink that waits. No change is reported as lost.
func TestUnlinkFollowsChmod(t *testing.T) {
	for _, known := range []bool{true, false} {
		brick := newBrick(t)
		synctest.Test(t, func(t *testing.T) {
			b, r := over(t, brick)
			u := &user{t: t, b: b}
			made, err := b.Create(ctx, &fop.CreateReq{Req: u.req(), Parent: fop.RootGFID, Name: "a",
				GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			made.File.Close()
			r.delay = time.Second
			if _, err := b.Setattr(ctx, &fop.SetattrReq{Req: u.req(), GFID: made.Iatt.GFID, Valid: fop.SetMode,
				Mode: 0o600}); err != nil || u.buffered == 0 {
				t.Fatalf("the chmod was not buffered: %v", err)
			}
			q := &fop.UnlinkReq{Req: u.req(), Parent: fop.RootGFID, Name: "a"}
			if known {
				q.Was = made.Iatt
			}
			if _, err := b.Unlink(ctx, q); err != nil {
				t.Fatal(err)
			}
			if b.finish(); u.lost != nil {
				t.Errorf("the file is known: %v; its chmod is lost: %v", known, u.lost)
			}
		})
	}
}
