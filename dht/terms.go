package dht

import (
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Each replica set counts its own terms (xlator.Delegator). The volume begins a new term whenever one of them does, and
// remembers for each set in which of its terms that last happened. So the layers above note a single number before a
// request, without knowing who will answer it, and can later ask whether that still holds for the sets that did.

// terms numbers the volume's terms.
type terms struct {
	current atomic.Uint64
	sets    []setTerm // nil if there is only one subvolume, or one that takes no delegations
}

// A setTerm relates the terms of one set to the volume's.
type setTerm struct {
	mu    sync.Mutex    // serialises changes
	own   atomic.Uint64 // the set's latest term
	began atomic.Uint64 // the volume's term that began with it; written before own
}

// follow notes that set i is in its own term own, and returns the volume's term since which that is so. To learn of it
// late is safe, and only voids more.
func (t *terms) follow(i int, own uint64) (since uint64) {
	s := &t.sets[i]
	if own > s.own.Load() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if own > s.own.Load() {
			s.began.Store(t.current.Add(1))
			s.own.Store(own)
		}
	}
	return s.began.Load()
}

// labelSets has each of several replica sets say which delegations are its own.
func (d *distribute) labelSets() {
	for _, s := range d.vol.Subs {
		if d.vol.Single() || s.Brick() != nil {
			return
		}
	}
	d.terms.sets = make([]setTerm, len(d.vol.Subs))
	for i, s := range d.vol.Subs {
		d.vol.Subs[i] = &labelled{Subvolume: s, terms: &d.terms, index: i, label: fop.OneSet(i)}
	}
}

// DelegationTerm implements xlator.Delegator. It asks none of several sets, so those that are not in use are not
// polled. Each of them drops the request for a delegation if it could not honour that.
func (d *distribute) DelegationTerm() (term uint64, now bool) {
	if d.vol.Single() {
		return d.vol.Subs[0].DelegationTerm()
	}
	return d.terms.current.Load(), d.terms.sets != nil
}

// RecallsSince implements xlator.Delegator. It asks all the sets, so that those which were idle are polled together.
func (d *distribute) RecallsSince(sets fop.Sets) (term uint64, now bool) {
	now = true
	for i := range sets.Each(len(d.vol.Subs)) {
		since, still := d.vol.Subs[i].RecallsSince(fop.AllSets)
		term, now = max(term, since), now && still
	}
	return term, now
}

// RecallsSince implements xlator.Delegator, in the volume's terms.
func (l *labelled) RecallsSince(fop.Sets) (term uint64, now bool) {
	own, now := l.Subvolume.RecallsSince(fop.AllSets)
	return l.terms.follow(l.index, own), now
}

// Watch labels the set's events, and follows its terms.
func (l *labelled) Watch(f func(xlator.Event)) {
	l.Subvolume.Watch(func(e xlator.Event) {
		l.terms.follow(l.index, e.Term)
		e.Sets = l.label
		f(e)
	})
}
