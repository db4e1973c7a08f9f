package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client is cut off with a buffered write. Another one, whose clock is ten minutes behind, may write to the file too,
// while a brick is offline. Its write stays, and without it there is no conflict.
func TestSlowClockWritesDuringOutage(t *testing.T) {
	for _, want := range []string{"ours", "else"} {
		eachOutage(t, want, func(s *sim, after func(string)) {
			if s.buffered, s.keeps = true, true; !s.quorum() {
				return // single bricks grant no delegations
			}
			a, b := s.newRival(0, 0), s.newRival(1, -10*time.Minute)
			defer a.Close()
			defer b.Close()
			time.Sleep(15 * time.Second)
			name, g := s.createOnFirstSet(a.client, "old")
			a.put(g, 0, "old")
			time.Sleep(300 * time.Millisecond)
			a.cutAt(isRequest[fop.WritevReq], 0, func() { a.put(g, 0, "ours") }, func() {
				if want != "ours" {
					s.whileOffline(b.client, 0, func() { b.put(g, 0, want) })
				}
				after(name)
			})
			if got, err := s.read(b.client, g); got != want {
				s.t.Errorf("the file has %q, want %q: %v", got, want, err)
			}
		})
	}
}

func isRequest[Q any](q any) bool { _, is := q.(*Q); return is }

// A client is cut off while it deletes a file that another has written. The file stays if, and only if, that one writes
// again, whichever way its clock is wrong.
func TestWrongClockWritesToVictim(t *testing.T) {
	for variant := range 8 {
		renames, again, skew := variant&1 != 0, variant&2 != 0, time.Duration(variant&4*5-10)*time.Minute
		t.Run(fmt.Sprint("renames ", renames, ", again ", again, ", ", skew), func(t *testing.T) {
			script(t, kind("arbiter"), func(s *sim) {
				s.buffered, s.keeps = true, true
				a, b := s.newRival(0, 0), s.newRival(1, skew)
				defer a.Close()
				defer b.Close()
				g := s.create(a.client, "f", "")
				b.put(g, 0, "first")
				time.Sleep(15 * time.Second)
				for _, name := range []string{"x", "y", "new"} {
					s.create(a.client, name, "for a grant of space")
					time.Sleep(200 * time.Millisecond)
					s.path(a.client, "f")
					s.path(a.client, name)
				}
				is, command := isRequest[fop.UnlinkReq], "rm f"
				if renames {
					is, command = isRequest[fop.RenameReq], "mv new f"
				}
				a.cutAt(is, 0, func() { s.do(a.client, command) }, func() {
					if again {
						b.put(g, 0, "again")
					}
				})
				r, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
				if stays := err == nil && r.Iatt.GFID == g; stays != again {
					s.t.Errorf("the file stays: %v (%v)", stays, err)
				}
			})
		})
	}
}

// Another client writes after the replay has found the file unchanged, and before it has the lease.
func TestWriteOvertakesReplay(t *testing.T) {
	for _, sharded := range []bool{false, true} {
		script(t, kind("arbiter"), func(s *sim) {
			s.buffered, s.keeps, s.sharded = true, true, sharded
			a, b := s.newRival(0, 0), s.newRival(1, 0)
			defer a.Close()
			defer b.Close()
			time.Sleep(15 * time.Second)
			g := s.create(a.client, "f", "old")
			a.put(g, 0, "old")
			time.Sleep(300 * time.Millisecond)
			a.cutAt(isRequest[fop.WritevReq], 0, func() { a.put(g, 0, "ours") }, func() {
				a.links[0].misbehave(func(_ fop.Fop, q any) (none faults.Action) {
					if open, is := q.(*fop.OpenReq); is && open.Acknowledged && open.GFID == g {
						b.put(g, 0, "else")
					}
					return none
				})
			})
			if got, err := s.read(b.client, g); got != "else" {
				s.t.Errorf("sharded %v: the file has %q: %v", sharded, got, err)
			}
		})
	}
}

// overtaken is a graph that calls before for each unlink and rename of the replay.
type overtaken struct {
	xlator.Xlator
	before func()
}

func (x overtaken) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if q.Acknowledged {
		x.before()
	}
	return x.Xlator.Unlink(ctx, q)
}

func (x overtaken) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if q.Acknowledged {
		x.before()
	}
	return x.Xlator.Rename(ctx, q)
}

// Another client writes to a file, or gives its own that name, after the replay has decided to delete or replace it.
// With two sets, the names a and c belong on the first, and d and f on the second.
func TestChangeOvertakesReplayedDeletion(t *testing.T) {
	for _, volume := range []string{"arbiter", "distributed replica 3", "rebalanced disperse 2+1"} {
		for _, c := range [][2]string{{"rm f", "write f else"}, {"mv a f", "write f else"},
			{"mv d f", "write f else"}, {"mv a f", "mv theirs f"}, {"mv d f", "mv theirs f"},
			{"mv a free", "mv theirs free"}} {
			for _, createdAs := range []string{"f", "c"} {
				t.Run(fmt.Sprint(volume, c, createdAs), func(t *testing.T) {
					script(t, kind(volume), func(s *sim) { overtakeDeletion(s, createdAs, c[0], c[1]) })
				})
			}
		}
	}
}

func overtakeDeletion(s *sim, createdAs, ours, theirs string) {
	s.buffered, s.keeps = true, true
	a, b := &rival{client: s.connect(0), t: s.t}, s.newRival(1, 0)
	a.Xlator = recovery.NewTranslator(overtaken{a.Xlator, sync.OnceFunc(func() { s.do(b.client, theirs) })},
		recovery.Options{OutageTimeout: time.Hour})
	defer a.Close()
	defer b.Close()
	s.create(b.client, "theirs", "else")
	if s.create(a.client, createdAs, "old"); createdAs != "f" {
		s.do(a.client, "mv "+createdAs+" f")
	}
	time.Sleep(15 * time.Second)
	for range 3 { // the client finds out that the sets are clean
		a.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID})
		listed(s.t, a.client, fop.RootGFID)
	}
	for _, name := range []string{"u", "v", "w", "x", "y", "z", "a", "d"} {
		s.create(a.client, name, "ours")
		time.Sleep(200 * time.Millisecond)
		s.path(a.client, "f")
		s.path(a.client, name)
	}
	a.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "free"})
	a.cutAt(func(q any) bool { return hasID(q) || isRequest[fop.MknodReq](q) }, 0,
		func() { s.do(a.client, ours) }, func() {})
	name := ours[strings.LastIndexByte(ours, ' ')+1:]
	if got, err := s.read(b.client, s.path(b.client, name)); got != "else" {
		s.t.Errorf("%s has %q: %v", name, got, err)
	}
}
