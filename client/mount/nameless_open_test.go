package mount

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// TestNextProcessOpensNoHalfCopy: a mount's process dies in the middle of a copy. The next one opens the file by GFID.
func TestNextProcessOpensNoHalfCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		b.file.Close()
		a.next.truncate = func() error { a.old.die(); a.next.die(); return syscall.EIO }
		a.install(a.next)
		time.Sleep(time.Second)
		s := newGraphSwitch(connect(a.next.Child, 1), quiet())
		defer s.Close()
		r, err := s.Open(t.Context(), &fop.OpenReq{Req: ownReq(), GFID: a.gfid, Flags: syscall.O_RDWR})
		if err == nil {
			r.File.Close()
		}
		if fop.Errno(err) != syscall.ESTALE {
			t.Errorf("opening half a copy: %v", err)
		}
	})
}

// TestOpenDuringCopy: a program opens /proc/self/fd/N while the file is copied. The copy must not undo its changes.
func TestOpenDuringCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		b.file.Close()
		a.next.truncate = func() error { time.Sleep(time.Minute); return nil }
		a.install(a.next)
		time.Sleep(time.Second)
		_, err := openAgain(t, a.graphSwitch, a.gfid).Writev(t.Context(),
			&fop.WritevReq{Req: asRoot, Off: 100, Data: []byte("more")})
		must(t, err)
		time.Sleep(time.Hour)
		if r, err := a.Stat(t.Context(), &fop.StatReq{Req: asRoot, GFID: a.gfid}); err != nil || r.Iatt.Size != 104 {
			t.Errorf("the file is %+v, %v", r, err)
		}
	})
}
