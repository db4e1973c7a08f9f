package index

import (
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// markNames adds n to the count of changes of names in a directory's dirty mark.
func markNames(t *testing.T, x *Index, dir fop.GFID, n int32) {
	t.Helper()
	delta := binary.BigEndian.AppendUint32(make([]byte, entryCounter), uint32(n))
	if _, err := x.Xattrop(t.Context(), &fop.XattropReq{GFID: dir, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: dirty, Value: delta}}}); err != nil {
		t.Fatal(err)
	}
}

// moved renames a file from the root to a new directory, in that role. marks is added to both dirty marks before.
func moved(t *testing.T, x *Index, marks int32, role fop.Role) move {
	t.Helper()
	m := move{fop.RootGFID, fop.NewGFID()}
	mknod(t, x, "f")
	if _, err := x.Mkdir(t.Context(), &fop.MkdirReq{Parent: m.from, Name: "d", GFID: m.to}); err != nil {
		t.Fatal(err)
	}
	markNames(t, x, m.from, marks)
	markNames(t, x, m.to, marks)
	if _, err := x.Rename(t.Context(), &fop.RenameReq{Req: fop.Req{Caller: &fop.Caller{Role: role}}, OldParent: m.from,
		OldName: "f", NewParent: m.to, NewName: "f"}); err != nil {
		t.Fatal(err)
	}
	return m
}

func wantMove(t *testing.T, x *Index, m move, want bool) {
	t.Helper()
	for into, m := range map[bool]move{false: m, true: {m.to, m.from}} {
		r, err := x.Brick().Partners(t.Context(), &fop.PartnersReq{GFID: m.from, Into: into})
		if err != nil || slices.Contains(r.Links, fop.Link{Parent: m.to}) != want {
			t.Errorf("into %t: %+v, %v; want the partner: %t", into, r, err, want)
		}
	}
}

func TestMoveOutlivesProcess(t *testing.T) {
	dir := t.TempDir()
	m := moved(t, over(t, dir), 1, fop.Program)
	next := restarted(t, dir)
	wantMove(t, next, m, true)
	wantMove(t, next, move{m.to, m.from}, false)
}

func TestMoveGoesWithLastDirtyMark(t *testing.T) {
	for k := range 2 {
		x := over(t, t.TempDir())
		m := moved(t, x, 2, fop.Program)
		for _, stays := range []bool{true, false} {
			markNames(t, x, []fop.GFID{m.from, m.to}[k], -1)
			wantMove(t, x, m, stays)
			if _, err := os.Stat(x.moves.dir.path + "/" + m.String()); (err == nil) != stays {
				t.Errorf("its link: %v; want one: %t", err, stays)
			}
		}
	}
}

func TestMoveGoesWithItsDirectory(t *testing.T) {
	x := over(t, t.TempDir())
	m := moved(t, x, 1, fop.Program)
	purge(t, x, m.to)
	wantMove(t, x, m, false)
}

// GlusterFS has served the brick meanwhile, and healed a directory.
func TestOutdatedMoveGoesAtStart(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	m := moved(t, x, 1, fop.Program)
	if err := x.sets[Dirty].purge(m.to); err != nil {
		t.Fatal(err)
	}
	wantMove(t, restarted(t, dir), m, false)
}

func TestNoMoveWithoutReplicationOrByHealer(t *testing.T) {
	plain, healed := over(t, t.TempDir()), over(t, t.TempDir())
	wantMove(t, plain, moved(t, plain, 0, fop.Program), false)
	wantMove(t, healed, moved(t, healed, 1, fop.Healer), false)
}

// One client's last mark has gone, and another client renames before the index hears of that.
func TestLaterMoveStays(t *testing.T) {
	x := over(t, t.TempDir())
	before := x.moves.renames.Load()
	m := moved(t, x, 1, fop.Program)
	x.moves.drop(m.from, before)
	wantMove(t, x, m, true)
}

func TestMoveThatTheDiskRefuses(t *testing.T) {
	x := over(t, t.TempDir())
	if err := os.WriteFile(x.moves.dir.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wantMove(t, x, moved(t, x, 1, fop.Program), true)
}

// A name that passes is the one by which its link is removed later.
func FuzzParseMove(f *testing.F) {
	f.Add(move{fop.RootGFID, fop.IndexDirty}.String())
	f.Add("gofs-renames-" + fop.RootGFID.String())
	f.Fuzz(func(t *testing.T, name string) {
		if m, ok := parseMove(name); ok && m.String() != name {
			t.Errorf("%q is taken for %v", name, m)
		}
	})
}
