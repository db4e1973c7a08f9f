package layout

import (
	"bytes"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// FuzzRecords checks that any bytes decode, either to nothing or to a value that encodes to the same bytes.
func FuzzRecords(f *testing.F) {
	at := fop.Link{Parent: fop.RootGFID, Name: "a"}
	f.Add(Rename{}.Next(at).Xattr().Value)
	f.Add(Version(VersionXattr, 3).Value)
	f.Add([]byte("torn"))
	f.Fuzz(func(t *testing.T, b []byte) {
		xs := []fop.Xattr{{Name: Xattr, Value: b}, {Name: VersionXattr, Value: b}, {Name: RenameXattr, Value: b}}
		r := ReadRename(xs)
		if r != (Rename{}) && !bytes.Equal(r.Xattr().Value, b) || r.Next(at).LeadsTo(fop.Link{Name: "a"}) {
			t.Errorf("%x is read as the rename %v", b, r)
		}
		e, err := Read(xs)
		if e.Version != 0 && !bytes.Equal(Version(VersionXattr, e.Version).Value, b) || err != nil && e.InUse() {
			t.Errorf("%x is read as the entry %v, %v", b, e, err)
		}
		if l := (Layout{e}); l.After(l)[0].Admits(e.Expect(e.Start)) {
			t.Errorf("the next version of %v admits requests for the old one", e)
		}
	})
}
