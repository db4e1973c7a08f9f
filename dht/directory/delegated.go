package directory

import (
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// noteDelegatedCopies tells in a directory's merged attributes which copies have granted a read delegation, if not all
// have. The names that those answer for can be cached although another set is offline.
func noteDelegatedCopies(a *fop.Iatt, got subvols.Lookups) {
	if a.Flags&fop.IattReadDelegated != 0 {
		return
	}
	if sets, some := fop.SetsWhere(len(got), func(i int) bool {
		r := got[i].Reply
		return got[i].Err == nil && r.Iatt.GFID == a.GFID && r.Iatt.Flags&fop.IattReadDelegated != 0
	}); some {
		a.Flags, a.Sets = a.Flags|fop.IattNamesDelegated, sets
	}
}
