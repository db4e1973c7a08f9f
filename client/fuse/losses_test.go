package fuse

import (
	"context"
	"math"
	"syscall"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// openAs opens a file, and returns its handle, which is unique.
func (s *site) openAs(n *node, flags uint32, unique uint64) uint64 {
	in := &gofuse.OpenIn{InHeader: header(n), Flags: flags}
	in.Unique = unique
	var out gofuse.OpenOut
	s.ok(s.b.Open(nil, in, &out))
	return out.Fh
}

// TestLossReachesWriters: each program that has the file open hears of a loss at its next fsync, and once. A close
// does not use that up, and a reader's does not fail.
func TestLossReachesWriters(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	one, two, reader := s.openAs(n, syscall.O_WRONLY, 2), s.openAs(n, syscall.O_RDWR, 4), s.openAs(n, 0, 6)
	flush := func(fh uint64) gofuse.Status { return s.b.Flush(nil, &gofuse.FlushIn{InHeader: header(n), Fh: fh}) }
	fsync := func(fh uint64) gofuse.Status { return s.b.Fsync(nil, &gofuse.FsyncIn{InHeader: header(n), Fh: fh}) }
	s.b.lose(n, syscall.EIO)
	got := [...]gofuse.Status{flush(reader), flush(one), fsync(one), fsync(one), flush(one), fsync(two),
		fsync(s.openAs(n, syscall.O_WRONLY, 8))}
	if want := [...]gofuse.Status{0, gofuse.EIO, gofuse.EIO, 0, 0, gofuse.EIO, 0}; got != want {
		t.Errorf("programs are told %v, want %v", got, want)
	}
}

// TestLossToldByClose: after the last close has told of a loss, the next program does not hear of it.
func TestLossToldByClose(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	fh := s.openAs(n, syscall.O_WRONLY, 2)
	s.b.lose(n, syscall.EIO)
	if st := s.b.Flush(nil, &gofuse.FlushIn{InHeader: header(n), Fh: fh}); st != gofuse.EIO {
		t.Errorf("close: %v", st)
	}
	s.b.Release(nil, &gofuse.ReleaseIn{InHeader: header(n), Fh: fh})
	s.ok(s.b.Fsync(nil, &gofuse.FsyncIn{InHeader: header(n), Fh: s.openAs(n, syscall.O_WRONLY, 4)}))
}

// TestLossOutlivesNode: the kernel forgets a file before a program has heard of its loss.
func TestLossOutlivesNode(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "new")
	s.mknod(s.a, "old")
	s.b.lose(n, syscall.EIO)
	s.b.Forget(n.id, 2)
	h := header(s.a)
	s.ok(s.b.Lookup(nil, &h, "new", &gofuse.EntryOut{}))
	if s.b.Rename(nil, &gofuse.RenameIn{InHeader: h, Newdir: s.a.id}, "new", "old").Ok() {
		t.Error("a file without its data has taken another one's place")
	}
}

// TestFailedCloseUnlocks: a close that tells of a loss gives up the locks all the same.
func TestFailedCloseUnlocks(t *testing.T) {
	s := newSite(t)
	l, err := locks.New(xlator.Env{}, xlator.Options{}, []xlator.Xlator{s.top})
	if err != nil {
		t.Fatal(err)
	}
	s.b.graph().Child = l
	n := s.file(s.a, "f")
	one, two := s.openAs(n, syscall.O_RDWR, 2), s.openAs(n, syscall.O_RDWR, 4)
	lock := func(fh, owner uint64) gofuse.Status {
		return s.b.SetLk(nil, &gofuse.LkIn{InHeader: header(n), Fh: fh, Owner: owner,
			Lk: gofuse.FileLock{Typ: syscall.F_WRLCK, End: math.MaxInt64}})
	}
	s.ok(lock(one, 1))
	s.b.lose(n, syscall.EIO)
	s.b.Flush(nil, &gofuse.FlushIn{InHeader: header(n), Fh: one, LockOwner: 1}) // a child has it open, too
	if st := lock(two, 2); !st.Ok() {
		t.Errorf("after its holder closed the file, the lock is still there: %v", st)
	}
}

// loses buffers attribute changes, and then fails them.
type loses struct {
	xlator.Xlator
	done func(error)
}

func (l *loses) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Later == nil {
		return nil, syscall.EROFS
	}
	r, _ := l.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
	post := r.Iatt
	q.Apply(&post)
	post.Ctime, l.done = q.Caller.Time, q.Later(q.GFID)
	return &fop.InodeReply{Pre: r.Iatt, Post: post}, nil
}

// TestLostChangeIsNotShown: stat tells what the bricks have.
func TestLostChangeIsNotShown(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	l := &loses{Xlator: s.top}
	s.b.graph().Child = l
	in := &gofuse.SetAttrIn{}
	in.InHeader, in.Valid, in.Mode = header(n), gofuse.FATTR_MODE, 0o600
	s.ok(s.b.SetAttr(nil, in, &gofuse.AttrOut{}))
	l.done(syscall.EROFS)
	s.b.awaitPass()
	var out gofuse.AttrOut
	s.ok(s.b.GetAttr(nil, &gofuse.GetAttrIn{InHeader: header(n)}, &out))
	if out.Mode&0o777 != 0o644 {
		t.Errorf("stat shows mode %o, the bricks have 644", out.Mode&0o777)
	}
}

// A loss outlives the process that saw it, until a program has heard of it.
func TestLossOutlivesProcess(t *testing.T) {
	s := newSurvivor(t)
	node, fh := s.create("f", syscall.O_RDWR)
	s.lose(s.nodes.get(node), syscall.ENOSPC)
	s.next()
	for _, want := range []syscall.Errno{syscall.ENOSPC, 0} {
		s.next()
		if st := s.Fsync(nil, &gofuse.FsyncIn{InHeader: s.ask(node), Fh: fh}); st != gofuse.Status(want) {
			t.Errorf("fsync: %v, want %v", st, gofuse.Status(want))
		}
	}
}

// A file that lost a write takes no other one's place before a program has heard of that.
func TestLostSource(t *testing.T) {
	s := newSite(t)
	file := s.file(s.a, "new")
	s.mknod(s.a, "old")
	s.b.lose(file, syscall.EIO)
	rename := func() gofuse.Status {
		return s.b.Rename(nil, &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.a.id}, "new", "old")
	}
	if st := rename(); st != gofuse.EIO {
		t.Errorf("a rename of the file: %v, want EIO", st)
	}
	s.ok(rename())
}
