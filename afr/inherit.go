package afr

import (
	"bytes"
	"context"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A new inode inherits its ACL and group from each brick's own copy of the directory. If that copy is stale, the
// inode's copies would differ permanently, so the brick is blamed for the new inode's metadata.

// inheritWrongly returns the children whose copy of a held directory would pass on a stale ACL or group.
func (r *namespace) inheritWrongly(ctx context.Context, h heldPlace) (wrong set) {
	online := h.lease.Members(r.group.View())
	good := (online & h.lease.Good(changes.Metadata)).First()
	stale := online &^ h.lease.Good(changes.Metadata)
	if good == 0 || stale == 0 {
		return 0
	}
	got := members.AskFop(ctx, r.group.Group, good|stale, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: h.dir, Want: []string{fop.ACLDefault}}
	})
	var replies [quorum.MaxBricks]*fop.LookupReply
	for i, a := range got.Each {
		if a.Err == nil {
			replies[i] = a.Reply
		}
	}
	right := replies[good.Lowest()]
	for i := range stale.Each {
		if right != nil && replies[i] != nil && !passOnSame(right, replies[i]) {
			wrong |= quorum.Of(i)
		}
	}
	return wrong
}

// passOnSame reports whether new inodes inherit the same from two copies of a directory.
func passOnSame(a, b *fop.LookupReply) bool {
	aclA, _ := fop.XattrOf(a.Xattrs, fop.ACLDefault)
	aclB, _ := fop.XattrOf(b.Xattrs, fop.ACLDefault)
	groupA, groupB := a.Iatt.Mode&syscall.S_ISGID != 0, b.Iatt.Mode&syscall.S_ISGID != 0
	return bytes.Equal(aclA, aclB) && groupA == groupB && (!groupA || a.Iatt.GID == b.Iatt.GID)
}

// A heritage is the inherited part of a new inode's attributes. A default ACL shows in the mode.
type heritage struct{ gid, mode uint32 }

// heritageOf returns the heritage in a reply, or zero unless the inode is new.
func heritageOf(reply any) heritage {
	switch r := reply.(type) {
	case *xlator.CreateReply:
		return heritageOf(&r.EntryReply)
	case *fop.EntryReply:
		if r.Iatt.IsDir() || r.Iatt.Nlink == 1 {
			return heritage{r.Iatt.GID, r.Iatt.Mode}
		}
	}
	return heritage{}
}

// inheritedOtherwise returns the children on which the new inode's heritage differs from the most common one, ignoring
// those in wrong.
//
// An entry lease does not cover the directory's attributes, so another client's chgrp can reach one brick before the
// creation and another after it.
func (t *transaction) inheritedOtherwise(wrong set) set {
	var made set
	for i := range (t.done &^ wrong).Each {
		if t.inherited[i] != (heritage{}) {
			made |= quorum.Of(i)
		}
	}
	return made &^ made.LargestSide(func(i, k int) bool { return t.inherited[i] == t.inherited[k] })
}

// blameInherited blames the children in wrong that have created g.
func (r *namespace) blameInherited(ctx context.Context, t *transaction, g fop.GFID, wrong set) {
	if wrong &= t.done; wrong != 0 {
		r.leases.BlameNew(ctx, t.leases[0], g, changes.One(changes.Metadata), wrong, t.done&^wrong)
	}
}
