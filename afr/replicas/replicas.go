// Package replicas adds GlusterFS's pending counters to a client's view of a set of bricks (cluster/members).
package replicas

import (
	"fmt"
	"strings"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Group is the bricks of a replica set. It is safe for concurrent use, and its fields do not change after New.
type Group struct {
	*members.Group
	// Marks are the xattrs that tell whether a copy is good: Keys (trusted.afr.NAME-client-N), the dirty mark and the
	// generation.
	Marks []string
	// Format says how the bricks store the contents of files.
	Format heal.Format
}

// New creates the group of subvols from the options of a cluster/replicate translator.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator, format heal.Format) (*Group, error) {
	bricks, err := members.New(env, opts, subvols)
	if err != nil {
		return nil, err
	}
	g, n := &Group{Group: bricks, Format: format}, len(subvols)
	pending := g.Names
	if s := opts.Str("afr-pending-xattr", ""); s != "" {
		pending = strings.Split(s, ",")
	}
	if len(pending) != n {
		return nil, fmt.Errorf("option afr-pending-xattr names %d bricks, there are %d", len(pending), n)
	}
	for _, p := range pending {
		g.Keys = append(g.Keys, changelog.KeyPrefix+strings.TrimSpace(p))
	}
	g.Marks = changelog.MarkKeys(g.Quorum, g.Keys)
	return g, nil
}

// Matrix is an empty matrix of marks for this set.
func (g *Group) Matrix() changelog.Matrix {
	m := changelog.NewMatrix(len(g.Children), g.Quorum)
	m.Stores, m.Arbiter = g.Storing(), g.All()&^g.Storing()
	return m
}

// EnterMarks enters into m the marks that child i's copy has among xattrs.
func (g *Group) EnterMarks(m *changelog.Matrix, i int, xattrs []fop.Xattr) {
	err := m.Enter(i, g.Keys, func(key string) ([]byte, bool) { return fop.XattrOf(xattrs, key) })
	if err != nil {
		g.Log.Error("cannot read the pending counters of a copy", "child", g.Names[i], "error", err)
	}
}

// Blame returns the xattrs that say that each child in missed has missed changes counted by c.
func (g *Group) Blame(c changes.Counters, missed quorum.Set) []fop.Xattr {
	if c.IsZero() {
		return nil
	}
	var xs []fop.Xattr
	for i := range missed.Each {
		xs = append(xs, fop.Xattr{Name: g.Keys[i], Value: c.Bytes()})
	}
	return xs
}
