// Package members is one client's view of the replicas of a set: which bricks are up, whether they are enough to go
// on, which of their answers counts when they differ, and which copy to read from.
//
// Children have numbers: their places in the volfile. A Set is a set of these numbers. An arbiter is a child
// that keeps names and attributes, but no data. Everything here is safe for concurrent use.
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
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ErrDown is the answer when too few replicas can be reached.
const ErrDown = syscall.ENOTCONN

// Internal is the caller of the requests that the client makes for itself: marks, locks, looks at other copies.
var Internal = &fop.Caller{Role: fop.Translator}

// A Group is the replicas of one set. The fields that are exported do not change after New.
type Group struct {
	Name     string // also the domain of the set's locks, as in GlusterFS
	Log      *slog.Logger
	Children []xlator.Xlator
	Names    []string // of the children, in the volfile
	Arbiter  int      // -1: every child keeps data
	Quorum   quorum.Rule
	Recovery *names.Recovery
	Clean    Cleanliness
	Tasks    Tasks

	ioErrors ioErrors
	reading  reading
	watchers xlator.Watchers
	view     atomic.Pointer[View]

	mu sync.Mutex // serialises changes of view
	// reports: changes wait until each child has said once whether it is up, or a brick that is just connecting would
	// be blamed for missing them.
	reports *xlator.FirstReports
}

// A View is which children are up. It is replaced, never changed.
type View struct {
	Up      quorum.Set
	Local   quorum.Set // of Up: those on this machine, if the volume prefers them
	Version uint64     // counts how often a child came or went
	// Connections tells, for each child, the Version with which it came or went last. A lock that it granted before is
	// lost.
	Connections [quorum.MaxBricks]uint64
}

// New makes the group of subvols as opts describe it.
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
	if err := g.reading.configure(opts, g.Names); err != nil {
		return nil, err
	}
	g.Recovery = names.NewRecovery(subvols, g.Quorum, g.Log)
	g.view.Store(&View{})
	g.Clean.again = make(chan struct{}, 1)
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

// View is which children are up now.
func (g *Group) View() *View { return g.view.Load() }

// Usable reports whether the set can serve with the children in up: a quorum, one of which keeps data.
func (g *Group) Usable(up quorum.Set) bool { return g.Quorum.Met(up) && up&g.Storing() != 0 }

// Enough reports whether a change may be made when the copies in good are, of the children that take part, those that
// have missed nothing. EIO: split-brain, every copy has missed something.
func (g *Group) Enough(good, part quorum.Set) error {
	if g.Usable(good) {
		return nil
	}
	if good == 0 && part == g.All() {
		return syscall.EIO
	}
	return ErrDown
}

// AwaitReports returns when every child has said whether it is up, or did not say so for long. EINTR: ctx ended before.
func (g *Group) AwaitReports(ctx context.Context) error { return g.reports.Wait(ctx) }

// Follow notes that child i came or went.
func (g *Group) Follow(i int, e xlator.Event) {
	up := e.Kind == xlator.ChildUp
	g.mu.Lock()
	old := g.View()
	v := *old
	v.Version++
	v.Connections[i] = v.Version
	v.Up &^= quorum.Of(i)
	v.Local &^= quorum.Of(i)
	if up {
		v.Up |= quorum.Of(i)
		if e.Local && g.reading.preferLocal {
			v.Local |= quorum.Of(i)
		}
	}
	g.view.Store(&v)
	g.mu.Unlock()
	g.reports.Note(i)
	g.EndClean()
	g.Clean.askAgain()
	was, is := g.Usable(old.Up), g.Usable(v.Up)
	if old.Up.Has(i) != up {
		g.Log.Info("subvolume changed", "child", g.Names[i], "up", up, "reason", e.Reason, "quorum", is)
	}
	switch {
	case is && !was:
		g.Tell(xlator.Event{Kind: xlator.ChildUp})
	case was && !is:
		g.tellNoQuorum()
	}
}

// afterReports tells the translators above, which may be waiting for a first report, too.
func (g *Group) afterReports() {
	if !g.Usable(g.View().Up) {
		g.tellNoQuorum()
	}
}

func (g *Group) tellNoQuorum() {
	g.Tell(xlator.Event{Kind: xlator.ChildDown, Reason: "client quorum of " + g.Name + " is not met"})
}

// Tell passes an event to the translators above.
func (g *Group) Tell(e xlator.Event) { g.watchers.Tell(e) }

// Watch has f called when the quorum is won or lost, beginning with what is so now.
func (g *Group) Watch(f func(xlator.Event)) {
	g.watchers.Add(f)
	if g.Usable(g.View().Up) {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

// StopWaiting ends the time in which changes wait for the first reports: the client is being closed.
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
