package lease

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/assert"
)

// These functions restate the package's invariants for test builds. Each looks at the lease's state at the moment that
// the invariant is about, whichever way the code has got there.

// AssertSend is called before a change goes to the children in to, each in its session.
func (t *Table) AssertSend(ctx context.Context, l *Lease, to set, session func(i int) uint64) {
	if !assert.On() {
		return
	}
	assert.That(t.group.Quorum.Met(l.granted), "lease 1")
	for i := range to.Each {
		assert.That(l.granted.Has(i) && l.session[i] == session(i), "lease 2")
	}
	assert.That(ctx.Done() == nil, "lease 4")
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	assert.That(!l.shared() || set(l.sharing.Members) == l.granted, "lease S1")
	assert.That(!l.shared() || len(l.turns) > 0, "lease S3")
	assert.That(!l.shared() || !l.trails, "lease: a trailing lease is never shared")
}

// Accounts reports whether the marks under a lease speak of all children but those in have. One that has lost an
// unlinked file needs none.
func (t *Table) Accounts(l *Lease, have set) bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.keepDirty || t.group.All()&^have&^l.everBlamed&^l.lost == 0
}

// AssertRunning is called when a change gets its number. A sync that begins before it is complete has to find it.
func (l *Lease) AssertRunning() {
	if !assert.On() {
		return
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	assert.That(slices.ContainsFunc(l.slot.running, func(f Footprint) bool { return f != Nothing }), "lease P1")
}

// assertUnbroken is called before a turn is returned in a way that lets the sharing go on. in.mu is held.
func (l *Lease) assertUnbroken() {
	for c, blamed := range l.blamed {
		assert.That(blamed&l.good[c]&l.granted == 0, "lease S2")
	}
}

// assertClear is called before the dirty marks of a lease are cleared. in.mu is held.
func (l *Lease) assertClear() {
	for c, p := range l.progress {
		if p.last == 0 {
			continue
		}
		excused := p.durable | l.blamed[c]
		if changes.Class(c) == changes.Entry { // blame for single names is not recorded by class
			excused |= l.everBlamed
		}
		assert.That(l.granted&^excused&^l.syncedAtEnd == 0, "lease 3, P2, T2")
	}
}

// assertBlame is called before the children in on store blame for those in missed.
func (l *Lease) assertBlame(class changes.Class, missed set) {
	if !assert.On() {
		return
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	assert.That(!l.shared() || len(l.turns) > 0 || missed&l.good[class] == 0, "lease S3")
}
