package trash

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/gofs/gofs/xlators/fop"
)

// A directory's note says when its deletion began, so that a restore can leave out what had been deleted there before,
// such as a lock file. A deletion is what one process removes at or below the directory, without a long pause and
// without creating anything in it.

const (
	// longestPause ends a deletion. It is longer than the outage that a program waits for.
	longestPause = time.Minute
	// longestAnonymousPause is that for fop.AnyProcess, where only a pause separates one program from the next.
	longestAnonymousPause = 5 * time.Second
)

// deletions are those in progress. They are safe for concurrent use.
type deletions struct {
	mu    sync.Mutex
	spans *simplelru.LRU[process, span] // guarded by mu
}

type process struct {
	dir      fop.GFID
	uid, pid uint32
}

type span struct{ first, last time.Time }

func newDeletions() *deletions {
	spans, _ := simplelru.NewLRU[process, span](16*memoSize, nil) // it fails only for a size below 1
	return &deletions{spans: spans}
}

// add records that a name with this lineage was deleted at some time.
func (d *deletions) add(by *fop.Caller, lineage []fop.Link, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range lineage {
		s := d.current(by, l.Parent, at)
		if at.Before(s.first) { // the removals of a batch come in any order
			s.first = at
		} else if at.After(s.last) {
			s.last = at
		}
		d.spans.Add(process{l.Parent, by.UID, by.PID}, s)
	}
}

// began returns when the deletion began that ends with the removal of dir at some time.
func (d *deletions) began(by *fop.Caller, dir fop.GFID, at time.Time) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current(by, dir, at).first
}

// current returns the deletion to which a removal at some time belongs. mu is held.
func (d *deletions) current(by *fop.Caller, dir fop.GFID, at time.Time) span {
	pause := longestPause
	if by.PID <= fop.AnyProcess {
		pause = longestAnonymousPause
	}
	if s, ok := d.spans.Get(process{dir, by.UID, by.PID}); ok && at.Sub(s.last) < pause {
		return s
	}
	return span{at, at}
}

// end records that a process has created something in dir. by may be nil.
func (d *deletions) end(by *fop.Caller, dir fop.GFID) {
	if by != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.spans.Remove(process{dir, by.UID, by.PID})
	}
}

// checkOneDeletion is for a directory that has not been deleted itself, so that no note says what is to come back. It
// returns ErrAmbiguous if the selection has no beginning, and there was a pause between its entries.
func (r *restore) checkOneDeletion(ctx context.Context) error {
	if !r.Since.IsZero() {
		return nil
	}
	periods := map[int64]bool{}
	w := &walk{Trash: &Trash{Volume: r.Volume, User: r.User}, Selection: r.Selection}
	w.visit = func(entries []*Entry) error {
		for _, e := range entries {
			periods[e.Deleted.UnixMilli()/longestAnonymousPause.Milliseconds()] = true
		}
		return nil
	}
	if err := w.run(ctx); err != nil {
		return err
	}
	if all := slices.Sorted(maps.Keys(periods)); len(all) > 0 && all[len(all)-1]-all[0] >= int64(len(all)) {
		return ErrAmbiguous
	}
	return nil
}
