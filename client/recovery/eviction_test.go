package recovery

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// The programs of an evictionSite.
const shell, holderOfLock, child, bystander = 1, 2, 3, 4

// An evictionSite has the files a/f and a/g, and a lock on z/lock.
type evictionSite struct {
	*site
	f, g, lock *Inode
	table      fop.LockTable
	state      atomic.Uint32 // the errno of CheckLocks
}

func newEvictionSite(t *testing.T) *evictionSite {
	s := &evictionSite{site: newSite(t)}
	s.f, s.g, s.lock = s.file(s.a, "f"), s.file(s.a, "g"), s.file(s.z, "lock")
	s.c.front, s.c.opts.Lineage = s, func(c fop.Caller) []Program {
		return map[uint32][]Program{shell: {shell}, holderOfLock: {holderOfLock, shell},
			child: {child, holderOfLock, shell}, bystander: {bystander, shell}}[c.PID]
	}
	s.setLock(fop.LkWrite)
	return s
}

func (s *evictionSite) CheckLocks(fop.GFID, uint64) error {
	if errno := s.state.Load(); errno != 0 {
		return syscall.Errno(errno)
	}
	return nil
}

func (s *evictionSite) setLock(typ fop.LkType) {
	s.table.Record(s.lock.gfid, 1, &fop.LkReq{Type: typ, PID: holderOfLock})
	s.c.NoteLocks(s.lock.gfid, &s.table)
}

// buffer has a program's change of n answered, and left unsent.
func (s *evictionSite) buffer(program uint32, u unsentChange, n *Inode, data string) {
	u.Time = anyone().Caller.Time
	if u.Mtime = u.Time; u.Kind == unsentRename {
		_, to, _ := strings.Cut(data, "/")
		u.Victim.GFID = s.replace(fop.Link{Parent: u.NewParent, Name: to}, n.gfid)
	}
	s.c.later(&fop.Caller{PID: program}, &u, []byte(data))(n.gfid)
}

func TestEviction(t *testing.T) {
	for _, state := range []syscall.Errno{0, syscall.ENOTCONN, syscall.EBADFD} {
		s := newEvictionSite(t)
		s.state.Store(uint32(state))
		for program, want := range map[uint32]syscall.Errno{shell: 0, holderOfLock: state, child: state, bystander: 0} {
			if err := s.c.AdmitChange(&fop.Caller{PID: program}); fop.Errno(err) != want {
				t.Errorf("the lock's state is %d, and program %d gets %v", state, program, err)
			}
		}
		s.setLock(fop.LkUnlock)
		if err := s.c.AdmitChange(&fop.Caller{PID: child}); err != nil {
			t.Errorf("after the unlock: %v", err)
		}
	}
}

// Nothing that was buffered under a lost lock takes effect, although no other client has touched those files.
func TestReplayOfEvictedProgram(t *testing.T) {
	for program, want := range map[uint32]string{
		bystander: "a/d/n=new a/f=saved",
		child:     "a/d!/n=new a/f!=saved a/f!=written a/f= a/g=",
	} {
		s := newEvictionSite(t)
		a, tmp, d := s.a.gfid, s.newInode(s.a, "tmp"), s.newInode(s.a, "d")
		n := s.newInode(d, "n")
		s.buffer(program, unsentChange{Kind: unsentWrite}, s.f, "written")
		s.buffer(program, unsentChange{Kind: unsentCreate, Parent: a}, tmp, "tmp")
		s.buffer(program, unsentChange{Kind: unsentWrite}, tmp, "saved")
		s.buffer(program, unsentChange{Kind: unsentRename, Parent: a, NewParent: a}, tmp, "tmp/f")
		s.buffer(program, unsentChange{Kind: unsentMkdir, Parent: a}, d, "d")
		s.buffer(program, unsentChange{Kind: unsentCreate, Parent: d.gfid}, n, "n")
		s.buffer(program, unsentChange{Kind: unsentWrite}, n, "new")
		s.buffer(program, unsentChange{Kind: unsentRename, Parent: a, NewParent: a}, s.g, "g/h")
		s.buffer(program, unsentChange{Kind: unsentUnlink, Parent: a}, s.g, "h")
		s.state.Store(uint32(syscall.EBADFD))
		s.c.sendUnsent()
		if got := s.tree(a, "a/"); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("program %d has left %v, want %s", program, got, want)
		}
		if err := s.c.SyncFS(); (err != nil) != (program == child) {
			t.Errorf("after program %d, syncfs gives %v", program, err)
		}
	}
}

// While a lock is in doubt, the changes under it wait, and it cannot be given up ahead of them.
func TestLockStaysWithOtherFilesChanges(t *testing.T) {
	for _, closed := range []bool{false, true} {
		s := newEvictionSite(t)
		s.buffer(child, unsentChange{Kind: unsentWrite}, s.f, "ours")
		s.state.Store(uint32(syscall.ENOTCONN))
		s.c.sendUnsent()
		locks, want := s.table.On(s.lock.gfid), "ours"
		if err := s.c.AwaitHolders(locks); !fop.IsHeldBack(err) || s.contentOf(s.a, "f") != "" {
			t.Errorf("the unlock gets %v, and the file has %q", err, s.contentOf(s.a, "f"))
		}
		if closed {
			s.c.Released(&Handle{Inode: s.lock}, locks)
			s.setLock(fop.LkUnlock)
			want = ""
		}
		s.state.Store(0)
		if s.c.Drain(); s.contentOf(s.a, "f") != want {
			t.Errorf("closed %v: the file has %q", closed, s.contentOf(s.a, "f"))
		}
	}
}
