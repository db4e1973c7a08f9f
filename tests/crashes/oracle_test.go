package crashes

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// An event is a step of a workload, as it happened.
type event struct {
	step
	sent, answered slowdisk.Moment
	state          state         // afterwards
	volume         volgen.Volume // likewise
}

// A history begins with an event that has made everything durable.
type history []event

// A part is one of the three things about an inode that a sync may cover.
type part uint8

const (
	itsHandle part = 1 << iota // that it exists, and can be found by its GFID
	itsData                    // with its size
	itsFacts

	allOfIt = itsHandle | itsData | itsFacts
)

// A promise says what the answer to a step makes durable.
type promise struct {
	parts  part
	inodes []label // nil for all
	// ofChange extends it to the step's own change. A release, in contrast, undoes marks after it has synced.
	ofChange bool
}

// covers reports whether a promise that is made in state s is about a part of an inode. The sync of a directory also
// covers the handles of what is in it, since a brick cannot serve an inode without.
func (p promise) covers(s state, l label, what part) bool {
	if p.parts&what == 0 {
		return false
	}
	return p.inodes == nil || slices.Contains(p.inodes, l) || what == itsHandle && s[l] != nil &&
		slices.ContainsFunc(s[l].names, func(n fop.Link) bool { return slices.Contains(p.inodes, labelOf(n.Parent)) })
}

// An oracle knows what a brick may show after a power failure.
type oracle struct {
	history
	// The brick may have answered the events up to answered, and the disk can only have parts of those up to sent.
	answered, sent int
}

// oracleFor takes the worst moment at which the power could fail and leave an image: the last one.
func (h history) oracleFor(image slowdisk.Image) oracle {
	o := oracle{history: h}
	for i, e := range h {
		if e.answered <= image.Until {
			o.answered = i
		}
		if e.sent <= image.From {
			o.sent = i
		}
	}
	return o
}

// begun returns the last event that may have begun.
func (o oracle) begun() int { return max(o.answered, o.sent) }

// versions returns what an inode has been like since a part of it was last made durable. Nil stands for a time when it
// did not exist.
func (o oracle) versions(l label, what part) (versions []*inode) {
	oldest := 0
	for i, e := range o.history[:o.answered+1] {
		if i > 0 && e.promise.covers(e.state, l, what) {
			if oldest = i; !e.promise.ofChange {
				oldest--
			}
		}
	}
	for _, e := range o.history[oldest : max(oldest, o.sent)+1] {
		versions = append(versions, e.state[l])
	}
	return versions
}

// labels returns those of all inodes that have ever existed.
func (h history) labels() []label {
	all := state{}
	for _, e := range h {
		maps.Copy(all, e.state)
	}
	return slices.Sorted(maps.Keys(all))
}

// mustExist reports whether an inode is durable, and nobody has begun to remove it.
func (o oracle) mustExist(l label) bool { return !slices.Contains(o.versions(l, itsHandle), nil) }

// judge returns what is wrong with the state of a brick.
func (o oracle) judge(got state) (faults []string) {
	for _, l := range o.labels() {
		if got[l] == nil && o.mustExist(l) {
			faults = append(faults, l+" is lost")
		}
	}
	for l, in := range got {
		data, facts := o.versions(l, itsData), o.versions(l, itsFacts)
		found := slices.Concat(judgeData(in, data), judgeFacts(in, facts), judgeMissed(in, facts))
		// Replicas that differ are never healed unless one of them is dirty. So a change must not reach the disk before
		// the mark that announces it, nor after its removal.
		if isDirty := func(in *inode) bool { return in != nil && in.hasMark(fop.DirtyXattr) }; found == nil &&
			!isDirty(in) {
			for _, fault := range slices.Concat(judgeData(in, slices.DeleteFunc(data, isDirty)),
				judgeFacts(withoutIndex(in), mapped(slices.DeleteFunc(facts, isDirty), withoutIndex))) {
				found = append(found, "it has changed without a dirty mark: "+fault)
			}
		}
		for _, fault := range found {
			faults = append(faults, l+": "+fault)
		}
	}
	return faults
}

// judgeFacts requires that each fact is as in one of the versions.
func judgeFacts(got *inode, versions []*inode) (faults []string) {
	versions = slices.DeleteFunc(slices.Clone(versions), func(v *inode) bool { return v == nil })
	keys := maps.Clone(got.facts)
	for _, v := range versions {
		maps.Copy(keys, v.facts)
	}
	for key := range keys {
		if want := mapped(versions, func(v *inode) string { return v.facts[key] }); !slices.Contains(want,
			got.facts[key]) {
			faults = append(faults, fmt.Sprintf("%s is %q, want one of %q", key, got.facts[key], slices.Compact(want)))
		}
	}
	return faults
}

// judgeMissed requires that a directory lists the names for which it blames a brick. A healer visits only those.
func judgeMissed(got *inode, versions []*inode) []string {
	blames := only(got, markFact+pendingPrefix)
	if len(blames) == 0 || slices.ContainsFunc(versions, func(v *inode) bool {
		if v == nil || !maps.Equal(only(v, markFact+pendingPrefix), blames) {
			return false
		}
		unlisted := only(v, missedFact)
		maps.DeleteFunc(unlisted, func(key, _ string) bool { return got.facts[key] != "" })
		return len(unlisted) == 0
	}) {
		return nil
	}
	return []string{fmt.Sprintf("it has %v, but lists only %v", blames, only(got, missedFact))}
}

// judgeKill requires that a new process shows what a killed one has acknowledged in the event before. It may only have
// forgotten an mtime that no program has chosen.
func judgeKill(got state, before event) (faults []string) {
	for l, want := range before.state {
		in := got[l]
		if in == nil {
			faults = append(faults, l+" is lost")
			continue
		}
		if before.op != fop.OpSetattr {
			in, want = without(in, mtimeFact), without(want, mtimeFact)
		}
		for _, fault := range slices.Concat(judgeData(in, []*inode{want}), judgeFacts(in, []*inode{want})) {
			faults = append(faults, l+": "+fault)
		}
	}
	return faults
}

// judgeData requires that the size is within those of the versions, and that each byte is as in one of them. A version
// has zeros beyond its end.
func judgeData(got *inode, versions []*inode) []string {
	contents := mapped(versions, func(v *inode) []byte {
		if v == nil {
			return nil
		}
		return v.data
	})
	sizes := mapped(contents, func(data []byte) int { return len(data) })
	if n := len(got.data); len(sizes) == 0 || n < slices.Min(sizes) || n > slices.Max(sizes) {
		return []string{fmt.Sprintf("the size is %d, want one of %d", n, slices.Compact(sizes))}
	}
	if slices.ContainsFunc(contents, func(data []byte) bool { return bytes.Equal(data, got.data) }) {
		return nil
	}
	for i, c := range got.data {
		if !slices.ContainsFunc(contents, func(data []byte) bool { return byteAt(data, i) == c }) {
			want := slices.Compact(mapped(contents, func(data []byte) byte { return byteAt(data, i) }))
			return []string{fmt.Sprintf("byte %d is %q, want one of %q (%q is a block that is called corrupt)", i, c,
				want, rotten)}
		}
	}
	return nil
}

func byteAt(data []byte, i int) byte {
	if i < len(data) {
		return data[i]
	}
	return 0
}

// judgeSnapshot requires that a snapshot is exactly as the brick was, except that it has no marks, and refuses the
// files that a healer has disputed since the event that took it.
func (o oracle) judgeSnapshot(got state, taken int) (faults []string) {
	for l, want := range o.history[taken].state {
		disputedUpTo := func(last int) bool {
			return slices.ContainsFunc(o.history[taken:last+1], func(e event) bool { return e.disputes == l })
		}
		switch {
		case got[l] == nil:
			faults = append(faults, l+" is lost")
			continue
		case got[l].facts[refusedFact] != "" && disputedUpTo(o.begun()):
			continue
		case disputedUpTo(o.answered):
			faults = append(faults, l+" is served, although its data is disputed")
		}
		versions := []*inode{without(withoutIndex(want), markFact)}
		for _, fault := range slices.Concat(judgeData(got[l], versions), judgeFacts(got[l], versions)) {
			faults = append(faults, l+": "+fault)
		}
	}
	return faults
}

// without returns an inode without the facts that begin with a prefix.
func without(in *inode, prefix string) *inode {
	if in == nil {
		return nil
	}
	rest := *in
	rest.facts = maps.Clone(in.facts)
	maps.DeleteFunc(rest.facts, func(key, _ string) bool { return strings.HasPrefix(key, prefix) })
	return &rest
}

// only returns the facts that begin with a prefix.
func only(in *inode, prefix string) map[string]string {
	facts := maps.Clone(in.facts)
	maps.DeleteFunc(facts, func(key, _ string) bool { return !strings.HasPrefix(key, prefix) })
	return facts
}

func withoutIndex(in *inode) *inode { return without(in, missedFact) }

func mapped[A, B any](as []A, f func(A) B) (bs []B) {
	for _, a := range as {
		bs = append(bs, f(a))
	}
	return bs
}
