package sim

import (
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
)

// A ledger has what apps were told about their changes. In the end it is compared with what a new client finds, which
// checks the first four promises of docs/reference/promises.md:
//
//  1. A change that was synced is there, unless a later one has replaced it.
//  2. So is one that was only acknowledged, unless its client has crashed or its loss was reported. None is there
//     twice. Without a power failure or a disk error, not even a report excuses a loss outside the shared image.
//     Nor does a client's crash then destroy a file that it was moving with "cp && rm".
//  3. No number is drawn twice, unless a power loss has undone the first draw as item 2 allows. Each job is taken
//     by exactly one of the apps that try.
//  4. Each box is in the tree once, with its content, and all sets agree.
type ledger struct {
	s        *sim
	mayLose  bool   // the scenario has faults that can destroy an acknowledged change
	carriers []*app // those that have a parcel

	mu     sync.Mutex
	clock  int      // guarded by mu; advances when a claim begins or ends
	claims []*claim // guarded by mu
	bids   []bid    // guarded by mu
	draws  []draw   // guarded by mu
}

// A claim is one change that an app has attempted.
type claim struct {
	app        *app
	path       string
	block      int // its number, atEnd, wholeFile or counter
	text       string
	begin, end int // by ledger.clock; a call that has failed never ends, since it may still take effect
	state      claimState
}

const (
	atEnd     = -1
	wholeFile = -2
	counter   = -3
	blockSize = 6
	noFile    = "(no file)" // the text of a removal
)

func blockOf(n int) string { return fmt.Sprintf("%0*d", blockSize, n) }

type claimState int

const (
	claimDoubtful claimState = iota // the call has not succeeded, or a loss was reported afterwards
	claimAcknowledged
	claimSynced
)

// promise returns the number of the promise by which the change has to be there, or 0 if it need not.
func (c *claim) promise() int {
	switch {
	case c.state == claimSynced:
		return 1
	case c.state == claimAcknowledged && !c.app.c.isDead():
		return 2
	}
	return 0
}

// begin is called before a change, and gives it a text that no other has.
func (l *ledger) begin(a *app, path string, block int) *claim {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clock++
	c := &claim{app: a, path: path, block: block, text: blockOf(l.clock), begin: l.clock, end: math.MaxInt}
	l.claims = append(l.claims, c)
	l.s.logf("app%d begins change %s of %s", a.c.id, c.text, path)
	return c
}

// end enters the result of a change, and returns it.
func (l *ledger) end(c *claim, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.clock++; err == nil {
		c.end, c.state = l.clock, claimAcknowledged
	}
	return err
}

// synced enters the result of an app's sync of one path, or of all if that is empty, and returns it.
func (l *ledger) synced(a *app, path string, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.claims {
		switch {
		case c.app != a || c.state != claimAcknowledged || path != "" && c.path != path:
		case err == nil:
			c.state = claimSynced
		case l.mayLose || c.path == sharedImage:
			c.state = claimDoubtful
		}
	}
	return err
}

// A draw is a number that an app has got from a counter without any error.
type draw struct {
	*claim
	number        int
	before, after int64 // sim.powerLosses when it began and ended
}

// mayPrecede reports whether a power loss can have set the counter back between d and next.
func (d draw) mayPrecede(next draw) bool { return d.promise() == 0 && d.before < next.after }

// drew enters a draw that has just ended.
func (l *ledger) drew(d draw) {
	l.end(d.claim, nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	d.after = l.s.powerLosses.Load()
	l.s.logf("app%d has drawn %d from %s", d.app.c.id, d.number, d.path)
	l.draws = append(l.draws, d)
}

// checkDraws checks promise 3.
func (l *ledger) checkDraws(found map[string]string) {
	for i, d := range l.draws {
		if d.promise() > 0 && found[d.path] < blockOf(d.number) {
			l.s.fail("promise %d: %s ends at %q, although %d was drawn", d.promise(), d.path, found[d.path], d.number)
		}
		for _, o := range l.draws[:i] {
			if o.path == d.path && o.number == d.number && !o.mayPrecede(d) && !d.mayPrecede(o) {
				l.s.fail("promise 3: app%d and app%d have both drawn %d from %s", o.app.c.id, d.app.c.id, d.number,
					d.path)
			}
		}
	}
}

// A bid is an app's attempt to take a job.
type bid struct {
	app *app
	job string
	won bool
}

// tried enters the result of a bid, and returns it.
func (l *ledger) tried(a *app, job string, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bids = append(l.bids, bid{a, job, err == nil})
	return err
}

// checkJobs checks that each job has one winner. That may go unnoticed if it has crashed, or if bricks have failed.
func (l *ledger) checkJobs(found map[string]string) {
	winners, excused := map[string]int{}, map[string]bool{}
	for _, b := range l.bids {
		winners[b.job] += either(b.won, 1, 0)
		excused[b.job] = excused[b.job] || l.mayLose || b.app.c.isDead()
	}
	for _, job := range slices.Sorted(maps.Keys(winners)) {
		if n := winners[job]; n > 1 || n == 0 && !excused[job] {
			l.s.fail("promise 3: %d apps have taken %s, want one", n, job)
		} else if _, left := found[job]; left && n == 1 {
			l.s.fail("promise 1: %s was taken, and is still there", job)
		}
	}
}

// finishApps heals the volume, and compares it with the ledger.
func (s *sim) finishApps() {
	for set := 0; set < s.conf.sets && s.conf.replicas() > 1; set++ {
		s.healSet(set)
	}
	c, found := s.connect(900), map[string]string{}
	defer c.Close()
	if err := readTree(c, fop.RootGFID, "/", found); err != nil {
		s.fail("promise 4: at the end, %v", err)
		return
	}
	l := s.apps[0].ledger
	for _, c := range l.claims {
		if c.block == atEnd {
			l.checkRecord(c, found[c.path])
		} else if c.block != counter && c.promise() > 0 {
			l.checkPlace(c, found)
		}
	}
	l.checkDraws(found)
	l.checkJobs(found)
	l.checkParcels(found)
	l.checkBoxes(found)
	if s.conf.distributed() {
		s.checkParts(c)
	}
}

// readTree adds the content of each file below the directory g to found, by path.
func readTree(c *client, g fop.GFID, dir string, found map[string]string) error {
	if strings.Count(dir, "/") > 2*scenario.Boxes {
		return fmt.Errorf("%s is in a loop", dir)
	}
	names, err := listAll(c, g, "", func() {})
	if err != nil {
		return fmt.Errorf("listing %s: %w", dir, err)
	}
	for _, name := range sortedNames(names) {
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: g, Name: name})
		switch p := path.Join(dir, name); {
		case fop.IsGone(err): // the lookup has finished an interrupted operation
			continue
		case err != nil:
		case r.Iatt.IsDir():
			err = readTree(c, r.Iatt.GFID, p, found)
		default:
			found[p], err = readFile(c, r.Iatt.GFID)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// checkRecord checks how often a log has the text of an append.
func (l *ledger) checkRecord(c *claim, log string) {
	var have, least, most int
	for record := range slices.Chunk([]byte(log), blockSize) {
		have += either(string(record) == c.text, 1, 0)
	}
	for _, o := range l.claims {
		if o.path == c.path && o.text == c.text {
			least, most = least+min(o.promise(), 1), most+1
		}
	}
	if have < least || have > most {
		l.s.fail("promise 2: %s has record %s %d times, want %d to %d", c.path, c.text, have, least, most)
	}
}

// checkPlace checks that a block or a file has the text of c, or that of a change which may have come later.
func (l *ledger) checkPlace(c *claim, found map[string]string) {
	text, exists := found[c.path]
	if !exists {
		text = noFile
	} else if c.block != wholeFile {
		text = text[min(c.block*blockSize, len(text)):min((c.block+1)*blockSize, len(text))]
	}
	explains := func(o *claim) bool {
		lostContent := l.mayLose && o.block == wholeFile && o.promise() == 0 && strings.Trim(text, "\x00") == ""
		return o.path == c.path && o.block == c.block && o.end > c.begin && (o.text == text || lostContent)
	}
	if !slices.ContainsFunc(l.claims, explains) {
		l.s.logf("the files are %q", slices.Sorted(maps.Keys(found)))
		l.s.fail("promise %d: %s has %q, want app%d's %q or a later change", c.promise(), c.path, text, c.app.c.id,
			c.text)
	}
}

// checkParcels checks that each parcel is whole under one of the names that it has had.
func (l *ledger) checkParcels(found map[string]string) {
	for _, a := range l.carriers {
		whole := false
		for n := range a.parcels + 1 {
			whole = whole || found[a.parcel(n)] == parcelText
		}
		if !whole && !l.mayLose {
			l.s.fail("promise 2: app%d has copied its parcel and removed the original, and neither is there", a.c.id)
		}
	}
}

// checkBoxes checks promise 4.
func (l *ledger) checkBoxes(found map[string]string) {
	for i := range scenario.Boxes {
		paths := slices.DeleteFunc(slices.Sorted(maps.Keys(found)), func(p string) bool {
			return !strings.HasSuffix(p, fmt.Sprintf("/box%d/content%d", i, i))
		})
		if len(paths) != 1 {
			l.s.fail("promise 4: the content of box%d is at %q, want one path", i, paths)
		}
	}
}
