package mount

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// gofs 0.2 gave an unlinked open file a temporary name in the root while it copied the file to other bricks, and a
// mount that died left that name behind. The file may come from a private directory, so we never show the name. Nothing
// uses such names any more, so the first listing that meets one removes it.

// isLeftover reports whether name, in directory dir, is that temporary name of the inode g.
func isLeftover(dir fop.GFID, name string, g fop.GFID) bool {
	id, ok := strings.CutPrefix(name, ".gofs-removed-")
	return ok && dir == fop.RootGFID && id == g.String()
}

// Readdirp lists the directory without leftovers. An empty reply would end the listing, so it reads on after a page
// that contains nothing else.
func (d *openDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	for next := *q; ; {
		r, err := d.list(ctx, &next)
		for i := 0; err == nil && i < len(r.Entries); i++ {
			if a := &r.Entries[i].Iatt; a.IsFirstShard() { // leave it to a lookup, and so to checkAssembled
				r.Entries = slices.Clone(r.Entries)
				r.Entries[i].Iatt = fop.Iatt{GFID: a.GFID, Type: a.Type}
			}
		}
		if err != nil || d.gfid != fop.RootGFID || len(r.Entries) == 0 {
			return r, err
		}
		shown := *r
		shown.Entries = nil
		for _, e := range r.Entries {
			if next.Off = e.Off; !isLeftover(d.gfid, e.Name, e.Iatt.GFID) {
				shown.Entries = append(shown.Entries, e)
				continue
			}
			// If this mount may not remove it, another one will.
			d.s.Unlink(ctx, &fop.UnlinkReq{Req: fop.Req{Caller: &reopener}, Parent: d.gfid, Name: e.Name,
				GFID: e.Iatt.GFID})
		}
		if len(shown.Entries) > 0 || shown.EOF {
			return &shown, nil
		}
	}
}
