package georep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
)

// One file must not stop a volume's replication. So a sender leaves out what it knows that it cannot send, before it
// has changed that file on the secondary:
//
//   - a file in split-brain, which the daemon reports, and lists as wholly changed once that is resolved;
//   - a reserved name, and xattrs that are too large. The sender reports these.

// errLeftOut ends the work on one file, but not the round.
var errLeftOut = errors.New("it is left out")

// mostXattrBytes leaves half of a message to the rest of a request. Bricks no longer accept that much.
const mostXattrBytes = geo.MaxMessage / 2

// leaveOut reports that the secondary lacks a file, or something of it.
func (s *sender) leaveOut(ctx context.Context, at fop.Link, why string) {
	if len(s.report().LeftOut) >= geo.MostLeftOut {
		return
	}
	line := fmt.Sprintf("%.500s %s", s.src.path(ctx, at), why)
	s.locked(func() {
		if len(s.progress.LeftOut) < geo.MostLeftOut && !slices.Contains(s.progress.LeftOut, line) {
			s.progress.LeftOut = append(s.progress.LeftOut, line)
		}
	})
}

// refusesName reports whether a name is one that only GlusterFS would have accepted.
func (s *sender) refusesName(ctx context.Context, at fop.Link) bool {
	if fop.IsReserved(at.Name) {
		s.leaveOut(ctx, at, "has a reserved name")
	}
	return fop.IsReserved(at.Name)
}

// isBelowReserved reports whether an inode or one of its ancestors has a name that refusesName refuses.
func (s *sender) isBelowReserved(ctx context.Context, g fop.GFID) bool {
	for depth := 0; g != fop.RootGFID && depth < deepest; depth++ {
		at, err := s.src.nameOf(ctx, g)
		if err != nil || s.refusesName(ctx, at) {
			return err == nil
		}
		g = at.Parent
	}
	return false
}

// describe is volume.describe for an inode that is about to be sent.
func (s *sender) describe(ctx context.Context, a *fop.Iatt) (geo.Inode, error) {
	if !a.IsDir() && slices.Contains(s.task.Split, a.GFID) {
		return geo.Inode{}, errLeftOut
	}
	in, err := s.src.describe(ctx, a)
	size := 0
	for _, x := range in.Xattrs {
		size += len(x.Name) + len(x.Value)
	}
	if size > mostXattrBytes || fop.Errno(err) == syscall.E2BIG {
		s.leaveOut(ctx, fop.Link{Parent: a.GFID}, "has too many xattrs, so only its ACLs are sent")
		in.Xattrs, err = s.src.acls(ctx, a.GFID)
	}
	return in, err
}

// acls returns an inode's ACLs, in the order of their names.
func (v volume) acls(ctx context.Context, g fop.GFID) (xs []fop.Xattr, _ error) {
	for _, name := range []string{fop.ACLAccess, fop.ACLDefault} {
		r, err := v.Getxattr(ctx, &fop.GetxattrReq{Req: asRoot(), GFID: g, Name: name})
		if err == nil {
			xs = append(xs, r.Xattrs...)
		} else if fop.Errno(err) != syscall.ENODATA {
			return nil, err
		}
	}
	return xs, nil
}

// noteUnstored passes on what a reply to Bind or SetAttrs says about xattrs.
func (s *sender) noteUnstored(ctx context.Context, g fop.GFID, r *geo.Reply) {
	if r.Differs != "" {
		s.leaveOut(ctx, fop.Link{Parent: g}, "has xattrs that the secondary's bricks cannot store")
	}
}
