package journal

import (
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	maxHistory = 2 * fop.MaxRecords // outcomes of one client
	// maxWeight bounds all histories together to about 10 MiB. Each weighs historyWeight, plus one for each outcome.
	maxWeight, historyWeight = 1 << 19, 128
)

// histories keeps the outcomes of each client's latest requests. Whatever it drops shows in a Floor or a Since, so a
// request that has taken effect is never reported as not done. Journal.mu guards it.
type histories struct {
	byClient map[fop.GFID]*history
	since    fop.Time // fop.History.Since for all other clients
	weight   int
	unsaved  []fop.History // the changes that go into the store with its next entry
}

type history struct {
	fop.History
	machine uint64 // fop.Caller.Machine; 0 after a restart
	highest uint64 // no request in it has a higher number
}

func (h *history) weight() int { return historyWeight + len(h.Requests) }

// index returns the position of a request, or -1. The usual request is newer than all others, and needs no search.
func (h *history) index(number uint64) int {
	if number > h.highest {
		return -1
	}
	return slices.IndexFunc(h.Requests, func(r fop.RequestOutcome) bool { return r.Number == number })
}

// get returns a request's outcome. OutcomeNotDone holds only if the request began after since.
func (hs *histories) get(id *fop.RequestID) (_ fop.Outcome, since fop.Time) {
	h := hs.byClient[id.Client]
	if h == nil {
		return fop.OutcomeNotDone, hs.since
	}
	if k := h.index(id.Number); k >= 0 {
		return h.Requests[k].Outcome, h.Since
	} else if id.Number <= h.Floor {
		return fop.OutcomeUnknown, h.Since
	}
	return fop.OutcomeNotDone, h.Since
}

// set notes the outcome of a request from a machine, unless it has no ID or is done already.
func (hs *histories) set(id *fop.RequestID, machine uint64, o fop.Outcome) {
	if id == nil || id.Client.IsZero() {
		return
	}
	if was, _ := hs.get(id); was != fop.OutcomeDone || o == fop.OutcomeDone {
		hs.put(id, machine, o)
	}
}

// put is set, but fop.OutcomeUnknown also replaces fop.OutcomeDone.
func (hs *histories) put(id *fop.RequestID, machine uint64, o fop.Outcome) {
	change := fop.History{Client: id.Client, Since: hs.since, Used: fop.TimeOf(time.Now()),
		Requests: []fop.RequestOutcome{{Number: id.Number, Outcome: o}}}
	hs.merge(change, machine)
	hs.unsaved = append(hs.unsaved, change)
}

// merge applies a change, or loads a whole history.
func (hs *histories) merge(change fop.History, machine uint64) {
	if change.Client.IsZero() {
		hs.since = change.Since
		return
	}
	h := hs.byClient[change.Client]
	if h == nil {
		h = &history{History: change}
		h.Requests, h.Since, hs.byClient[h.Client] = slices.Clone(h.Requests), h.Since.Later(hs.since), h
		for _, r := range h.Requests {
			h.highest = max(h.highest, r.Number)
		}
	} else {
		hs.weight -= h.weight()
		for _, r := range change.Requests {
			h.add(r)
		}
	}
	h.Used, h.machine = change.Used, machine
	for hs.weight += h.weight(); hs.weight > maxWeight; {
		hs.evict()
	}
}

// add enters an outcome, and drops the oldest if there are too many.
func (h *history) add(r fop.RequestOutcome) {
	if k := h.index(r.Number); k < 0 {
		h.Requests, h.highest = append(h.Requests, r), max(h.highest, r.Number)
	} else if h.Requests[k].Outcome != fop.OutcomeDone || r.Outcome == fop.OutcomeUnknown {
		h.Requests[k] = r
	}
	if len(h.Requests) > maxHistory {
		h.Floor, h.Requests = max(h.Floor, h.Requests[0].Number), h.Requests[1:]
	}
}

// evict drops the least recently used history of the machine that takes the most space. A client that makes up names
// therefore displaces its own histories.
func (hs *histories) evict() {
	weights := map[uint64]int{}
	for _, h := range hs.byClient {
		weights[h.machine] += h.weight()
	}
	var victim *history
	for _, h := range hs.byClient {
		if victim == nil || weights[h.machine] > weights[victim.machine] ||
			weights[h.machine] == weights[victim.machine] && h.Used.Before(victim.Used) {
			victim = h
		}
	}
	delete(hs.byClient, victim.Client)
	hs.weight, hs.since = hs.weight-victim.weight(), hs.since.Later(victim.Used)
}

// entries returns the store's entries from which merge restores everything.
func (hs *histories) entries() []*fop.EpochState {
	entry := func(h fop.History) *fop.EpochState { return &fop.EpochState{Histories: []fop.History{h}} }
	var all []*fop.EpochState
	for _, h := range hs.byClient {
		kept := h.History
		kept.Requests = slices.Clone(kept.Requests)
		all = append(all, entry(kept))
	}
	return append(all, entry(fop.History{Since: hs.since})) // last, since it does not apply to those before
}
