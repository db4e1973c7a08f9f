package members

import (
	"slices"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// By default, reads of data are spread over the good copies when that gains something.
//
// A file has a usual copy (Prefer). While that brick answers from its page cache it gets all reads, so the file is
// cached once and a local brick costs no traffic. Once it reports that reads wait for its disk, each read goes to the
// copy that is expected to finish it first, judging by the reads in flight there and by its recent pace.
//
// A disk is fast only while it does not seek, so a run of reads stays with its copy. A run that is read ahead moves on
// at each fop.ReadPiece, and the window of the read-ahead then keeps several disks busy.

const (
	// mostRuns is how many runs of one file are remembered.
	mostRuns = 16
	// muchSlower is the ratio of two copies' paces at which a run leaves the slower one.
	muchSlower = 8
	// readSamples is about how many reads a brick's pace is the average of.
	readSamples = 16
)

// A readLoad is what this client knows of one brick's reads. It is guarded by reading.mu.
type readLoad struct {
	underWay int64
	// took is the average latency, or 0 if unknown. It decays while other children are read, so that one that was slow
	// gets another try.
	took time.Duration
	// Chunks of a run and other reads have a pace each, since only the latter seek.
	ahead, other readPace
	ended        time.Time // when the last read did
	waits        float64   // the share of recent reads that have waited for the disk
}

func (l *readLoad) paceOf(ahead bool) *readPace {
	if ahead {
		return &l.ahead
	}
	return &l.other
}

// diskBound reports whether the brick's disk limits its reads. One read that was late does not count.
func (l *readLoad) diskBound() bool { return l.waits > 0.3 }

// A readPace is the average time for which a read keeps a brick busy, not counting the wait for earlier ones.
type readPace struct {
	average time.Duration
	samples int // up to readSamples
	updated time.Time
}

// known returns the average, or 0 if it is so old that the brick deserves another try. The slower it was, the more that
// try costs, and the later it comes.
func (p *readPace) known(now time.Time) time.Duration {
	if now.Sub(p.updated) > min(max(256*p.average, time.Second), time.Minute) {
		return 0
	}
	return p.average
}

// add counts a read that has kept the brick busy until now. One stall does not make a brick look slow for long.
func (p *readPace) add(busy time.Duration, now time.Time) {
	if p.known(now.Add(-busy)) == 0 {
		p.samples = 0
	} else {
		busy = min(busy, max(4*p.average, 20*time.Millisecond))
	}
	p.samples = min(p.samples+1, readSamples)
	p.average, p.updated = p.average+(busy-p.average)/time.Duration(p.samples), now
}

// expected returns the pace to plan with, given that of the fastest copy. A difference counts only if chance cannot
// explain it, or a copy that was unlucky once would get no reads to prove itself with.
func (p *readPace) expected(fastest time.Duration, now time.Time) time.Duration {
	chance := time.Duration(2)
	if p.samples < readSamples {
		chance = muchSlower
	}
	if known := p.known(now); known >= chance*fastest {
		return max(known, 1)
	}
	return fastest
}

// Runs remembers which copies the latest reads of an open file went to. The zero value is ready. It is safe for
// concurrent use with one Group, whose reading.mu guards it.
type Runs struct {
	recent []run      // from the least recently read on
	failed quorum.Set // the copies whose last read has failed; a file that was deleted is open on only some
}

// A run is the latest of some reads that follow one another, and the copies that have served them.
type run struct {
	fop.Span
	ahead  bool // fop.ReadvReq.Ahead
	copies quorum.Set
}

// continuedBy reports whether q belongs to the run. Reads may overtake each other.
func (r *run) continuedBy(q *fop.ReadvReq) bool {
	if q.Ahead || r.ahead {
		return q.Ahead == r.ahead && q.Off/fop.ReadPiece == r.Off/fop.ReadPiece
	}
	reach := 4 * int64(len(q.Buf))
	return q.Off-r.End <= reach && r.Off-q.Off <= reach
}

// of returns the run of q, which may be new. It is valid until the next call.
func (rs *Runs) of(q *fop.ReadvReq) *run {
	next := run{Span: fop.Span{Off: q.Off, End: q.Off + int64(len(q.Buf))}, ahead: q.Ahead}
	if k := slices.IndexFunc(rs.recent, func(r run) bool { return r.continuedBy(q) }); k >= 0 {
		next.copies = rs.recent[k].copies
		rs.recent = slices.Delete(rs.recent, k, k+1)
	} else if len(rs.recent) == mostRuns {
		rs.recent = slices.Delete(rs.recent, 0, 1)
	}
	rs.recent = append(rs.recent, next)
	return &rs.recent[len(rs.recent)-1]
}

// A Read is a read of data that is in flight.
type Read struct {
	Child int // to which it goes
	c     *reading
	runs  *Runs
	ahead bool
	began time.Time
}

// BeginRead chooses one of the children in among for the read q of the file with these runs. usual is one of them, and
// is the choice if spreading gains nothing. The caller must call End.
func (g *Group) BeginRead(q *fop.ReadvReq, runs *Runs, usual int, among quorum.Set) Read {
	c := &g.reading
	among = g.candidates(among)
	if local := among & g.preferredHere(); local.Has(usual) && (c.onlyLocal || c.mode != readSpread) {
		among = local
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := Read{Child: usual, c: c, runs: runs, ahead: q.Ahead, began: time.Now()}
	switch {
	case usual == c.configured || !among.Has(usual):
	case c.mode == readSpread:
		r.Child = c.spread(q, runs, usual, among, r.began)
	case c.mode >= readLeastBusy:
		r.Child = cheapest(usual, among, c.cost)
	}
	c.loads[r.Child].underWay++
	return r
}

// spread is the choice of the mode readSpread. mu is held.
func (c *reading) spread(q *fop.ReadvReq, runs *Runs, usual int, among quorum.Set, now time.Time) int {
	run := runs.of(q)
	if working := among &^ runs.failed; working != 0 {
		among = working | quorum.Of(usual)
	}
	var fastest time.Duration
	for i := range among.Each {
		if pace := c.loads[i].paceOf(q.Ahead).known(now); pace > 0 && (fastest == 0 || pace < fastest) {
			fastest = pace
		}
	}
	pace := func(i int) time.Duration { return c.loads[i].paceOf(q.Ahead).expected(fastest, now) }
	for i := range (run.copies & among).Each {
		if !c.loads[i].diskBound() || pace(i) < muchSlower*max(fastest, time.Millisecond) {
			return i
		}
		run.copies &^= quorum.Of(i)
	}
	chosen, reads := usual, int64(1)
	if q.Ahead {
		reads = fop.ReadPiece / int64(max(len(q.Buf), 1<<20))
	}
	if c.loads[usual].diskBound() {
		chosen = cheapest(usual, among, func(i int) float64 {
			return float64(c.loads[i].underWay+reads) * float64(pace(i))
		})
	}
	run.copies |= quorum.Of(chosen)
	return chosen
}

// cheapest returns the child in among that costs least, or usual in a tie.
func cheapest(usual int, among quorum.Set, cost func(i int) float64) int {
	best := usual
	for i := range among.Each {
		if cost(i) < cost(best) {
			best = i
		}
	}
	return best
}

// End records the result of the read.
func (r Read) End(reply *fop.ReadvReply, err error) {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	now, l := time.Now(), &r.c.loads[r.Child]
	l.underWay--
	r.c.noteLatency(r.Child, now.Sub(r.began))
	busy := min(now.Sub(r.began), now.Sub(l.ended))
	pace := l.paceOf(r.ahead)
	if r.runs.failed &^= quorum.Of(r.Child); err != nil {
		if TryAnother(err) {
			r.runs.failed |= quorum.Of(r.Child)
		}
		if busy < pace.average || pace.samples == 0 { // failing quickly is no merit
			return
		}
	}
	pace.add(busy, now)
	l.ended = now
	if l.waits *= 0.75; err != nil || reply.Waited > 0 {
		l.waits += 0.25
	}
}
