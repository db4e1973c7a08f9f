package heald

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// defaultWorkers is how many inodes a crawler heals at once.
	defaultWorkers = 4
	// looking is how often a brick's count of pending inodes is read.
	looking = time.Second
	// leastRest and mostRest bound the pause after a crawl that could not heal everything.
	leastRest, mostRest = time.Second, time.Minute
	// sweepEvery is after how many looks the epochs that have ended are removed from the journals.
	sweepEvery = 60
	// keptCrawls is how many crawls are remembered.
	keptCrawls = 50
	// followed is in how many new directories healing goes on at once. There may be a million more: the index lists
	// these.
	followed = 256
	// keptSplitBrains is how many inodes in split-brain are remembered by name.
	keptSplitBrains = 10000
)

// A crawler heals what the index of one brick of this node lists.
type crawler struct {
	s       *set
	child   int
	every   time.Duration // index crawls without a reason
	workers int
	kick    chan struct{} // has room for one token

	healed, written atomic.Int64 // since the start: inodes, bytes

	mu          sync.Mutex
	full        bool                 // guarded by mu; the next crawl is of all names; of a closed set: one is still due
	crawls      []mgmt.Crawl         // guarded by mu; the last ones, oldest first; the last may be running
	busy        map[fop.GFID]bool    // guarded by mu; being healed now
	splitBrains map[fop.GFID]bool    // guarded by mu; found in split-brain by the last crawl
	setbacks    map[fop.GFID]setback // guarded by mu; as of the last crawl
	reported    map[fop.GFID]bool    // guarded by mu; abandoned inodes that have started a crawl
}

func newCrawler(s *set, child int) *crawler {
	return &crawler{s: s, child: child, kick: make(chan struct{}, 1), busy: map[fop.GFID]bool{},
		splitBrains: map[fop.GFID]bool{}, reported: map[fop.GFID]bool{}}
}

// wake has the crawler look at once; full: at all names.
func (c *crawler) wake(full bool) {
	c.mu.Lock()
	c.full = c.full || full
	c.mu.Unlock()
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// run crawls until ctx ends.
func (c *crawler) run(ctx context.Context) {
	look := time.NewTicker(looking)
	defer look.Stop()
	always := time.NewTicker(c.every)
	defer always.Stop()
	backoff := sleep.Doubling(leastRest, mostRest)
	rest, notBefore := backoff.NextBackOff(), time.Now()
	owed := false     // what is only dirty is not counted as pending, and may have been in use
	var ask time.Time // when to ask whether the brick had files before it was one, and some are left to be gone through
	first := true
	for {
		forced := owed
		select {
		case <-ctx.Done():
			return
		case <-c.kick:
			forced = true
		case <-always.C:
			forced = true
		case <-look.C:
			if time.Now().Before(notBefore) {
				continue
			}
		}
		if up, all := c.s.connected(c.child); !up || all < 2 {
			continue
		}
		if first && c.fullIsDue() { // the brick serves, so its disk is mounted
			c.wake(true)
		}
		first = false
		if !time.Now().Before(ask) {
			if foreign, known := c.foreign(ctx); foreign {
				c.wake(true)
				forced = true
			} else if known {
				ask = time.Now().Add(10 * c.every)
			}
		}
		if !forced {
			if n, err := c.s.count(ctx, c.child); err != nil || n == 0 {
				continue
			}
		}
		crawl, left := c.crawl(ctx)
		owed = left > 0
		if crawl.Type == "FULL" {
			ask = time.Now().Add(leastRest + 10*crawl.End.Sub(crawl.Start))
		}
		switch {
		case crawl.Healed > 0: // which may have been what others waited for
			backoff.Reset()
			rest = backoff.NextBackOff()
			c.wake(false)
		case left+crawl.Failed+crawl.SplitBrain > 0:
			rest = backoff.NextBackOff()
		}
		notBefore = time.Now().Add(rest)
	}
}

// recoverEpochs decides the namespace operations of clients that the brick has lost, until ctx ends. Clients with
// restricted rights wait for that, so it must not queue behind a long crawl.
func (c *crawler) recoverEpochs(ctx context.Context) {
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(looking):
		}
		up, online := c.s.connected(c.child)
		if !up {
			continue
		}
		recover := c.s.engine.Recover
		if n%sweepEvery == 0 && online == len(c.s.children) {
			recover = c.s.engine.Sweep
		}
		if err := recover(ctx, c.child); err != nil && ctx.Err() == nil {
			c.s.log.Debug("cannot recover an epoch; will retry", "brick", c.s.bricks[c.child], "error", err)
		}
	}
}

// crawl heals what the index lists now, or everything if that was asked for. left is how many
// inodes were in use or could not be healed wholly.
func (c *crawler) crawl(ctx context.Context) (done mgmt.Crawl, left int) {
	c.mu.Lock()
	full := c.full
	c.full = false
	r := mgmt.Crawl{Type: "INDEX", Start: time.Now()}
	if full {
		r.Type = "FULL"
	}
	c.crawls = append(c.crawls, r)
	if len(c.crawls) > keptCrawls {
		c.crawls = c.crawls[1:]
	}
	c.mu.Unlock()
	t := &tally{splitBrains: map[fop.GFID]bool{}, setbacks: map[fop.GFID]setback{}}
	var err error
	if full {
		err = c.walk(ctx, t)
	} else {
		err = c.each(ctx, t, false, func(yield func(fop.GFID) error) error {
			if err := c.s.engine.Blaming(ctx, c.child, yield); err != nil {
				return err
			}
			return c.dirtyUnlessInUse(ctx, t, yield)
		})
	}
	if err != nil && ctx.Err() == nil {
		c.s.log.Warn("a crawl was interrupted", "brick", c.s.bricks[c.child], "error", err)
	}
	r.End, r.Healed, r.SplitBrain, r.Failed = time.Now(), t.healed, t.splitBrain, t.failed
	if r.Healed+r.SplitBrain+r.Failed > 0 {
		c.s.log.Info("crawled", "brick", c.s.bricks[c.child], "type", r.Type, "healed", r.Healed, "split-brain",
			r.SplitBrain, "failed", r.Failed, "took", r.End.Sub(r.Start))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.crawls[len(c.crawls)-1] = r
	c.splitBrains = t.splitBrains
	c.rememberSetbacks(t)
	c.full = c.full || full && ctx.Err() != nil // for set.continueFrom
	if full && !c.full {
		c.fullHasEnded()
	}
	if full && err == nil && t.failed+t.left+t.others == 0 {
		c.notForeign(ctx)
	}
	return r, t.left
}

// foreign reports whether the brick had files before it was one, which the others of its set may lack without a mark
// that says so. known: it said so.
func (c *crawler) foreign(ctx context.Context) (it, known bool) {
	r, err := c.s.children[c.child].Getxattr(ctx, &fop.GetxattrReq{Req: asHealer, GFID: fop.RootGFID,
		Name: fop.ForeignXattr, Internal: true})
	return err == nil && len(r.Xattrs) == 1, err == nil || fop.Errno(err) == syscall.ENODATA
}

// notForeign notes that all files are on all bricks.
func (c *crawler) notForeign(ctx context.Context) {
	if _, all := c.s.connected(c.child); all < len(c.s.children) {
		return
	}
	q := &fop.RemovexattrReq{Req: asHealer, GFID: fop.RootGFID, Names: []string{fop.ForeignXattr}, Internal: true}
	if _, err := c.s.children[c.child].Removexattr(ctx, q); err != nil {
		c.s.log.Info("crawling the brick again", "brick", c.s.bricks[c.child], "error", err)
	}
}

// A tally counts what a crawl did. Its mutex guards the rest.
type tally struct {
	mu                               sync.Mutex
	healed, splitBrain, failed, left int
	others                           int // that another crawler was at
	splitBrains                      map[fop.GFID]bool
	revisit                          []fop.GFID // inodes on which a full heal has left work that no mark records
	setbacks                         map[fop.GFID]setback
	skipped                          []fop.GFID // the first of those that somebody else was working on
}

func (t *tally) skip(g fop.GFID) {
	if len(t.skipped) < keptSplitBrains {
		t.skipped = append(t.skipped, g)
	}
}

// each heals the inodes that list yields, several at once, and what is in directories that
// were made.
func (c *crawler) each(ctx context.Context, t *tally, full bool, list func(func(fop.GFID) error) error) error {
	room, follow := make(chan struct{}, c.workers), make(chan struct{}, followed)
	var wg sync.WaitGroup
	var heal func(g fop.GFID)
	heal = func(g fop.GFID) {
		room <- struct{}{}
		made := c.heal(ctx, t, g, full)
		<-room
		for _, g := range made {
			select {
			case follow <- struct{}{}:
				wg.Go(func() {
					defer func() { <-follow }()
					heal(g)
				})
			default:
				return
			}
		}
	}
	work := make(chan fop.GFID)
	for range c.workers {
		wg.Go(func() {
			for g := range work {
				heal(g)
			}
		})
	}
	err := list(func(g fop.GFID) error {
		select {
		case work <- g:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	close(work)
	wg.Wait()
	return err
}

// heal heals one inode and counts what came of it; full: also if no mark asks for it. made
// are directories that healing goes on in. What another crawler of the set is healing is
// left to it.
func (c *crawler) heal(ctx context.Context, t *tally, g fop.GFID, full bool) (made []fop.GFID) {
	if !c.s.stable(ctx) || !c.s.claim(g) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.others++
		t.skip(g)
		return nil
	}
	c.mu.Lock()
	c.busy[g] = true
	c.mu.Unlock()
	if err := c.s.forgetGone(ctx, c.child, g); err != nil && ctx.Err() == nil {
		c.s.log.Info("cannot clear the pending counters of removed bricks", "gfid", g, "error", err)
	}
	do := c.s.engine.Inode
	if full {
		do = c.s.engine.Compare
	}
	r, err := do(ctx, g)
	c.s.unclaim(g)
	c.mu.Lock()
	delete(c.busy, g)
	c.mu.Unlock()
	if ctx.Err() != nil {
		return nil
	}
	if r.Finding != "" {
		c.s.log.Warn("a full heal found a problem", "path", c.s.path(ctx, c.child, g), "gfid", g, "problem", r.Finding)
	}
	if r.Kind == healing.Partly && c.waitsForSplitBrain(ctx, g) {
		r.Note(healing.SplitBrain, "its name, or that of a parent directory, is in split-brain")
	}
	c.count(t, g, r, err)
	if full { // the walk comes to them
		return nil
	}
	return r.Made
}

// count counts what came of healing an inode.
func (c *crawler) count(t *tally, g fop.GFID, r healing.Outcome, err error) {
	c.written.Add(r.BytesWritten)
	c.healed.Add(r.FilesCopied)
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.noteSetback(t, g, r, err); r.Kind == healing.Busy {
		t.skip(g)
	}
	switch {
	case r.Kind == healing.SplitBrain:
		t.splitBrain++
		if len(t.splitBrains) < keptSplitBrains {
			t.splitBrains[g] = true
		}
	case err != nil || r.Kind == healing.Failed:
		t.failed++
		c.s.log.Info("an inode was not healed", "gfid", g, "why", r.Why, "error", err)
	case r.Kind == healing.Healed:
		t.healed++
		c.healed.Add(1)
	case r.Unrecorded && len(t.revisit) < keptSplitBrains:
		t.revisit = append(t.revisit, g)
	case r.Kind == healing.Partly || r.Kind == healing.Busy:
		t.left++
	}
}

// portion is how many bytes of entries are read from a directory at once.
const portion = 64 << 10

// listTries is how often a directory is listed, if the brick is lost each time.
const listTries = 3

// walk heals every name below the root, directories before what is in them. A directory that cannot be listed counts as
// failed, and keeps no other one from being healed.
func (c *crawler) walk(ctx context.Context, t *tally) error {
	c.heal(ctx, t, fop.RootGFID, true)
	level := []fop.GFID{fop.RootGFID}
	for len(level) > 0 {
		var next []fop.GFID
		err := c.each(ctx, t, true, func(yield func(fop.GFID) error) error {
			for _, dir := range level {
				below, err := c.directory(ctx, dir, yield)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				if err != nil && !fop.IsGone(err) {
					c.count(t, dir, healing.Outcome{Why: "it cannot be listed"}, err)
				}
				next = append(next, below...)
			}
			return nil
		})
		if err != nil {
			return err
		}
		level = next
	}
	return c.revisit(ctx, t)
}

// revisits is how often a full heal returns to an inode. The pauses before that double, starting with a second.
const revisits = 6

// revisit returns to the inodes that the walk could not finish. Typically a brick reconnected during a comparison, or a
// client or the full heal of another brick had locked a file that one brick lacks.
func (c *crawler) revisit(ctx context.Context, t *tally) error {
	for n := 0; n < revisits && len(t.revisit) > 0; n++ {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second << n):
		}
		dirs := t.revisit
		t.revisit = nil
		for _, g := range dirs {
			c.heal(ctx, t, g, true)
		}
	}
	for _, g := range t.revisit {
		t.failed++
		c.s.log.Warn("a file, or some entries of a directory, could not be healed yet; run the full heal again",
			"path", c.s.path(ctx, c.child, g), "gfid", g)
	}
	return nil
}

// directory yields what a directory names, and returns the directories among that. No mark would bring a healer to the
// rest of the walk. So a brick that is lost is waited for.
func (c *crawler) directory(ctx context.Context, dir fop.GFID, yield func(fop.GFID) error) ([]fop.GFID, error) {
	for try := 1; ; try++ {
		var below []fop.GFID
		err := c.entries(ctx, dir, func(g fop.GFID, isDir bool) error {
			if isDir {
				below = append(below, g)
			}
			return yield(g)
		})
		if !fop.IsDown(err) || try == listTries {
			return below, err
		}
		for c.unreachable(ctx) {
		}
	}
}

// entries yields the inodes that a directory names on the brick.
func (c *crawler) entries(ctx context.Context, dir fop.GFID, yield func(g fop.GFID, isDir bool) error) error {
	r, err := c.s.children[c.child].Opendir(ctx, &fop.OpendirReq{Req: asHealer, GFID: dir})
	if err != nil {
		return err
	}
	defer r.Dir.Close()
	return xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: asHealer, Size: portion}, func(es []fop.Dirent) error {
		for i := range es {
			if es[i].Iatt.GFID.IsZero() { // the brick is sick under this name; its directory's healing tells
				continue
			}
			if err := yield(es[i].Iatt.GFID, es[i].Iatt.Type == fop.TypeDir); err != nil {
				return err
			}
		}
		return nil
	})
}

// errNoBrick is told about a brick that is not one of this node's.
var errNoBrick = errors.New("the brick is not on this node")
