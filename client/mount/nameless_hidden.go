package mount

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// A removed file may have lain in a directory that kept other users out. Its name in the root would let them read it.
// So no mount shows that name. A program's file of that name would keep the removed one from being copied or healed. So
// programs cannot make such a name either.

const removedPrefix = ".gofs-removed-"

// removedName is what a file is called in the root while it is copied or healed.
func removedName(g fop.GFID) string { return removedPrefix + g.String() }

// isReserved reports whether a name in dir is the removedName of any GFID.
func isReserved(dir fop.GFID, name string) bool {
	if dir != fop.RootGFID || !strings.HasPrefix(name, removedPrefix) {
		return false
	}
	g, err := fop.ParseGFID(name[len(removedPrefix):])
	return err == nil && name == removedName(g)
}

// isHidden reports whether a name in dir is the removedName of its own inode g. Another file with such a name could
// never be deleted if it were hidden. Example: one that was restored from a backup.
func isHidden(dir fop.GFID, name string, g fop.GFID) bool {
	return isReserved(dir, name) && name == removedName(g)
}

// Readdirp lists the directory without hidden names. A reply without entries would end the listing. So after a piece
// that has only hidden ones the next is read.
func (d *openDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	hidden := func(e fop.Dirent) bool { return isHidden(d.gfid, e.Name, e.Iatt.GFID) }
	for {
		r, err := d.list(ctx, q)
		if err != nil || d.gfid != fop.RootGFID || !slices.ContainsFunc(r.Entries, hidden) {
			return r, err
		}
		d.s.sweepSoon()
		shown := *r
		shown.Entries = slices.DeleteFunc(slices.Clone(r.Entries), hidden)
		if len(shown.Entries) > 0 || shown.EOF {
			return &shown, nil
		}
		next := *q
		next.Off = r.Entries[len(r.Entries)-1].Off
		q = &next
	}
}
