package xlator

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// ListAll calls f with all entries of an open directory from q.Off on, in pieces of q.Size.
func ListAll(ctx context.Context, d Dir, q fop.ReaddirpReq, f func([]fop.Dirent) error) error {
	for {
		r, err := d.Readdirp(ctx, &q)
		if err != nil {
			return err
		}
		if err := f(r.Entries); err != nil {
			return err
		}
		if r.EOF || len(r.Entries) == 0 {
			return nil
		}
		q.Off = r.Entries[len(r.Entries)-1].Off
	}
}

// FindAll asks several subvolumes which GFIDs begin with q.Head, and returns all that they have. It fails only if none
// answers.
func FindAll[X Xlator](ctx context.Context, subvols []X, q *fop.FindReq) (*fop.FindReply, error) {
	all, answered := &fop.FindReply{}, false
	var last error
	for _, a := range Wind(ctx, subvols, X.Find, q) {
		if a.Err != nil {
			last = a.Err
			continue
		}
		answered = true
		for _, g := range a.Reply.GFIDs {
			if !slices.Contains(all.GFIDs, g) {
				all.GFIDs = append(all.GFIDs, g)
			}
		}
	}
	if !answered {
		return nil, last
	}
	return all, nil
}

// AskLinks returns the names of an inode that x knows: none, and no error, if x does not have it.
func AskLinks(ctx context.Context, x Xlator, caller *fop.Caller, g fop.GFID) ([]fop.Link, error) {
	r, err := x.Links(ctx, &fop.LinksReq{Req: fop.Req{Caller: caller}, GFID: g})
	switch {
	case err == nil:
		return r.Links, nil
	case fop.IsGone(err):
		return nil, nil
	}
	return nil, err
}

// LinksOn is AskLinks that takes an error for no names. A file could be lost if its removal relied on that.
func LinksOn(ctx context.Context, x Xlator, caller *fop.Caller, g fop.GFID) []fop.Link {
	links, _ := AskLinks(ctx, x, caller, g)
	return links
}
