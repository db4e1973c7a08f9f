package mount

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// namesInRoot lists the root in pieces of one name.
func namesInRoot(t *testing.T, x xlator.Xlator) (names []string) {
	t.Helper()
	r, err := x.Opendir(t.Context(), &fop.OpendirReq{Req: asRoot, GFID: fop.RootGFID})
	must(t, err)
	defer r.Dir.Close()
	must(t, xlator.ListAll(t.Context(), r.Dir, fop.ReaddirpReq{Req: asRoot, Size: 1}, func(es []fop.Dirent) error {
		for _, e := range es {
			names = append(names, e.Name)
		}
		return nil
	}))
	slices.Sort(names)
	return names
}

// put makes a file in the root, and closes it.
func put(t *testing.T, x xlator.Xlator, name string, g fop.GFID) {
	t.Helper()
	r, err := x.Create(t.Context(), &fop.CreateReq{Req: asRoot, Parent: fop.RootGFID, Name: name, GFID: g, Mode: 0o644})
	must(t, err)
	r.File.Close()
}

// checkHidden checks that the brick has the removedName of g, and that programs on s do not.
func checkHidden(t *testing.T, s *graphSwitch, brick xlator.Xlator, g fop.GFID) {
	t.Helper()
	ctx, name := t.Context(), removedName(g)
	if slices.Contains(namesInRoot(t, s), name) {
		t.Error("the name is listed")
	}
	if _, err := s.Lookup(ctx, &fop.LookupReq{Req: asRoot, Parent: fop.RootGFID, Name: name}); err != syscall.ENOENT {
		t.Errorf("lookup: %v", err)
	}
	if _, err := s.Unlink(ctx, &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: name}); err != syscall.ENOENT {
		t.Errorf("unlink: %v", err)
	}
	synctest.Wait()
	if !slices.Contains(namesInRoot(t, brick), name) {
		t.Error("the brick lacks the name")
	}
}

// TestRemovedNameIsHidden: the file may have lain in a directory that other users cannot enter.
func TestRemovedNameIsHidden(t *testing.T) {
	t.Run("copied", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			a, b := sharers(t)
			b.file.Close()
			a.next.truncate = func() error { time.Sleep(time.Hour); return nil }
			a.install(a.next)
			b.install(b.next)
			time.Sleep(time.Minute)
			checkHidden(t, a.graphSwitch, a.next.Child, a.gfid)
			checkHidden(t, b.graphSwitch, a.next.Child, a.gfid)
			time.Sleep(2 * time.Hour)
			a.has("content")
		})
	})
	t.Run("healed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := grownToTwo(t)
			s.two.heal = func() error { time.Sleep(time.Hour); return nil }
			s.install(s.replicate(3))
			time.Sleep(time.Minute)
			other := newGraphSwitch(connect(s.bricks[0], 2), quiet())
			defer other.Close()
			checkHidden(t, other, s.bricks[0], s.gfid)
			time.Sleep(2 * time.Hour)
			s.checkUsable()
		})
	})
}

// TestListingGoesOnAfterRemovedName: a piece without names would be the end of the listing.
func TestListingGoesOnAfterRemovedName(t *testing.T) {
	brick := newBrick(t)
	s := newGraphSwitch(on(brick), quiet())
	defer s.Close()
	want := []string{"a", "b", "c"}
	for _, name := range want {
		for _, g := range []fop.GFID{fop.NewGFID(), fop.NewGFID()} {
			put(t, brick, removedName(g), g)
		}
		put(t, brick, name, fop.NewGFID())
	}
	if got := namesInRoot(t, s); !slices.Equal(got, want) {
		t.Errorf("the root has %v, want %v", got, want)
	}
}

// TestRemovedNameIsReserved: a program's file of that name would keep the removed one from being copied.
func TestRemovedNameIsReserved(t *testing.T) {
	ctx, root, g := t.Context(), fop.RootGFID, fop.NewGFID()
	s := newGraphSwitch(newBrick(t), quiet())
	defer s.Close()
	put(t, s, "f", g)
	for what, do := range map[string]func(name string) error{
		"create": func(n string) error {
			return errorOf(ctx, s.Create, &fop.CreateReq{Req: asRoot, Parent: root, Name: n, GFID: fop.NewGFID()})
		},
		"mkdir": func(n string) error {
			return errorOf(ctx, s.Mkdir, &fop.MkdirReq{Req: asRoot, Parent: root, Name: n, GFID: fop.NewGFID()})
		},
		"mknod": func(n string) error {
			return errorOf(ctx, s.Mknod, &fop.MknodReq{Req: asRoot, Parent: root, Name: n, GFID: fop.NewGFID(),
				Type: fop.TypeReg})
		},
		"symlink": func(n string) error {
			return errorOf(ctx, s.Symlink, &fop.SymlinkReq{Req: asRoot, Parent: root, Name: n, GFID: fop.NewGFID(),
				Target: "f"})
		},
		"link": func(n string) error {
			return errorOf(ctx, s.Link, &fop.LinkReq{Req: asRoot, Parent: root, Name: n, GFID: g})
		},
		"rename to": func(n string) error {
			return errorOf(ctx, s.Rename, &fop.RenameReq{Req: asRoot, OldParent: root, OldName: "f", NewParent: root,
				NewName: n})
		},
		"rename from": func(n string) error {
			return errorOf(ctx, s.Rename, &fop.RenameReq{Req: asRoot, OldParent: root, OldName: n, NewParent: root,
				NewName: "g"})
		},
	} {
		if err := do(removedName(fop.NewGFID())); err != syscall.EPERM {
			t.Errorf("%s: %v, want EPERM", what, err)
		}
	}
}

func errorOf[Q, R any](ctx context.Context, do func(context.Context, Q) (R, error), q Q) error {
	_, err := do(ctx, q)
	return err
}

// TestLikeNamesAreOrdinary: a backup may have brought such a name back, with another GFID.
func TestLikeNamesAreOrdinary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, brick, restored := t.Context(), newBrick(t), removedName(fop.NewGFID())
		s := newGraphSwitch(on(brick), quiet())
		defer s.Close()
		put(t, brick, restored, fop.NewGFID())
		put(t, s, ".gofs-removed-notes", fop.NewGFID())
		dir, g := fop.NewGFID(), fop.NewGFID()
		must(t, errorOf(ctx, s.Mkdir, &fop.MkdirReq{Req: asRoot, Parent: fop.RootGFID, Name: "d", GFID: dir}))
		must(t, errorOf(ctx, s.Mkdir, &fop.MkdirReq{Req: asRoot, Parent: dir, Name: removedName(g), GFID: g}))
		time.Sleep(48 * time.Hour)
		if names := namesInRoot(t, s); len(names) != 3 {
			t.Errorf("the root has %v", names)
		}
		must(t, errorOf(ctx, s.Lookup, &fop.LookupReq{Req: asRoot, Parent: dir, Name: removedName(g)}))
		must(t, errorOf(ctx, s.Unlink, &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: restored}))
	})
}
