package locks

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestLocksAreLimitedPerMachine(t *testing.T) {
	l, g := newTable(t)
	l.census.most = 4
	r, err := l.Open(t.Context(), &fop.OpenReq{Req: by(9), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	defer r.File.Close()
	on := func(machine, client uint64) fop.Req {
		return fop.Req{Caller: &fop.Caller{Machine: machine, Client: client}}
	}
	lk := func(who fop.Req, typ fop.LkType, start, end uint64, want syscall.Errno) {
		t.Helper()
		_, err := r.File.Lk(t.Context(), &fop.LkReq{Req: who, Cmd: fop.LkSet, Type: typ, Start: start, End: end})
		if fop.Errno(err) != want {
			t.Fatalf("lock of type %d on %d-%d: %v, want %v", typ, start, end, err, want)
		}
	}
	for range 20 { // only what is held counts
		lk(on(1, 1), fop.LkRead, 0, 9, 0)
		lk(on(1, 1), fop.LkUnlock, 0, 9, 0)
	}
	for client := range uint64(4) {
		lk(on(1, client), fop.LkRead, 0, 9, 0)
	}
	lk(on(1, 5), fop.LkRead, 0, 9, syscall.ENOLCK)
	lk(on(1, 1), fop.LkUnlock, 4, 5, syscall.ENOLCK)
	lk(on(2, 6), fop.LkRead, 0, 9, 0)
	for client := range uint64(5) {
		_, err := l.Inodelk(t.Context(), &fop.InodelkReq{Req: on(1, client), GFID: g, Cmd: fop.LockTry,
			Type: fop.LkRead})
		if refused := fop.Errno(err) == syscall.ENOLCK; refused != (client == 4) {
			t.Errorf("translator's lock number %d: %v", client+1, err)
		}
	}
	lk(on(1, 1), fop.LkUnlock, 0, 9, 0)
	lk(on(1, 5), fop.LkRead, 0, 9, 0)
}
