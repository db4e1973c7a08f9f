package directory

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client that dies in the middle of a change raises no version, so its xattr may be on some copies only. Whoever
// reads an xattr therefore compares the copies, and reconciles them if they differ. ACLs act without being read, so
// every lookup of a directory reads those.

// WithACLs returns a lookup that also asks for the ACLs.
func WithACLs(q *fop.LookupReq) *fop.LookupReq {
	with := *q
	for _, acl := range [...]string{fop.ACLAccess, fop.ACLDefault} {
		if !slices.Contains(with.Want, acl) {
			with.Want = append(slices.Clip(with.Want), acl)
		}
	}
	return &with
}

// isCompared reports whether the copies must agree on an xattr. A server's security modules may set their own.
func isCompared(name string) bool {
	return IsProgramXattr(name) && !strings.HasPrefix(name, "security.")
}

// xattrsDiffer compares the answers of two copies to one request.
func xattrsDiffer(a, b []fop.Xattr) bool {
	lacks := func(xs []fop.Xattr) func(fop.Xattr) bool {
		return func(x fop.Xattr) bool {
			if !isCompared(x.Name) {
				return false
			}
			value, has := fop.XattrOf(xs, x.Name)
			return !has || !slices.Equal(value, x.Value)
		}
	}
	return slices.ContainsFunc(a, lacks(b)) || slices.ContainsFunc(b, lacks(a))
}

// Getxattr answers q for the directory c from the copy with the right attributes.
func (t *Tree) Getxattr(ctx context.Context, q *fop.GetxattrReq, c *subvols.Inode) (*fop.GetxattrReply, error) {
	ask := func(i int) (*fop.GetxattrReply, error) { return t.vol.Subs[i].Getxattr(ctx, q) }
	if q.Internal || q.Name == fop.ACLAccess || q.Name == fop.ACLDefault || q.Name != "" && !isCompared(q.Name) ||
		c.Layout.Sole() >= 0 {
		r, _, err := OnCopy(t, c, ask)
		return r, err
	}
	got := xlator.Each(len(t.vol.Subs), ask)
	var answers [][]fop.Xattr
	for _, a := range got {
		if a.Err == nil {
			answers = append(answers, a.Reply.Xattrs)
		} else if fop.Errno(a.Err) == syscall.ENODATA {
			answers = append(answers, nil)
		}
	}
	if slices.ContainsFunc(answers, func(xs []fop.Xattr) bool { return xattrsDiffer(answers[0], xs) }) {
		_ = t.reconcile(ctx, &q.Req, q.GFID) // this client may not be allowed to
	}
	r, _, err := OnCopy(t, c, func(i int) (*fop.GetxattrReply, error) { return got[i].Reply, got[i].Err })
	return r, err
}
