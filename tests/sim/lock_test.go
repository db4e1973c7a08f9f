package sim

import (
	"math"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A lockedFile is one to which programs on all clients add lines at its end, taking turns with a lock. The program with
// the lock sees all that was written before. Only in runs in which nothing goes wrong: a lock is lost with its
// connection.
type lockedFile struct {
	gfid fop.GFID

	mu   sync.Mutex
	text string // guarded by mu; what is in it
}

// lockFile makes that file, if this run has one.
func (s *sim) lockFile() {
	if !s.calm {
		return
	}
	f := &lockedFile{gfid: gfid(s.randomFor("locked"))}
	r, err := s.clients[0].Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "locked", GFID: f.gfid,
		Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	r.File.Close()
	s.locked = f
}

// turn adds a line under the lock.
func (s *sharer) turn() (what say, err error) {
	f, line := s.s.locked, s.stamp()
	if f == nil {
		return say{}, nil
	}
	what = says("add %s under a lock", line)
	r, err := s.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: f.gfid, Flags: syscall.O_RDWR})
	if err != nil {
		return what, unexpected(err)
	}
	defer r.File.Close()
	lock := fop.LkReq{Req: req(), Cmd: fop.LkWait, Type: fop.LkWrite, Owner: fop.LkOwner(s.id), End: math.MaxInt64}
	if _, err := r.File.Lk(ctx, &lock); err != nil {
		return what, unexpected(err)
	}
	defer func() {
		lock.Cmd, lock.Type = fop.LkSet, fop.LkUnlock
		if _, e := r.File.Lk(ctx, &lock); e != nil && err == nil {
			err = unexpected(e)
		}
	}()
	f.mu.Lock()
	want := f.text
	f.mu.Unlock()
	a, err := s.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: f.gfid})
	if err != nil {
		return what, unexpected(err)
	}
	buf := make([]byte, 64<<10)
	got, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return what, unexpected(err)
	}
	if text := string(buf[:got.N]); text != want || a.Iatt.Size != uint64(len(want)) {
		return what, violation("under the lock the file has %d bytes, %q, want %q", a.Iatt.Size, text, want)
	}
	if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Off: int64(a.Iatt.Size),
		Data: []byte(line)}); err != nil {
		return what, unexpected(err)
	}
	f.mu.Lock()
	f.text += line
	f.mu.Unlock()
	return what, nil
}
