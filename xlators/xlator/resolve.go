package xlator

import (
	"context"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Resolve looks a path up from the volume's root, as q's caller. It follows no symlink, so a name below one gives
// ENOTDIR, and ".." gives ENOENT. Of the root itself, the result has only the GFID and the type.
func Resolve(ctx context.Context, x Xlator, q fop.Req, path string) (fop.Iatt, error) {
	a := fop.Iatt{GFID: fop.RootGFID, Type: fop.TypeDir}
	for name := range strings.SplitSeq(path, "/") {
		switch {
		case name == "" || name == ".":
			continue
		case name == "..":
			return a, syscall.ENOENT
		case !a.IsDir():
			return a, syscall.ENOTDIR
		}
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: q, Parent: a.GFID, Name: name})
		if err != nil {
			return a, err
		}
		a = r.Iatt
	}
	return a, nil
}
