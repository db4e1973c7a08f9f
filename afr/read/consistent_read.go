package read

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Bricks are asked in parallel, but answer at different moments. If A returns stale attributes and is then healed, and
// B answers afterwards without blaming A, A's stale answer looks good.
//
// So an answer counts only if all readable copies agree, since one of them was good throughout. Otherwise we ask the
// chosen brick again, which is good by then. Content can differ even when the attributes agree, so it is never
// prefetched with such an answer.

// Answer builds a lookup's reply from the readable copies. It returns ENOTCONN if the good one may be offline.
func (r *Reader) Answer(ctx context.Context, q *fop.LookupReq, s *Survey) (*fop.LookupReply, error) {
	reply, err := r.fromReadable(ctx, q, s)
	if err == nil && q.ByProgram() {
		reply.Iatt.Nlink = r.linkCount(ctx, s, reply.Iatt.Nlink)
	}
	if err == nil && s.Marks.ChangesLost() {
		reply.Content, reply.HasContent = nil, false
		// Neither the kernel nor tar reads a file that looks empty, or like one hole, so they would not get EIO.
		if a := &reply.Iatt; !a.IsPlaceholder() && r.Chosen.Of(a.GFID) == 0 {
			a.SeemNonEmpty()
		}
	}
	return reply, err
}

// fromReadable is Answer with the link count of the copy that is read.
func (r *Reader) fromReadable(ctx context.Context, q *fop.LookupReq, s *Survey) (*fop.LookupReply, error) {
	data, meta, err := r.readable(s)
	if err != nil {
		return nil, err
	}
	if s.Iatt.Type == fop.TypeReg {
		data &= r.group.Storing()
	}
	if both := data & meta; both != 0 {
		return r.readConsistent(ctx, q, s, both, func(i, k int) bool {
			return s.sameData(i, k) &&
				r.sameAttributes(q, s, i, k)
		})
	}
	// No copy is good for both: size and times of changes come from one, the rest from another.
	out, err := r.readConsistent(ctx, q, s, data, s.sameData)
	if err != nil {
		return nil, err
	}
	m, err := r.readConsistent(ctx, q, s, meta, func(i, k int) bool { return r.sameAttributes(q, s, i, k) })
	if err != nil {
		return nil, err
	}
	a := m.Iatt
	a.Size, a.Blocks, a.Blksize, a.Writer = out.Iatt.Size, out.Iatt.Blocks, out.Iatt.Blksize, out.Iatt.Writer
	a.Mtime, a.Ctime = a.Mtime.Later(out.Iatt.Mtime), a.Ctime.Later(out.Iatt.Ctime) // both may have been changed
	if a.IsDir() {
		a.Nlink = out.Iatt.Nlink // it follows the names
	}
	xattrs := slices.DeleteFunc(slices.Clone(m.Xattrs), func(x fop.Xattr) bool { return x.Name == fop.ReceiptsXattr })
	out.Iatt, out.Xattrs = a, append(xattrs, fop.ReceiptsOf(out.Xattrs)...)
	return out, nil
}

// readable returns the children whose copy may be read for data (or names) and for metadata. In a split-brain, that
// is the copy that the user chose, or any.
func (r *Reader) readable(s *Survey) (data, meta set, err error) {
	meta = s.Marks.Readable(changes.Metadata)
	data = meta
	switch s.Iatt.Type {
	case fop.TypeReg:
		data = s.Marks.Readable(changes.Data)
	case fop.TypeDir:
		data = s.Marks.Readable(changes.Entry)
	}
	if (data == 0 || meta == 0) && s.Marks.Replied != r.group.All() {
		return 0, 0, members.ErrDown // the good copy may be offline
	}
	chosen := s.Present & r.Chosen.Of(s.Iatt.GFID)
	if chosen == 0 {
		chosen = s.Present
	}
	if data == 0 {
		data = chosen
		// The kernel does not read a file that looks empty, so no program would get EIO.
		data = cmp.Or(s.notEmpty(data&r.group.Storing()), data)
	}
	if meta == 0 {
		meta = chosen
	}
	return data, meta, nil
}

// notEmpty returns the children in among whose copy has a size.
func (s *Survey) notEmpty(among set) (found set) {
	for i := range among.Each {
		if s.Replies[i].Iatt.Size > 0 {
			found |= quorum.Of(i)
		}
	}
	return found
}

// readConsistent returns the reply of the preferred child in good, asking it again unless they all agree. If it fails,
// the next one is tried.
//
// If all fail, a missing inode takes precedence over a disk error, so that the name is looked up again and the
// application does not get EIO.
func (r *Reader) readConsistent(ctx context.Context, q *fop.LookupReq, s *Survey, good set,
	same func(i, k int) bool) (*fop.LookupReply, error) {
	g := s.Iatt.GFID
	var gone error
	for {
		i := r.group.Prefer(g, good)
		agreed := good != quorum.Of(i) || s.Marks.Replied == good // a single reply is consistent by itself
		for k := range good.Each {
			agreed = agreed && same(i, k)
		}
		if agreed || s.Clean { // in a clean set nothing is being healed
			return withWanted(q, s.Replies[i]), nil
		}
		reply, err := r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: q.Req, GFID: g, Want: q.Want})
		switch {
		case err == nil:
			reply.Parent = s.Replies[i].Parent
			return reply, nil
		case !members.TryAnother(err):
			return nil, err
		case fop.IsGone(err):
			gone = err
		}
		if good &^= quorum.Of(i); good == 0 {
			return nil, cmp.Or(gone, err)
		}
	}
}

// withWanted is a copy of a, with only the xattrs that the translators above asked for.
func withWanted(q *fop.LookupReq, a *fop.LookupReply) *fop.LookupReply {
	out := *a
	out.Xattrs = nil
	for _, name := range q.Want {
		if v, ok := fop.XattrOf(a.Xattrs, name); ok {
			out.Xattrs = append(out.Xattrs, fop.Xattr{Name: name, Value: v})
		}
	}
	return &out
}

// sameData reports whether children i and k agree on mtime and file size.
func (s *Survey) sameData(i, k int) bool {
	a, b := &s.Replies[i].Iatt, &s.Replies[k].Iatt
	return (a.Size == b.Size || a.IsDir()) && a.Mtime == b.Mtime
}

// sameAttributes reports whether children i and k agree on the attributes. The arbiter gets no writes, so its ctime is
// ignored.
func (r *Reader) sameAttributes(q *fop.LookupReq, s *Survey, i, k int) bool {
	a, b := &s.Replies[i].Iatt, &s.Replies[k].Iatt
	sameRole := r.group.Storing().Has(i) == r.group.Storing().Has(k)
	if a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || (a.Flags^b.Flags)&fop.IattNoXattrs != 0 ||
		a.Sharding != b.Sharding || a.Ctime != b.Ctime && sameRole {
		return false
	}
	for _, name := range q.Want {
		v, has := fop.XattrOf(s.Replies[i].Xattrs, name)
		if w, had := fop.XattrOf(s.Replies[k].Xattrs, name); has != had || !bytes.Equal(v, w) {
			return false
		}
	}
	return true
}
