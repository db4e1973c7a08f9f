package afr

import (
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/brick/worm"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A sealing is a set whose bricks have WORM, with the files f and other.
type sealing struct {
	*testing.T
	bricks
	remover, sealer *client
	f               fop.GFID
}

func newSealing(t *testing.T, copies int) *sealing {
	s := &sealing{T: t}
	for range copies {
		disk, _ := mem.New(xlator.Env{}, nil, nil) // they fail only for wrong options
		w := worm.Over(disk, slog.New(slog.DiscardHandler))
		w.SetPolicy(&retention.Policy{NewFiles: true, Terms: retention.Terms{Retention: 1e6, Commit: 1e3}})
		l, _ := locks.New(xlator.Env{}, nil, []xlator.Xlator{w})
		j := journal.Over(l, nil, nil)
		j.Vet, s.bricks = w.Vet, append(s.bricks, j)
	}
	opts := xlator.Options{"prepare-all": "on"}
	s.remover, s.sealer = s.client(t, 1, opts), s.client(t, 2, opts)
	for _, name := range []string{"other", "f"} {
		var file xlator.File
		file, s.f = create(t, s.remover, name)
		file.Close()
	}
	time.Sleep(time.Minute)
	return s
}

// seal seals f on all bricks but the first.
func (s *sealing) seal() {
	s.sealer.links[0].SetDown(true)
	if _, err := s.sealer.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: s.f, Valid: fop.SetMode}); err != nil {
		s.Error(err)
	}
}

func (s *sealing) renameOver() error {
	_, err := s.remover.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "other",
		NewParent: fop.RootGFID, NewName: "f"})
	return err
}

// The first brick must keep the file, since healing could take its directory for the good one.
func TestSealedFileOutlastsAStaleBrick(t *testing.T) {
	for name, c := range map[string]struct {
		copies    int
		lastFails bool // at the rename
	}{
		"it is a quorum by itself": {2, false}, "it is outvoted": {3, false},
		"another brick fails meanwhile": {3, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSealing(t, c.copies)
				s.seal()
				time.Sleep(time.Minute)
				var failed atomic.Bool
				s.remover.links[c.copies-1].SetRule(func(op fop.Fop, _ any) faults.Action {
					if failed.CompareAndSwap(false, c.lastFails && op == fop.OpRename); failed.Load() {
						return faults.Action{Err: syscall.ENOTCONN}
					}
					return faults.Action{}
				})
				err := s.renameOver()
				r, _ := s.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
				if err == nil || !c.lastFails && fop.Errno(err) != syscall.EROFS || r == nil || r.Iatt.GFID != s.f {
					t.Errorf("the rename: %v; the first brick has %+v", err, r)
				}
			})
		})
	}
}

// An arbiter is not asked about a truncation, and healing could take the longer copy for the good one.
func TestSealedFileIsNotResizedOnAStaleBrick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSealing(t, 3)
		s.seal()
		time.Sleep(time.Minute)
		s.remover.links[1].SetDown(true)
		if _, err := s.remover.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: s.f, Size: 5}); !fop.IsDown(err) {
			t.Errorf("truncate: %v, want it to wait for the heal daemon, which alone may copy a seal", err)
		}
		if r, err := s.bricks[0].Stat(ctx, &fop.StatReq{Req: req(), GFID: s.f}); err != nil || r.Iatt.Size != 0 {
			t.Errorf("the stale copy: %+v, %v", r, err)
		}
	})
}

// Only the first brick agrees to the link. A recovery must not take it that the last one may have performed it.
func TestSealedFileGetsNoNewName(t *testing.T) {
	for name, c := range map[string]struct {
		copies int
		lost   []int // the bricks that the client loses as it sends the link
	}{
		"it is a quorum by itself": {2, nil},
		"the client recovers":      {3, []int{2}},
		"another client recovers":  {3, []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSealing(t, c.copies)
				s.seal()
				time.Sleep(time.Minute)
				for _, i := range c.lost {
					var failed atomic.Bool
					s.remover.links[i].SetRule(func(op fop.Fop, _ any) faults.Action {
						if failed.CompareAndSwap(false, op == fop.OpLink); failed.Load() {
							return faults.Action{Err: syscall.ENOTCONN}
						}
						return faults.Action{}
					})
				}
				_, err := s.remover.Link(ctx, &fop.LinkReq{Req: req(), GFID: s.f, Parent: fop.RootGFID, Name: "new"})
				if err == nil {
					t.Error("the link has succeeded")
				}
				for _, l := range s.remover.links {
					l.SetDown(true)
				}
				s.sealer.links[0].SetDown(false)
				s.sealer.links[c.copies-1].SetDown(c.lost != nil)
				find := &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "new"}
				if _, err := s.sealer.Lookup(ctx, find); err != syscall.ENOENT {
					t.Errorf("looking up the new name: %v", err)
				}
				for i, b := range s.bricks {
					if _, err := b.Lookup(ctx, find); err == nil {
						t.Errorf("brick %d has the new name", i)
					}
				}
			})
		})
	}
}

// A file that is not sealed need not be healed first, even if the stale brick is needed for the quorum.
func TestUnsealedFileGoesFromAStaleBrick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSealing(t, 3)
		s.sealer.links[0].SetDown(true)
		if _, err := s.sealer.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: s.f, Valid: fop.SetUID}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		s.remover.links[2].SetDown(true)
		if _, err := s.remover.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Error(err)
		}
	})
}

// The bricks that refuse are a quorum, so the one that has not heard of the seal is overruled.
func TestSealAfterRemovalIsPrepared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, sealed := newSealing(t, 3), make(chan struct{})
		for _, l := range s.remover.links {
			l.SetRule(func(_ fop.Fop, q any) faults.Action {
				if r, ok := q.(*fop.RenameReq); ok && !r.Stamp.Prepare {
					return faults.Action{Wait: sealed}
				}
				return faults.Action{}
			})
		}
		go func() {
			defer close(sealed)
			time.Sleep(100 * time.Millisecond)
			s.seal()
		}()
		if err := s.renameOver(); fop.Errno(err) != syscall.EROFS {
			t.Errorf("the rename: %v", err)
		}
	})
}
