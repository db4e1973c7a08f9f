package locks

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestAskLocked(t *testing.T) {
	l, g := newTable(t)
	says := func(want bool) {
		t.Helper()
		for domain, want := range map[string]bool{"": want, "d": want, "other": false} {
			r, err := l.Brick().Locked(t.Context(), &fop.LockedReq{Req: by(2), GFID: g, Domain: domain})
			if err != nil || r.Yes != want {
				t.Errorf("locked in domain %q: %v, %v; want %v", domain, r, err, want)
			}
		}
	}
	says(false)
	if err := <-inodelk(t, l, g, 1, fop.LockTry, 0, 0); err != nil {
		t.Fatal(err)
	}
	says(true)
	if err := <-inodelk(t, l, g, 1, fop.LockUnlock, 0, 0); err != nil {
		t.Fatal(err)
	}
	says(false)
}
