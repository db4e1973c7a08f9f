package heal

import (
	"context"
	"errors"
	"fmt"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// How to choose a copy in a split-brain.
type How int

const (
	BiggerFile  How = iota // the file that is larger than all others
	LatestMtime            // the one that was modified last
	SourceChild            // the one of Resolution.Child
)

// Resolution is what the user wants done about a split-brain.
type Resolution struct {
	How   How
	Child int
	Force bool // accepts a lost file although no older version of it is left
}

// Errors of Resolve.
var (
	ErrNoSplitBrain = errors.New("File not in split-brain")
	ErrNoBigger     = errors.New("No bigger file")
	ErrNoLatest     = errors.New("No difference in mtime")
	ErrUseSource    = errors.New("Use source-brick option to heal metadata split-brain")
	ErrNoSuchSource = errors.New("the source brick does not have the file")
	ErrNoWholeCopy  = errors.New("no brick of a dispersed volume has a whole copy; use latest-mtime")
	// ErrNameConflict is for an inode that some brick lacks, which no choice among its copies can change.
	ErrNameConflict = errors.New("not every brick has this file; if they have different files under its name, " +
		"run this command for its directory, which chooses for all such names there")
	// ErrOffline means that a brick, which may have the good copy, is unreachable.
	ErrOffline = errors.New("all bricks of the replica set must be up")
)

// Resolve ends the split-brain of an inode, or of names in a directory (SourceChild), in
// favour of one copy, and heals it. The others' data is lost. In a dispersed set no brick has a whole copy, and the
// only choice is LatestMtime, which accepts the newest version of a file that can still be decoded.
func (h *Healer) Resolve(ctx context.Context, g fop.GFID, how Resolution) error {
	c := h.lookUnlocked(ctx, g)
	if h.unheard(c) != 0 {
		return ErrOffline
	} else if c.missing != 0 && c.isLost() {
		return ErrNotCreated
	} else if c.missing != 0 {
		return ErrNameConflict
	}
	data := c.typ() == fop.TypeReg && c.m.Direct(changes.Data).Doubt == changelog.SplitBrain
	meta := c.m.Direct(changes.Metadata).Doubt == changelog.SplitBrain
	entry := c.typ() == fop.TypeDir && c.m.Direct(changes.Entry).Doubt == changelog.SplitBrain
	source, err := h.chosen(c, how)
	switch {
	case !h.hasWholeCopies() && how.How != LatestMtime:
		return ErrNoWholeCopy
	case !h.hasWholeCopies() && c.typ() == fop.TypeReg && c.m.Marked(changes.Data) && !meta:
		source = c.m.Replied.Lowest() // any will do, since versions decide
	case !data && !meta && !entry:
		return ErrNoSplitBrain
	case !data && how.How != SourceChild:
		return ErrUseSource
	case err != nil:
		return err
	}
	if c.isLost() {
		if err := h.checkRemains(ctx, g, c, source, how.Force); err != nil {
			return err
		}
	}
	o, err := h.inode(ctx, g, false, source)
	if err == nil && o.Kind > healing.Healed {
		err = errors.New(o.Why)
	}
	return err
}

// chosen returns the child whose copy is wanted.
func (h *Healer) chosen(c *copies, how Resolution) (int, error) {
	if how.How == SourceChild {
		if !c.m.Replied.Has(how.Child) {
			return -1, ErrNoSuchSource
		}
		return how.Child, nil
	}
	policy, none := PolicySize, ErrNoBigger
	if how.How == LatestMtime {
		policy, none = PolicyMtime, ErrNoLatest
	}
	if i := h.preferred(policy, c, c.m.Replied); i >= 0 {
		return i, nil
	}
	return -1, none
}

// Policy is cluster.favorite-child-policy.
type Policy int

const (
	PolicyNone     Policy = iota
	PolicySize            // the largest file
	PolicyCtime           // the latest change of attributes
	PolicyMtime           // the latest change of data
	PolicyMajority        // what more than half have: the same size and mtime
)

// ParsePolicy reads the option's value.
func ParsePolicy(s string) (Policy, error) {
	for p, name := range [...]string{"none", "size", "ctime", "mtime", "majority"} {
		if s == name {
			return Policy(p), nil
		}
	}
	return 0, fmt.Errorf("%q is not a favourite-child policy: want none, size, ctime, mtime or majority", s)
}

// preferred returns the child that the policy picks in a split-brain, or -1 if there is no policy or a tie.
func (h *Healer) preferred(policy Policy, c *copies, among set) int {
	among &= h.stores()
	better := func(a, b *fop.Iatt) bool {
		switch policy {
		case PolicySize:
			return a.Size > b.Size
		case PolicyCtime:
			return b.Ctime.Before(a.Ctime)
		case PolicyMtime:
			return b.Mtime.Before(a.Mtime)
		}
		return false
	}
	switch policy {
	case PolicyNone:
		return -1
	case PolicyMajority:
		return h.majority(c, among)
	}
	for i := range among.Each {
		wins := true
		for k := range (among &^ quorum.Of(i)).Each {
			wins = wins && better(&c.iatt[i], &c.iatt[k])
		}
		if wins {
			return i
		}
	}
	return -1
}

// majority returns a child whose size and mtime a majority of the set shares, or -1.
func (h *Healer) majority(c *copies, among set) int {
	for i := range among.Each {
		n := 0
		for k := range among.Each {
			if c.iatt[i].Size == c.iatt[k].Size && c.iatt[i].Mtime == c.iatt[k].Mtime {
				n++
			}
		}
		if 2*n > len(h.children) {
			return i
		}
	}
	return -1
}
