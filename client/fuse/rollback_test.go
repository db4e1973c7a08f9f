package fuse

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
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
	s.b.graph().rollBack()
	got := [...]gofuse.Status{s.fsyncDir(s.a), s.fsyncDir(s.a), s.fsyncDir(s.z), status(s.b.client.SyncFS()),
		status(s.b.client.SyncFS())}
	if want := [...]gofuse.Status{gofuse.EIO, 0, 0, gofuse.EIO, 0}; got != want {
		t.Errorf("programs are told %v, want %v", got, want)
	}
}

func TestRollbackSparesWhatIsSynced(t *testing.T) {
	s := newSite(t)
	s.mknod(s.a, "f")
	s.ok(status(s.b.client.SyncFS()))
	s.b.graph().rollBack()
	s.ok(s.fsyncDir(s.a))
	s.ok(status(s.b.client.SyncFS()))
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
	file := &datasyncs{File: h.File}
	h.File = file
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
	s.ok(status(s.b.client.SyncFS()))
	s.b.leaveWrite(n, 0, "ours")
	s.b.Forget(n.id, 2)
	if s.b.nodes.find(n.gfid) != nil {
		t.Fatal("the file is not forgotten")
	}
	s.b.sendUnsent()
	s.b.graph().rollBack()
	if err := s.b.client.SyncFS(); fop.Errno(err) != syscall.EIO {
		t.Errorf("syncfs: %v, want EIO", err)
	}
}

// loseTruncation has a power loss after an open with O_CREAT and O_TRUNC of a synced file that the kernel does not
// know. It returns the result of an fsync of that file.
func (s *survivor) loseTruncation() gofuse.Status {
	s.save("f")
	s.ok("syncfs", status(s.client.SyncFS()))
	s.create("f", syscall.O_WRONLY|syscall.O_TRUNC)
	s.graph().rollBack()
	return s.fsync("f")
}

func TestRollbackOfTruncatingOpen(t *testing.T) {
	if st := newSurvivor(t).loseTruncation(); st != gofuse.EIO {
		t.Errorf("fsync: %v, want EIO", st)
	}
}

// syncfs reports a power loss once, in whichever process of the mount. Each new process would report it again while
// there is a file whose loss no program has heard of.
func TestRollbackOutlivesProcess(t *testing.T) {
	s := newSurvivor(t)
	s.loseTruncation()
	for _, want := range []syscall.Errno{syscall.EIO, 0} {
		s.next()
		if err := s.client.SyncFS(); fop.Errno(err) != want {
			t.Errorf("syncfs: %v, want %v", err, want)
		}
	}
}

// fsync opens a file in the root by its name, and syncs it.
func (s *survivor) fsync(name string) gofuse.Status {
	var found gofuse.EntryOut
	var opened gofuse.OpenOut
	s.ok("lookup", s.Lookup(nil, new(s.ask(1)), name, &found))
	s.ok("open", s.Open(nil, &gofuse.OpenIn{InHeader: s.ask(found.NodeId)}, &opened))
	return s.Fsync(nil, &gofuse.FsyncIn{InHeader: s.ask(found.NodeId), Fh: opened.Fh})
}

// save creates a file in the root, writes to it and closes it.
func (s *survivor) save(name string) (node uint64) {
	node, fh := s.create(name, syscall.O_WRONLY)
	_, st := s.Write(nil, &gofuse.WriteIn{InHeader: s.ask(node), Fh: fh}, []byte("x"))
	s.ok("write", st)
	s.Release(nil, &gofuse.ReleaseIn{InHeader: s.ask(node), Fh: fh})
	return node
}

// A failed open during the outage is enough to make the kernel forget a file.
func TestRollbackOfForgottenFile(t *testing.T) {
	s := newSurvivor(t)
	var log strings.Builder
	s.logger = slog.New(slog.NewTextHandler(&log, nil))
	s.next()
	s.Forget(s.save("f"), 1)
	s.graph().rollBack()
	if st := s.fsync("f"); st != gofuse.EIO || !strings.Contains(log.String(), "path=/f ") {
		t.Errorf("fsync: %v, want EIO, and the path in the log:\n%s", st, &log)
	}
}

// The mount syncs by itself. If it cannot, a change is reported however old it is.
func TestRollbackOfOldChange(t *testing.T) {
	for offline, want := range map[bool]gofuse.Status{false: gofuse.OK, true: gofuse.EIO} {
		synctest.Test(t, func(t *testing.T) {
			s := newSurvivor(t)
			s.save("f")
			s.top.away.Store(offline)
			time.Sleep(5*time.Minute + time.Second)
			s.graph().rollBack()
			s.top.away.Store(false)
			if st := s.fsync("f"); st != want {
				t.Errorf("offline %v: fsync: %v, want %v", offline, st, want)
			}
		})
	}
}

// A file was closed before the mount's process restarted. Any crash counts as its rollback, until it is really synced.
func TestRollbackOfInheritedChange(t *testing.T) {
	for _, c := range []struct {
		degraded, exhausted bool
		syncFS, fsync       syscall.Errno
	}{{false, true, 0, 0}, {true, false, 0, 0}, {true, true, syscall.EMFILE, syscall.EIO}} {
		s := newSurvivor(t)
		s.save("f")
		s.next()
		s.top.degraded.Store(c.degraded)
		s.top.exhausted.Store(c.exhausted)
		err := s.client.SyncFS()
		s.top.exhausted.Store(false)
		s.save("new")
		s.memory.SetCrashNumber("b", 1, true)
		if st := s.fsync("f"); fop.Errno(err) != c.syncFS || st != gofuse.Status(c.fsync) {
			t.Errorf("%+v: syncfs: %v; fsync after the crash: %v", c, err, st)
		}
		s.ok("fsync of a file whose set has told of no rollback", s.fsync("new"))
	}
}

func TestInheritedFileKeepsNoOtherUnsynced(t *testing.T) {
	s := newSurvivor(t)
	s.save("f")
	s.next()
	s.save("new")
	s.top.degraded.Store(true)
	s.top.exhausted.Store(true)
	err := s.client.SyncFS()
	s.top.exhausted.Store(false)
	s.graph().rollBack()
	if f, other := s.fsync("f"), s.fsync("new"); err == nil || f != gofuse.EIO || !other.Ok() {
		t.Errorf("syncfs: %v; fsync of the file that it failed for: %v, and of another: %v", err, f, other)
	}
}

// A process may meet the crashed brick, and die before it has a Bridge.
func TestCrashWaitsForABridge(t *testing.T) {
	s := newSurvivor(t)
	s.save("f")
	s.die()
	m, err := recovery.OpenMemory(s.memfd)
	s.ok("open the memory", status(err))
	m.SetCrashNumber("b", 1, true)
	m.Close()
	s.start()
	s.save("later")
	s.next()
	if f, later := s.fsync("f"), s.fsync("later"); f != gofuse.EIO || !later.Ok() {
		t.Errorf("fsync: %v, want EIO; of a file from after the crash: %v", f, later)
	}
}
