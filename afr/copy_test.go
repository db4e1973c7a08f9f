package afr

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestCopiesOfCopies: bricks copy a file each by itself, while it is different on them.
func TestCopiesOfCopies(t *testing.T) {
	for name, change := range map[string]func(c, other *client, src xlator.File, g fop.GFID) (end func()){
		"a write that was cut short": func(c, _ *client, src xlator.File, _ fop.GFID) func() {
			for i, l := range c.links {
				if i != 1 {
					l.SetRule(refuse(fop.OpWritev, syscall.EIO, false))
				}
			}
			src.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("bbbb")})
			for _, l := range c.links {
				l.SetRule(nil)
			}
			return func() {}
		},
		"a write that goes on": func(_, other *client, _ xlator.File, g fop.GFID) func() {
			o, err := other.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			late := make(chan struct{})
			other.links[1].SetRule(func(op fop.Fop, q any) (a faults.Action) {
				if op == fop.OpWritev {
					a.Wait = late
				}
				return a
			})
			done := make(chan error)
			go func() {
				_, err := o.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("bbbb")})
				done <- err
			}()
			synctest.Wait()
			time.AfterFunc(time.Second, func() { close(late) })
			return func() { <-done; o.File.Close() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				c, other := bs.client(t, 1, nil), bs.client(t, 2, nil)
				src, g := create(t, c, "src")
				dst, copied := create(t, c, "dst")
				write(t, src, 0, "aaaa")
				time.Sleep(3 * time.Second)
				end := change(c, other, src, g)
				if _, err := src.CopyFileRange(ctx, &fop.CopyRangeReq{Req: req(), Len: 4}, dst); err != nil &&
					err != syscall.EXDEV {
					t.Errorf("CopyFileRange: %v", err)
				}
				end()
				src.Close()
				dst.Close()
				time.Sleep(3 * time.Second)
				c.Close()
				other.Close()
				for i := range bs[1:] {
					if a, b := bs.content(t, i, copied), bs.content(t, i+1, copied); a != b {
						t.Errorf("bricks %d and %d have %q and %q", i, i+1, a, b)
					}
				}
			})
		})
	}
}

// TestSourceGrowsWhileCopied: a copy goes beyond the end of its source, and a write far behind moves that end. A brick
// that had the write first would copy more than the others.
func TestSourceGrowsWhileCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		src, _ := create(t, c, "src")
		dst, copied := create(t, c, "dst")
		write(t, src, 0, "aaaa")
		c.links[1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpWritev {
				a.Delay = time.Second
			}
			return a
		})
		done := make(chan error)
		go func() {
			_, err := src.Writev(ctx, &fop.WritevReq{Req: req(), Off: 100, Data: []byte("b")})
			done <- err
		}()
		synctest.Wait()
		if _, err := src.CopyFileRange(ctx, &fop.CopyRangeReq{Req: req(), Len: 8}, dst); err != nil {
			t.Errorf("CopyFileRange: %v", err)
		}
		if err := <-done; err != nil {
			t.Errorf("Writev: %v", err)
		}
		src.Close()
		dst.Close()
		c.Close()
		if a, b := bs.content(t, 0, copied), bs.content(t, 1, copied); a != b {
			t.Errorf("bricks 0 and 1 have %q and %q", a, b)
		}
	})
}
