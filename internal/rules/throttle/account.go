package throttle

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// roundTrip is added to each call, for what it waits in the network and in its client.
	roundTrip = 2 * time.Millisecond
	// lately is for how long after a call its application counts as active.
	lately = 100 * time.Millisecond
	// memory is for how long after the last call its waiting is kept for later pieces. It covers applications that have
	// waited for a job's lock, or for another brick.
	memory = time.Second
	// credit is how much of a rest a job can earn beforehand, so that a single call does not stop it.
	credit = 100 * time.Millisecond
	// longestPiece and longestRest keep a job going after a piece has hung.
	longestPiece, longestRest = 5 * time.Second, 30 * time.Second
	// Charged work is remembered in slots of this length, of which so many cover the longest piece.
	slot  = 100 * time.Millisecond
	slots = longestPiece/slot + 1
)

// A disk is what the bricks on one filesystem know together. It has no lock, since a brick can die or be frozen at any
// moment. If two bricks race, a piece is charged a little too much or too little. All fields are time.Durations, and
// moments count from Account.epoch.
type disk struct {
	active  atomic.Int64 // until when applications count as active
	counted atomic.Int64 // up to when waited is known
	waited  atomic.Int64 // the time with a call in progress for which no job has been charged
	// Lazy jobs have their own rests, or a scrub would get one short turn for each long one of a rebalance.
	normal, lazy rests
}

// rests are those of all jobs in one mode.
type rests struct {
	end     atomic.Int64        // when the rests for all pieces so far are over
	last    atomic.Int64        // when the last piece ended
	charged [slots]atomic.Int64 // a ring: the work that has been charged for the pieces that ended in each slot
}

// addPiece enters a piece that has just ended, and returns how much of it is not yet charged for other pieces. That is
// the time since the last one ended, or more if those that ended meanwhile were too short to cover the rest.
func (r *rests) addPiece(now, took time.Duration) time.Duration {
	last := time.Duration(r.last.Swap(int64(now)))
	for n := max(last/slot, now/slot-slots) + 1; n <= now/slot; n++ {
		r.charged[n%slots].Store(0)
	}
	uncovered := took
	for n := max(now-took, 0) / slot; n <= now/slot; n++ {
		uncovered -= time.Duration(r.charged[n%slots].Load())
	}
	uncovered = max(uncovered, min(took, now-last), 0)
	r.charged[now/slot%slots].Add(int64(uncovered))
	return uncovered
}

func (d *disk) restsOf(parts uint8) *rests {
	if parts >= Lazy {
		return &d.lazy
	}
	return &d.normal
}

// An Account is a brick's side of the throttle. It is safe for concurrent use.
type Account struct {
	disk  *disk
	epoch time.Time

	mu    sync.Mutex
	calls int           // guarded by mu; those of this brick's applications that are in progress
	since time.Duration // guarded by mu; when their waiting was last entered in disk
}

// NewAccount returns the account of a brick that has its disk to itself.
func NewAccount() *Account { return &Account{disk: new(disk), epoch: time.Now()} }

// CallBegins is called when an application begins to wait for the brick, and CallEnds when it has its answer.
func (a *Account) CallBegins() { a.noteCalls(1) }

// CallEnds follows CallBegins.
func (a *Account) CallEnds() { a.noteCalls(-1) }

func (a *Account) noteCalls(more int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count(time.Since(a.epoch), more)
}

// count enters the waiting up to now, at which moment there are more calls. mu is held.
func (a *Account) count(now time.Duration, more int) {
	from, to := now, now+roundTrip
	if a.calls > 0 {
		from = a.since
	}
	a.disk.addWaiting(from, to)
	a.calls, a.since = a.calls+more, now
	active := now + lately
	if a.calls > 0 { // other bricks learn nothing more until a call ends, or ever if this brick dies
		active = now + longestPiece
	}
	a.disk.active.Store(int64(active))
}

// addWaiting enters the time between two moments. Calls that wait together, also on different bricks, count once.
func (d *disk) addWaiting(from, to time.Duration) {
	from = max(from, time.Duration(d.counted.Swap(int64(to))))
	d.waited.Add(int64(max(to-from, 0)))
}

// Book charges a job for the piece in q, and tells it how long to rest.
func (a *Account) Book(q *fop.BusyReq) fop.BusyReply {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, took := time.Since(a.epoch), min(max(q.Took, 0), longestPiece)
	if a.calls > 0 {
		a.count(now, 0)
	} else if time.Duration(a.disk.active.Load()) > now+lately { // another brick is in the middle of a call
		a.disk.addWaiting(0, now)
	}
	idle := now - time.Duration(a.disk.active.Load())
	if idle > took+memory {
		a.disk.waited.Store(0)
		a.disk.normal.end.Store(0)
		a.disk.lazy.end.Store(0)
	}
	r := fop.BusyReply{Yes: idle < 0, Booked: true}
	if q.Parts <= Aggressive {
		return r
	}
	if took > 0 {
		a.disk.charge(now, took, q.Parts)
	}
	r.Rest = min(max(time.Duration(a.disk.restsOf(q.Parts).end.Load())-now, 0), longestRest)
	return r
}

// charge queues the rest for a piece that has just ended. Pieces that have run side by side are charged once, since
// applications have lost that time only once.
func (d *disk) charge(now, took time.Duration, parts uint8) {
	r := d.restsOf(parts)
	took = r.addPiece(now, took)
	waited := time.Duration(d.waited.Swap(0))
	charge := min(took, waited)
	d.waited.Add(int64(min(waited-charge, longestPiece))) // a long piece may still be in progress
	owed := max(time.Duration(r.end.Load())-now, -took-credit) + charge*time.Duration(parts)
	r.end.Store(int64(now + min(owed, longestRest)))
}
