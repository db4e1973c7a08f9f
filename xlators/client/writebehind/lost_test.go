package writebehind

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// What must not follow a change that was answered, and lost.

// there returns what the brick has under a name; nothing is known if there is no such name.
func there(p *namer, brick xlator.Xlator, name string) fop.Iatt {
	l, err := brick.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: name})
	if err != nil {
		return fop.Iatt{}
	}
	return l.Iatt
}

// TestLostCopyKeepsOriginal: a program copies file a to b, and gets rid of a. The data of b is refused, so a stays.
func TestLostCopyKeepsOriginal(t *testing.T) {
	for name, drop := range drops() {
		t.Run(name, func(t *testing.T) {
			brick := newBrick(t)
			synctest.Test(t, func(t *testing.T) {
				p, r := newNamer(t, brick, 0)
				put := func(name string) {
					p.create(name)
					p.write(p.has[name].file, 0, strings.Repeat("x", mostWhole+1))
					p.has[name].file.Close()
				}
				put("a")
				p.create("other")
				p.has["other"].file.Close()
				p.b.finish()
				r.delay, r.fails = time.Millisecond, syscall.ENOSPC
				put("b")
				err := drop(p, p.has["a"].iatt.GFID)
				p.b.finish()
				if there(p, brick, "a").Size == 0 {
					t.Errorf("neither the file nor its copy has the data; the program was told %v", err)
				}
			})
		})
	}
}

// TestLostCopyTellsOfQuorum: the data of b is lost, and a stays. EIO would send people to the disks, so a program is
// told if bricks are offline. Other errors of b would mislead: after ENOENT "rm -f a" succeeds (arbiter, seed 47347).
func TestLostCopyTellsOfQuorum(t *testing.T) {
	for why, want := range map[syscall.Errno]syscall.Errno{syscall.ENOTCONN: syscall.ENOTCONN,
		syscall.ENOSPC: syscall.EIO, syscall.ENOENT: syscall.EIO} {
		for name, drop := range drops() {
			t.Run(fmt.Sprint(name, ", ", why), func(t *testing.T) {
				brick := newBrick(t)
				synctest.Test(t, func(t *testing.T) {
					p, r := newNamer(t, brick, 0)
					for _, name := range []string{"a", "other", "b"} {
						p.create(name)
						defer p.has[name].file.Close()
					}
					p.b.finish()
					r.delay, r.fails = time.Second, why
					p.write(p.has["b"].file, 0, "text")
					a := p.has["a"].iatt.GFID
					err := drop(p, a)
					p.b.finish()
					if err == nil { // it was buffered, and is the last that was lost
						err = p.lost
					}
					if fop.Errno(err) != want || there(p, brick, "a").GFID != a {
						t.Errorf("the program is told %v, want %v, and that the file stays", err, want)
					}
				})
			})
		}
	}
}

// firstRenameFails is a brick that is offline for the first rename.
type firstRenameFails struct {
	xlator.Xlator
	failed bool
}

func (f *firstRenameFails) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if !f.failed {
		f.failed = true
		time.Sleep(time.Second)
		return nil, syscall.ENOTCONN
	}
	return f.Xlator.Rename(ctx, q)
}

// TestLostRenameKeepsFile: of "mv f f~; mv new f" the first is lost. The old file stays.
func TestLostRenameKeepsFile(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, _ := newNamer(t, &firstRenameFails{Xlator: brick}, 0)
		p.create("f")
		p.create("new")
		p.b.finish()
		old := p.has["f"].iatt.GFID
		if e1, e2 := p.rename("f", "f~"), p.rename("new", "f"); e1 != nil || e2 != nil {
			t.Fatal(e1, e2)
		}
		p.b.finish()
		if there(p, brick, "f").GFID != old && there(p, brick, "f~").GFID != old {
			t.Error("the old file is gone, though no program removed or replaced it")
		}
		for _, f := range p.files {
			f.file.Close()
		}
	})
}

// TestLossWhileRenameWaits: a rename waits in slowDown, after the mount has seen that nothing was lost. Meanwhile the
// file's data is lost.
func TestLossWhileRenameWaits(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, r := newNamer(t, brick, 0)
		p.create("old")
		p.create("new")
		p.b.finish()
		old := p.has["old"].iatt.GFID
		r.delay, r.fails = time.Second, syscall.EIO
		p.write(p.has["new"].file, 0, "text")
		time.Sleep(r.delay / 2)
		for i := range mostNames {
			p.create(fmt.Sprint(i))
		}
		if p.lost != nil {
			t.Fatal("too soon")
		}
		q := &fop.RenameReq{Req: p.req(), OldParent: fop.RootGFID, OldName: "new", NewParent: fop.RootGFID,
			NewName: "old", Was: p.has["new"].iatt, Over: p.has["old"].iatt}
		q.Breaker = &p.breaker
		later := q.Later
		q.Later = func(g fop.GFID) func(error) { // as the mount does
			if p.lost != nil {
				return nil
			}
			return later(g)
		}
		_, err := p.b.Rename(ctx, q)
		p.b.finish()
		if a := there(p, brick, "old"); a.GFID != old {
			t.Errorf("a file of %d bytes, without its data, has replaced the old one; rename: %v", a.Size, err)
		}
		for _, f := range p.files {
			f.file.Close()
		}
		p.b.finish()
	})
}

// linksFail is a brick that refuses hard links, after a while.
type linksFail struct{ xlator.Xlator }

func (linksFail) Link(context.Context, *fop.LinkReq) (*fop.EntryReply, error) {
	time.Sleep(time.Second)
	return nil, syscall.EMLINK
}

// TestLostLinkKeepsFile: after "ln a b" a program gets rid of a. The link is lost, so a stays.
func TestLostLinkKeepsFile(t *testing.T) {
	for name, drop := range drops() {
		t.Run(name, func(t *testing.T) {
			brick := newBrick(t)
			synctest.Test(t, func(t *testing.T) {
				p, _ := newNamer(t, linksFail{brick}, 0)
				for _, name := range []string{"other", "a"} {
					p.create(name)
					defer p.has[name].file.Close()
				}
				a := p.has["a"]
				p.write(a.file, 0, "text")
				p.b.finish()
				if err := p.link("a", "b"); err != nil {
					t.Fatalf("the link was not buffered: %v", err)
				}
				err := drop(p, a.iatt.GFID)
				p.b.finish()
				if there(p, brick, "a").Size == 0 {
					t.Errorf("the file has neither name; the program was told %v", err)
				}
			})
		})
	}
}
