package fuse

import (
	"sync"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program that reads a file which another client keeps replacing must get one of its versions. But the file can go
// between the kernel's lookup and its open, and the kernel tries only twice. So the lookup of a second pass opens the
// file itself, and the open that follows falls back on that pin.

const (
	// pinLasts is how long a pin waits for its open. None comes if the call was a stat, for example.
	pinLasts = time.Second
	// pinTries is how often a lookup is repeated whose file has gone before it could be opened.
	pinTries = 8
)

type pin struct {
	gfid fop.GFID
	open *xlator.OpenReply
	at   time.Time
}

// pinTable has the pins by thread.
type pinTable struct {
	mu   sync.Mutex
	pins map[uint32]pin // guarded by mu
}

// swap gives a thread another pin, or none if p is zero, and returns the one that it had.
func (t *pinTable) swap(pid uint32, p pin) pin {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.pins[pid]
	if delete(t.pins, pid); p.open != nil {
		t.pins[pid] = p
	}
	return old
}

// expire closes the pins that are older than age.
func (t *pinTable) expire(age time.Duration) {
	var old []pin
	t.mu.Lock()
	for pid, p := range t.pins {
		if time.Since(p.at) >= age {
			old = append(old, p)
			delete(t.pins, pid)
		}
	}
	t.mu.Unlock()
	for _, p := range old {
		p.close()
	}
}

func (p pin) close() {
	if p.open != nil {
		p.open.File.Close()
	}
}

// lookupAndPin performs a lookup, and pins the file that it finds for a second pass.
func (b *Bridge) lookupAndPin(h *gofuse.InHeader, q *fop.LookupReq) (*fop.LookupReply, error) {
	for try := 1; ; try++ {
		r, err := b.client.Lookup(background, q)
		if err != nil || r.Iatt.Type != fop.TypeReg || b.retries.walking(h.Pid).call == "" {
			return r, err
		}
		open, err := b.top.Open(background, &fop.OpenReq{Req: q.Req, GFID: r.Iatt.GFID, Flags: syscall.O_RDONLY})
		if err == nil {
			b.pins.swap(h.Pid, pin{r.Iatt.GFID, open, time.Now()}).close()
		}
		if !fop.IsGone(err) || try == pinTries { // the program's own open will meet any other error
			return r, nil
		}
	}
}

// openOrPinned performs an open. If the file has gone, a reader gets its thread's pin.
func (b *Bridge) openOrPinned(h *gofuse.InHeader, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := b.top.Open(background, q)
	p := b.pins.swap(h.Pid, pin{})
	if fop.IsGone(err) && p.gfid == q.GFID && q.Flags == syscall.O_RDONLY {
		return p.open, nil
	}
	p.close()
	return r, err
}
