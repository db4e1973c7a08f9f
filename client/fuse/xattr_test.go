package fuse

import (
	"context"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// lateStat does something after a stat was answered by the brick and before the answer comes.
type lateStat struct {
	xlator.Xlator
	meanwhile func()
}

func (l *lateStat) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := l.Xlator.Stat(ctx, q)
	if l.meanwhile != nil {
		l.meanwhile()
	}
	return r, err
}

// TestXattrSetMeanwhile: an answer from before an xattr was set says that there is none.
func TestXattrSetMeanwhile(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	late := &lateStat{Xlator: s.b.graph().Child}
	s.b.graph().Child = late
	late.meanwhile = func() {
		s.ok(s.b.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: header(n)}, "user.a", []byte("b")))
	}
	s.ok(s.b.GetAttr(nil, &gofuse.GetAttrIn{InHeader: header(n)}, &gofuse.AttrOut{}))
	h := header(n)
	if _, st := s.b.GetXAttr(nil, &h, "user.a", make([]byte, 10)); st != gofuse.OK {
		t.Errorf("an xattr that was set: %v", st)
	}
}

// TestLabelsOff: a mount says that it has no labels unless it was made with them, as ls then asks for no other.
func TestLabelsOff(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	h := header(n)
	for _, c := range []struct {
		on       bool
		get, set gofuse.Status
		list     string
	}{{false, gofuse.Status(syscall.EOPNOTSUPP), gofuse.Status(syscall.EOPNOTSUPP), ""}, {true, gofuse.ENODATA,
		gofuse.OK, fop.Label + "\x00"}} {
		s.b.opts.SELinux = c.on
		if _, st := s.b.GetXAttr(nil, &h, fop.Label, make([]byte, 100)); st != c.get {
			t.Errorf("on %v: getting a label: %v, want %v", c.on, st, c.get)
		}
		if st := s.b.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: h}, fop.Label, []byte("a")); st != c.set {
			t.Errorf("on %v: setting a label: %v, want %v", c.on, st, c.set)
		}
		list := make([]byte, 100)
		if k, st := s.b.ListXAttr(nil, &h, list); st != gofuse.OK || string(list[:k]) != c.list {
			t.Errorf("on %v: the list is %q, %v", c.on, list[:k], st)
		}
	}
	s.b.opts.SELinux = false
	list := make([]byte, 100)
	if k, st := s.b.ListXAttr(nil, &h, list); st != gofuse.OK || k != 0 {
		t.Errorf("a mount without labels lists %q, %v", list[:k], st)
	}
}
