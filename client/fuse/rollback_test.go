package fuse

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (s *site) fsyncDir(n *node) gofuse.Status {
	var out gofuse.OpenOut
	s.ok(s.b.OpenDir(nil, &gofuse.OpenIn{InHeader: header(n)}, &out))
	return s.b.FsyncDir(nil, &gofuse.FsyncIn{InHeader: header(n), Fh: out.Fh})
}

// After a power loss, each directory with an unsynced name fails its next fsync, and so does the next syncfs.
func TestRollbackOfDirectories(t *testing.T) {
	s := newSite(t)
	s.mknod(s.a, "unsynced")
	s.mknod(s.z, "synced")
	s.ok(s.fsyncDir(s.z))
	s.b.rolledBack(time.Now())
	got := [...]gofuse.Status{s.fsyncDir(s.a), s.fsyncDir(s.a), s.fsyncDir(s.z), status(s.b.syncFS()),
		status(s.b.syncFS())}
	if want := [...]gofuse.Status{gofuse.EIO, 0, 0, gofuse.EIO, 0}; got != want {
		t.Errorf("programs are told %v, want %v", got, want)
	}
}

func TestRollbackSparesWhatIsSynced(t *testing.T) {
	s := newSite(t)
	s.mknod(s.a, "f")
	s.ok(status(s.b.syncFS()))
	s.b.rolledBack(time.Now())
	s.ok(s.fsyncDir(s.a))
	s.ok(status(s.b.syncFS()))
}

// datasyncs notes for each sync of a file whether it is for the data only.
type datasyncs struct {
	xlator.File
	seen []bool
}

func (f *datasyncs) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.InodeReply, error) {
	f.seen = append(f.seen, q.Datasync)
	return f.File.Fsync(ctx, q)
}

// A file counts as synced after fdatasync, so that must not leave a new mode behind.
func TestFdatasyncAfterChmod(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	fdatasync := &gofuse.FsyncIn{InHeader: header(n), Fh: s.openAs(n, syscall.O_RDWR, 2), FsyncFlags: 1}
	h := s.b.file(fdatasync.Fh)
	file := &datasyncs{File: h.file}
	h.file = file
	s.ok(s.b.Fsync(nil, fdatasync))
	chmod := &gofuse.SetAttrIn{}
	chmod.InHeader, chmod.Valid, chmod.Mode = header(n), gofuse.FATTR_MODE, 0o600
	s.ok(s.b.SetAttr(nil, chmod, &gofuse.AttrOut{}))
	s.ok(s.b.Fsync(nil, fdatasync))
	s.ok(s.b.Fsync(nil, fdatasync))
	if want := []bool{true, false, true}; !slices.Equal(file.seen, want) {
		t.Errorf("only the data is synced: %v, want %v", file.seen, want)
	}
}

// The replay may come long after the acknowledgement, when the kernel has forgotten the file.
func TestRollbackOfReplayedChange(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	s.ok(status(s.b.syncFS()))
	s.leave(unsentChange{Kind: unsentWrite}, n.gfid, "ours")
	s.b.Forget(n.id, 2)
	if s.b.nodes.find(n.gfid) != nil {
		t.Fatal("the file is not forgotten")
	}
	s.b.sendUnsent()
	s.b.rolledBack(time.Now())
	if err := s.b.syncFS(); fop.Errno(err) != syscall.EIO {
		t.Errorf("syncfs: %v, want EIO", err)
	}
}

// syncfs reports a power loss once, in whichever process of the mount.
func TestRollbackOutlivesProcess(t *testing.T) {
	s := newSurvivor(t)
	s.written.Set(time.Now())
	s.rolledBack(time.Now())
	for _, want := range []syscall.Errno{syscall.EIO, 0} {
		s.next()
		if err := s.syncFS(); fop.Errno(err) != want {
			t.Errorf("syncfs: %v, want %v", err, want)
		}
	}
}
