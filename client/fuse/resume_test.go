package fuse

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/brick/appends"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// survivor is a mount without a kernel: the test makes its requests, and its processes die when next is called.
type survivor struct {
	*Bridge // of the process that lives
	t       *testing.T
	top     *brick
	memfd   *os.File
	logger  *slog.Logger // for the next process
	asked   uint64       // the number of the last request
}

// brick is one in memory that can be offline.
type brick struct {
	xlator.Pass
	away      atomic.Bool
	degraded  atomic.Bool // stands for a set of which one brick is offline
	exhausted atomic.Bool // has no descriptors left
	forgetful atomic.Bool // refuses to give locks back
	trusting  atomic.Bool // does so only to a client that cannot vouch for them
}

func (b *brick) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if b.away.Load() {
		return nil, syscall.ENOTCONN
	}
	if b.exhausted.Load() {
		return nil, syscall.EMFILE
	}
	r, err := b.Pass.Open(ctx, q)
	if err == nil && b.forgetful.Load() {
		r.File = forgetfulFile{r.File}
	} else if err == nil && b.trusting.Load() {
		r.File = trustingFile{r.File}
	}
	return r, err
}

func (b *brick) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if b.away.Load() {
		return nil, syscall.ENOTCONN
	}
	return b.Pass.Opendir(ctx, q)
}

func (b *brick) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if b.away.Load() || b.degraded.Load() && q.EveryBrick {
		return nil, syscall.ENOTCONN
	}
	return b.Pass.Release(ctx, q)
}

func newSurvivor(t *testing.T) *survivor {
	env := xlator.Env{Name: "demo"}
	bottom, err := mem.New(env, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	top, err := locks.New(env, nil, []xlator.Xlator{appends.Over(bottom)})
	if err != nil {
		t.Fatal(err)
	}
	s := &survivor{t: t, top: &brick{Pass: xlator.Pass{Child: top}}}
	if s.memfd, err = recovery.NewMemory(); err != nil {
		t.Fatal(err)
	}
	s.start()
	t.Cleanup(func() {
		s.Close()
		s.memory.Close()
		top.Close()
		s.memfd.Close()
	})
	return s
}

func (s *survivor) start() {
	m, err := recovery.OpenMemory(s.memfd)
	if err != nil {
		s.t.Fatal(err)
	}
	opts := DefaultOptions()
	opts.Memory, opts.Log = m, s.logger
	s.Bridge = New(&testGraph{Pass: xlator.Pass{Child: s.top}}, opts)
	s.restoreState()
}

// next has another process go on after the last one died. What that had open is open on the brick.
func (s *survivor) next() {
	s.die()
	s.start()
}

func (s *survivor) die() {
	s.files.clear()
	s.dirs.clear()
	s.Bridge.Close()
	s.memory.Close()
}

// ask returns the head of a new request about a node.
func (s *survivor) ask(node uint64) gofuse.InHeader {
	s.asked += 2
	return gofuse.InHeader{Unique: s.asked, NodeId: node}
}

// ok is for requests that must succeed.
func (s *survivor) ok(what string, st gofuse.Status) {
	s.t.Helper()
	if !st.Ok() {
		s.t.Fatalf("%s: %v", what, st)
	}
}

// create makes and opens a file.
func (s *survivor) create(name string, flags uint32) (node, fh uint64) {
	s.t.Helper()
	var out gofuse.CreateOut
	s.ok("create "+name, s.Create(nil, &gofuse.CreateIn{InHeader: s.ask(1), Flags: flags, Mode: 0o644}, name, &out))
	return out.NodeId, out.Fh
}

// TestResent: a request that one process did, and the next one gets again since it was not answered, is done once.
func TestResent(t *testing.T) {
	write := func(s *survivor, h gofuse.InHeader, fh, off uint64, data string) gofuse.Status {
		n, st := s.Write(nil, &gofuse.WriteIn{InHeader: h, Fh: fh, Offset: off, Size: uint32(len(data)),
			Flags: syscall.O_WRONLY | syscall.O_APPEND}, []byte(data))
		if st.Ok() && int(n) != len(data) {
			return gofuse.EIO
		}
		return st
	}
	content := func(s *survivor, node uint64) string {
		var out gofuse.OpenOut
		s.ok("open", s.Open(nil, &gofuse.OpenIn{InHeader: s.ask(node)}, &out))
		r, st := s.Read(nil, &gofuse.ReadIn{InHeader: s.ask(node), Fh: out.Fh, Size: 4096}, make([]byte, 4096))
		s.ok("read", st)
		data, _ := r.Bytes(nil)
		return string(data)
	}
	for _, c := range []struct {
		name string
		// prepare returns the request, and a check of what is there after it.
		prepare func(s *survivor) (node uint64, do func(gofuse.InHeader) gofuse.Status, check func() error)
	}{
		{"append", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			node, fh := s.create("log", syscall.O_WRONLY|syscall.O_APPEND)
			s.ok("write", write(s, s.ask(node), fh, 0, "one\n"))
			// of another machine: the kernel does not know the new size
			_, other := s.create("log", syscall.O_WRONLY|syscall.O_APPEND)
			s.ok("write", write(s, s.ask(node), other, 4, "other\n"))
			return node, func(h gofuse.InHeader) gofuse.Status { return write(s, h, fh, 4, "two\n") }, func() error {
				if got := content(s, node); got != "one\nother\ntwo\n" {
					return fmt.Errorf("the file has %q", got)
				}
				return nil
			}
		}},
		{"setxattr", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			node, _ := s.create("f", syscall.O_RDWR)
			return node, func(h gofuse.InHeader) gofuse.Status {
				return s.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: h, Flags: unix.XATTR_CREATE}, "user.a", []byte("b"))
			}, nil
		}},
		{"removexattr", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			node, _ := s.create("f", syscall.O_RDWR)
			s.ok("setxattr", s.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: s.ask(node)}, "user.a", []byte("b")))
			return node, func(h gofuse.InHeader) gofuse.Status { return s.RemoveXAttr(nil, &h, "user.a") }, nil
		}},
		{"open", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			node, _ := s.create("f", syscall.O_RDWR)
			return node, func(h gofuse.InHeader) gofuse.Status {
					return s.Open(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{})
				}, func() error {
					s.reopenAll()
					if n := len(s.files.open); n != 2 {
						return fmt.Errorf("%d files are open, want 2", n)
					}
					return nil
				}
		}},
		{"create", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			return 1, func(h gofuse.InHeader) gofuse.Status {
					return s.Create(nil,
						&gofuse.CreateIn{InHeader: h, Flags: syscall.O_RDWR | syscall.O_EXCL,
							Mode: 0o644}, "f", &gofuse.CreateOut{})
				}, func() error {
					s.reopenAll()
					if n := len(s.files.open); n != 1 {
						return fmt.Errorf("%d files are open, want 1", n)
					}
					return nil
				}
		}},
		{"create and truncate, written since", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status,
			func() error) {
			written := false
			return 1, func(h gofuse.InHeader) gofuse.Status {
					in := gofuse.CreateIn{InHeader: h, Flags: syscall.O_RDWR | syscall.O_TRUNC, Mode: 0o644}
					return s.Create(nil, &in, "f", &gofuse.CreateOut{})
				}, func() error {
					node, fh := s.create("f", syscall.O_RDWR)
					if !written { // by another client
						written = true
						s.ok("write", write(s, s.ask(node), fh, 0, "text"))
					}
					if got := content(s, node); got != "text" {
						return fmt.Errorf("the file has %q", got)
					}
					return nil
				}
		}},
		{"opendir", func(s *survivor) (uint64, func(gofuse.InHeader) gofuse.Status, func() error) {
			return 1, func(h gofuse.InHeader) gofuse.Status {
					return s.OpenDir(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{})
				}, func() error {
					s.reopenAll()
					if n := len(s.dirs.open); n != 1 {
						return fmt.Errorf("%d directories are open, want 1", n)
					}
					return nil
				}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSurvivor(t)
			node, do, check := c.prepare(s)
			h := s.ask(node)
			s.ok("first", do(h))
			for range 2 {
				s.next()
				h.Unique |= resentBit
				s.ok("again", do(h))
				if check == nil {
					continue
				}
				if err := check(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// TestReopenedLater: what was open when the process died is not lost, although its bricks are offline when the next one
// begins.
func TestReopenedLater(t *testing.T) {
	s := newSurvivor(t)
	node, fh := s.create("f", syscall.O_RDWR)
	var dir gofuse.OpenOut
	s.ok("opendir", s.OpenDir(nil, &gofuse.OpenIn{InHeader: s.ask(1)}, &dir))
	s.top.away.Store(true)
	s.next()
	s.lists.Go(s.reopenAll)
	write := func() gofuse.Status {
		_, st := s.Write(nil, &gofuse.WriteIn{InHeader: s.ask(node), Fh: fh, Size: 1}, []byte("x"))
		return st
	}
	list := func() gofuse.Status {
		return s.ReadDir(nil, &gofuse.ReadIn{InHeader: s.ask(1), Fh: dir.Fh},
			gofuse.NewDirEntryList(make([]byte, 4096), 0))
	}
	if w, l := write(), list(); w != gofuse.Status(syscall.ENOTCONN) || l != gofuse.Status(syscall.ENOTCONN) {
		t.Errorf("write and readdir without a brick: %v, %v", w, l)
	}
	s.top.away.Store(false)
	s.ok("write after the brick came back", write())
	s.ok("readdir after the brick came back", list())
}

// lk makes a request for a POSIX lock.
func (s *survivor) lk(node, fh, owner uint64, typ uint32, at uint64) *gofuse.LkIn {
	return &gofuse.LkIn{InHeader: s.ask(node), Fh: fh, Owner: owner, Lk: gofuse.FileLock{Start: at, End: at, Typ: typ}}
}

// TestLocksFollow: locks that were taken in one process are given up in the next one as they would have been in the
// first.
func TestLocksFollow(t *testing.T) {
	s := newSurvivor(t)
	node, fh := s.create("f", syscall.O_RDWR)
	s.ok("lock", s.SetLk(nil, s.lk(node, fh, 1, syscall.F_WRLCK, 0)))
	s.next()
	s.reopenAll()
	n := s.nodes.get(node)
	if h := n.holders[lockHolder{1, false}]; !h.exclusive {
		t.Error("the kernel would not write what the lock's holder has changed in a mapping when it unlocks")
	}
	// another program has the file open still
	s.ok("close", s.Flush(nil, &gofuse.FlushIn{InHeader: s.ask(node), Fh: fh, LockOwner: 1}))
	s.ok("lock of another", s.SetLk(nil, s.lk(node, fh, 2, syscall.F_WRLCK, 0)))
}

// TestLocksRecorded: programs that lock an inode at the same time all keep their locks in the next process.
func TestLocksRecorded(t *testing.T) {
	s := newSurvivor(t)
	node, fh := s.create("f", syscall.O_RDWR)
	const programs = 8
	for round := range uint64(500) {
		var wg sync.WaitGroup
		for p := range uint64(programs) {
			q := s.lk(node, fh, p+1, []uint32{syscall.F_WRLCK, syscall.F_UNLCK}[round%2], p)
			wg.Go(func() { s.SetLk(nil, q) })
		}
		wg.Wait()
		_, all := s.memory.Left()
		recorded := all[s.nodes.get(node).gfid]
		if want := programs * int(1-round%2); len(recorded) != want {
			t.Fatalf("%d locks are recorded, want %d", len(recorded), want)
		}
	}
}

// A request costs the mount no more memory if the file has many other locks.
func TestLockAmongMany(t *testing.T) {
	s := newSurvivor(t)
	node, fh := s.create("f", syscall.O_RDWR)
	set := func(typ uint32, at uint64) {
		if st := s.SetLk(nil, s.lk(node, fh, 1, typ, at)); !st.Ok() {
			t.Fatal(st)
		}
	}
	allocated := func(among uint64) uint64 {
		for i := range among {
			set(syscall.F_WRLCK, 2*i)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range uint64(100) {
			set(syscall.F_UNLCK, 2*i)
			set(syscall.F_RDLCK, 2*i)
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(100), allocated(2000); many > 3*few {
		t.Errorf("the same requests allocate %d bytes among 100 locks, and %d among 2,000", few, many)
	}
}

// The next process does not know of which version the kernel's pages are. Another client may have written since, and
// put mtime back. So they are kept neither at the first open nor at the first lock.
func TestPagesOfLastProcess(t *testing.T) {
	s := newSurvivor(t)
	closed, fh := s.create("closed", syscall.O_RDWR)
	s.Release(nil, &gofuse.ReleaseIn{InHeader: s.ask(closed), Fh: fh})
	open, fh := s.create("open", syscall.O_RDWR)
	s.next()
	for _, name := range []string{"closed", "open"} {
		s.ok("lookup", s.Lookup(nil, new(s.ask(1)), name, &gofuse.EntryOut{}))
	}
	for i, want := range []bool{false, true} {
		var out gofuse.OpenOut
		s.ok("open", s.Open(nil, &gofuse.OpenIn{InHeader: s.ask(closed)}, &out))
		if kept := out.OpenFlags&gofuse.FOPEN_KEEP_CACHE != 0; kept != want {
			t.Errorf("open %d keeps the pages: %v", i+1, kept)
		}
	}
	dropped := false
	s.device.Store(&device{raw: slowKernel{notice: func() { dropped = true }}})
	if s.ok("lock", s.SetLk(nil, s.lk(open, fh, 1, syscall.F_RDLCK, 0))); !dropped {
		t.Error("a lock keeps the pages")
	}
}

// A lock that the next process cannot reclaim makes its file fail, but only until the program has unlocked all of it.
func TestUnlockEndsLossAfterRestart(t *testing.T) {
	for name, flags := range map[string]uint32{"fcntl": 0, "flock": gofuse.LK_FLOCK} {
		t.Run(name, func(t *testing.T) {
			s := newSurvivor(t)
			node, fh := s.create("f", syscall.O_RDWR)
			set := func(typ uint32, at uint64) gofuse.Status {
				in := s.lk(node, fh, 1, typ, at)
				in.LkFlags = flags
				return s.SetLkw(nil, in)
			}
			write := func() gofuse.Status {
				_, st := s.Write(nil, &gofuse.WriteIn{InHeader: s.ask(node), Fh: fh, Size: 1}, []byte("x"))
				return st
			}
			wantLost := func(what string, st gofuse.Status) {
				t.Helper()
				if st != gofuse.Status(syscall.EBADFD) {
					t.Errorf("%s: %v, want EBADFD", what, st)
				}
			}
			s.ok("lock", set(syscall.F_WRLCK, 0))
			s.top.forgetful.Store(true)
			s.next()
			wantLost("write", write())
			wantLost("lock", set(syscall.F_WRLCK, 0))
			wantLost("write after the refused lock", write())
			if flags == 0 {
				wantLost("unlock of another range", set(syscall.F_UNLCK, 1))
				wantLost("write after that", write())
			}
			wantLost("unlock", set(syscall.F_UNLCK, 0))
			s.ok("new lock", set(syscall.F_WRLCK, 0))
			s.ok("write under the new lock", write())
			s.ok("its unlock", set(syscall.F_UNLCK, 0))
		})
	}
}

// A brick that has restarted takes a new process's word for its locks, unless the last one had a reason to doubt them.
func TestDoubtedLocksAreNotTakenOnTrust(t *testing.T) {
	for _, doubts := range []int{0, 1} {
		s := newSurvivor(t)
		node, fh := s.create("f", syscall.O_RDWR)
		s.ok("lock", s.SetLk(nil, s.lk(node, fh, 1, syscall.F_WRLCK, 0)))
		s.reopenAll()
		s.memory.AddLockDoubts(doubts)
		s.next()
		s.top.trusting.Store(true)
		if s.reopenAll(); refusesIO(s.file(fh).File) != (doubts > 0) {
			t.Errorf("after %d doubts, the lock is lost: %v", doubts, doubts == 0)
		}
	}
}

// trustingFile is on such a brick.
type trustingFile struct{ xlator.File }

func (f trustingFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Listing != 0 {
		return nil, syscall.ENOLCK
	}
	return f.File.Lk(ctx, q)
}

// forgetfulFile is on a brick that cannot vouch for any lock that is reclaimed.
type forgetfulFile struct{ xlator.File }

func (f forgetfulFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Reclaim {
		return nil, syscall.ENOLCK
	}
	return f.File.Lk(ctx, q)
}

// In a distributed volume the last process may have died in a rename, when the file had both names.
func TestResentRenameInterrupted(t *testing.T) {
	s := newSite(t)
	file, q := s.file(s.a, "old"), fop.Req{Caller: &fop.Caller{}}
	_, err := s.top.Link(background, &fop.LinkReq{Req: q, GFID: file.gfid, Parent: s.z.gfid, Name: "new"})
	if err != nil {
		t.Fatal(err)
	}
	in := &gofuse.RenameIn{InHeader: header(s.a), Newdir: s.z.id}
	in.Unique |= resentBit
	s.ok(s.b.Rename(nil, in, "old", "new"))
	r, err := s.top.Lookup(background, &fop.LookupReq{Req: q, Parent: s.z.gfid, Name: "new"})
	if err != nil || r.Iatt.Nlink != 1 {
		t.Errorf("the new name is not the only one: %+v, %v", r, err)
	}
}
