package rebalance

import (
	"container/list"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
)

// A directory takes a dozen syncs, however little it has. So the walk works on several at once, whose syncs the bricks
// combine. It keeps a route of the directories that are known, in the order of their paths:
//
//  1. It begins the first ones that are waiting.
//  2. When one is done, its subdirectories join the route right behind it.
//  3. Those that are done leave the route from its front, and are counted then.
//
// Invariant: all that comes before the front is done and counted, and nothing else is counted. So the front is the
// checkpoint. For example, /a takes an hour, and /b is done meanwhile. A process that takes over begins at /a, finds
// nothing to move in /b, and counts its files for the first time.

// lookAhead is how far behind the front of the route a directory may be begun.
const lookAhead = 256

// A stop is a directory on the route.
type stop struct {
	dir, parent fop.GFID // parent is zero for the first stop
	names       []string // lead there from the root
	// resume is the relative path of the checkpoint, if that is below. The directory's own files are done then.
	resume []string

	begun, done bool // only tour uses them

	// These belong to the visit until it ends.
	share    share
	found    *migrate.Contents // nil if the directory is gone
	relayout bool              // a dry run has found that the layout would change
	err      error
}

// tour rebalances the tree below first.
func (w *walker) tour(ctx context.Context, first *stop) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	w.lanes = semaphore.NewWeighted(mostAtOnce)
	route, ended, running := list.New(), make(chan *list.Element), 0
	defer func() {
		for cancel(); running > 0; running-- {
			<-ended
		}
		w.state.dropShares()
	}()
	for route.PushBack(first); route.Len() > 0 && err == nil; {
		for e, k := route.Front(), 0; e != nil && k < lookAhead && running < w.orders.atOnce(); e, k = e.Next(), k+1 {
			if s := e.Value.(*stop); !s.begun {
				s.begun, running = true, running+1
				go func(e *list.Element) { s.err = w.visit(ctx, s); ended <- e }(e)
			}
		}
		running--
		err = w.advance(route, <-ended)
	}
	return err
}

// advance does steps 2 and 3 for the stop whose visit has ended.
func (w *walker) advance(route *list.List, ended *list.Element) error {
	s := ended.Value.(*stop)
	if s.err != nil {
		return s.err
	}
	s.done = true
	for _, next := range slices.Backward(s.below()) {
		route.InsertAfter(next, ended)
	}
	for e := route.Front(); e != nil; e = route.Front() {
		if s = e.Value.(*stop); !s.done {
			break
		}
		w.count(s)
		route.Remove(e)
	}
	if len(s.resume) > 0 {
		return nil
	} else if err := w.state.arrive(s.names); err != nil {
		return fmt.Errorf("the state cannot be saved: %w", err)
	}
	return nil
}

// below returns the subdirectories that are not before the checkpoint.
func (s *stop) below() (stops []*stop) {
	if s.found == nil {
		return nil
	}
	for _, d := range s.found.Dirs {
		next := &stop{dir: d.GFID, parent: s.dir, names: append(slices.Clip(s.names), d.Name)}
		if len(s.resume) > 0 && d.Name < s.resume[0] {
			continue
		} else if len(s.resume) > 0 && d.Name == s.resume[0] {
			next.resume = s.resume[1:]
		}
		stops = append(stops, next)
	}
	return stops
}

// count adds a directory that is done to the progress.
func (w *walker) count(s *stop) {
	if s.found == nil || len(s.resume) > 0 {
		return
	}
	w.state.countFound(s.found, &s.share)
	if w.cfg.DryRun {
		w.note(s.found, s.relayout)
	}
}
