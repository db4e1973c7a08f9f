package mdcache

import (
	"maps"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// When another client changes one name, the whole directory is recalled: its attributes, its listing, and the knowledge
// that other names do not exist. The names that do exist need not go with it. Removing or replacing one of them changes
// the inode that it refers to, and so recalls that inode as well.
//
// The exception is a client with a write delegation, which acknowledges an unlink before any brick hears of it. Bricks
// therefore guarantee to grant none on the directory for timeouts.NameGuarantee, and a binding expires before that.

// A binding is a name that is cached on the strength of its inode's read delegation rather than its directory's.
type binding struct {
	gfid     fop.GFID
	at, term uint64 // of the question that it answered
	began    time.Time
}

// expired allows for the delay of a recall, and consults both clocks because the monotonic one stops during suspend.
func (b binding) expired(now time.Time) bool {
	return max(now.Sub(b.began), now.Sub(b.began.Round(0))) > timeouts.NameBinding
}

// bound returns the inode that a name in dir is known to refer to, or zero. mu is held.
func (m *memory) bound(t question, dir *inode, name string) fop.GFID {
	b, known := dir.bindings[name]
	if !known {
		return fop.GFID{}
	}
	if in := m.peek(b.gfid); in.holds(t) && !t.hasEnded(basis{in.sets, b.term}) && in.recalled <= b.at &&
		!b.expired(time.Now()) {
		return b.gfid
	}
	delete(dir.bindings, name)
	return fop.GFID{}
}

// bind adds a binding if its inode is delegated, and has not been recalled since t. mu is held.
func (m *memory) bind(t question, began time.Time, dir *inode, name string, g fop.GFID) {
	if in := m.peek(g); in == nil || !in.delegated || in.partial || in.recalled > t.at || dir.busy[name] > 0 {
		return
	}
	if dir.bindings == nil || len(dir.bindings) > m.most/4 {
		dir.bindings = map[string]binding{}
	}
	dir.bindings[name] = binding{g, t.at, t.term, began}
	m.grow(1)
}

// keepNames turns the names of a directory that is being recalled into bindings. mu is held.
func (m *memory) keepNames(dir *inode) {
	now := time.Now()
	maps.DeleteFunc(dir.bindings, func(_ string, b binding) bool { return b.expired(now) })
	for name, n := range dir.names {
		if !m.hasMoved(n) {
			m.bind(question{at: m.clock, term: n.term}, now, dir, name, n.gfid)
		}
	}
}

// learnBinding caches the answer to a lookup that has fop.LookupReply.NameCacheable.
func (m *memory) learnBinding(t question, began time.Time, at fop.Link, g fop.GFID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if dir := m.get(at.Parent); !dir.holds(t) && dir.changed <= t.at && dir.recalled <= t.at {
		m.bind(t, began, dir, at.Name, g)
	}
}
