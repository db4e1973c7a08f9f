package changelog

import (
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// GlusterFS keeps no pending counters in a dispersed set. It raises a version on the bricks that take part in a change,
// and leaves a dirty mark of its own if some have not. On bricks from GlusterFS, a copy with a lower version therefore
// counts as blamed, until the healer has turned that into counters.

// Versions is what GlusterFS has recorded about the copies of an inode in a dispersed set.
type Versions struct {
	Of    []fop.Pair // by child; nil in a replica set
	Dirty quorum.Set
	file  bool
	// Behind are, by class, the copies with a lower version than one that no counter blames.
	Behind [changes.Classes]quorum.Set
}

// enterVersions is the part of Enter for a dispersed set.
func (m *Matrix) enterVersions(i int, value func(key string) ([]byte, bool)) {
	v := &m.Versions
	if v.Of == nil {
		v.Of = make([]fop.Pair, m.N)
	}
	b, _ := value(fop.FragmentVersionXattr)
	if v.Of[i] = fop.ParsePair(b); v.Of[i].Data >= fop.Rebuilding {
		v.Of[i].Data = 0
	}
	if b, _ = value(fop.FragmentDirtyXattr); fop.ParsePair(b) != (fop.Pair{}) {
		v.Dirty |= quorum.Of(i)
	}
	_, file := value(fop.FragmentXattr)
	v.file, v.Behind = v.file || file, [changes.Classes]quorum.Set{}
	compare := func(k changes.Class, version func(fop.Pair) uint64) {
		for ahead := range (m.Replied &^ m.Blamed(k)).Each {
			for j := range m.Replied.Each {
				if version(v.Of[j]) < version(v.Of[ahead]) {
					v.Behind[k] |= quorum.Of(j)
				}
			}
		}
	}
	compare(changes.Metadata, func(p fop.Pair) uint64 { return p.Metadata })
	if data := func(p fop.Pair) uint64 { return p.Data }; !v.file {
		compare(changes.Entry, data)
	} else if v.Dirty != 0 { // otherwise they are our own versions, which bricks commit one after the other
		compare(changes.Data, data)
	}
}

// Unadopted reports whether the versions say something that the counters may not.
func (m *Matrix) Unadopted() bool {
	v := &m.Versions
	if v.Of == nil {
		return false
	}
	for i := range m.Replied.Each {
		if a, b := v.Of[i], v.Of[m.Replied.Lowest()]; a.Metadata != b.Metadata || !v.file && a.Data != b.Data {
			return true
		}
	}
	return v.Dirty != 0
}
