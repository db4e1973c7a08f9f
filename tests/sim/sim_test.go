// Package sim tests replication, healing and distribution in simulation. The real translators run over bricks in
// memory under a virtual clock, while connections break, disks fail, machines lose power and clients crash. Every
// answer is compared with a model, and at the end every brick is.
//
// There are scripted tests, which are Go code, and scenarios, which are text files of operations and faults. Package
// scenario generates and shrinks scenarios, and execute runs them. See docs/design/simulation.md.
//
// # What is checked
//
// In a concurrent workload:
//
//   - Reads, lookups and listings show everything that was acknowledged. They may or may not show what was not.
//   - The scenario's faults must explain every error. If there are none, or they affect only one of three replicas and
//     no client or mover has crashed, no operation may return ENOTCONN, EIO or ENOSPC.
//   - Each shared name, content, mode and xattr is a regular register, as judged by porcupine: changes are
//     linearizable, and a read that overlaps a change sees the old or the new value. The sharers' log contains each
//     acknowledged append once, in order.
//   - No operation takes more than 30 seconds, and no lock is left behind.
//   - Before healing, replicas differ only where a mark says so, no wrong replica looks good, and there is no
//     split-brain with quorum.
//   - Healing finishes. The replicas are then equal in names, types, link counts, content, modes, owners, xattrs and
//     mtimes, and have no marks. A new client sees everything that was acknowledged, both before and after healing.
//   - In a distributed volume, every directory is on every subvolume with a complete layout, and each file's data is on
//     exactly one.
//
// Apps see only the results of their calls, and are judged by the first four promises (ledger_test.go). An outage
// excuses no error, except for a lost lock or a conflict. After a power loss, any call may fail.
//
// In a sequential workload, healing finishes and leaves equal replicas, no name is lost unless its removal was
// attempted, and no file has outdated content.
package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/fop"
)

// A config is a kind of volume: a replica set, or several, of which each has a part of the files.
type config struct {
	name    string
	bricks  int
	arbiter bool
	// redundancy is 0 unless the sets are dispersed.
	redundancy int
	sets       int  // 0: one
	moves      bool // files migrate, and layouts change
}

func (c *config) distributed() bool { return c.sets > 1 }

// replicas is how many bricks are in a set.
func (c *config) replicas() int { return c.bricks / max(c.sets, 1) }

// isArbiter reports whether brick i of the volume stores no data.
func (c *config) isArbiter(i int) bool { return c.arbiter && i%c.replicas() == c.replicas()-1 }

var configs = []config{
	{name: "replica 2", bricks: 2},
	{name: "replica 3", bricks: 3},
	{name: "arbiter", bricks: 3, arbiter: true},
	{name: "distributed", bricks: 3, sets: 3},
	{name: "distributed replica 3", bricks: 6, sets: 2},
	{name: "rebalanced", bricks: 3, sets: 3, moves: true},
	{name: "rebalanced replica 2", bricks: 4, sets: 2, moves: true},
	{name: "rebalanced arbiter", bricks: 6, sets: 2, arbiter: true, moves: true},
	{name: "rebalanced replica 3", bricks: 6, sets: 2, moves: true},
	{name: "disperse 4+2", bricks: 6, redundancy: 2},
	{name: "rebalanced disperse 2+1", bricks: 6, sets: 2, redundancy: 1, moves: true},
}

// kind returns the config of that name.
func kind(name string) config {
	return configs[slices.IndexFunc(configs, func(c config) bool { return c.name == name })]
}

// A sim is one run.
type sim struct {
	t               *testing.T
	conf            config
	seed            int64
	bricks          []*brick
	pool            *pool // nil unless it is the witness of the sets
	clients         []*client
	owners          []*owner
	hlinks          []*link        // of the healer that works meanwhile, if there is one
	confirmer       *heal.Healer   // confirms bricks that lost power
	clinks          []*link        // of the confirmers, by brick
	laterConfirmers []*heal.Healer // those of the sets after the first
	writers         []*writer
	apps            []*app
	powerLosses     atomic.Int64 // how often a brick has restarted after one
	sharded         bool         // clients create sharded files
	sharers         []*sharer
	files           []fop.GFID // that all clients change; the last is the log
	record          *record
	locked          *lockedFile
	shared          []fop.GFID   // directories in which everybody works; the root is the first
	calm            bool         // nothing goes wrong
	keeps           bool         // clients cache under read delegations
	buffered        bool         // clients use write-back
	errors          bool         // disks fail
	small           bool         // the first brick has space for a few files only: those that outgrow it move
	subtrees        bool         // see scenario.Scenario
	widenNames      int          // likewise
	widenSize       int          // likewise
	farArbiter      bool         // links to arbiters have farther times the latency, and clients let them trail
	ejections       atomic.Int64 // of arbiters that could not follow
	moverDied       atomic.Bool
	lostShards      atomic.Bool // a disk has lost some without a mark
	spared          bool        // a quorum of bricks of which nothing happens to any
	minority        bool        // a brick dies, and programs have to go on without it
	start           time.Time
	links           []*link       // all that were ever made
	latency         time.Duration // of links, on average
	watch           func(sent)    // sees each request to a brick; nil, or set before any client connects
	detail          detail
	inWorker        bool          // violations go into the verdict instead of failing t
	fingerprint     atomic.Uint64 // see verdict

	mu     sync.Mutex
	inodes []*inode            // guarded by mu; all that clients tried to make
	byGFID map[fop.GFID]*inode // guarded by mu; the same
	trace  []event             // guarded by mu
	// absent is the brick that is cut off, with its links; nil: there is none. Both are guarded by mu.
	absent      *brick
	absentLinks []*link
	violation   string // guarded by mu; the first one
}

// newSim creates the bricks of a volume. It must be called in a synctest bubble.
func newSim(t *testing.T, c config) *sim {
	s := &sim{t: t, conf: c, seed: 1, start: time.Now(), byGFID: map[fop.GFID]*inode{}, record: newRecord(),
		latency: 20 * time.Microsecond, detail: requestedDetail()}
	for i := range c.bricks {
		b := newBrick(t, c.isArbiter(i), nil)
		if b.codec = c.codec(); b.codec != nil {
			if err := b.start(b.fsJournal, false); err != nil {
				t.Fatal(err)
			}
		}
		s.bricks = append(s.bricks, b)
	}
	return s
}

// script runs f on a volume in which nothing happens by itself. GFIDs and latencies follow from the name of the test,
// so running a test again repeats its course.
func script(t *testing.T, c config, f func(s *sim)) {
	collectGarbage()
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, hashOf(t.Name()))
		s := newSim(t, c)
		s.connectConfirmers()
		if s.detail.Requests {
			defer func() { logTrace(t, s.trace) }()
		}
		f(s)
	})
}

// A say is text that is put together only if it is shown. What it is made
// of must not change.
type say struct {
	format string
	args   []any
}

func says(format string, args ...any) say { return say{format, args} }

func (s say) String() string { return fmt.Sprintf(s.format, s.args...) }

// An event is something that happened, for the report of a run that fails.
type event struct {
	at time.Duration
	say
}

func (e event) String() string { return fmt.Sprintf("%12.9f %v", e.at.Seconds(), e.say) }

// request returns the request that the event is, if it is one.
func (e event) request() (s sent, is bool) {
	if len(e.args) == 1 {
		s, is = e.args[0].(sent)
	}
	return s, is
}

// simultaneous is how far apart requests are sent that belong together.
const simultaneous = time.Millisecond

// masked reports whether what goes wrong is to be hidden from programs: it happens to one of
// three bricks only. A client that died may have left the two others with a change that only one
// of them did; with the third away it cannot be told which is right.
func (s *sim) masked() bool {
	return s.spared && !s.moverDied.Load() && !slices.ContainsFunc(s.clients, (*client).isDead)
}

func (s *sim) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace, event{time.Since(s.start), says(format, args...)})
}

// fail reports a broken promise.
func (s *sim) fail(format string, args ...any) {
	s.logf("VIOLATION "+format, args...)
	s.mu.Lock()
	defer s.mu.Unlock()
	what := fmt.Sprintf(format, args...)
	s.violation = cmp.Or(s.violation, what)
	if !s.inWorker {
		s.t.Errorf("%s: %s", s.conf.name, what)
	}
}

func (s *sim) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.violation != ""
}

func (s *sim) add(in *inode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inodes = append(s.inodes, in)
	s.byGFID[in.gfid] = in
}

func (s *sim) all() []*inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.inodes)
}

// longest is how long one operation may take, whatever goes wrong meanwhile: waits for other clients are bounded.
const longest = 30 * time.Second

// connectConfirmers gives each set the healer that confirms its bricks.
func (s *sim) connectConfirmers() {
	s.confirmer = s.healer(948)
	for set := 1; set < s.conf.sets; set++ {
		s.laterConfirmers = append(s.laterConfirmers, s.healerOf(set, 948))
	}
}

// confirmerOf returns the healer that confirms brick i.
func (s *sim) confirmerOf(i int) *heal.Healer {
	if set := i / s.conf.replicas(); set > 0 {
		return s.laterConfirmers[set-1]
	}
	return s.confirmer
}

// gfid makes GFIDs that are the same in each replay: they decide which copy is read.
func gfid(rng *rand.Rand) (g fop.GFID) {
	for i := range g {
		g[i] = byte(rng.Uint32())
	}
	return g
}

// reqLater is req for a change that may be answered before the bricks have it.
func reqLater(later fop.Later) fop.Req {
	q := req()
	q.Later = later
	return q
}

func req() fop.Req {
	return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9, Time: fop.TimeOf(time.Now())}}
}
