package sim

import (
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// wantLock checks the answer to a program of c that opens g, and wants to lock it.
func (s *sim) wantLock(c *client, g fop.GFID, want syscall.Errno) {
	s.t.Helper()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	defer r.File.Close()
	if err := lockAll(r.File, 2, fop.LkSet, fop.LkWrite); fop.Errno(err) != want {
		s.t.Errorf("the second program's lock: %v, want errno %d", err, want)
	}
}

// A program gives up its lock, by an unlock or by a close, when a mover's first mark has come to one brick only. The
// file stays after all. That brick must not keep other programs out.
func TestUnlockBesideFirstMark(t *testing.T) {
	for _, k := range []string{"rebalanced replica 2", "rebalanced replica 3"} {
		for how, unlock := range map[string]func(f xlator.File) error{
			"unlock": func(f xlator.File) error { return lockAll(f, 1, fop.LkSet, fop.LkUnlock) },
			"close": func(f xlator.File) error {
				return errorOf(f.Flush(ctx, &fop.FlushReq{Req: req(), Owner: 1}))
			},
		} {
			t.Run(k+"/"+how, func(t *testing.T) {
				script(t, kind(k), func(s *sim) {
					c, other := s.connect(0), s.connect(1)
					defer c.Close()
					defer other.Close()
					f := s.openOnFirstSet(c, syscall.O_RDWR)
					defer f.Close()
					if err := lockAll(f, 1, fop.LkSet, fop.LkWrite); err != nil {
						s.t.Fatal(err)
					}
					s.markAsMover(s.bricks[1], f.gfid, layout.MigratingXattr, []byte{0})
					time.AfterFunc(time.Second, func() {
						s.bricks[1].Removexattr(ctx,
							&fop.RemovexattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
								GFID: f.gfid, Names: []string{layout.MigratingXattr}, Internal: true})
					})
					if err := unlock(f); err != nil {
						s.t.Fatal(err)
					}
					time.Sleep(time.Minute)
					s.wantLock(other, f.gfid, 0)
				})
			})
		}
	}
}
