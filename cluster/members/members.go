// Package members is one client's view of the bricks of a set: which are online, whether they are a quorum, which error
// counts when they disagree, and which one to read from.
//
// A caller takes the current View, checks that it is Usable, sends a request to the bricks in parallel (Ask), and
// reduces their errors to one (Verdict). A brick that is sound can answer reads for all (Cleanliness).
// Callers rely on three invariants:
//
//   - A View is immutable. Every connect or disconnect creates a new version, which shows whose locks are lost.
//   - The set is usable only with a quorum that includes a data brick. An arbiter stores just names and attributes.
//   - Bricks count as sound only while they are a quorum, no online brick blames them, and they have all promised to
//     tell this client before acknowledging blame for one of them.
//
// Bricks are called children, and numbered by their position in the volfile. A Group is safe for concurrent use.
package members

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/cluster/trail"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ErrDown is the answer when too few replicas can be reached.
const ErrDown = syscall.ENOTCONN

// Internal is the caller for the client's own requests, such as marks, locks and lookups on other copies.
var Internal = &fop.Caller{Role: fop.Translator}

// A Group is the replicas of one set. The fields that are exported do not change after New.
type Group struct {
	Name     string // also the domain of the set's locks, as in GlusterFS
	Log      *slog.Logger
	Children []xlator.Xlator
	Names    []string     // of the children, in the volfile
	Keys     []string     // for each child, the xattr that counts what it has missed; set by the caller of New
	Arbiter  int          // -1 if there is none
	Trail    *trail.Queue // the arbiter's entry of Children, or nil if it never trails
	Quorum   quorum.Rule
	Recovery *names.Recovery
	Clean    Cleanliness
	Tasks    Tasks
	// WORM (option prepare-all) says that the bricks may refuse to change a file because it is sealed. Each judges by
	// its own copy and clock, so links, unlinks, rmdirs and renames are vetted first (names.Op.Vet).
	WORM bool
	// WantAlone asks for the right to use one brick of a witnessed pair alone, and does not block. The caller of New
	// sets it for such a pair.
	WantAlone func(quorum.Set)

	ioErrors ioErrors
	reading  reading
	pace     pace
	watchers xlator.Watchers
	view     atomic.Pointer[View]

	mu sync.Mutex // serialises changes of view
	// reports delays changes until each child has reported once, so that a brick still connecting is not blamed.
	reports *xlator.FirstReports
}

// A View is an immutable snapshot of which children are online.
type View struct {
	Up      quorum.Set
	Here    quorum.Set // of Up: those on this machine
	Alone   quorum.Set // of Up: the one that this client may use alone; see SetAlone
	Version uint64     // counts connects, disconnects and changes of Alone
	// Arrivals counts the connects of children that were offline, and so not those that replace an idle connection.
	Arrivals uint64
	// Connections has the Version of each child's last connect or disconnect. Locks granted before it are lost.
	Connections [quorum.MaxBricks]uint64

	sessions [quorum.MaxBricks]uint64 // of the children in Up; see fop.Req.Session
}

// Keeps reports whether child i still has a lock that was asked for under the view asked, and granted in session. A
// client may wait long for one child, and meanwhile get another connection to the next.
func (v *View) Keeps(asked *View, i int, session uint64) bool {
	return v.Connections[i] == asked.Connections[i] || v.Up.Has(i) && session != 0 && session == v.sessions[i]
}

// New creates the group of subvols. It fails if their number or an option is invalid.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (*Group, error) {
	n := len(subvols)
	if n < 2 || n > quorum.MaxBricks {
		return nil, fmt.Errorf("needs 2 to %d subvolumes, has %d", quorum.MaxBricks, n)
	}
	g := &Group{
		Name:     env.Name,
		Log:      env.Log,
		Children: subvols,
		Names:    opts.SubvolumeNames(env.Name+"-client", n),
		Arbiter:  -1,
	}
	if g.Log == nil {
		g.Log = slog.New(slog.DiscardHandler)
	}
	if arbiters, err := opts.Int("arbiter-count", 0); err != nil {
		return nil, err
	} else if arbiters > 0 {
		g.Arbiter = n - 1
	}
	var err error
	if g.Quorum, err = quorum.Parse(opts.Str("quorum-type", ""), opts.Str("quorum-count", ""), n); err != nil {
		return nil, err
	}
	g.Quorum.Alone = func() quorum.Set { return g.View().Alone }
	if redundancy, _ := opts.Int("redundancy", 0); redundancy > 0 {
		g.Quorum = quorum.Dispersed(n, int(redundancy))
	}
	if g.WORM, err = opts.Bool("prepare-all", false); err != nil {
		return nil, err
	}
	if err := g.reading.configure(opts, g.Names); err != nil {
		return nil, err
	}
	if err := g.queueArbiter(opts); err != nil {
		return nil, err
	}
	g.Recovery = names.NewRecovery(g.Children, g.Quorum, g.Log)
	g.view.Store(&View{})
	g.Clean.init(g.All())
	g.Tasks.init()
	g.reports = xlator.NewFirstReports(n, g.afterReports)
	return g, nil
}

// All is every child.
func (g *Group) All() quorum.Set { return quorum.All(len(g.Children)) }

// Storing is every child that keeps data.
func (g *Group) Storing() quorum.Set {
	if g.Arbiter >= 0 {
		return g.All() &^ quorum.Of(g.Arbiter)
	}
	return g.All()
}

// HoldData reports whether good copies on the children in s are enough to read a file.
func (g *Group) HoldData(s quorum.Set) bool {
	return s&g.Storing() != 0 && (!g.Quorum.Dispersed || g.Quorum.Met(s))
}

// View returns the current view.
func (g *Group) View() *View { return g.view.Load() }

// Usable reports whether the set can serve with the children in up: a quorum, one of which keeps data.
func (g *Group) Usable(up quorum.Set) bool { return g.Quorum.Entitles(up) && up&g.Storing() != 0 }

// Enough returns nil if the good copies among the participants in part suffice for a change. Otherwise it returns EIO
// if every copy is known to be stale (split-brain), or ErrDown.
func (g *Group) Enough(good, part quorum.Set) error {
	if g.Usable(good) {
		return nil
	}
	if good == 0 && part == g.All() {
		return syscall.EIO
	}
	return ErrDown
}

// AwaitReports waits until every child has reported its state or timed out. It returns EINTR if ctx ends first.
func (g *Group) AwaitReports(ctx context.Context) error { return g.reports.Wait(ctx) }

// Follow updates the view after child i has connected or disconnected.
func (g *Group) Follow(i int, e xlator.Event) {
	up := e.Kind == xlator.ChildUp
	g.mu.Lock()
	old := g.View()
	v, was := *old, g.Usable(old.Up)
	v.Version++
	v.Connections[i], v.sessions[i] = v.Version, e.Session
	v.Up &^= quorum.Of(i)
	v.Here &^= quorum.Of(i)
	v.Alone &^= quorum.Of(i)
	if up && !old.Up.Has(i) {
		v.Arrivals++
	}
	if up {
		v.Up |= quorum.Of(i)
		if e.Local {
			v.Here |= quorum.Of(i)
		}
	}
	g.view.Store(&v)
	is := g.Usable(v.Up)
	g.mu.Unlock()
	g.reports.Note(i)
	if old.Up.Has(i) != up {
		g.Log.Info("subvolume changed", "child", g.Names[i], "up", up, "reason", e.Reason, "quorum", is)
	}
	g.afterChange(was, is)
}

// SetAlone records which child of a witnessed pair has granted the right to use it alone, or that none has. The right
// ends with that connection. SetAlone reports whether it has changed the view, which it does only if that is still old.
func (g *Group) SetAlone(old *View, alone quorum.Set) bool {
	g.mu.Lock()
	if g.View() != old || old.Alone == alone {
		g.mu.Unlock()
		return false
	}
	v, was := *old, g.Usable(old.Up)
	v.Version, v.Alone = v.Version+1, alone
	g.view.Store(&v)
	is := g.Usable(v.Up)
	g.mu.Unlock()
	if alone != 0 {
		g.Log.Info("the pool lets one brick of the set serve alone", "child", g.Names[alone.Lowest()])
	} else {
		g.Log.Info("both bricks of the set are needed again")
	}
	g.afterChange(was, is)
	return true
}

// afterChange acts on a new view. was and is say whether the set has been usable before, and is now.
func (g *Group) afterChange(was, is bool) {
	g.EndClean()
	g.Clean.askAgain()
	switch {
	case is && !was:
		g.Tell(xlator.Event{Kind: xlator.ChildUp})
	case was && !is:
		g.tellNoQuorum()
	}
}

// afterReports reports a missing quorum to the translators above, which may also be waiting for a first report. One
// brick of a witnessed pair may yet be allowed to serve alone, so whoever asks for that reports a refusal.
func (g *Group) afterReports() {
	if !g.Quorum.Witnessed() || g.View().Up == 0 {
		g.ReportNoQuorum()
	}
}

// ReportNoQuorum tells the translators above if the set is not usable.
func (g *Group) ReportNoQuorum() {
	if !g.Usable(g.View().Up) {
		g.tellNoQuorum()
	}
}

func (g *Group) tellNoQuorum() {
	g.Tell(xlator.Event{Kind: xlator.ChildDown, Reason: "client quorum of " + g.Name + " is not met"})
}

// Tell passes an event to the translators above.
func (g *Group) Tell(e xlator.Event) { g.watchers.Tell(e) }

// Watch registers f for events such as gaining or losing quorum, and calls it at once if the set is usable.
func (g *Group) Watch(f func(xlator.Event)) {
	g.watchers.Add(f)
	if g.Usable(g.View().Up) {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

// StopWaiting unblocks AwaitReports when the client is closing.
func (g *Group) StopWaiting() { g.reports.Stop() }

// Close closes the children.
func (g *Group) Close() error {
	var first error
	for _, c := range g.Children {
		if err := c.Close(); err != nil && first == nil {
			first = err
		}
	}
	return first
}
