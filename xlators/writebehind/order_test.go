package writebehind

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program copies file a to b, and gets rid of a. Whenever its machine dies, the brick has one of them.
func TestCopyComesFirst(t *testing.T) {
	for name, drop := range map[string]func(p *namer, a fop.GFID) error{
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
	} {
		t.Run(name, func(t *testing.T) {
			brick := newBrick(t)
			synctest.Test(t, func(t *testing.T) { copyAndDrop(t, brick, drop) })
		})
	}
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
