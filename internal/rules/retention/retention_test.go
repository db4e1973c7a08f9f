package retention

import (
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// xattrs parses "worm_file=1 start_time=5".
func xattrs(text string) (xs []fop.Xattr) {
	for field := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(field, "=")
		xs = append(xs, fop.Xattr{Name: "trusted." + name, Value: []byte(value + "\x00")})
	}
	return xs
}

func file(mtime, atime int64) *fop.Iatt {
	return &fop.Iatt{Type: fop.TypeReg, Ctime: fop.Time{Sec: 1000}, Mtime: fop.Time{Sec: mtime},
		Atime: fop.Time{Sec: atime}}
}

func TestPhases(t *testing.T) {
	p := Policy{Terms: Terms{Retention: 500, Commit: 50}, NewFiles: true}
	const ours = "worm_file=1 start_time=990 worm_terms=3/100/10"
	for _, c := range []struct {
		what, xattrs string
		mtime, atime int64
		now          Now
		phase        Phase
		until        int64
	}{
		{"older than the option", "", 1000, 0, Now{2000, 2000}, Free, 0},
		{"the last second of the commit period", ours, 1000, 0, Now{1010, 1010}, Writable, 1111},
		{"the first after it", ours, 1000, 0, Now{1011, 1011}, Retained, 1111},
		{"the last second of the retention", ours, 1000, 0, Now{1110, 1110}, Retained, 1111},
		{"the first after that", ours, 1000, 0, Now{1111, 1111}, Expired, 1111},
		{"an mtime in the past", ours, 5, 0, Now{1001, 1001}, Retained, 1101},
		{"an mtime in the future", ours, 9000, 0, Now{1001, 1001}, Retained, 1101},
		{"the clock has jumped ahead", ours, 1000, 0, Now{1005, 9000}, Retained, 1111},
		{"the clock was set back before the brick started", ours, 1000, 0, Now{900, 900}, Retained, 1111},
		{"sealed, and the atime lost in a crash", ours + "/3000", 1000, 0, Now{1001, 1001}, Retained, 3000},
		{"GlusterFS's, not sealed", "worm_file=1 start_time=990", 1000, 0, Now{1051, 1051}, Retained, 1551},
		{"GlusterFS's, sealed", "worm_file=1 reten_state=3/120/180", 1000, 2000, Now{1001, 1001}, Retained, 2000},
		{"GlusterFS's, found expired", "worm_file=1 reten_state=1/0/0", 1000, 2000, Now{1001, 1001}, Expired, 0},
		{"a legal hold", "worm_file=1 reten_state=7/120/180", 1000, 2000, Now{9000, 9000}, Retained, Forever},
		{"damaged", "worm_file=1 worm_terms=3/x", 1000, 0, Now{1000, 1000}, Retained, Forever},
	} {
		if s := p.Of(file(c.mtime, c.atime), xattrs(c.xattrs), false, c.now); s.Phase != c.phase || s.Until != c.until {
			t.Errorf("%s: %+v, want phase %d until %d", c.what, s, c.phase, c.until)
		}
	}
}

// Whatever its xattrs are, a sealed file never becomes writable, nor an expired one retained.
func FuzzPhasesOnlyAdvance(f *testing.F) {
	f.Add("worm_file=1 start_time=990 worm_terms=3/100/10", int64(1000), int64(0), uint32(20), uint32(5000))
	f.Add("worm_file=1 reten_state=11/99999999999999999/1", int64(-5), int64(1<<62), uint32(0), uint32(1))
	f.Fuzz(func(t *testing.T, text string, mtime, atime int64, first, later uint32) {
		p := Policy{Terms: Terms{Retention: 500, Commit: 50}}
		at := func(now int64) State { return p.Of(file(mtime, atime), xattrs(text), false, Now{now, now}) }
		from := at(0).Changed + int64(first)
		if a, b := at(from), at(from+int64(later)); b.Phase < a.Phase {
			t.Fatalf("%+v became %+v", a, b)
		}
	})
}
