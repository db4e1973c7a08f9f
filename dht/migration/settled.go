package migration

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Settle is for a volume that can never change, such as a snapshot. A migration that was under way cannot be concluded
// there, so it wraps the subvolumes to show each one as if it had been: one copy is the file, the other a linkto file.
//
// The source is the file until it has given up its data, or the target has dropped its arrival record. Until then no
// application has changed the target, and from then on the target is complete.
func Settle(v *subvols.Volume) {
	raw := slices.Clone(v.Subs)
	for i := range raw {
		v.Subs[i] = &settled{raw[i], v, raw}
	}
}

type settled struct {
	xlator.Subvolume
	vol *subvols.Volume
	raw []xlator.Subvolume
}

func isRecord(x fop.Xattr) bool {
	return x.Name == layout.LinktoXattr || x.Name == layout.MigratingXattr || x.Name == layout.ArrivedXattr
}

func withRecords(want []string) []string {
	return append(slices.Clip(want), layout.LinktoXattr, layout.MigratingXattr, layout.ArrivedXattr)
}

func hasArrived(xs []fop.Xattr) bool {
	_, arrived := fop.XattrOf(xs, layout.ArrivedXattr)
	return arrived
}

func (s *settled) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	full := *q
	full.Want = withRecords(q.Want)
	r, err := s.Subvolume.Lookup(ctx, &full)
	if err != nil {
		return nil, err
	}
	isSource := locate.IsMigrating(&r.Iatt, r.Xattrs)
	if !isSource && !hasArrived(r.Xattrs) {
		return r, nil
	}
	holder, err := s.holder(ctx, &full, r, isSource)
	if in := intentOf(r); isSource && in.hasMode {
		r.Iatt.Mode = in.mode
	}
	if r.Xattrs = slices.DeleteFunc(r.Xattrs, isRecord); holder >= 0 {
		r.Iatt.Type, r.Iatt.Mode, r.Iatt.Size = fop.TypeReg, syscall.S_ISVTX, 0
		r.Xattrs = append(r.Xattrs, s.vol.LinktoXattr(holder))
	}
	return r, err
}

// holder returns the subvolume whose copy is the file, or -1 if ours is. r is our answer to q.
func (s *settled) holder(ctx context.Context, q *fop.LookupReq, r *fop.LookupReply, isSource bool) (int, error) {
	to, isLinkto := s.vol.Linkto(r)
	if isLinkto && !isSource {
		return max(to, 0), nil // not committed; if the linkto file is wrong, the lookup goes on to search
	}
	var unasked error
	for i, sub := range s.raw { // the name in a record is outdated after a change of the replica count
		if sub == s.Subvolume {
			continue
		}
		other, err := sub.Lookup(ctx, q)
		if err != nil || other.Iatt.GFID != r.Iatt.GFID {
			unasked = cmp.Or(unasked, subvols.UnlessGone(err))
			continue
		}
		_, empty := s.vol.Linkto(other)
		leaving := locate.IsMigrating(&other.Iatt, other.Xattrs)
		if !empty && (isSource && (isLinkto || !leaving && !hasArrived(other.Xattrs)) || !isSource && leaving) {
			return i, nil
		}
	}
	return -1, unasked
}

// correct removes the mode bits of a frozen source from attributes.
func (s *settled) correct(ctx context.Context, h fop.Req, a *fop.Iatt) error {
	if a.Type != fop.TypeReg || a.Mode&frozenBits != frozenBits {
		return nil
	}
	r, err := s.Lookup(ctx, &fop.LookupReq{Req: h, GFID: a.GFID})
	if err == nil {
		a.Mode = r.Iatt.Mode
	}
	return err
}

func (s *settled) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := s.Subvolume.Stat(ctx, q)
	if err != nil {
		return nil, err
	}
	return r, s.correct(ctx, q.Req, &r.Iatt)
}

func (s *settled) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := s.Subvolume.Open(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := s.correct(ctx, q.Req, &r.Iatt); err != nil {
		r.File.Close()
		return nil, err
	}
	r.File = settledFile{r.File, r.Iatt.Mode}
	return r, nil
}

type settledFile struct {
	xlator.File
	mode uint32
}

func (f settledFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	r, err := f.File.Readv(ctx, q)
	if err == nil {
		r.Iatt.Mode = f.mode
	}
	return r, err
}

func (s *settled) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := s.Subvolume.Opendir(ctx, q)
	if err == nil {
		r.Dir = settledDir{r.Dir, s, q.GFID}
	}
	return r, err
}

type settledDir struct {
	xlator.Dir
	s    *settled
	gfid fop.GFID
}

func (d settledDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	list, err := d.Dir.Readdirp(ctx, q)
	if err != nil {
		return nil, err
	}
	for i := range list.Entries {
		if e := &list.Entries[i]; locate.IsMigrating(&e.Iatt, e.Xattrs) || hasArrived(e.Xattrs) {
			r, err := d.s.Lookup(ctx, &fop.LookupReq{Req: q.Req, Parent: d.gfid, Name: e.Name, Want: q.Want})
			if err != nil {
				return nil, err
			}
			e.Iatt, e.Xattrs = r.Iatt, r.Xattrs
		}
	}
	return list, nil
}
