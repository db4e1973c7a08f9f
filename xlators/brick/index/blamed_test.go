package index

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func wantBlamed(t *testing.T, x *Index, want string) {
	t.Helper()
	r, err := x.Brick().Blamed(t.Context(), &fop.Req{})
	if err != nil || strings.Join(r.Blamed, ",") != want {
		t.Errorf("blamed: %+v, %v; want %q", r, err, want)
	}
}

// A brick tells which bricks its inodes blame, for as long as one of them does.
func TestBlamed(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	wantBlamed(t, x, "")
	f := mknod(t, x, "f")
	xattrop(t, x, f, fop.Xattr{Name: dirty, Value: one}, fop.Xattr{Name: blame, Value: zeros})
	wantBlamed(t, x, "")
	xattrop(t, x, f, fop.Xattr{Name: blame, Value: one}, fop.Xattr{Name: other, Value: one})
	wantBlamed(t, x, blame+","+other)
	g := mknod(t, x, "g", fop.Xattr{Name: other, Value: one})
	xattrop(t, x, f, fop.Xattr{Name: other, Value: minus})
	wantBlamed(t, x, blame+","+other)
	xattrop(t, x, g, fop.Xattr{Name: other, Value: minus})
	wantBlamed(t, x, blame)
	xattrop(t, x, f, fop.Xattr{Name: blame, Value: one})
	xattrop(t, x, f, fop.Xattr{Name: blame, Value: minus})
	wantBlamed(t, x, blame)
	// An inode that was listed before the process began may blame any brick.
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	again := over(t, dir)
	wantBlamed(t, again, fop.AllBlamed)
	xattrop(t, again, f, fop.Xattr{Name: blame, Value: minus})
	wantBlamed(t, again, "")
}

// While changes of an inode overlap, no answer tells which counters are left.
func TestBlamedByOverlappingChanges(t *testing.T) {
	x := over(t, t.TempDir())
	s, g := x.sets[Pending], fop.NewGFID()
	for range 2 {
		if err := s.begin(g, []fop.Xattr{{Name: blame, Value: one}}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		s.end(g, outcome{values: []fop.Xattr{{Name: blame, Value: zeros}}})
	}
	wantBlamed(t, x, blame)
}

// Too many keys cannot be told apart: all bricks count as blamed.
func TestBlamedByManyKeys(t *testing.T) {
	x := over(t, t.TempDir())
	s := x.sets[Pending]
	for i := range maxKeys + 1 {
		if err := s.begin(fop.NewGFID(), []fop.Xattr{{Name: blame + string(rune('a'+i)), Value: one}}); err != nil {
			t.Fatal(err)
		}
	}
	wantBlamed(t, x, fop.AllBlamed)
}

// After more inodes than are remembered were healed, a brick has a complete list again.
func TestBlamedAfterVeryMany(t *testing.T) {
	x := over(t, t.TempDir())
	s := x.sets[Pending]
	left := mknod(t, x, "left")
	g := fop.GFID{0: 1}
	for i := range uint32(maxKnown) {
		binary.BigEndian.PutUint32(g[12:], i)
		s.remember(g, 1)
	}
	xattrop(t, x, left, fop.Xattr{Name: blame, Value: one})
	wantBlamed(t, x, fop.AllBlamed)
	for healed := range s.known {
		if healed != g {
			s.setBlame(healed, 0)
			delete(s.known, healed)
		}
	}
	if err := s.purge(g); err != nil {
		t.Fatal(err)
	}
	if n := s.count(); n != 1 {
		t.Errorf("%d inodes are pending, want 1", n)
	}
	xattrop(t, x, left, fop.Xattr{Name: blame, Value: minus})
	wantBlamed(t, x, "")
}
