package mdcache

import (
	"bytes"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// An ACL is fetched once, however many files the client creates in its directory, and again after anybody changes it.
func TestACLIsCached(t *testing.T) {
	ctx, brick := t.Context(), newBrick(t)
	c, l := connect(t, brick, 1)
	other, _ := connect(t, brick, 2)
	ok := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fetch := func(want []byte) (requests int64) {
		t.Helper()
		before := l.asked.Load()
		r, err := c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: fop.RootGFID, Name: fop.ACLAccess})
		if err != nil || !bytes.Equal(r.Xattrs[0].Value, want) {
			t.Fatalf("the ACL is %v, %v, want %v", r, err, want)
		}
		return l.asked.Load() - before
	}
	for i, setter := range []*cache{c, c, other} {
		acl := fop.ACL{{Tag: fop.ACLUser, ID: uint32(i)}}.Bytes()
		ok(setter.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: fop.RootGFID,
			Xattrs: []fop.Xattr{{Name: fop.ACLAccess, Value: acl}}}))
		ok(c.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}))
		fetch(acl)
		g := fop.NewGFID()
		ok(c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: g.String(), GFID: g, Mode: 0o755}))
		if n := fetch(acl); n != 0 && setter == c {
			t.Errorf("%d requests for an ACL that has not changed", n)
		}
	}
}
