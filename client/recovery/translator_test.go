package recovery

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestConformance(t *testing.T) {
	open := func(t *testing.T) xlator.Xlator {
		brick, err := mem.New(xlator.Env{}, nil, nil)
		if err == nil {
			brick, err = locks.New(xlator.Env{}, nil, []xlator.Xlator{brick})
		}
		if err != nil {
			t.Fatal(err)
		}
		x := NewTranslator(brick, Options{})
		t.Cleanup(func() { x.Close() })
		return x
	}
	xlatortest.Run(t, open, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
	xlatortest.RunProgramLocks(t, open)
}

const outage = 8 * time.Second

// badLink has an outage at the first change after cut is set. Like write-behind, it buffers writes if it is told to.
type badLink struct {
	xlator.Xlator
	cut, arrives, buffers bool   // arrives: only the reply of that change is lost
	meanwhile             func() // what another client does in the outage, or nil
	until                 xlator.Instant
	sending               sync.WaitGroup
}

func over[Q, R any](l *badLink, q Q, do func(context.Context, Q) (*R, error)) (*R, error) {
	if l.cut {
		if l.cut = false; l.arrives {
			do(background, q)
		}
		if l.until.Set(time.Now().Add(outage)); l.meanwhile != nil {
			l.meanwhile()
		}
	}
	if time.Now().Before(l.until.Get()) {
		return nil, syscall.ENOTCONN
	}
	return do(background, q)
}

func (l *badLink) Create(_ context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	return over(l, q, l.Xlator.Create)
}

func (l *badLink) Mkdir(_ context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return over(l, q, l.Xlator.Mkdir)
}

func (l *badLink) Unlink(_ context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return over(l, q, l.Xlator.Unlink)
}

func (l *badLink) Rename(_ context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return over(l, q, l.Xlator.Rename)
}

func (l *badLink) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Xlator.Open(ctx, q)
	if err == nil {
		r.File = badFile{r.File, l, q.GFID}
	}
	return r, err
}

func (l *badLink) Close() error {
	l.sending.Wait()
	return nil
}

type badFile struct {
	xlator.File
	l *badLink
	g fop.GFID
}

func (f badFile) Writev(_ context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if !f.l.buffers || q.Later == nil {
		return over(f.l, q, f.File.Writev)
	}
	done := q.Later(f.g)
	f.l.sending.Go(func() {
		time.Sleep(time.Second)
		_, err := over(f.l, q, f.File.Writev)
		done(err)
	})
	return &fop.WritevReply{N: len(q.Data)}, nil
}

func (f badFile) Lk(_ context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	return over(f.l, q, func(context.Context, *fop.LkReq) (*fop.LkReply, error) { return &fop.LkReply{}, nil })
}

// linkedSite is a site with the files a/f=1 and a/g=2, and a translator that reaches it over a badLink.
type linkedSite struct {
	*site
	link *badLink
	x    xlator.Xlator
	f    *Inode
}

func newLinkedSite(t *testing.T, timeout time.Duration) *linkedSite {
	s, closeWaits := &linkedSite{site: newSite(t)}, &atomic.Bool{}
	closeWaits.Store(true)
	s.f, s.link = s.file(s.a, "f"), &badLink{Xlator: s.top, cut: true}
	s.another(s.f, "1")
	s.another(s.file(s.a, "g"), "2")
	s.x = NewTranslator(s.link, Options{OutageTimeout: timeout, CloseWaits: closeWaits})
	t.Cleanup(func() { s.x.Close() })
	return s
}

func (s *linkedSite) rename(to string, flags uint32) error {
	_, err := s.x.Rename(background, &fop.RenameReq{Req: anyone(), OldParent: s.a.gfid, OldName: "f",
		NewParent: s.a.gfid, NewName: to, Flags: flags})
	return err
}

func (s *linkedSite) unlink(ctx context.Context) error {
	_, err := s.x.Unlink(ctx, &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
	return err
}

// appendOnes appends to f what it has already, so many times with an outage each, and closes it.
func (s *linkedSite) appendOnes(count int) error {
	r, err := s.x.Open(background,
		&fop.OpenReq{Req: anyone(), GFID: s.f.gfid, Flags: syscall.O_WRONLY | syscall.O_APPEND})
	s.ok(err)
	defer r.File.Close()
	for range count {
		s.link.cut = true
		if _, err = r.File.Writev(background, &fop.WritevReq{Req: anyone(), Data: []byte("1")}); err != nil {
			return err
		}
	}
	_, err = r.File.Flush(background, &fop.FlushReq{Req: anyone()})
	return err
}

// A fop outlasts an outage and takes effect once, whether its request or its reply was lost.
func TestTakesEffectOnce(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(*linkedSite) error
		want string
	}{
		"create": {func(s *linkedSite) error {
			r, err := s.x.Create(background, &fop.CreateReq{Req: anyone(), Parent: s.a.gfid, Name: "n",
				GFID: fop.NewGFID(), Flags: syscall.O_WRONLY})
			s.ok(err)
			return r.File.Close()
		}, "f=1 g=2 n="},
		"mkdir": {func(s *linkedSite) error {
			q := &fop.MkdirReq{Req: anyone(), Parent: s.a.gfid, Name: "d", GFID: fop.NewGFID()}
			_, err := s.x.Mkdir(background, q)
			s.file(&Inode{gfid: q.GFID}, "n")
			return err
		}, "d/n= f=1 g=2"},
		"unlink": {func(s *linkedSite) error { return s.unlink(background) }, "g=2"},
		"unlink, name taken": {func(s *linkedSite) error {
			s.link.arrives, s.link.meanwhile = true, func() { s.file(s.a, "f") }
			return s.unlink(background)
		}, "f= g=2"},
		"rename":           {func(s *linkedSite) error { return s.rename("g", 0) }, "g=1"},
		"rename to itself": {func(s *linkedSite) error { return s.rename("f", 0) }, "f=1 g=2"},
		"rename to another link": {func(s *linkedSite) error {
			s.top.Link(background, &fop.LinkReq{Req: anyone(), GFID: s.f.gfid, Parent: s.a.gfid, Name: "h"})
			return s.rename("h", 0)
		}, "f=1 g=2 h=1"},
		"exchange": {func(s *linkedSite) error { return s.rename("g", fop.RenameExchange) }, "f=2 g=1"},
		"buffered append": {func(s *linkedSite) error {
			s.link.buffers = true
			return s.appendOnes(1)
		}, "f=11 g=2"},
	} {
		for _, arrives := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				s := newLinkedSite(t, 2*outage)
				s.link.arrives = arrives
				err := c.do(s)
				if got := strings.Join(s.tree(s.a.gfid, ""), " "); err != nil || got != c.want {
					t.Errorf("%s, arrives %v: %v, and the files are %s, want %s", name, arrives, err, got, c.want)
				}
			})
		}
	}
}

// An append is repeated if it is known not to have arrived. Equal bytes in the file do not prove that it has.
func TestInterruptedAppend(t *testing.T) {
	for name, c := range map[string]struct {
		arrives, anotherAppends bool
		err                     error
		content                 string
	}{
		"request lost":               {false, false, nil, "111"},
		"reply lost":                 {true, false, nil, "111"},
		"another's identical record": {false, true, nil, "11111"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newLinkedSite(t, 2*outage)
			if s.link.arrives = c.arrives; c.anotherAppends {
				s.link.meanwhile = func() { s.another(s.f, s.contentOf(s.a, "f")+"1") }
			}
			if err := s.appendOnes(2); err != c.err || s.contentOf(s.a, "f") != c.content {
				t.Errorf("%s: %v and %q, want %v and %q", name, err, s.contentOf(s.a, "f"), c.err, c.content)
			}
		})
	}
}

// Another client truncates the file, so the record lands before the end that we knew.
func TestAppendAfterTruncationIsNotDoubled(t *testing.T) {
	for _, atLastMoment := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newLinkedSite(t, 2*outage)
			s.another(s.f, "old")
			f := s.open(syscall.O_APPEND)
			truncate := func() { s.top.Truncate(background, &fop.TruncateReq{Req: anyone(), GFID: s.f.gfid}) }
			if s.link.arrives = true; atLastMoment {
				s.link.meanwhile = func() { truncate(); s.another(s.f, "x") } // as if it had overtaken the append
			} else {
				truncate()
			}
			_, err := f.Writev(background, &fop.WritevReq{Req: anyone(), Data: []byte("x")})
			if got := s.contentOf(s.a, "f"); got != "x" {
				t.Errorf("at the last moment %v: the append returned %v, and the file has %q", atLastMoment, err, got)
			}
		})
	}
}

// open opens f for writing, until the test ends.
func (s *linkedSite) open(flags uint32) xlator.File {
	r, err := s.x.Open(background, &fop.OpenReq{Req: anyone(), GFID: s.f.gfid, Flags: syscall.O_WRONLY | flags})
	s.ok(err)
	s.t.Cleanup(func() { r.File.Close() })
	return r.File
}

// The front end has allowed an unlink, but the user loses that right while it is paused.
func TestPausedChangeIsCheckedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, 2*outage)
		s.link.Xlator = permit.Over(s.top, s.top, permit.Rights{}) // only root may write to a
		q := &fop.UnlinkReq{Req: anyone(), Parent: s.a.gfid, Name: "f"}
		q.Caller.UID, q.Caller.GID, q.Caller.PID, q.Caller.Mount = 9, 9, 1, 1
		if _, err := s.x.Unlink(background, q); err != syscall.EACCES {
			t.Errorf("unlink: %v, want EACCES", err)
		}
	})
}

// A program waits for a lock through two short outages, an hour apart.
func TestLockWaitMeetsSecondOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pacer := newLinkedSite(t, outage).x.(*translator).c.NewPacer()
		for i := range 2 {
			time.Sleep(time.Hour)
			if err := pacer.Pause(background, LockWait, syscall.ENOTCONN); err != nil {
				t.Fatalf("outage %d: %v", i+1, err)
			}
		}
	})
}

// ftruncate empties f like a program that has a lock on it. The outage meets the check of that lock.
func (s *linkedSite) ftruncate(ctx context.Context) error {
	_, err := s.x.Truncate(UnderLocks(ctx, s.open(0)), &fop.TruncateReq{Req: anyone(), GFID: s.f.gfid})
	return err
}

func TestPausedChangeHasLaterTime(t *testing.T) {
	for name, change := range map[string]func(*linkedSite) error{
		"append":    func(s *linkedSite) error { return s.appendOnes(1) },
		"ftruncate": func(s *linkedSite) error { return s.ftruncate(background) },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, ended := newLinkedSite(t, 2*outage), fop.TimeOf(time.Now().Add(outage))
			s.ok(change(s))
			r, err := s.top.Stat(background, &fop.StatReq{Req: anyone(), GFID: s.f.gfid})
			if s.ok(err); r.Iatt.Mtime.Before(ended) {
				t.Errorf("%s: the mtime is %v, but the outage lasted until %v", name, r.Iatt.Mtime, ended)
			}
		})
	}
}

func TestPausedLockCheckCanBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, 2*outage)
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		if err := s.ftruncate(ctx); err != syscall.EINTR || s.contentOf(s.a, "f") != "1" {
			t.Errorf("ftruncate: %v, want EINTR; the file has %q", err, s.contentOf(s.a, "f"))
		}
	})
}

// A pause ends with its context or at the timeout, but an acknowledged write outlasts both.
func TestGivingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, outage/2)
		s.link.buffers = true
		ctx, cancel := context.WithTimeout(background, time.Second)
		defer cancel()
		got := [...]error{s.unlink(ctx), s.appendOnes(1), xlator.SyncFS(background, s.x, anyone())}
		if want := [...]error{syscall.EINTR, syscall.ENOTCONN, nil}; got != want || s.contentOf(s.a, "f") != "11" {
			t.Errorf("unlink, close, syncfs: %v, want %v; the file has %q", got, want, s.contentOf(s.a, "f"))
		}
	})
}
