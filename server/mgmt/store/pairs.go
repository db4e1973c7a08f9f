package store

import (
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Pair is the log's record of a set of two, whose witness it is. Package xlators/brick/witness has the protocol.
type Pair struct {
	// Current are the bricks that have every acknowledged change. None: that is not known, and clients need both.
	Current []Holder `json:"current,omitempty"`
	// Term changes with every claim and every change of Current, and is never used twice in a volume.
	Term uint64 `json:"term,omitempty"`
	// Since is when the record stopped having both bricks, if that is known. Only messages use it.
	Since time.Time `json:"since,omitzero"`
}

// Has reports whether b is current.
func (p Pair) Has(b Brick) bool { return slices.Contains(p.Current, b.Holder()) }

// Partner returns the other brick that clients know in the set of brick i. ok is false unless these two are a pair,
// which they are in a set of two for which no other quorum has been chosen.
func (v *Volume) Partner(i int) (partner int, ok bool) {
	rule, chosen := v.Option("cluster.quorum-type")
	if v.Level < feature.Witness || v.Redundancy > 0 || chosen && rule != "witness" || v.Bricks[i].Waits {
		return 0, false
	}
	others, first := 0, i-i%v.Replica
	for k := first; k < first+v.Replica; k++ {
		if k != i && !v.Bricks[k].Waits {
			partner, others = k, others+1
		}
	}
	return partner, others == 1
}

// PairOf returns the record of the pair that has brick i, which is zero if there is none.
func (v *Volume) PairOf(i int) Pair { return v.Pairs[v.pairKey(i)] }

// pairKey is the ID of the first brick in the pair of brick i, or "" if it is in none.
func (v *Volume) pairKey(i int) string {
	if partner, ok := v.Partner(i); ok {
		return v.Bricks[min(i, partner)].ID
	}
	return ""
}

// IsBehind reports whether brick i is in a pair, and may lack changes that its partner has acknowledged.
func (v *Volume) IsBehind(i int) bool {
	_, paired := v.Partner(i)
	return paired && !v.PairOf(i).Has(v.Bricks[i])
}

// IsCurrent reports whether v has a brick of that name, and it is not behind.
func (v *Volume) IsCurrent(name string) bool {
	i := v.BrickCalled(name)
	return i >= 0 && !v.IsBehind(i)
}

// HasPairs reports whether a started volume has a pair.
func (s *State) HasPairs() bool {
	for _, v := range s.Volumes {
		if v.Status == Started && len(v.Pairs) > 0 {
			return true
		}
	}
	return false
}

// A PairChange is what a ChangePair does.
type PairChange string

const (
	// Claim makes the brick the only current one. It has to be current already.
	Claim PairChange = "claim"
	// Resume is Claim for a brick whose partner is not current. It voids a Readmit that is still on its way.
	Resume PairChange = "resume"
	// Resign takes the brick off the record.
	Resign PairChange = "resign"
	// Readmit makes the brick current, if the record still has the command's Term.
	Readmit PairChange = "readmit"
)

// ChangePair changes the record of a brick's pair. It needs feature.Witness.
type ChangePair struct {
	Volume string     `json:"volume"` // its ID
	Brick  Holder     `json:"brick"`
	Do     PairChange `json:"do"`
	Term   uint64     `json:"term,omitempty"`
	At     time.Time  `json:"at,omitzero"`
}

func (s *State) changePair(c *ChangePair) (*State, error) {
	v := s.VolumeWithID(c.Volume)
	if v == nil {
		return nil, NoVolume(c.Volume)
	}
	i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Holder() == c.Brick })
	if i < 0 || v.pairKey(i) == "" {
		return nil, refuse("brick %s is not in a set of two that has the pool as its witness", c.Brick.ID)
	}
	current, err := c.current(v, i)
	if err != nil {
		return nil, err
	}
	return s.with(v, func(v *Volume) { v.Pairs = maps.Clone(v.Pairs); v.setPair(i, current, c.At) }), nil
}

// current returns the bricks that are current once c has been applied to brick i of v.
func (c *ChangePair) current(v *Volume, i int) ([]Holder, error) {
	p, b := v.PairOf(i), v.Bricks[i]
	partner, _ := v.Partner(i)
	others := slices.DeleteFunc(slices.Clone(p.Current), func(h Holder) bool { return h == c.Brick })
	switch {
	case c.Do == Resign:
		return others, nil
	case c.Do == Readmit && c.Term != p.Term:
		return nil, refuse("the set of brick %s has changed in the meantime", b.Name())
	case c.Do == Readmit:
		return append(others, c.Brick), nil
	case c.Do != Claim && c.Do != Resume:
		return nil, refuse("unknown change of a pair, %q", c.Do)
	case v.Status != Started: // its bricks are stopping one after the other
		return nil, refuse("Volume %s is not started", v.Name)
	case b.Held != "": // the command that is stopping it relies on the record as it was
		return nil, refuse("brick %s is being stopped", b.Name())
	case !p.Has(b):
		return nil, refuse("brick %s may lack changes that %s has", b.Name(), v.Bricks[partner].Name())
	case c.Do == Resume && len(others) > 0:
		return nil, refuse("brick %s was not serving alone", b.Name())
	}
	return []Holder{c.Brick}, nil
}

// setPair begins a new term for the pair of brick i. v and its Pairs are not in a State yet.
func (v *Volume) setPair(i int, current []Holder, at time.Time) {
	p := v.PairOf(i)
	if len(p.Current) == 2 || len(current) == 2 {
		p.Since = time.Time{}
	}
	if len(p.Current) == 2 && len(current) < 2 {
		p.Since = at
	}
	if v.Pairs == nil {
		v.Pairs = map[string]Pair{}
	}
	v.PairTerms++
	p.Current, p.Term = current, v.PairTerms
	v.Pairs[v.pairKey(i)] = p
}

// reviewPairs keeps the records true after any command, which has made next of s.
func (s *State) reviewPairs(next *State) {
	for name, v := range next.Volumes {
		if old := s.Volumes[name]; old != v && (v.Replica > 1 || v.Pairs != nil) {
			v.reviewPairs(old)
		}
	}
}

// reviewPairs gives each pair of v a record, and drops the others. old is what the volume was before, or nil.
func (v *Volume) reviewPairs(old *Volume) {
	before := v.Pairs
	v.Pairs = nil
	for i, b := range v.Bricks {
		if v.pairKey(i) != b.ID {
			continue
		}
		partner, _ := v.Partner(i)
		p, recorded := before[b.ID]
		if v.Pairs == nil {
			v.Pairs = map[string]Pair{}
		}
		v.Pairs[b.ID] = p
		var current []Holder
		for _, member := range []Brick{b, v.Bricks[partner]} {
			if v.staysCurrent(old, p, member) {
				current = append(current, member.Holder())
			}
		}
		if !recorded || len(current) != len(p.Current) {
			v.setPair(i, current, time.Time{})
		}
	}
	// A client that has the options from before would go on using one brick without a claim.
	if before == nil && v.Pairs != nil && old != nil && old.Level == v.Level && old.Graph == v.Graph &&
		slices.Equal(old.Bricks, v.Bricks) {
		v.Graph++
	}
}

// staysCurrent reports whether b, which is in a pair with the record p, is current although the volume was old until
// now. A new disk never is, since it has another Holder.
func (v *Volume) staysCurrent(old *Volume, p Pair, b Brick) bool {
	switch {
	case old == nil: // unless the bricks are empty, their files may differ
		return !v.Checksummed.IsZero() && b.Restores == 0
	case old.Timeline != v.Timeline: // either may have been behind in the snapshot
		return false
	case old.Replica == 1:
		return slices.ContainsFunc(old.Bricks, func(o Brick) bool { return o.Holder() == b.Holder() })
	}
	return p.Has(b)
}
