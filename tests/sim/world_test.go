package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/brick/fragment"
	"github.com/gofs/gofs/xlators/brick/witness"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/writebehind"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

var ctx = context.Background()

// A brick is what one server process has: a disk that may fail, and above it the rest.
type brick struct {
	xlator.Xlator // what connections lead to; replaced only while there are none
	fsJournal     *fsJournal
	disk          atomic.Pointer[faults.Faults] // above the fsJournal
	index         *index
	records       records
	arbiter       bool
	codec         *ec.Codec // nil unless it stores fragments
	watchers      []func(xlator.Event)
	holders       holderList
	pool          witness.Log // nil unless it is in a pair
	stack         atomic.Pointer[stack.Stack]
	control       atomic.Pointer[xlator.Brick]
	powerLosses   atomic.Uint64 // its crash number (xlator.Crashes)
}

// Brick is called even on a connection that is down, and so while the brick restarts.
func (b *brick) Brick() xlator.Brick { return *b.control.Load() }

// A holderList is a locks.HolderList in memory.
type holderList []uint64

func (h *holderList) Add(mount uint64) { *h = append(*h, mount) }

func (h *holderList) Remove(mount uint64) {
	*h = slices.DeleteFunc(*h, func(m uint64) bool { return m == mount })
}

// records stores a brick's namespace journal, which survives a crash of the process but not a power failure.
type records []*fop.EpochState

func (r *records) Append(entry *fop.EpochState) bool {
	kept := *entry
	kept.Records = slices.Clone(entry.Records)
	*r = append(*r, &kept)
	return len(*r)%32 != 0
}

func (r *records) Replace(entries []*fop.EpochState) {
	*r = nil
	for _, entry := range entries {
		r.Append(entry)
	}
}

func newBrick(t testing.TB, isArbiter bool, opts xlator.Options) *brick {
	j, err := newFSJournal(opts)
	b := &brick{arbiter: isArbiter}
	if err == nil {
		err = b.start(j, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// start begins a process over what is on the disk.
func (b *brick) start(j *fsJournal, isSuspect bool) error {
	inherited := b.holders
	if b.fsJournal, b.holders = j, nil; isSuspect {
		b.powerLosses.Add(1)
	}
	s, err := stack.Open(b.volfile(), stack.Config{Substitutes: b.substitutes(), LargeFile: shortFile,
		Holders: &b.holders, InheritedHolders: inherited, Pool: b.pool})
	if err != nil {
		return err
	}
	b.Xlator = s.Finish(stack.Restart{Journal: &b.records, Records: b.records, LostPower: isSuspect, Redundant: true,
		Confirmed: func() error { return nil }})
	s.Witness.SetPaired(b.pool != nil)
	b.stack.Store(s)
	b.control.Store(new(b.Xlator.Brick()))
	for _, f := range b.watchers {
		b.Xlator.Watch(f)
	}
	return nil
}

// volfile returns what the daemon would generate for a brick of this kind.
func (b *brick) volfile() string {
	v := volgen.Volume{Name: "v", Replica: 3}
	if b.arbiter {
		v.Arbiter = 1
	} else if b.codec != nil {
		v.Replica, v.Redundancy = b.codec.Bricks, b.codec.Bricks-b.codec.Data
	}
	v.ID, v.Bricks = fop.RootGFID.String(), slices.Repeat([]volgen.Brick{{ID: "brick", Path: "/brick"}}, v.Replica)
	return volgen.BrickGraph(&v, v.Replica-1).String()
}

// substitutes replaces the translators that need a real disk. docs/design/simulation.md lists them.
func (b *brick) substitutes() map[string]xlator.New {
	return map[string]xlator.New{
		"storage/posix": func(env xlator.Env, _ xlator.Options, _ []xlator.Xlator) (xlator.Xlator, error) {
			disk, err := faults.New(env, nil, []xlator.Xlator{b.fsJournal})
			if err == nil {
				b.disk.Store(disk.(*faults.Faults))
			}
			return disk, err
		},
		"features/snapshot": stack.Omit,
		"features/index": func(_ xlator.Env, _ xlator.Options, below []xlator.Xlator) (xlator.Xlator, error) {
			b.index = newIndex(b.fsJournal, below[0])
			return b.index, nil
		},
		"features/fragment": func(env xlator.Env, _ xlator.Options, below []xlator.Xlator) (xlator.Xlator, error) {
			return fragment.Over(below[0], b.codec.Geometry, b.fsJournal.logs, env.Log)
		},
	}
}

// Watch lasts longer than the process.
func (b *brick) Watch(f func(xlator.Event)) {
	b.watchers = append(b.watchers, f)
	b.Xlator.Watch(f)
}

// A link is one client's connection to one brick. It is down while some fault holds it down.
type link struct {
	*faults.Faults
	sim     *sim
	name    string
	brick   *brick
	latency time.Duration // on average, of each fop

	mu   sync.Mutex
	held int  // guarded by mu, across SetDown
	bad  bool // guarded by mu: it misbehaves
	news int  // guarded by mu: counts changes of these

	crashes   xlator.Crashes
	rollbacks xlator.Watchers

	dice     *dice        // for latencies
	messages atomic.Int64 // that were sent to the brick
	riding   sync.Map     // the requests of a compound that share the message of its first
}

// farther is how many times as far away a far arbiter is.
const farther = 40

// newLink connects a client to a brick.
func (s *sim) newLink(name string, b *brick, client uint64) *link {
	f, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{b})
	if err != nil {
		s.t.Fatal(err)
	}
	l := &link{Faults: f.(*faults.Faults), sim: s, name: name, brick: b, latency: s.latency,
		dice: s.newDice(min(client, firstMover), slices.Index(s.bricks, b))} // the same for all movers of a scenario
	if s.farArbiter && b.arbiter {
		l.latency *= farther
	}
	l.SetClient(client)
	l.crashes.Watch(name, &l.rollbacks)
	l.crashes.Note(name, b.powerLosses.Load())
	l.misbehave(nil)
	s.mu.Lock()
	s.links = append(s.links, l)
	if b == s.absent {
		s.absentLinks = append(s.absentLinks, l)
		l.hold()
	}
	s.mu.Unlock()
	return l
}

// cutOff takes all links to brick i away but spared, which may be nil. Links that are made later are down, too, until
// reconnect. One brick at a time can be cut off.
func (s *sim) cutOff(i int, spared *link) {
	s.mu.Lock()
	b := s.bricks[i]
	links := slices.DeleteFunc(slices.Clone(s.links), func(l *link) bool { return l.brick != b || l == spared })
	s.absent, s.absentLinks = b, slices.Clone(links)
	s.mu.Unlock()
	for _, l := range links {
		l.hold()
	}
}

// reconnect ends cutOff.
func (s *sim) reconnect() {
	s.mu.Lock()
	links := s.absentLinks
	s.absent, s.absentLinks = nil, nil
	s.mu.Unlock()
	for _, l := range links {
		l.release()
	}
}

// misbehave lets bad decide what happens to fops, besides their latency; nil: nothing.
func (l *link) misbehave(bad faults.Rule) {
	l.mu.Lock()
	l.bad = bad != nil
	l.news++
	l.mu.Unlock()
	l.SetRule(func(op fop.Fop, q any) (a faults.Action) {
		if l.sim.detail.Requests {
			l.sim.logf("%v", sent{l.name, op, withOwnData(q)})
		}
		if l.sim.watch != nil {
			l.sim.watch(sent{l.name, op, q})
		}
		if bad != nil {
			a = bad(op, q)
		}
		if j, is := q.(*fop.JournalReq); is && j.Step == fop.JournalFence && a.Err != 0 {
			// A real fence fails only together with its connection, and the end of a connection fences the epoch too.
			l.brick.Brick().Journal(ctx, &fop.JournalReq{Req: j.Req, Step: j.Step, Epoch: j.Epoch})
		}
		if _, rides := l.riding.Load(q); rides {
			a.Delay = 1
			return a
		}
		l.messages.Add(1)
		roll := l.dice.roll(op, q)
		l.sim.fingerprint.Add(mix(roll, uint64(time.Now().UnixNano())))
		a.Delay = 1 + time.Duration(roll%uint64(2*l.latency))
		return a
	})
}

// Batch implements xlator.Batcher: the requests are one message.
func (l *link) Batch(ctx context.Context, qs []any) []xlator.Result[any] {
	l.messages.Add(int64(1 - len(qs)))
	return xlator.Batch(ctx, l.Faults, qs)
}

// Compound implements xlator.Compounder: the requests are one message, with the latency of one.
func (l *link) Compound(ctx context.Context, qs []any) []xlator.Result[any] {
	for _, q := range qs[1:] {
		l.riding.Store(q, nil)
		defer l.riding.Delete(q)
	}
	return xlator.Compound(ctx, l.Faults, qs)
}

// Eject implements xlator.Ejector. The link is back after the time that it takes to connect.
func (l *link) Eject(reason string) {
	l.sim.logf("%s is ejected: %s", l.name, reason)
	l.sim.ejections.Add(1)
	l.hold()
	time.AfterFunc(4*l.latency, l.release)
}

// Watch also tells f when the link finds that its brick has lost power.
func (l *link) Watch(f func(xlator.Event)) {
	l.rollbacks.Add(f)
	l.Faults.Watch(f)
}

// sent returns how many messages were sent to the brick.
func (l *link) sent() int { return int(l.messages.Load()) }

func (l *link) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news++
	if l.held++; l.held == 1 {
		l.SetDown(true)
	}
}

func (l *link) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.news++
	if l.held--; l.held == 0 {
		l.crashes.Note(l.name, l.brick.powerLosses.Load())
		l.SetDown(false)
	}
}

// A client is one mount: a replicate, or distribute, translator over its own links.
type client struct {
	xlator.Xlator
	volume  xlator.Xlator // the same without its memory
	sharder xlator.Xlator // its shard translator, if it has one
	id      int
	links   []*link

	alive context.Context // ends when it crashes
	die   context.CancelFunc
}

func (c *client) isDead() bool { return c.alive.Err() != nil }

// crash ends the client as a power failure would.
func (c *client) crash() {
	c.die()
	for _, l := range c.links {
		l.hold()
	}
}

// crashAfterDelivery ends a client when the bricks have what it has sent. A crash at once would drop those requests,
// and replicas would seldom differ.
func (s *sim) crashAfterDelivery(c *client) {
	time.Sleep(2 * s.latency)
	c.crash()
}

func (s *sim) connect(id int) *client { return s.connectWith(id, xlator.Options{}) }

// connectWith connects a client with options of its distribute translator.
func (s *sim) connectWith(id int, opts xlator.Options) *client {
	c := &client{id: id}
	c.alive, c.die = context.WithCancel(ctx)
	var sets []xlator.Xlator
	var subs []xlator.Xlator
	var keys []string
	for i, b := range s.bricks {
		l := s.newLink(fmt.Sprintf("link c%d-b%d", id, i), b, uint64(id)+1)
		c.links = append(c.links, l)
		subs = append(subs, l)
		keys = append(keys, fmt.Sprint("v-client-", i))
		if len(subs) == s.conf.replicas() {
			sets = append(sets, s.replicate(c, len(sets), subs, keys))
			subs, keys = nil, nil
		}
	}
	c.Xlator = sets[0]
	if s.conf.distributed() {
		c.Xlator = s.distribute(c, sets, opts)
	}
	if c.volume = c.Xlator; s.sharded && id < firstMover {
		s.shardOver(c)
	}
	if s.buffered {
		x, err := writebehind.New(xlator.Env{}, nil, []xlator.Xlator{c.Xlator})
		if err != nil {
			s.t.Fatal(err)
		}
		c.Xlator = x
	}
	if s.keeps {
		x, err := mdcache.New(xlator.Env{}, nil, []xlator.Xlator{c.Xlator})
		if err != nil {
			s.t.Fatal(err)
		}
		c.Xlator = x
	}
	return c
}

// replicate makes a client's replicate translator for a set, unless that is one brick.
func (s *sim) replicate(c *client, set int, subs []xlator.Xlator, keys []string) xlator.Xlator {
	if len(subs) == 1 {
		return subs[0]
	}
	opts := xlator.Options{"afr-pending-xattr": strings.Join(keys, ",")}
	if s.conf.arbiter {
		opts["arbiter-count"] = "1"
	}
	if s.pool != nil {
		opts["quorum-type"] = "witness"
	}
	if s.farArbiter {
		opts["trailing-arbiter"] = "always"
	}
	if s.buffered { // programs here come back to a file seldom
		opts["post-op-delay-secs"] = "5"
	}
	create := afr.New
	if s.conf.redundancy > 0 {
		create, opts["redundancy"] = disperse.New, fmt.Sprint(s.conf.redundancy)
	}
	x, err := create(xlator.Env{Name: fmt.Sprint("v-replicate-", set), Log: s.logger(fmt.Sprint("client ", c.id))},
		opts, subs)
	if err != nil {
		s.t.Fatal(err)
	}
	return x
}

// after is closed after d.
func after(d time.Duration) <-chan struct{} {
	c := make(chan struct{})
	time.AfterFunc(d, func() { close(c) })
	return c
}

// blamed reports whether some brick blames brick i for anything.
func (s *sim) blamed(i int) bool {
	key := fmt.Sprint("trusted.afr.v-client-", i)
	return slices.ContainsFunc(s.bricks, func(b *brick) bool { return slices.Contains(b.index.blamed(), key) })
}
