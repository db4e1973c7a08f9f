package fuse

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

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

// leaveFile buffers a new file that contains "ours".
func (s *site) leaveFile(dir fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	s.leave(unsentChange{Kind: unsentCreate, Parent: dir, Mode: 0o644}, g, name)
	s.leave(unsentChange{Kind: unsentWrite}, g, "ou")
	s.leave(unsentChange{Kind: unsentWrite, Off: 2}, g, "rs")
	return g
}

// TestConflicts goes through the table in conflicts.go. Each case begins with the empty file a/f.
func TestConflicts(t *testing.T) {
	theirs := func(s *site, name string) { s.another(s.file(s.a, name), "theirs") }
	copyOld := func(s *site, f *node) { // as cp -p does
		s.another(f, "theirs")
		s.top.Setattr(background,
			&fop.SetattrReq{Req: anyone(), GFID: f.gfid, Valid: fop.SetMtime, Mtime: fop.Time{Sec: 1}})
	}
	rename := func(s *site, g fop.GFID, names string) {
		s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, g, names)
	}
	for _, c := range []struct {
		name string
		do   func(s *site, f *node)
		want string
	}{
		{"no conflict", func(s *site, f *node) { rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f") }, "a/f=ours"},
		{"both create", func(s *site, f *node) {
			s.leaveFile(s.a.gfid, "n")
			theirs(s, "n")
		}, "a/f= a/n!=ours a/n=theirs"},
		{"both use one temporary name", func(s *site, f *node) {
			rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f")
			theirs(s, "tmp")
		}, "a/f=ours a/tmp=theirs"},
		{"rename over their write", func(s *site, f *node) {
			rename(s, s.leaveFile(s.a.gfid, "tmp"), "tmp/f")
			s.another(f, "theirs")
		}, "a/f!=ours a/f=theirs"},
		{"both make a directory", func(s *site, f *node) {
			d := fop.NewGFID()
			s.leave(unsentChange{Kind: unsentMkdir, Parent: s.a.gfid, Mode: 0o755}, d, "d")
			s.leaveFile(d, "n")
			s.mkdir(s.a, "d")
		}, "a/d!/n=ours a/f="},
		{"directory removed", func(s *site, f *node) {
			s.leaveFile(s.z.gfid, "n")
			s.top.Rmdir(background, &fop.RmdirReq{Req: anyone(), Parent: fop.RootGFID, Name: "z"})
		}, "a/f= lost+found/n!=ours"},
		{"created, and renamed by them", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentCreate, Parent: s.a.gfid}, f.gfid, "n")
		}, "a/f="},
		{"both write", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.another(f, "theirs")
		}, "a/f!=ours a/f=theirs"},
		{"write over their cp -p", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			copyOld(s, f)
		}, "a/f!=ours a/f=theirs"},
		{"unlink of their cp -p", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
			copyOld(s, f)
		}, "a/f=theirs"},
		{"write to a removed file", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		}, "a/f!=ours"},
		{"write to a removed file that the bricks still hold open", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
			s.top.Open(background, &fop.OpenReq{Req: anyone(), GFID: f.gfid})
			s.top.Unlink(background, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		}, "a/f!=ours"},
		{"appends, of which one has arrived", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentAppend}, f.gfid, "x;")
			s.leave(unsentChange{Kind: unsentAppend, Off: 2}, f.gfid, "x;")
			s.another(f, "x;theirs;")
		}, "a/f=x;theirs;x;"},
		{"unlink of their write", func(s *site, f *node) {
			s.leave(unsentChange{Kind: unsentUnlink, Parent: s.a.gfid}, f.gfid, "f")
			s.another(f, "theirs")
		}, "a/f=theirs"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			c.do(s, s.file(s.a, "f"))
			s.b.sendUnsent()
			if got := strings.Join(s.tree(fop.RootGFID, ""), " "); got != c.want {
				t.Errorf("the volume has %s, want %s", got, c.want)
			}
		})
	}
}

// refusing fails creates and opens with an errno, unless that is 0.
type refusing struct {
	xlator.Xlator
	errno atomic.Uint32
}

func (s *site) refuse(errno syscall.Errno) *refusing {
	r := &refusing{Xlator: s.top}
	r.errno.Store(uint32(errno))
	s.b.top = r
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

// TestRetainedOutlastsOutage: a file stays in the journal beyond the outage timeout, and holds up the barriers.
func TestRetainedOutlastsOutage(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOTCONN, syscall.ENOSPC} {
		s := newSite(t)
		bricks := s.refuse(errno)
		s.leaveFile(s.a.gfid, "f")
		s.b.sendUnsent()
		if !fop.IsFenced(s.b.syncFS()) || !fop.IsFenced(s.b.destroy()) {
			t.Errorf("%v: a barrier does not wait", errno)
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
		s.leave(unsentChange{Kind: unsentWrite}, f.gfid, "ours")
		if closed {
			s.ok(s.b.Flush(nil, &gofuse.FlushIn{InHeader: header(f), Fh: fh}))
		}
		s.b.sendUnsent()
		retained, lost := s.b.journal.await() != nil, s.b.losses.isUntold(f.gfid)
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
	s.leave(unsentChange{Kind: unsentWrite}, written.gfid, "ours")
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
		"an earlier request":         status(earlier.Fence.Err()),
		"read":                       admit(written, opRead),
		"utimes of the directory":    admit(s.z, opSetattr),
		"readdir":                    admit(s.z, opReaddir),
		"lookup of the new name":     lookup(s.z, "new"),
		"lookup of the written file": lookup(s.a, "written"),
		"rmdir":                      s.b.Rmdir(nil, &gofuse.InHeader{NodeId: gofuse.FUSE_ROOT_ID}, "z"),
		"rename": s.b.Rename(nil, &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.a.id}, "written",
			"other"),
	} {
		if st != status(fop.ErrFenced) {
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
		job := s.file(s.a, "job")
		s.file(s.a, "ours")
		s.b.top = unreachable{s.top}
		in := &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.a.id}
		if buffered {
			s.leave(unsentChange{Kind: unsentRename, Parent: s.a.gfid, NewParent: s.a.gfid}, job.gfid, "job/ours")
		} else {
			s.b.Rename(nil, in, "job", "ours")
		}
		s.top.Rename(background,
			&fop.RenameReq{Req: anyone(), OldParent: s.a.gfid, OldName: "job", NewParent: s.a.gfid, NewName: "theirs"})
		s.b.sendUnsent()
		in.Unique |= resentBit
		if buffered && !s.b.losses.isUntold(s.a.gfid) || !buffered && s.b.Rename(nil, in, "job", "ours").Ok() {
			t.Errorf("buffered %v: both clients have claimed the file", buffered)
		}
	}
}
