package mdcache

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// The kernel asks for an inode's ACL whenever it has refreshed the attributes and someone other than the owner wants
// access. In a directory that several users share, that is before every create. So ACLs are cached, unlike other
// xattrs, and they outlast this client's namespace operations and writes.

// knownACLs has an inode's ACLs by the names of their xattrs. A nil value says that there is none.
type knownACLs map[string][]byte

// getACL is Getxattr for an ACL.
func (c *cache) getACL(ctx context.Context, t question, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if value, known := c.acl(t, q.GFID, q.Name); known && value == nil {
		return nil, syscall.ENODATA
	} else if known {
		return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: slices.Clone(value)}}}, nil
	}
	r, err := c.Child.Getxattr(ctx, q)
	if fop.Errno(err) == syscall.ENODATA {
		c.learnACL(t, q.GFID, q.Name, nil)
	} else if err == nil && len(r.Xattrs) == 1 {
		c.learnACL(t, q.GFID, q.Name, slices.Clone(r.Xattrs[0].Value))
	}
	return r, err
}

func (m *memory) acl(t question, g fop.GFID, name string) (value []byte, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(g); in.holds(t) {
		value, known = in.acls[name]
	}
	return value, known
}

// learnACL caches the reply to t.
func (m *memory) learnACL(t question, g fop.GFID, name string, value []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(g)
	if !in.covers(t) || in.aclsChanged > t.at {
		return
	}
	if in.acls == nil {
		in.acls = knownACLs{}
	}
	in.acls[name] = value
	m.grow(1 + len(value)/weighed)
}

// dropACLs is called after a fop that may have changed the ACLs of g, even if it has failed.
func (m *memory) dropACLs(g fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clock++
	in := m.get(g)
	in.acls, in.aclsChanged = nil, m.clock
}
