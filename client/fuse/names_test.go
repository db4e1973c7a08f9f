package fuse

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// A kernel that cannot be told to look a directory's name up again must not keep it, or chdir would follow it after
// another client's rename.
func TestOldKernelKeepsNoDirectoryNames(t *testing.T) {
	s := newSite(t)
	s.mknod(s.a, "file")
	s.mkdir(s.a, "dir")
	s.b.device.Store(&device{bridge: s.b})
	for _, expires := range []bool{false, true} {
		first := gofuse.InitIn{Flags: gofuse.CAP_INIT_EXT}
		if expires {
			first.Flags2 = gofuse.CAP_HAS_EXPIRE_ONLY >> 32
		}
		s.b.memory.SetHandshake(bytesOf(&first))
		for name, want := range map[string]bool{"file": true, "dir": expires} {
			h, out := header(s.a), gofuse.EntryOut{}
			if s.ok(s.b.Lookup(nil, &h, name, &out)); out.EntryTimeout() > 0 != want {
				t.Errorf("the kernel expires names: %v; it keeps %s for %v", expires, name, out.EntryTimeout())
			}
		}
	}
}

// The kernel follows the names that earlier processes have given it. Another client has renamed some of them since.
func TestNamesAreCheckedAfterRestart(t *testing.T) {
	for restarts := 1; restarts <= 2; restarts++ {
		s := newSurvivor(t)
		s.opts.EntryTimeout = time.Hour
		var dir, inDir gofuse.EntryOut
		s.ok("mkdir", s.Mkdir(nil, &gofuse.MkdirIn{InHeader: s.ask(1), Mode: 0o755}, "dir", &dir))
		s.ok("mknod", s.Mknod(nil, &gofuse.MknodIn{InHeader: s.ask(dir.NodeId), Mode: syscall.S_IFREG}, "f", &inDir))
		nodes := map[string]uint64{"below theirs": inDir.NodeId}
		for _, name := range []string{"theirs", "ours", "unchanged"} {
			nodes[name], _ = s.create(name, syscall.O_RDWR)
		}
		s.ok("rename", s.Rename(nil, &gofuse.RenameIn{InHeader: s.ask(1), Newdir: 1}, "ours", "ours.bak"))
		for _, name := range []string{"theirs", "dir"} {
			if _, err := s.top.Rename(t.Context(), &fop.RenameReq{Req: fop.OwnRequest(), OldParent: fop.RootGFID,
				OldName: name, NewParent: fop.RootGFID, NewName: name + ".bak"}); err != nil {
				t.Fatal(err)
			}
		}
		for range restarts {
			s.next()
		}
		for name, id := range nodes {
			h := s.ask(id)
			n, _ := s.node(&h)
			stale, err := s.staleOf(&h, s.names.doubtfulWays(nil, n))
			if len(stale) > 0 != strings.HasSuffix(name, "theirs") || err != nil {
				t.Errorf("after %d restarts, %d names on the way to %q are stale: %v", restarts, len(stale), name, err)
			}
		}
	}
}

// The kernel has followed a name just before it expired. That another unseen thread is sent back before the request
// arrives does not make it a second pass.
func TestUnseenThreadsAreSentBackEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSurvivor(t)
		id, _ := s.create("f", syscall.O_RDWR)
		n, _ := s.node(s.askUnseen(id))
		s.renameElsewhere("f", "f.bak")
		time.Sleep(s.opts.EntryTimeout + time.Millisecond)
		s.sentBack(s.askUnseen(id))
		wantSentBackOnce(t, func() gofuse.Status { return s.checkInode(s.askUnseen(id), n) })
	})
}

// The same for a rename, whose source the kernel has followed. It is claiming a job that another client has just got.
func TestUnseenClaimIsSentBack(t *testing.T) {
	for _, c := range []struct{ timeout, age time.Duration }{
		{time.Second, time.Second + time.Millisecond}, {2 * time.Second, time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSurvivor(t)
			s.opts.EntryTimeout = c.timeout
			s.create("job", syscall.O_RDWR)
			s.renameElsewhere("job", "claimed")
			time.Sleep(c.age)
			s.sentBack(s.askUnseen(1))
			wantSentBackOnce(t, func() gofuse.Status { return s.lookupUnseen("claimed") })
		})
	}
}

// The same in a contested directory, where the kernel keeps no names and has only just looked the source up.
func TestUnseenClaimInContestedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSurvivor(t)
		s.nodes.get(1).names.contested = s.names.now() + contestedFor
		s.create("job", syscall.O_RDWR)
		s.renameElsewhere("job", "claimed")
		time.Sleep(time.Millisecond)
		s.sentBack(s.askUnseen(1))
		wantSentBackOnce(t, func() gofuse.Status { return s.lookupUnseen("claimed") })
	})
}

// A job that this mount has had is queued again, and claimed by another client. The kernel still has its old name, and
// takes the first refusal only for a reason to look that up anew.
func TestClaimOfRequeuedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSurvivor(t)
		s.create("claimed", syscall.O_RDWR)
		s.renameElsewhere("claimed", "job")
		time.Sleep(time.Minute)
		wantSentBackOnce(t, func() gofuse.Status { return s.lookupUnseen("job") })
		s.renameElsewhere("job", "claimed")
		if got := s.lookupUnseen("claimed"); got != estale {
			t.Errorf("revalidating the old name: %v, want %v", got, estale)
		}
		wantSentBackOnce(t, func() gofuse.Status { return s.lookupUnseen("claimed") })
	})
}

// askUnseen is ask for a thread outside the mount's PID namespace.
func (s *survivor) askUnseen(id uint64) *gofuse.InHeader {
	h := s.ask(id)
	h.Pid = 0
	return &h
}

func (s *survivor) lookupUnseen(name string) gofuse.Status {
	return s.Lookup(nil, s.askUnseen(1), name, &gofuse.EntryOut{})
}

// renameElsewhere renames a file in the root as another client would, without the bridge.
func (s *survivor) renameElsewhere(from, to string) {
	s.t.Helper()
	if _, err := s.top.Rename(s.t.Context(), &fop.RenameReq{Req: fop.OwnRequest(), OldParent: fop.RootGFID,
		OldName: from, NewParent: fop.RootGFID, NewName: to}); err != nil {
		s.t.Fatal(err)
	}
}

// wantSentBackOnce makes both passes of a system call.
func wantSentBackOnce(t *testing.T, request func() gofuse.Status) {
	t.Helper()
	for pass, want := range []gofuse.Status{estale, gofuse.OK} {
		if got := request(); got != want {
			t.Errorf("pass %d: %v, want %v", pass+1, got, want)
		}
	}
}

// The log keeps the names that may be in use, and reuses the space of the others.
func TestNameLogIsBounded(t *testing.T) {
	var l nameLog
	l.init(make([]byte, nameLogHead+2*(halfHead+4*(entryHead+1))), 0)
	add := func(now time.Duration) bool {
		return l.add(&cachedName{at: entry{&node{}, "f"}, node: &node{}, expires: now + time.Second}, false, now)
	}
	now := time.Minute
	for ; now < 2*time.Minute; now += time.Second {
		if !add(now) {
			t.Fatalf("no room at %v", now)
		}
	}
	added := 0
	for added < 10 && add(now) {
		added++
	}
	if added > 6 {
		t.Errorf("%d more names fit, so some that are in use have been dropped", added)
	}
}
