package dht

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// isVirtual reports whether an xattr is computed from the answers of all subvolumes.
func isVirtual(name string) bool {
	return fop.IsPathinfo(name) || name == fop.NodeXattr || fop.IsRealName(name)
}

// virtual reads such an xattr. For a directory it joins the answers in GlusterFS's format.
func (d *distribute) virtual(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	c, err := d.finder.Where(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	if !c.IsDir() {
		r, err := locate.OnFile(ctx, d.finder, &q.Req, q.GFID, func(i int) (*fop.GetxattrReply, error) {
			return d.vol.Subs[i].Getxattr(ctx, q)
		})
		if err != nil || !fop.IsPathinfo(q.Name) {
			return r, err
		}
		return fop.VirtualReply(q.Name, fmt.Sprintf("(<DISTRIBUTE:%s> %s)", d.name, r.Text())), nil
	}
	var parts []string
	why := error(syscall.ENODATA)
	for _, a := range xlator.Each(len(d.vol.Subs), func(i int) (*fop.GetxattrReply, error) {
		return d.vol.Subs[i].Getxattr(ctx, q)
	}) {
		if a.Err == nil && !(fop.IsRealName(q.Name) && subvols.Hidden(a.Reply.Text())) {
			parts = append(parts, a.Reply.Text())
		} else if a.Err != nil && fop.Errno(why) == syscall.ENODATA && !fop.IsGone(a.Err) {
			why = a.Err
		}
	}
	switch {
	case len(parts) == 0:
		return nil, why
	case fop.IsRealName(q.Name):
		return fop.VirtualReply(q.Name, parts[0]), nil
	case q.Name == fop.NodeXattr:
		return fop.VirtualReply(q.Name, strings.Join(parts, " ")), nil
	}
	lay, err := d.tree.LayoutOf(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	var order []int
	for i, e := range lay {
		if e.InUse() {
			order = append(order, i)
		}
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(lay[a].Start, lay[b].Start) })
	ranges := ""
	for _, i := range order {
		ranges += fmt.Sprintf(" (%s %d %d)", d.vol.Names[i], lay[i].Start, lay[i].Stop)
	}
	return fop.VirtualReply(q.Name, fmt.Sprintf("((<DISTRIBUTE:%s> %s) (%s-layout%s))", d.name,
		strings.Join(parts, " "), d.name, ranges)), nil
}
