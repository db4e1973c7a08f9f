package heal

import (
	"log/slog"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = changelog.Set

// Config says which set is healed.
type Config struct {
	Name    string   // of the replicate translator: the lock domain
	Names   []string // of the children, for logs
	Keys    []string // trusted.afr.<brick-id> of each child
	Arbiter int      // index of the child that stores no data, or -1
	Quorum  changelog.Quorum
	// Policy decides split-brains of data and metadata without being asked.
	Policy Policy
	// Short is the size up to which a file is healed under one lock, and whole, and a directory
	// is listed under one. 0: 1 MiB.
	Short int64
	// NewOwner makes the owner of a lock; nil: the Healer does. If a client uses the same connections, the two must
	// have different owners, or the bricks would take their locks for one.
	NewOwner func() fop.LkOwner
	// Urgent: programs wait for what is healed, so that healing does not give way to them.
	Urgent bool
	Log    *slog.Logger
}

// Healer heals inodes of one replica set. Its methods may be called at any time from any
// goroutine.
type Healer struct {
	Config
	*names.Recovery
	children []xlator.Xlator
	want     []string // the keys and the dirty key
	owners   atomic.Uint64
	throttle throttle
	// furthestConfirmed is how many inodes the best try of the confirmation that is under way has looked at.
	furthestConfirmed atomic.Int64
	longTries         atomic.Int64 // how many long tries that confirmation has had
}

// New makes a Healer over the set's children, which stay the caller's.
func New(cfg Config, children []xlator.Xlator) *Healer {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Short == 0 {
		cfg.Short = window
	}
	h := &Healer{Config: cfg, children: children, Recovery: names.NewRecovery(children, cfg.Quorum, cfg.Log)}
	if h.NewOwner == nil {
		h.NewOwner = func() fop.LkOwner { return fop.LkOwner(h.owners.Add(1)) }
	}
	h.want = append(append(h.want, cfg.Keys...), changelog.DirtyKey, fop.GenerationXattr)
	return h
}

func (h *Healer) all() set { return changelog.All(len(h.children)) }

// stores are the children that hold data.
func (h *Healer) stores() set {
	if h.Arbiter >= 0 {
		return h.all() &^ changelog.Of(h.Arbiter)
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

// on does f for each child in s at once; the answers are by child.
func on[R any](s set, f func(i int) (R, error)) []xlator.Result[R] {
	return xlator.EachOf(changelog.MaxReplicas, s.Each, f)
}

// only is the set of one child, or of none if i is -1.
func only(i int) set {
	if i < 0 {
		return 0
	}
	return changelog.Of(i)
}

// caller is the sender of the healer's requests. If they changed mtimes, healing could hand such a time on to all
// copies, and backups would see a change (TestMoversLeaveTimes). So they change none, and job.times sets them last.
func caller() *fop.Caller { return &fop.Caller{Role: fop.Healer, Time: fop.Unnoticed} }

// Kind is how the healing of an inode ended; of several, the greatest counts.
type Kind int

const (
	Nothing    Kind = iota // was to be done
	Healed                 // all copies that could be reached are equal, and say so
	Partly                 // something waits: for a brick, or for another inode to be healed first
	Busy                   // another healer, or a client that is at work, has the inode
	SplitBrain             // the marks do not tell which copy is right
	Failed                 // a brick refused what was asked of it
)

func (k Kind) String() string {
	return [...]string{"nothing", "healed", "partly", "busy", "split-brain", "failed"}[k]
}

// Outcome is what came of healing an inode.
type Outcome struct {
	Kind          Kind
	BytesCompared int64 // on the source
	BytesWritten  int64 // to all sinks
	NamesMade     int64
	NamesRemoved  int64
	// Made are directories that healing began on some brick: it goes on in them.
	Made []fop.GFID
	// First are names that are to be healed before: what waits belongs there, or below. Not all, if they are many.
	First []fop.Link
	// Why says what is missing, if Kind is greater than Healed.
	Why string
	// Finding describes, for the operator, a difference that Compare found and that no mark explained.
	Finding string
}

// add joins another outcome of the same inode.
func (o *Outcome) add(p Outcome) {
	if p.Kind > o.Kind {
		o.Kind, o.Why = p.Kind, p.Why
	}
	o.BytesCompared += p.BytesCompared
	o.BytesWritten += p.BytesWritten
	o.NamesMade += p.NamesMade
	o.NamesRemoved += p.NamesRemoved
	o.Made = append(o.Made, p.Made...)
	o.First = append(o.First, p.First...)
}

// mostFirst bounds Outcome.First.
const mostFirst = 64

func (o *Outcome) note(k Kind, why string) { o.add(Outcome{Kind: k, Why: why}) }

var errDown = syscall.ENOTCONN
