package locks

import (
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A sharing is referred to by the locks that take part in it and by their turns, and ends with the last of them. It is
// guarded by shard.mu.
//
// Once it is broken, it admits no client and grants no turn. Its locks are then in the way of every new request, so
// their holders are asked to release them.
type sharing struct {
	fop.Sharing
	broken bool
}

// joinable returns the sharing in which k would take part if it were granted now, or nil.
func (in *inode) joinable(k *lock) *sharing {
	if !k.joins {
		return nil
	}
	for _, g := range in.granted {
		if g.sharing != nil && !g.sharing.broken && !g.turn && g.domain == k.domain && g.entry == k.entry {
			return g.sharing
		}
	}
	return nil
}

// sharingOf returns the unbroken sharing with this ID, if the client takes part in it.
func (in *inode) sharingOf(client, id uint64) *sharing {
	for _, g := range in.granted {
		if s := g.sharing; s != nil && s.ID == id && !s.broken && !g.turn && g.owner.client == client {
			return s
		}
	}
	return nil
}

// sharers counts the locks that take part in s.
func (in *inode) sharers(s *sharing) (n int) {
	for _, g := range in.granted {
		if g.sharing == s && !g.turn {
			n++
		}
	}
	return n
}

// interrupt is called for a granted lock that ends without its holder vouching for what it did under it.
func (k *lock) interrupt() {
	if k.turn {
		k.sharing.broken = true
	}
}

// convert performs LockShare or LockUnshare on the granted lock that k describes.
func (l *locks) convert(g fop.GFID, k *lock, cmd fop.LockCmd, begin fop.Sharing) error {
	s := l.shard(g)
	s.mu.Lock()
	in := s.get(g)
	err := in.convert(k, cmd, begin)
	in.grant()
	events := in.contention()
	s.put(in)
	s.mu.Unlock()
	l.tell(events)
	return err
}

func (in *inode) convert(k *lock, cmd fop.LockCmd, begin fop.Sharing) error {
	i := slices.IndexFunc(in.granted, k.same)
	if i < 0 || in.granted[i].turn || !in.granted[i].exclusiveAndWhole() {
		return syscall.EINVAL
	}
	held := in.granted[i]
	switch {
	case cmd == fop.LockShare && held.sharing == nil && begin.ID != 0:
		held.sharing = &sharing{Sharing: begin}
	case cmd == fop.LockShare || held.sharing == nil:
		return syscall.EINVAL
	case held.sharing.broken || in.sharers(held.sharing) > 1:
		return syscall.EAGAIN
	default:
		held.sharing = nil
	}
	held.notified = time.Time{} // earlier notices were about the lock as it was
	return nil
}

// exclusiveAndWhole reports whether k was requested as a write lock on all bytes or all names.
func (k *lock) exclusiveAndWhole() bool {
	if k.entry {
		return k.name == ""
	}
	return k.typ == fop.LkWrite && k.start == 0 && k.end == infinity
}

// describe fills in what the reply to a granted request says about sharing. If the request has overtaken or been
// queued ahead of others, the new holder is told at once that they are waiting.
func (l *locks) describe(g fop.GFID, k *lock, r *fop.LockReply) {
	s := l.shard(g)
	s.mu.Lock()
	in := s.get(g)
	if k.sharing != nil {
		r.Sharing, r.Alone = k.sharing.Sharing, in.sharers(k.sharing) == 1
	}
	events := in.contention()
	s.put(in)
	s.mu.Unlock()
	l.tell(events)
}
