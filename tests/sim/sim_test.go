// Package sim is a seeded simulation of replication and healing, and of distribution: real afr, heal, locks and
// arbiter, or dht, over bricks in memory, in a synctest bubble, with clients whose links break, bricks
// whose disks fail and which lose power, and clients that crash. Every answer is compared
// with a model, and at the end every brick is. docs/simulation.md tells what is simulated
// and what it found.
//
// Each client has owners, each with names and files that it alone changes, one operation
// after the other, and that all owners read; and a sharer, which changes what the sharers of
// the other clients change too. What these see is judged by porcupine.
//
// Seeds are run by processes of one thread, so that a run is decided by its seed but for a
// few coincidences.
//
//	go test ./tests/sim -run 'TestReplication/arbiter' -seed 17 -v
package sim

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// regressions are seeds that found a bug once. They run as they did then: without what was added to the simulation
// since (sim.more).
var regressions = map[string][]int64{
	"replica 2": {11, 22, 36, 38, 52, 74, 88, 126, 169, 775, 2764, 6565, 7454, 9070, 30009094, 40003976},
	"replica 3": {9, 10, 36, 58, 66, 106, 125, 143, 176, 181, 212, 371, 467, 526, 1501, 1923, 2209, 2336, 61088, 674,
		70030, 100119, 100396, 202283},
	"arbiter": {0, 9, 10, 12, 30, 35, 49, 62, 67, 123, 132, 137, 181, 212, 281, 557, 571, 1005, 1711, 2336, 2687, 2940,
		2954, 3471, 4703, 6180, 6900, 7176, 7216, 7714,
		10149, 10406, 10524, 10733, 10772, 11804, 60402, 62227, 100006, 400062, 500186, 3001123,
		10000033, 10001584, 2002201, 30011403, 30015589, 50003782, 50013448, 50014098, 50027327},
	"distributed": {2026, 2379, 2557, 2972, 3429, 3463, 3496, 3643, 3766, 3780, 4042, 5328, 5479, 5679, 5787,
		5817, 7136, 7493, 7879, 7989, 8477, 10919, 13776, 17514, 18566, 18904, 19980, 25946},
	"distributed replica 3": {2045, 2453, 2820, 2858, 2993, 3006, 3051, 3228, 3355, 3546, 3662, 3916},
}

// laterRegressions are seeds that found a bug before distributed volumes had heal daemons, and run without these.
var laterRegressions = map[string][]int64{
	"replica 2":   {60000022},
	"replica 3":   {123, 190949, 1003299},
	"arbiter":     {522, 4991, 6475, 7343, 1001338},
	"distributed": {7831, 12705, 100181, 100809, 105480, 110835, 112147, 112507, 160243, 1001201},
	"distributed replica 3": {28, 48, 79, 80, 111, 143, 151, 2112, 2424, 3546, 8020, 11446, 17163, 18469,
		762, 20372, 9000745, 9001675, 11002793, 11007741, 11010336, 11016145},
	"rebalanced": {351, 4238, 9183, 9004385, 11002818},
	"rebalanced replica 3": {19, 37, 44, 81, 113, 239, 299, 338, 408, 642, 676, 991, 1295, 1609, 1663, 1731, 2225, 2302,
		3086, 3374, 4203, 5409, 6247, 20077, 21496, 21662, 24021, 30041, 40437, 40530, 40842, 41290, 50109, 50362,
		50594, 60093, 60193, 60475, 60634, 60877, 61119, 61242, 62787, 62998,
		63103, 63113, 63442, 63747, 63911, 63937, 65057, 66740, 67177, 67967, 68015, 69228, 69378,
		70066, 70933, 71137, 72060, 72214, 72423, 72683, 75029, 75372, 75750, 75930, 76039, 76137, 76920,
		82204, 83085, 83246, 83530, 84559, 85123, 85339, 86371, 86537, 87131, 201635, 7102100,
		11003097, 11003302, 11003982, 11004375},
}

// latestRegressions are seeds that found a bug with all that is simulated.
var latestRegressions = map[string][]int64{
	"replica 2": {17009182, 4225},
	"replica 3": {15004933, 15008414, 17002055, 17017373, 31895, 23915, 47347, 49109, 1000000853, 100022475,
		100028456},
	"arbiter":     {17019961, 7414, 2715, 23177, 37414, 47347, 1895, 1000000707, 100010173, 100015280},
	"distributed": {15006748, 17008926, 17014301, 100034651},
	"rebalanced":  {100047695},
	"distributed replica 3": {15001713, 15002915, 15004454, 17001161, 17001378, 17002234, 17004369, 17005195,
		17006089, 17006705, 17007808, 3240, 2409, 14067, 15184, 33814, 3106, 26632, 100017519, 100038314},
	"rebalanced replica 2": {82, 84, 143, 176, 634, 636, 818, 904, 925, 944, 1028, 1154, 1523, 2285, 5362, 8553,
		11462, 11533, 1369, 1000000313, 12072, 12701, 14574, 19734, 21292, 21894, 25830, 33031, 33840, 33849, 34820,
		1000000890, 1000002580, 2000001609, 1473, 1766, 100002956, 100003642, 100003777, 100004271, 100048327},
	"rebalanced arbiter": {37, 320, 405, 456, 1380, 1545, 1728, 1798, 2162, 2303, 1000000514, 1000001226, 2000001424,
		3000000914, 500002854, 23987, 25747, 27881, 37578, 100010591, 100012936, 100013544, 100025361,
		100025810, 100026083, 100043050},
	"rebalanced replica 3": {13003983, 13006320, 13007570, 13008916, 13010049, 13013240, 13016797, 13017547,
		13021358, 13023651, 13023775, 17000292, 17002662, 2715, 11207, 14332, 14824, 15581, 15865,
		21732, 23132, 23343, 23759, 26576, 33671, 34419, 42660, 43634, 46433, 47214, 3584, 4719, 6833, 14441,
		12466, 12751, 20435, 23035, 25728, 44489, 44791, 47863, 49169, 162, 3385, 1511, 3289, 971, 655,
		1000000726, 1000000853, 1000001545, 1000001578, 1000001836, 1000002239, 1000002928, 1000003904, 1000003964,
		1000004059, 1000005028, 1000005665, 1000006949, 1000009156, 1000009744, 1000013355,
		2000000794, 3000000180, 755, 100000448, 100029809, 100030864},
}

// A config is a kind of volume: a replica set, or several, of which each has a part of the files.
type config struct {
	name    string
	bricks  int
	arbiter bool
	sets    int  // 0: one
	moves   bool // files migrate, and layouts change
	// slow: 2,000 seeds take ten minutes on two cores. With -short its regressions are left out.
	slow bool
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
	{name: "rebalanced replica 2", bricks: 4, sets: 2, moves: true, slow: true},
	{name: "rebalanced arbiter", bricks: 6, sets: 2, arbiter: true, moves: true, slow: true},
	{name: "rebalanced replica 3", bricks: 6, sets: 2, moves: true, slow: true},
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
	clients         []*client
	owners          []*owner
	hlinks          []*link        // of the healer that works meanwhile, if there is one
	confirmer       *heal.Healer   // confirms bricks that lost power
	clinks          []*link        // of the confirmers, by brick
	laterConfirmers []*heal.Healer // those of the sets after the first
	sharers         []*sharer
	files           []fop.GFID // that all clients change; the last is the log
	record          *record
	locked          *lockedFile
	shared          []fop.GFID // directories in which everybody works; the root is the first
	calm            bool       // nothing goes wrong
	more            bool       // bricks leave in order, healers are switched off and on, programs take turns with locks
	keeps           bool       // clients answer from memory what bricks call back for
	early           bool       // clients answer writes before the bricks have them
	strict          bool       // and send all their changes in order: see strictSeeds
	errors          bool       // disks fail
	small           bool       // the first brick has room for a few files only: those that outgrow it move
	rough           bool       // faults come and go more often: see roughSeeds
	moverDied       atomic.Bool
	spared          bool // a quorum of bricks of which nothing happens to any
	start           time.Time
	links           []*link       // all that were ever made
	latency         time.Duration // of links, on average
	watch           func(sent)    // sees each request to a brick; nil, or set before any client connects

	mu     sync.Mutex
	inodes []*inode            // guarded by mu; all that clients tried to make
	byGFID map[fop.GFID]*inode // guarded by mu; the same
	trace  []event             // guarded by mu
	// absent is the brick that is cut off, with its links; nil: there is none. Both are guarded by mu.
	absent      *brick
	absentLinks []*link
	broken      bool // guarded by mu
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

func (e event) String() string { return fmt.Sprintf("%8.3f %v", e.at.Seconds(), e.say) }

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
	s.broken = true
	s.t.Errorf("%s, seed %d: %s", s.conf.name, s.seed, fmt.Sprintf(format, args...))
}

func (s *sim) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.broken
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

// longest is how long one operation may take, whatever goes wrong meanwhile: hand-overs between clients are bounded.
const longest = 30 * time.Second

// length is how long clients work, in the bubble's time.
func (s *sim) length() time.Duration {
	if s.rough {
		return 7 * time.Second
	}
	return 16 * time.Second
}

// paced is a pause of owners or of the nemesis, as long as it is in this run.
func (s *sim) paced(d time.Duration) time.Duration {
	if s.rough {
		return d / roughness
	}
	return d
}

// roughSeeds is the first seed of a rough run. Most faults that are left need two or three things to go wrong within
// one operation, which ordinary seeds seldom do. In a rough run faults come and go roughness times as often, and movers
// lose their links. In half of the runs most movers die at work.
const (
	roughSeeds = 1_000_000_000
	roughness  = 5
)

// wideSeeds is the first seed in which a volume of two replica sets has three. Only then can a file's name, its linkto
// file and its content each be on another one. These runs are rough, too.
const wideSeeds = 2_000_000_000

// brittleSeeds is the first seed in which disks fail at more fops: mknod, symlink, removexattr, getxattr and listings.
// These runs are rough and wide, too.
const brittleSeeds = 3_000_000_000

// runSeed does one run, and reports whether all promises were kept.
func runSeed(t *testing.T, c config, seed int64) (ok bool) {
	t.Helper()
	if seed >= wideSeeds && c.sets == 2 {
		c.bricks, c.sets = 3*c.replicas(), 3
	}
	var s *sim
	defer func() {
		if !ok {
			s.report(t)
		}
	}()
	cryptotest.SetGlobalRandom(t, uint64(seed)) // for the GFIDs that translators make
	synctest.Test(t, func(t *testing.T) {
		s = &sim{t: t, conf: c, seed: seed, start: time.Now(), byGFID: map[fop.GFID]*inode{}, record: newRecord()}
		s.more = !slices.Contains(regressions[c.name], seed)
		watchdog := time.AfterFunc(time.Hour, func() {
			buf := make([]byte, 1<<20)
			fmt.Fprintf(os.Stderr, "%s, seed %d: stuck\n%s\n", c.name, seed, buf[:runtime.Stack(buf, true)])
			s.logf("VIOLATION stuck")
			s.report(t)
			os.Exit(2)
		})
		defer watchdog.Stop()
		s.run()
	})
	return s.record.check(t)
}

// report shows what happened last.
func (s *sim) report(t *testing.T) {
	if from := len(s.trace) - shown; from > 0 && !testing.Verbose() {
		s.trace = s.trace[from:]
	}
	logTrace(t, s.trace)
	t.Logf("replay: go test ./tests/sim -run 'TestReplication/%s' -seed %d", s.conf.name, s.seed)
}

// shown is how many events of a run that fails are shown, without -v.
const shown = 60

func (s *sim) run() {
	rng := rand.New(rand.NewPCG(uint64(s.seed), 1))
	s.chooseClients()
	s.small = s.conf.moves && s.conf.replicas() == 1 && rand.New(rand.NewPCG(uint64(s.seed), 7)).IntN(3) == 0
	for i := range s.conf.bricks {
		var opts xlator.Options
		if s.small && i == 0 {
			opts = xlator.Options{"size": "12KB"}
		}
		s.bricks = append(s.bricks, newBrick(s.t, s.conf.isArbiter(i), opts))
		s.bricks[i].journal.steady = !s.bricksFall()
	}
	// Hardly two things happen at one instant then, so that the seed decides their order.
	l := rand.New(rand.NewPCG(uint64(s.seed), 4))
	s.latency = []time.Duration{20 * time.Microsecond, 200 * time.Microsecond, 2 * time.Millisecond}[l.IntN(3)]
	s.rough = s.seed >= roughSeeds
	s.calm = rng.IntN(10) == 0 && !s.rough
	s.errors = !s.calm && rng.IntN(2) == 0
	for id := range 1 + rng.IntN(3) {
		s.clients = append(s.clients, s.connect(id))
		time.Sleep(time.Duration(l.IntN(int(time.Millisecond))))
	}
	s.prepare(rng)
	s.lockFile()
	n := &nemesis{s: s, stop: make(chan struct{}), errors: s.errors, rng: rand.New(rand.NewPCG(uint64(s.seed), 2))}
	n.prey = []int{rng.IntN(s.conf.bricks)}
	// Without quorum, what one brick alone acknowledged is lost to the other: only one
	// brick may fail there.
	if s.conf.bricks > 2 && rng.IntN(3) == 0 {
		n.prey = []int{0, 1, 2}
		if s.conf.replicas() == 2 {
			n.prey = []int{0, 3}
		}
	}
	s.spared = s.quorum() && len(n.prey) == 1
	var meanwhile []*heal.Healer // by set
	hrng := rand.New(rand.NewPCG(uint64(s.seed), 3))
	if s.hasHealers() && hrng.IntN(2) == 0 {
		for set := range max(s.conf.sets, 1) {
			meanwhile = append(meanwhile, s.healerOf(set, 949))
		}
	}
	if s.bricksFall() {
		s.connectConfirmers()
	}
	var trouble, work sync.WaitGroup
	if !s.calm {
		trouble.Go(n.run)
	}
	if s.more && !s.calm && !s.conf.distributed() {
		trouble.Go(func() { s.leaving(n.prey, n.stop, rand.New(rand.NewPCG(uint64(s.seed), 5))) })
	}
	if s.conf.moves {
		trouble.Go(func() { s.moving(n.prey, n.stop, rand.New(rand.NewPCG(uint64(s.seed), 6))) })
	}
	for _, o := range s.owners {
		work.Go(o.run)
	}
	for _, o := range s.sharers {
		work.Go(o.run)
	}
	for set, h := range meanwhile {
		own := hrng
		if set > 0 {
			own = rand.New(rand.NewPCG(uint64(s.seed), uint64(200+set)))
		}
		trouble.Go(func() { s.healing(h, n.stop, own) })
	}
	time.Sleep(s.length())
	close(n.stop)
	work.Wait()
	trouble.Wait()
	for _, b := range s.bricks {
		b.disk.SetRule(nil)
	}
	for _, l := range s.links {
		l.misbehave(nil)
	}
	s.finish()
}

// chooseClients decides by the seed whether clients answer from memory, answer early, and keep a strict order.
func (s *sim) chooseClients() {
	if s.seed >= earlySeeds && s.seed < fallingSeeds {
		s.keeps, s.early, s.strict = true, true, s.seed >= strictSeeds
		return
	}
	s.keeps = s.more && rand.New(rand.NewPCG(uint64(s.seed), 8)).IntN(3) > 0
	s.early = s.keeps && rand.New(rand.NewPCG(uint64(s.seed), 9)).IntN(3) > 0
}

// earlySeeds is the first seed in which all clients answer from memory and answer early, as mounts do by default.
// Before it, and from fallingSeeds on, clients answer early in 4 of 9 seeds.
const earlySeeds = 100_000_000

// strictSeeds is the first seed in which clients also have option strict-write-ordering. It ends with fallingSeeds.
const strictSeeds = 400_000_000

// fallingSeeds is the first seed in which bricks of a distributed volume end, and lose power. Their journals take time,
// so that earlier seeds go without. Rough seeds do, too.
const fallingSeeds = 500_000_000

// bricksFall reports whether bricks' processes end in this run, and their machines lose power.
func (s *sim) bricksFall() bool {
	return !s.conf.distributed() || s.conf.replicas() > 1 && s.seed >= fallingSeeds && s.seed < roughSeeds
}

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

// hasHealers reports whether heal daemons may work while clients do.
func (s *sim) hasHealers() bool {
	return !s.conf.distributed() ||
		s.conf.replicas() > 1 && s.more && !slices.Contains(laterRegressions[s.conf.name], s.seed)
}

// prepare makes the shared directories while all is well.
func (s *sim) prepare(rng *rand.Rand) {
	s.shared = []fop.GFID{fop.RootGFID}
	for i := range 2 {
		g := gfid(rng)
		if _, err := s.clients[0].Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID,
			Name: fmt.Sprint("shared", i), GFID: g, Mode: 0o755}); err != nil {
			s.t.Fatal(err)
		}
		s.shared = append(s.shared, g)
	}
	for _, c := range s.clients {
		for range 2 {
			o := &owner{s: s, c: c, id: len(s.owners), rng: rand.New(rand.NewPCG(uint64(s.seed),
				uint64(10+len(s.owners))))}
			o.names.m = map[place]*history[fop.GFID]{}
			s.owners = append(s.owners, o)
		}
	}
	s.share(rng)
	for i, c := range s.clients {
		o := &owner{s: s, c: c, id: 100 + i, rng: rand.New(rand.NewPCG(uint64(s.seed), uint64(100+i)))}
		s.sharers = append(s.sharers, &sharer{owner: o})
	}
	if rng.IntN(2) == 0 {
		time.Sleep(3 * time.Second) // leases are given up: everybody begins equal
	}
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
