package mount

import (
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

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

func TestLeftoverIsHiddenAndRemoved(t *testing.T) {
	b, g := newBrick(t), fop.NewGFID()
	s := newGraphSwitch(b, quiet())
	defer s.Close()
	leftover, lookalike := ".gofs-removed-"+g.String(), ".gofs-removed-"+fop.NewGFID().String()
	put(t, b, leftover, g)
	put(t, b, lookalike, fop.NewGFID())
	if _, err := s.Lookup(t.Context(), &fop.LookupReq{Req: asRoot, Parent: fop.RootGFID,
		Name: leftover}); !fop.IsGone(err) {
		t.Errorf("lookup of the leftover: %v", err)
	}
	for _, x := range []xlator.Xlator{s, b} {
		if got := namesInRoot(t, x); !slices.Equal(got, []string{lookalike}) {
			t.Errorf("%T lists %v, want only %s", x, got, lookalike)
		}
	}
}
