package snapshot

import (
	"cmp"
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// expectRefusals checks which of the brick's snapshots, oldest first, keep clients from opening g.
func expectRefusals(t *testing.T, s *Store, g fop.GFID, want ...bool) {
	t.Helper()
	for i, id := range s.IDs() {
		_, err := NewView(s, id, func() bool { return true }).Open(t.Context(), &fop.OpenReq{Req: user(), GFID: g})
		if (err != nil) != want[i] || err != nil && err != syscall.EIO {
			t.Errorf("opening the file in snapshot %d: %v", id, err)
		}
	}
}

// sharedWithSnapshots returns a file that has the same data in snapshots 2 and 3, and older data in snapshot 1.
func sharedWithSnapshots(t *testing.T) (*Store, fop.GFID) {
	tier.Root(t)
	s := open(t, t.TempDir())
	g, f := newFile(s, "f", 10)
	check(cmp.Or(s.Take(1), write(f, 0, "new"), f.Close(), s.Take(2), s.Take(3)))
	return s, g
}

func TestDisputedFragmentIsNotServed(t *testing.T) {
	s, g := sharedWithSnapshots(t)
	mark := fop.Xattr{Name: fop.DirtyXattr, Value: changes.Counters{changes.Data: fop.Disputed}.Bytes()}
	must(s.Xattrop(t.Context(), &fop.XattropReq{Req: own(), GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{mark}}))
	check(s.Take(4))
	expectRefusals(t, s, g, false, true, true, true)
	unlink(s, "f")
	check(cmp.Or(s.Delete(3), s.Sweep(t.Context())))
	expectRefusals(t, reopen(t, s), g, false, true, true)
}

func TestOutvotedCopyIsNotServed(t *testing.T) {
	s, g := sharedWithSnapshots(t)
	must(s.Brick().Rot(t.Context(), &fop.RotReq{Req: own(), GFID: g, Step: fop.RotKeep, Span: fop.Span{End: 10}}))
	check(s.Take(4))
	expectRefusals(t, s, g, false, true, true, false)
}
