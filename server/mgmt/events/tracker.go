package events

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A problem is a finding of doctor that is worse than a notice. It is raised when it appears or gets worse, and
// resolved when it is gone. Three rules keep the history true and readable:
//
//   - A change counts when a later look confirms it. Otherwise every brick that is starting would be an event.
//   - A problem is not resolved while its facts are unknown. A full disk is not freed by its server's crash.
//   - A problem that keeps coming back has to stay away for longer, so that it cannot displace all other events.
const (
	confirmAfter = time.Second
	// A problem that was raised flapCount times within flapWindow is resolved only after flapCalm.
	flapCount  = 3
	flapWindow = 24 * time.Hour
	flapCalm   = 30 * time.Minute
)

// A tracker turns looks at the pool into events. It does no I/O, and its zero value is ready for use.
type tracker struct {
	unconfirmed map[change]time.Time // when each was first seen
	uptimes     map[string]uptime
	restarted   map[string]time.Time // when bricks were found to have restarted unasked
}

// An uptime is that of a brick when it was last online.
type uptime struct {
	watched time.Time // since when no restart has been asked for
	value   time.Duration
}

type change struct {
	key      string
	resolved bool
}

// compare returns the confirmed differences between the problems on record and those of h. unsettled says that another
// look could soon confirm more.
func (t *tracker) compare(s *store.State, h *mgmt.Health) (confirmed []store.Event, unsettled bool) {
	before, facts := t.unconfirmed, index(h)
	t.unconfirmed = map[change]time.Time{}
	for _, e := range differences(s, slices.Concat(h.Findings, t.restarts(s, facts), pastHangs(h)), facts) {
		c := change{e.Key(), e.Resolved}
		e.Time = cmp.Or(before[c], h.Time)
		t.unconfirmed[c] = e.Time
		switch lasted := h.Time.Sub(e.Time); {
		case lasted < confirmAfter:
			unsettled = true
		case !e.Resolved && timesRaised(s, &e)+1 >= flapCount:
			e.Message += " This keeps recurring, so it counts as one problem until half an hour of calm."
			fallthrough
		case !e.Resolved || lasted >= flapCalm || timesRaised(s, &e) < flapCount:
			confirmed = append(confirmed, e)
		}
	}
	return confirmed, unsettled
}

// differences returns the events, without times, that would bring the problems on record level with findings.
func differences(s *store.State, findings []mgmt.Finding, facts *facts) (out []store.Event) {
	found := map[string]bool{}
	for _, f := range findings { // worst first
		e := store.Event{Severity: string(f.Severity), Kind: f.Check, Volume: f.Volume, Node: f.Node,
			Subject: f.Subject, Message: f.Problem}
		key := e.Key()
		known, open := s.Problems[key]
		if !found[key] && f.Severity != mgmt.Notice && (!open || f.Severity.Exceeds(mgmt.Severity(known.Severity))) {
			out = append(out, e)
		}
		found[key] = true
	}
	for _, key := range slices.Sorted(maps.Keys(s.Problems)) {
		if e := s.Problems[key]; !found[key] && !facts.hide(&e) {
			e.Resolved, e.Message = true, facts.ending(&e)
			out = append(out, e)
		}
	}
	return out
}

// timesRaised counts how often the problem of e has been raised lately. It may have been among those that were only
// counted (see summarize), so the summaries of its kind count too.
func timesRaised(s *store.State, e *store.Event) int {
	named, summaries := 0, 0
	for _, old := range s.Events {
		switch {
		case old.Resolved || old.Kind != e.Kind || e.Time.Sub(old.Time) >= flapWindow:
		case old.Subject == e.Subject && old.Key() == e.Key():
			named++
		case old.Volume == "" && old.Node == "" && old.Subject == "":
			summaries++
		}
	}
	return max(named, summaries)
}

// memory is how long a restart or a hang counts as a problem. Further ones within that time are not reported.
const memory = 10 * time.Minute

// restarts returns a finding for each brick that has lately restarted too quickly to be reported as offline. A single
// look, such as doctor's, cannot see that.
func (t *tracker) restarts(s *store.State, f *facts) (out []mgmt.Finding) {
	explained := map[string]bool{} // names of bricks and nodes
	for _, e := range s.Problems {
		if e.Kind == "brick-down" || e.Kind == "node-away" {
			explained[cmp.Or(e.Subject, e.Node)] = true
		}
	}
	uptimes, restarted := map[string]uptime{}, map[string]time.Time{}
	for _, name := range slices.Sorted(maps.Keys(f.bricks)) {
		b := f.bricks[name]
		v, node := s.Volumes[b.volume], s.Nodes[b.NodeID]
		if v == nil {
			continue
		}
		// Whatever restarts a brick on purpose changes this key.
		key := fmt.Sprint(name, v.ID, v.Starts, f.nodes[b.NodeID].Started.UTC())
		at, last := t.restarted[name], cmp.Or(t.uptimes[key], uptime{watched: f.Time})
		if !explained[name] && !explained[node.Name()] && !s.InMaintenance(b.NodeID) {
			now := cmp.Or(b.Traffic.Uptime, last.value)
			// The report may be older than the key, so the brick must also have started after that.
			if now < last.value && f.Time.Add(-now).After(last.watched) {
				at = f.Time
			}
			uptimes[key] = uptime{last.watched, now}
		}
		if f.Time.Sub(at) < memory {
			restarted[name] = at
			out = append(out, mgmt.Finding{Severity: mgmt.Warning, Check: "brick-restarted", Volume: b.volume,
				Node: b.Host, Subject: name,
				Problem: fmt.Sprintf("Brick %s of volume %s has restarted; its log may say why.", name, b.volume)})
		}
	}
	t.uptimes, t.restarted = uptimes, restarted
	return out
}

// pastHangs returns a finding for each brick whose disk has lately hung. Doctor reports only one that still does, and
// an ejection may begin and end between two looks.
func pastHangs(h *mgmt.Health) (out []mgmt.Finding) {
	for v, b := range h.Bricks {
		if b.Hang != nil && b.Hang.Over && b.Hang.Ago < memory {
			out = append(out, mgmt.Finding{Severity: mgmt.Warning, Check: "disk-hung", Volume: v.Name, Node: b.Host,
				Subject: b.Name(), Problem: fmt.Sprintf("The disk of brick %s of volume %s hung for %v, so clients "+
					"ejected the brick if its set could do without it.", b.Name(), v.Name, b.Hang.Lasted)})
		}
	}
	return out
}

// mostPerKind is how many events of one kind are recorded separately at a time. A dead disk can have a thousand bricks.
const mostPerKind = 10

// summarize replaces the events beyond mostPerKind by one for each kind.
func summarize(events []store.Event) (out []store.Event) {
	summaryOf := func(e store.Event) store.Event {
		return store.Event{Severity: e.Severity, Kind: e.Kind, Resolved: e.Resolved}
	}
	total, seen := map[store.Event]int{}, map[store.Event]int{}
	for _, e := range events {
		total[summaryOf(e)]++
	}
	for _, e := range events {
		rest := summaryOf(e)
		switch seen[rest]++; {
		case seen[rest] <= mostPerKind:
			out = append(out, e)
		case seen[rest] == mostPerKind+1:
			more := total[rest] - mostPerKind
			rest.Time, rest.Message = e.Time, fmt.Sprintf("And %d more like that (%s); see gofs doctor.", more, e.Kind)
			out = append(out, rest)
		}
	}
	return out
}

// facts is a Health with its parts by name.
type facts struct {
	*mgmt.Health
	nodes   map[string]mgmt.NodeHealth // by UUID, and by every name that a finding may use
	volumes map[string]*mgmt.VolumeHealth
	bricks  map[string]brick
}

type brick struct {
	*mgmt.BrickHealth
	volume string
}

func index(h *mgmt.Health) *facts {
	f := &facts{h, map[string]mgmt.NodeHealth{}, map[string]*mgmt.VolumeHealth{}, map[string]brick{}}
	for _, n := range h.Nodes {
		f.nodes[n.UUID], f.nodes[n.Host] = n, n
	}
	for _, d := range h.Devices {
		f.nodes[d.Host] = f.nodes[d.NodeID]
	}
	for v, b := range h.Bricks {
		f.volumes[v.Name], f.bricks[b.Name()], f.nodes[b.Host] = v, brick{b, v.Name}, f.nodes[b.NodeID]
	}
	return f
}

// hide reports whether doctor could miss a problem because something else has failed.
func (f *facts) hide(e *store.Event) bool {
	b, isBrick := f.bricks[e.Subject]
	n, isNode := f.nodes[e.Node]
	v := f.volumes[e.Volume]
	switch {
	case e.Kind == "brick-down":
		return isBrick && b.State == mgmt.BrickUnknown
	case isBrick:
		return b.State != mgmt.BrickOnline
	case isNode && !n.Answers:
		return true
	case v == nil || e.Kind == "set-quorum":
		return false
	}
	// A stopped volume has no quorum either. Split-brain and the like show only with all copies.
	needsAll := slices.Contains([]string{"split-brain", "heal-stuck", "rot-lost"}, e.Kind)
	return slices.ContainsFunc(v.Sets, func(set mgmt.SetHealth) bool {
		uncounted := slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Heal == nil })
		unmeasured := slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Room.Total == 0 })
		return !set.Quorum || needsAll && v.SelfHeal && uncounted || e.Kind == "snapshot-space" && unmeasured
	})
}

// ending is the message that resolves a problem. It must not suggest that something works if it is only gone.
func (f *facts) ending(e *store.Event) string {
	b, isBrick := f.bricks[e.Subject]
	_, isNode := f.nodes[e.Node]
	isDevice := func(d mgmt.Device) bool { return d.Host+":"+d.Path == e.Subject }
	servesAgain := func(set mgmt.SetHealth) bool { return set.Quorum && fmt.Sprint("set ", set.Number) == e.Subject }
	switch v := f.volumes[e.Volume]; {
	case e.Kind == "node-away" && isNode:
		return "Node " + e.Node + " is back online."
	case e.Kind == "node-away":
		return "The pool no longer has a node called " + e.Node + "."
	case e.Kind == "device-unusable" && !slices.ContainsFunc(f.Devices, isDevice):
		return "The pool no longer has a device called " + e.Subject + "."
	case (e.Kind == "brick-down" || e.Kind == "disk-hung") && !isBrick:
		return fmt.Sprintf("Brick %s is no longer part of volume %s.", e.Subject, e.Volume)
	case e.Kind == "brick-down":
		return fmt.Sprintf("Brick %s of volume %s is now %s.", e.Subject, e.Volume, b.State)
	case e.Kind == "brick-restarted":
		return fmt.Sprintf("Brick %s of volume %s has not restarted again.", e.Subject, e.Volume)
	case e.Kind == "disk-hung":
		return fmt.Sprintf("The disk of brick %s of volume %s has not hung again.", e.Subject, e.Volume)
	case e.Kind == "set-quorum" && v != nil && slices.ContainsFunc(v.Sets, servesAgain):
		return fmt.Sprintf("In volume %s, %s has quorum again.", e.Volume, e.Subject)
	case e.Kind == "set-quorum":
		return fmt.Sprintf("In volume %s, %s is no longer in use.", e.Volume, e.Subject)
	}
	first, _, _ := strings.Cut(e.Message, ". ")
	return "No longer the case: " + strings.TrimSuffix(first, ".") + "."
}
