package fuse

import (
	"context"
	"regexp"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// tree lists the files below a directory as path=content, with ! for the suffix of a conflict name.
func (s *site) tree(dir fop.GFID, prefix string) (files []string) {
	d, err := s.top.Opendir(background, &fop.OpendirReq{Req: anyone(), GFID: dir})
	s.ok(status(err))
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(background, &fop.ReaddirpReq{Req: anyone(), Size: 1 << 16, Plus: true})
	s.ok(status(err))
	for _, e := range r.Entries {
		path := prefix + regexp.MustCompile(`\.gofs-conflict-\w{8}$`).ReplaceAllString(e.Name, "!")
		if e.Iatt.IsDir() {
			files = append(files, s.tree(e.Iatt.GFID, path+"/")...)
		} else {
			files = append(files, path+"="+s.contentOf(&node{gfid: dir}, e.Name))
		}
	}
	slices.Sort(files)
	return files
}

// refusing fails creates and opens with an errno, unless that is 0.
type refusing struct {
	xlator.Xlator
	errno atomic.Uint32
}

func (s *site) refuse(errno syscall.Errno) *refusing {
	r := &refusing{Xlator: s.top}
	r.errno.Store(uint32(errno))
	s.b.graph().Child = r
	return r
}

func (r *refusing) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if e := r.errno.Load(); e != 0 {
		return nil, syscall.Errno(e)
	}
	return r.Xlator.Create(ctx, q)
}

func (r *refusing) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if e := r.errno.Load(); e != 0 {
		return nil, syscall.Errno(e)
	}
	return r.Xlator.Open(ctx, q)
}

// TestRetainedOutlastsOutage: a file stays in the replay log beyond the outage timeout, and holds up full syncs.
func TestRetainedOutlastsOutage(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOTCONN, syscall.ENOSPC} {
		s := newSite(t)
		bricks := s.refuse(errno)
		s.leaveFile(s.a.gfid, "f")
		s.b.sendUnsent()
		if !fop.IsHeldBack(s.b.client.SyncFS()) || !fop.IsHeldBack(s.b.destroy()) {
			t.Errorf("%v: a full sync does not wait", errno)
		}
		bricks.errno.Store(0)
		if s.b.Drain(); s.contentOf(s.a, "f") != "ours" {
			t.Errorf("%v: the file has %q", errno, s.contentOf(s.a, "f"))
		}
	}
}

// TestFullDiskIsReportedToOpenFile: a program that can still hear of a full disk does, so that the file can be deleted.
// After close has succeeded, the write waits for space instead.
func TestFullDiskIsReportedToOpenFile(t *testing.T) {
	for _, closed := range []bool{false, true} {
		s := newSite(t)
		f := s.file(s.a, "f")
		fh := s.openAs(f, syscall.O_WRONLY, 2)
		s.refuse(syscall.ENOSPC)
		s.b.leaveWrite(f, 0, "ours")
		if closed {
			s.ok(s.b.Flush(nil, &gofuse.FlushIn{InHeader: header(f), Fh: fh}))
		}
		s.b.sendUnsent()
		retained, lost := fop.IsHeldBack(s.b.client.SyncFS()), s.b.isUntold(f)
		if retained != closed || lost == closed {
			t.Errorf("closed %v: retained %v, lost %v", closed, retained, lost)
		}
	}
}

// TestNothingOvertakes: requests wait if, and only if, they depend on a retained change.
func TestNothingOvertakes(t *testing.T) {
	s := newSite(t)
	written, other := s.file(s.a, "written"), s.file(s.a, "other")
	s.refuse(syscall.ENOTCONN)
	s.b.leaveWrite(written, 0, "ours")
	s.leaveFile(s.z.gfid, "new")
	earlier := s.b.req(new(header(other)))
	s.b.sendUnsent()
	lookup := func(dir *node, name string) gofuse.Status {
		return s.b.Lookup(nil, new(header(dir)), name, &gofuse.EntryOut{})
	}
	admit := func(n *node, opcode uint32) gofuse.Status {
		return status(s.b.admit(&gofuse.InHeader{NodeId: n.id, Opcode: opcode}))
	}
	for what, st := range map[string]gofuse.Status{
		"an earlier request":         status(earlier.Breaker.Err()),
		"read":                       admit(written, opRead),
		"utimes of the directory":    admit(s.z, opSetattr),
		"readdir":                    admit(s.z, opReaddir),
		"lookup of the new name":     lookup(s.z, "new"),
		"lookup of the written file": lookup(s.a, "written"),
		"rmdir":                      s.b.Rmdir(nil, &gofuse.InHeader{NodeId: gofuse.FUSE_ROOT_ID}, "z"),
		"rename": s.b.Rename(nil, &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.a.id}, "written",
			"other"),
	} {
		if st != status(fop.ErrHeldBack) {
			t.Errorf("%s does not wait: %v", what, st)
		}
	}
	s.ok(lookup(s.a, "other"))
	s.ok(admit(other, opRead))
	s.ok(admit(s.a, opReaddir))
	s.mknod(s.z, "beside")
}

// unreachable fails renames without making them.
type unreachable struct{ xlator.Xlator }

func (unreachable) Rename(context.Context, *fop.RenameReq) (*fop.RenameReply, error) {
	return nil, syscall.ENOTCONN
}

// TestRenameClaimedByAnother: during an outage, another client renames the file that we are renaming. If our rename was
// paused it fails, even though its target exists. If it was buffered, an fsync of the directory does.
func TestRenameClaimedByAnother(t *testing.T) {
	for _, buffered := range []bool{false, true} {
		s := newSite(t)
		job := fop.NewGFID() // only the rename of a client's own file is buffered
		made, err := s.b.client.Create(background, recovery.Attempt{},
			&fop.CreateReq{Req: anyone(), Parent: s.a.gfid, Name: "job", GFID: job})
		s.ok(status(err))
		made.File.Close()
		s.ok(s.b.Lookup(nil, new(header(s.a)), "job", &gofuse.EntryOut{}))
		s.file(s.a, "ours")
		s.b.graph().Child = unreachable{s.top}
		in := &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.a.id}
		if buffered {
			s.b.client.Rename(buffering(job), recovery.Attempt{}, &fop.RenameReq{Req: anyone(),
				OldParent: s.a.gfid, OldName: "job", NewParent: s.a.gfid, NewName: "ours"})
		} else {
			s.b.Rename(nil, in, "job", "ours")
		}
		s.top.Rename(background,
			&fop.RenameReq{Req: anyone(), OldParent: s.a.gfid, OldName: "job", NewParent: s.a.gfid, NewName: "theirs"})
		s.b.sendUnsent()
		in.Unique |= resentBit
		if buffered && !s.b.isUntold(s.a) || !buffered && s.b.Rename(nil, in, "job", "ours").Ok() {
			t.Errorf("buffered %v: both clients have claimed the file", buffered)
		}
	}
}

// contentOf returns what the brick has under a name; "none": there is no such name.
func (s *site) contentOf(in *node, name string) string {
	q := fop.Req{Caller: &fop.Caller{}}
	l, err := s.top.Lookup(background, &fop.LookupReq{Req: q, Parent: in.gfid, Name: name})
	if err != nil {
		return "none"
	}
	o, err := s.top.Open(background, &fop.OpenReq{Req: q, GFID: l.Iatt.GFID})
	s.ok(status(err))
	defer o.File.Close()
	buf := make([]byte, 100)
	r, err := o.File.Readv(background, &fop.ReadvReq{Req: q, Buf: buf})
	s.ok(status(err))
	return string(buf[:r.N])
}

// TestReplayedTempFile: a file was made and unlinked, both unsent. The program that has it open goes on.
func TestReplayedTempFile(t *testing.T) {
	s := newSite(t)
	g := s.leaveCreate(s.a.gfid, "tmp")
	s.b.memory.NoteOpened(recovery.Opened{Flags: syscall.O_RDWR, Number: 2, GFID: g})
	s.b.client.Unlink(buffering(g), recovery.Attempt{}, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "tmp"})
	s.b.restoreState()
	s.b.sendUnsent()
	_, st := s.b.Write(nil, &gofuse.WriteIn{Fh: 2}, []byte("data"))
	s.ok(st)
}

// The kernel does not ask for a file's size before it appends, and misses what another client has appended. A record
// that the program has written before is not taken for those that are on their way.
func TestReplayOfEqualRecords(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "log")
	const flags = syscall.O_WRONLY | syscall.O_APPEND
	fh := s.openAs(n, flags, 2)
	s.another(n, "of another client;")
	for i := range uint64(3) {
		h := gofuse.InHeader{NodeId: n.id, Unique: 1 + i}
		_, st := s.b.Write(nil, &gofuse.WriteIn{InHeader: h, Fh: fh, Flags: flags, Offset: 3 * i}, []byte("ok;"))
		s.ok(st)
		if h := s.b.file(fh); i == 0 {
			h.File = neverSends{h.File, n, s.b.graph()}
		}
	}
	s.b.sendUnsent()
	if got, want := s.contentOf(s.a, "log"), "of another client;ok;ok;ok;"; got != want {
		t.Errorf("it has %q, want %q", got, want)
	}
}
