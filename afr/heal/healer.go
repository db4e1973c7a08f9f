package heal

import (
	"log/slog"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// Config says which set is healed.
type Config struct {
	Name    string   // of the replicate translator: the lock domain
	Names   []string // of the children, for logs
	Keys    []string // trusted.afr.<brick-id> of each child
	Arbiter int      // index of the child that stores no data, or -1
	Quorum  quorum.Rule
	Format  Format // the default is WholeCopies
	// Policy resolves split-brains automatically.
	Policy Policy
	// Short is the size up to which a file is healed, or a directory listed, under a single lock. The default is 1 MiB.
	Short int64
	// NewOwner, if set, allocates lock owners. A client that shares the connections must use different owners, or their
	// locks would not exclude each other.
	NewOwner func() fop.LkOwner
	// Blamed, if set, is called when the healer may have blamed children for g. Bricks tell only other clients of that,
	// so one that shares the connections would go on trusting a copy that the healer has just made and not yet filled.
	Blamed func(g fop.GFID, children quorum.Set)
	// Urgent disables throttling, because applications are waiting for the heal.
	Urgent bool
	Log    *slog.Logger
}

// Healer heals the inodes of one replica set. It is safe for concurrent use.
type Healer struct {
	Config
	*healing.Bricks
	children []xlator.Xlator
	want     []string // the xattrs that a look reads
	owners   atomic.Uint64
}

// New creates a Healer. The children remain the caller's to close.
func New(cfg Config, children []xlator.Xlator) *Healer {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Format == nil {
		cfg.Format = WholeCopies()
	}
	if cfg.Short == 0 {
		cfg.Short = window
	}
	cfg.Quorum.Alone = nil
	h := &Healer{Config: cfg, children: children, Bricks: healing.New(children, cfg.Quorum, cfg.Urgent, cfg.Log)}
	if h.NewOwner == nil {
		h.NewOwner = func() fop.LkOwner { return fop.LkOwner(h.owners.Add(1)) }
	}
	h.want = append(changelog.MarkKeys(cfg.Quorum, cfg.Keys), fop.ReceiptsXattr)
	return h
}

func (h *Healer) all() set { return quorum.All(len(h.children)) }

// stores are the children that hold data.
func (h *Healer) stores() set {
	if h.Arbiter >= 0 {
		return h.all() &^ quorum.Of(h.Arbiter)
	}
	return h.all()
}

// childrenIn returns the children in s.
func (h *Healer) childrenIn(s set) (cs []xlator.Xlator) {
	for i := range s.Each {
		cs = append(cs, h.children[i])
	}
	return cs
}

// on calls f for the children in s in parallel, and returns the results by child.
func on[R any](s set, f func(i int) (R, error)) []xlator.Result[R] {
	return xlator.EachOf(quorum.MaxBricks, s.Each, f)
}

// only is the set of one child, or of none if i is -1.
func only(i int) set {
	if i < 0 {
		return 0
	}
	return quorum.Of(i)
}

var errDown = syscall.ENOTCONN

// mostFirst bounds Outcome.First.
const mostFirst = 64
