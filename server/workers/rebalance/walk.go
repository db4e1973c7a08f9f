package rebalance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A mover is what a walk needs of a migrate.Mover.
type mover interface {
	Migrate(ctx context.Context, parent fop.GFID, name string, rest migrate.Rest) (bool, uint64, error)
	MigrateSmall(ctx context.Context, dir fop.GFID, g migrate.Group) (int, uint64, []string)
	BeginMoves(ctx context.Context, dir fop.GFID) (end func(), err error)
	BalanceSubtrees(ctx context.Context, in migrate.Scope) error
	FixLayout(ctx context.Context, dir fop.GFID) error
	Arrange(ctx context.Context, dir fop.GFID) error
	Rearrange(ctx context.Context, dir fop.GFID) error
	Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*migrate.Contents, error)
	Plan(ctx context.Context, dir fop.GFID, path string, subvolumes []string) (*migrate.Contents, bool, error)
	FilesNamed(ctx context.Context, parent fop.GFID, name string) (subvolumes []string)
	NamesTwice(dir fop.GFID) []string
	Busy(ctx context.Context, q *fop.BusyReq, subvolumes ...int) fop.BusyReply
	Offline() []string
	Used(ctx context.Context, subvolumes []string) (inodes, bytes uint64)
}

// walker walks through the volume once with one graph.
type walker struct {
	*process
	volume mover
	top    xlator.Xlator
	lanes  *semaphore.Weighted // of the present tour; see inLanes
}

const (
	// passes is how often the volume is walked through if files are in use, before they are left where they are. A
	// drain goes on until a walk finds nothing (state.isDrained).
	passes = 3
	// betweenPasses is the pause before files that were in use are tried again.
	betweenPasses = 5 * time.Second
	// patience is how long a subvolume that is offline is waited for before each try.
	patience = 2 * time.Second
	// connecting is the pause between two looks whether all subvolumes are there, before the work begins.
	connecting = 50 * time.Millisecond
)

// walk returns when all is done. An error means that the work cannot go on.
func (w *walker) walk(ctx context.Context) error {
	if err := w.awaitAll(ctx); err != nil {
		return err
	}
	for first := true; ; first = false {
		top, names, err := w.begin(ctx)
		if err == nil && first {
			err = w.balanceSubtrees(ctx, top, names)
		}
		if fop.IsGone(err) {
			return nil // a program has removed it
		} else if err != nil {
			return err
		}
		if !w.state.isMeasured() {
			w.state.setExtent(w.measure(ctx, top, names))
		}
		at, pass := w.state.position()
		if err := w.tour(ctx, &stop{dir: top, names: names, resume: at[min(len(names), len(at)):]}); err != nil {
			return err
		}
		files, last, again := w.state.leftOver()
		if w.cfg.Kind != jobkind.Drain && (!again || pass+1 >= passes) || w.state.isDrained() {
			return nil
		} else if files == 0 {
			w.state.nextPass()
			continue
		}
		w.state.wait(fmt.Sprintf("%d files could not be moved yet, such as %s", files, last))
		if err := sleep.For(ctx, betweenPasses); err != nil {
			return err
		}
		w.state.wait("")
		w.state.nextPass()
	}
}

// awaitAll waits until all subvolumes are connected, and says which are not.
func (w *walker) awaitAll(ctx context.Context) error {
	begin := time.Now()
	for {
		unreachable := w.volume.Offline()
		w.state.count(func(p *mgmt.JobProgress) {
			if p.Waiting = ""; len(unreachable) > 0 {
				p.Waiting = "Its process is connecting to the bricks"
			}
			if len(unreachable) > 0 && time.Since(begin) > patience {
				p.Waiting = w.notConnected(unreachable)
			}
		})
		if len(unreachable) == 0 {
			return nil
		}
		if err := sleep.For(ctx, connecting); err != nil {
			return err
		}
	}
}

// notConnected advises on offline subvolumes; the daemon substitutes the names of their bricks. It does not suggest
// removing a replica set, whose remaining bricks still hold files.
func (w *walker) notConnected(subvolumes []string) string {
	if strings.HasPrefix(subvolumes[0], w.cfg.VolfileID+"-replicate-") ||
		strings.HasPrefix(subvolumes[0], w.cfg.VolfileID+"-disperse-") {
		return fmt.Sprintf("It will resume when these replica sets have a quorum: %s. For each brick that is "+
			"permanently lost (which loses any changes that only it has), "+
			"run: gofs volume replace-brick %s BRICK NEW-BRICK commit force",
			strings.Join(subvolumes, ", "),
			w.cfg.VolfileID)
	}
	return fmt.Sprintf("It will resume when these bricks are available: %s. If they are permanently lost, accept the "+
		"loss of their files, stop it and run: gofs volume remove-brick %s %s force",
		strings.Join(subvolumes, ", "), w.cfg.VolfileID, subvolumes[0])
}

// begin finds the directory with which the walk begins. names lead there from the root.
func (w *walker) begin(ctx context.Context) (dir fop.GFID, names []string, err error) {
	names = strings.FieldsFunc(w.cfg.Directory, func(r rune) bool { return r == '/' })
	dir = fop.RootGFID
	for i, name := range names {
		err := w.untilThere(ctx, dir, names[:i], func() error {
			r, err := w.top.Lookup(ctx, &fop.LookupReq{Req: own, Parent: dir, Name: name})
			if err == nil && !r.Iatt.IsDir() {
				return syscall.ENOENT
			} else if err == nil {
				dir = r.Iatt.GFID
			}
			return err
		})
		if err != nil {
			return dir, nil, err
		}
	}
	return dir, names, nil
}

// own is the header of the process's own requests.
var own = fop.Req{Caller: &fop.Caller{Role: fop.Mover}}

// visit rebalances one directory, without those below it.
func (w *walker) visit(ctx context.Context, s *stop) error {
	w.orders.awaitResume(ctx)
	// A layout follows from the directory's path, which dht learns so. An error comes again.
	if !w.cfg.DryRun && !s.parent.IsZero() {
		w.top.Lookup(ctx, &fop.LookupReq{Req: own, Parent: s.parent, Name: s.names[len(s.names)-1]})
	}
	err := w.whileThere(ctx, s.dir, s.names, func() (err error) {
		if w.cfg.DryRun {
			s.found, s.relayout, err = w.volume.Plan(ctx, s.dir, path.Join(s.names...), w.cfg.Subvolumes)
		} else if len(s.resume) > 0 {
			s.found, err = w.volume.Contents(ctx, s.dir, w.cfg.Subvolumes)
		} else if s.found, err = w.filesOf(ctx, s); err == nil && s.found.Needless > 0 {
			err = w.volume.Rearrange(ctx, s.dir)
		} else if err == nil {
			err = w.volume.Arrange(ctx, s.dir)
		}
		return err
	})
	if errors.Is(err, errUnarranged) {
		w.state.remark("/"+path.Join(s.names...), err)
		err = nil
		if s.found == nil { // its own files have not moved; those below it still can
			w.state.count(func(p *mgmt.JobProgress) { p.Failed++ })
			s.found, _ = w.volume.Contents(ctx, s.dir, w.cfg.Subvolumes)
		}
	}
	if err == nil && s.found != nil && len(s.resume) == 0 {
		w.tellNamesTwice(ctx, s.dir, s.names)
	}
	return cmp.Or(err, ctx.Err())
}

// filesOf gives each subvolume its range of a directory, and moves the files that belong elsewhere.
func (w *walker) filesOf(ctx context.Context, s *stop) (*migrate.Contents, error) {
	end, err := w.volume.BeginMoves(ctx, s.dir)
	if err != nil {
		return nil, err
	}
	defer end()
	if err := w.volume.FixLayout(ctx, s.dir); errors.Is(err, directory.ErrFixed) {
		w.state.remark("/"+path.Join(s.names...), err)
	} else if err != nil {
		return nil, err
	}
	in, err := w.volume.Contents(ctx, s.dir, w.cfg.Subvolumes)
	if err != nil {
		return nil, err
	}
	if w.cfg.Kind != jobkind.FixLayout {
		for _, err := range in.Stuck {
			w.state.count(func(p *mgmt.JobProgress) { p.Failed++ }) // else a drain would end without that file
			w.state.problem("/"+path.Join(s.names...), err)
		}
		w.moveFiles(ctx, s, in)
	}
	if ctx.Err() != nil { // the next process comes to this directory again
		return nil, ctx.Err()
	}
	return in, nil
}

// tellNamesTwice reports the names that exist as different files on several subvolumes. After a move, applications may
// see a different one of them.
func (w *walker) tellNamesTwice(ctx context.Context, dir fop.GFID, names []string) {
	for _, name := range w.volume.NamesTwice(dir) {
		if err := w.checkOnce(ctx, dir, name); err != nil {
			w.state.remark("/"+path.Join(append(slices.Clone(names), name)...), err)
		}
	}
}

// checkOnce returns locate.ErrTwice, with the subvolumes, if several have a file with a name.
func (w *walker) checkOnce(ctx context.Context, dir fop.GFID, name string) error {
	if on := w.volume.FilesNamed(ctx, dir, name); len(on) > 1 {
		return fmt.Errorf("%w: %s", locate.ErrTwice, strings.Join(on, ", "))
	}
	return nil
}

// note counts what a rebalance of a directory would do.
func (w *walker) note(in *migrate.Contents, relayout bool) {
	w.state.count(func(p *mgmt.JobProgress) {
		if relayout {
			p.Layouts++
		}
		if w.cfg.Kind != jobkind.FixLayout {
			for _, g := range in.Misplaced {
				p.Files += uint64(len(g.Names))
			}
			p.Bytes += in.Bytes
		}
	})
}

var errUnarranged = errors.New("not all of its entries could be placed on their subvolumes; a brick may be full")

// goneTries is how often a step is tried that misses a name in a directory which is there.
const goneTries = 3

// whileThere is untilThere, except that it succeeds if the directory has been removed. A step fails with the same errno
// if only one entry disappears, so it is retried a few times before it ends in errUnarranged.
func (w *walker) whileThere(ctx context.Context, dir fop.GFID, names []string, do func() error) error {
	for try := 1; ; try++ {
		err := w.untilThere(ctx, dir, names, do)
		if !fop.IsGone(err) {
			return err
		}
		if _, err := w.top.Stat(ctx, &fop.StatReq{Req: own, GFID: dir}); fop.IsGone(err) {
			return nil
		}
		if try == goneTries {
			return fmt.Errorf("%w: %v", errUnarranged, err)
		}
	}
}

// untilThere repeats a step for as long as a subvolume is offline or the directory is busy.
func (w *walker) untilThere(ctx context.Context, dir fop.GFID, names []string, do func() error) error {
	for why := ""; ; {
		err := do()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if e := fop.Errno(err); e != syscall.ENOTCONN && e != syscall.EAGAIN && e != syscall.EIO {
			w.state.endWait(why)
			return err
		}
		why = fmt.Sprintf("/%s cannot be rebalanced now: %v", path.Join(names...), err)
		if unreachable := w.volume.Offline(); len(unreachable) > 0 {
			why = w.notConnected(unreachable)
		}
		w.state.wait(why)
		if err := sleep.For(ctx, patience); err != nil {
			return err
		}
	}
}
