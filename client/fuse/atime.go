package fuse

import (
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Atime says which accesses change access times; mount(8) has the options' meaning. Each change is one of all copies,
// and so much dearer than on a local disk: the default is none, as GlusterFS has it.
type Atime uint8

const (
	AtimeNone     Atime = iota // noatime
	AtimeRelative              // relatime
	AtimeStrict                // strictatime
)

// accessSet collects accesses until sendNotices writes them, once a second.
type accessSet struct {
	mu sync.Mutex
	at map[*node]fop.Time // guarded by mu; the last access
}

// accessed is called when a program reads n. The kernel does not ask for data that it has, so that a file opened for
// reading counts as read.
func (b *Bridge) accessed(n *node, flags uint32) {
	if b.opts.Atime == AtimeNone || flags&syscall.O_NOATIME != 0 {
		return
	}
	now := time.Now()
	if a := n.Newest(); b.opts.Atime == AtimeRelative && a.Known() {
		old := fop.TimeOf(now.Add(-24 * time.Hour))
		if a.Mtime.Before(a.Atime) && a.Ctime.Before(a.Atime) && old.Before(a.Atime) {
			return
		}
	}
	b.accesses.mu.Lock()
	b.accesses.at[n] = fop.TimeOf(now)
	b.accesses.mu.Unlock()
}

// writeAccesses writes the access times that accessed collected. On read-only volumes it fails, and that is not logged.
func (b *Bridge) writeAccesses() {
	b.accesses.mu.Lock()
	nodes := slices.Collect(maps.Keys(b.accesses.at))
	b.accesses.mu.Unlock()
	for _, n := range nodes {
		b.writeAccess(n)
	}
}

func (b *Bridge) writeAccess(n *node) {
	n.accessing.Lock()
	defer n.accessing.Unlock()
	t, ok := b.accesses.take(n)
	if !ok {
		return
	}
	c := b.begin(n)
	r, err := b.top.Setattr(background, &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{Time: t}}, GFID: n.gfid,
		Valid: fop.SetAtime | fop.Accessed, Atime: t})
	if err != nil {
		b.end(n, c, nil)
		return
	}
	b.end(n, c, &r.Post)
	b.invalidateAttrs(n.id)
}

// cancelAccess is called before a program sets n's access time, so that the time of an earlier read cannot replace it.
func (b *Bridge) cancelAccess(n *node) {
	n.accessing.Lock()
	defer n.accessing.Unlock()
	b.accesses.take(n)
}

// take removes and returns the access time that is still to be written for n, if there is one.
func (s *accessSet) take(n *node) (t fop.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok = s.at[n]
	delete(s.at, n)
	return t, ok
}
