package sim

import (
	"cmp"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// hasID reports whether q is the commit point of a program's namespace operation.
func hasID(q any) bool {
	switch q.(type) {
	case *fop.LinkReq, *fop.UnlinkReq, *fop.RmdirReq, *fop.RenameReq:
		return q.(interface{ Header() *fop.Req }).Header().ID != nil
	}
	return false
}

// A contest is an operation that succeeds only once, and what makes it possible again.
type contest struct {
	name     string
	do, undo func(*app) error
}

func contests() []contest {
	rename := func(from, to string) func(*app) error { return func(a *app) error { return a.rename(from, to) } }
	unlink := func(p string) func(*app) error { return func(a *app) error { return a.unlink(p) } }
	return []contest{
		{"rename", rename("/q/f", "/q/c"), rename("/q/c", "/q/f")},
		{"unlink", unlink("/q/f"), func(a *app) error { return a.put("/q/f", "") }},
		{"rename of a directory", rename("/q/d", "/e"), rename("/e", "/q/d")},
		{"rmdir", func(a *app) error {
			dir, _ := a.resolve("/q", false)
			_, err := a.c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: "d"})
			return err
		}, func(a *app) error { _, err := a.resolve("/q/d", true); return err }},
		{"link", func(a *app) error {
			g, _ := a.resolve("/q/f", false)
			_, err := a.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "l"})
			return err
		}, unlink("/l")},
	}
}

// A client is cut off when its operation has reached some bricks, and another client attempts the same. Exactly one of
// them succeeds. If that is the first, it does nothing more although the other has undone its work.
func TestContestHasOneWinner(t *testing.T) {
	for _, volume := range []string{"rebalanced", "rebalanced arbiter", "rebalanced disperse 2+1", "replica 3"} {
		for _, reached := range byTier([]quorum.Set{0, 1}, []quorum.Set{0, 1, 7}, []quorum.Set{0, 1, 2, 4, 5, 6, 7}) {
			for k, c := range contests() {
				name := fmt.Sprintf("%s, %s, bricks %03b", volume, c.name, reached)
				t.Run(name, func(t *testing.T) { script(t, kind(volume), func(s *sim) { c.run(s, reached) }) })
				if volume != "replica 3" || k >= 2 {
					continue
				}
				t.Run(name+", buffered", func(t *testing.T) {
					script(t, kind(volume), func(s *sim) { s.buffered, s.keeps = true, true; c.run(s, reached) })
				})
			}
		}
	}
}

func (c contest) run(s *sim, reached quorum.Set) {
	r := s.newRival(0, 0)
	a, b := &app{c: r.client}, &app{c: s.newRival(1, 0).client}
	defer a.c.Close()
	defer b.c.Close()
	time.Sleep(15 * time.Second) // for delegations
	r.ok(a.resolve("/q/d", true))
	for _, p := range []string{"/q/1", "/q/2", "/q/3", "/q/f"} {
		r.ok(nil, a.put(p, ""))
		time.Sleep(200 * time.Millisecond)
	}
	var first, second error
	r.cutAt(hasID, reached, func() { first = c.do(a) }, func() {
		if second = c.do(b); second != nil {
			r.ok(nil, c.undo(b))
		}
		r.ok(nil, b.syncDir("/q"))
	})
	first = cmp.Or(first, a.syncDir("/q"))
	lost := either(s.buffered, syscall.EIO, either(c.name == "link", syscall.EEXIST, syscall.ENOENT))
	if fop.Errno(first) != either(second == nil, lost, 0) {
		s.t.Errorf("the first client gets %v, and the second %v", first, second)
	} else if second != nil {
		r.ok(nil, c.do(b))
	}
}

// A client is cut off when the bricks have carried out its creation, and another client renames or removes what it
// finds, as the consumer of a spool directory does. The name does not come back.
func TestCreationTakesEffectOnce(t *testing.T) {
	for _, volume := range []string{"replica 3", "rebalanced", "rebalanced arbiter", "rebalanced disperse 2+1"} {
		for _, what := range []string{"file", "directory", "symlink", "buffered file", "buffered directory"} {
			if volume == "rebalanced" && strings.HasPrefix(what, "buffered") {
				continue // a single brick grants no write delegations
			}
			for _, removes := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %s, removed %v", volume, what, removes), func(t *testing.T) {
					script(t, kind(volume), func(s *sim) { createAndLose(s, what, removes) })
				})
			}
		}
	}
}

func createAndLose(s *sim, what string, removes bool) {
	what, s.buffered = strings.CutPrefix(what, "buffered ")
	s.keeps = s.buffered
	r := s.newRival(0, 0)
	a, b := &app{c: r.client}, &app{c: s.newRival(1, 0).client}
	defer a.c.Close()
	defer b.c.Close()
	time.Sleep(15 * time.Second) // for delegations
	dir, err := a.resolve("/q", true)
	r.ok(nil, err)
	create := func(name string) (err error) {
		switch what {
		case "file":
			err = a.put("/q/"+name, "text")
		case "directory":
			_, err = a.resolve("/q/"+name, true)
		default:
			_, err = a.c.Symlink(ctx,
				&fop.SymlinkReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID(), Target: "text"})
		}
		return err
	}
	for i := range 8 {
		r.ok(nil, create(fmt.Sprint(i)))
		time.Sleep(200 * time.Millisecond)
	}
	var first error
	r.cutAt(isCreation, 7, func() { first = create("m") }, func() {
		switch {
		case !removes:
			r.ok(nil, b.rename("/q/m", "/q/taken"))
		case what == "directory":
			r.ok(b.c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: "m"}))
		default:
			r.ok(nil, b.unlink("/q/m"))
		}
	})
	if want := either(removes && !s.buffered, syscall.EIO, 0); fop.Errno(first) != want {
		s.t.Errorf("the creation returns %v, want %v", first, want)
	}
	if _, err := b.resolve("/q/m", false); fop.Errno(err) != syscall.ENOENT {
		s.t.Errorf("the name has come back: %v", err)
	}
	var left []string
	d, err := b.c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	r.ok(nil, err)
	defer d.Dir.Close()
	r.ok(nil, xlator.ListAll(ctx, d.Dir, fop.ReaddirpReq{Req: req(), Size: 4096}, func(all []fop.Dirent) error {
		for _, e := range all {
			if e.Name == "taken" || fop.IsConflictName(e.Name) {
				left = append(left, e.Name)
			}
		}
		return nil
	}))
	// What was acknowledged is under the new name, or else in a conflict file.
	if want := either(!removes || s.buffered && what == "file", 1, 0); len(left) != want {
		s.t.Fatalf("%q are left, want %d", left, want)
	} else if want == 1 && what == "file" {
		f, err := b.open("/q/"+left[0], 0)
		r.ok(nil, err)
		defer f.Close()
		buf := make([]byte, 100)
		if got, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf}); err != nil || string(buf[:got.N]) != "text" {
			s.t.Errorf("%s has %q, %v", left[0], buf, err)
		}
	}
}

func isCreation(q any) bool {
	switch q.(type) {
	case *fop.CreateReq, *fop.MknodReq, *fop.MkdirReq, *fop.SymlinkReq:
		return true
	}
	return false
}
