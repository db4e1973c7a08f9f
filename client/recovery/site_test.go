package recovery

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/brick/appends"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// site is a Client over a brick in memory with two directories. It is also the front end, which has nothing open.
type site struct {
	t       *testing.T
	c       *Client
	top     xlator.Xlator
	inodes  sync.Map // *Inode by GFID
	renamed sync.Map // by Link, the GFID that a buffered rename has put there
	a, z    *Inode
}

func newSite(t *testing.T) *site {
	brick, err := mem.New(xlator.Env{Name: "m"}, nil, nil)
	s := &site{t: t, top: appends.Over(brick)}
	s.ok(err)
	s.c = New(background, s.top, s, Options{})
	t.Cleanup(func() { s.c.Close(); brick.Close() })
	root := &Inode{gfid: fop.RootGFID}
	s.a, s.z = s.mkdir(root, "a"), s.mkdir(root, "z")
	return s
}

func (s *site) Inode(g fop.GFID) *Inode {
	found, _ := s.inodes.Load(g)
	n, _ := found.(*Inode)
	return n
}

func (*site) Newest() fop.Iatt                  { return fop.Iatt{} }
func (*site) Changes() uint64                   { return 0 }
func (*site) Stale(fop.GFID)                    {}
func (*site) Discard(fop.GFID)                  {}
func (*site) IsOpen(fop.GFID) bool              { return false }
func (*site) KeepOpen(fop.GFID)                 {}
func (*site) CheckLocks(fop.GFID, uint64) error { return nil }
func (*site) MayBeSubject(fop.GFID) bool        { return true }

func (s *site) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func anyone() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

// newInode returns an inode that the front end knows by a name.
func (s *site) newInode(in *Inode, name string) *Inode {
	n := &Inode{gfid: fop.NewGFID(), attrs: s}
	n.NoteName(in, name)
	s.inodes.Store(n.gfid, n)
	return n
}

func (s *site) mkdir(in *Inode, name string) *Inode {
	n := s.newInode(in, name)
	_, err := s.top.Mkdir(background,
		&fop.MkdirReq{Req: anyone(), Parent: in.gfid, Name: name, GFID: n.gfid, Mode: 0o755})
	s.ok(err)
	return n
}

func (s *site) file(in *Inode, name string) *Inode {
	n := s.newInode(in, name)
	_, err := s.top.Mknod(background,
		&fop.MknodReq{Req: anyone(), Parent: in.gfid, Name: name, GFID: n.gfid, Type: fop.TypeReg, Mode: 0o644})
	s.ok(err)
	return n
}

// another has another client write at a file's start.
func (s *site) another(n *Inode, data string) {
	s.t.Helper()
	q := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}}
	r, err := s.top.Open(background, &fop.OpenReq{Req: q, GFID: n.gfid, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	defer r.File.Close()
	if _, err := r.File.Writev(background, &fop.WritevReq{Req: q, Data: []byte(data)}); err != nil {
		s.t.Fatal(err)
	}
}
