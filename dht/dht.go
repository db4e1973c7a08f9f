package dht

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type distribute struct {
	name   string
	log    *slog.Logger
	subs   []xlator.Xlator
	names  []string
	munger *layout.Munger
	// optimize: a directory whose layout is known to be complete is believed when a name
	// is missing on its hashed subvolume (option lookup-optimize).
	optimize    bool
	spread      int
	weighted    bool
	byGFID      bool    // rotate layouts by GFID, not by path
	isMover     bool    // MoverOption
	minFree     float64 // option min-free-disk as a share, 0..1
	minFreeSize uint64  // … or in bytes
	minInodes   float64 // option min-free-inodes as a share, 0..1
	// ensuresDurability: steps on different subvolumes reach the disks in their order (option ensure-durability).
	ensuresDurability bool
	// copiedAhead is from which size on a migrating file is copied before programs have to wait (option
	// copied-ahead-size).
	copiedAhead uint64
	// stays is false for subvolumes that leave or arrive (option decommissioned-bricks): they get no new files.
	stays    []bool
	arriving arrivals // option arriving-subvolumes
	owners   atomic.Uint64
	files    atomic.Uint64 // how many files were opened: numbers them
	opened   openFiles
	locks    programLocks

	inodes   inodeTable
	listed   listed
	absent   absences
	twice    namesTwice
	streaks  streaks
	rootDone atomic.Bool // the root's layout was seen or written
	disks    disks
	growth   chan struct{} // holds one while a file moves that has outgrown its subvolume

	w       xlator.Watchers
	mu      sync.Mutex
	up      []bool // guarded by mu
	reports *xlator.FirstReports
	// ups counts subvolumes that came up: a layout with holes from before is read again.
	ups   atomic.Uint64
	downs []atomic.Uint64 // counts how often each was lost, and with it locks
	// saidIncomplete is losses() when it was logged that listings lack names.
	saidIncomplete atomic.Uint64
	commit         atomic.Uint32 // the volume's commit hash, from the root's xattr

	work sync.WaitGroup // what goes on beside the fops, until life ends
	life context.Context
	end  context.CancelFunc
}

// New makes a distribute translator.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	n := len(subvols)
	if n == 0 {
		return nil, fmt.Errorf("cluster/distribute %s: needs at least one subvolume", env.Name)
	}
	d := &distribute{name: env.Name, log: env.Log, subs: subvols, names: opts.SubvolumeNames(env.Name+"-client", n),
		up: make([]bool, n), downs: make([]atomic.Uint64, n), growth: make(chan struct{}, 1)}
	if d.log == nil {
		d.log = slog.New(slog.DiscardHandler)
	}
	if err := d.configure(opts); err != nil {
		return nil, fmt.Errorf("cluster/distribute %s: %w", env.Name, err)
	}
	d.life, d.end = context.WithCancel(context.Background())
	d.inodes.init()
	d.reports = xlator.NewFirstReports(n, func() {})
	for i, s := range subvols {
		s.Watch(func(e xlator.Event) { d.subEvent(i, e) })
	}
	return d, nil
}

func (d *distribute) configure(opts xlator.Options) error {
	var err error
	leaving := strings.Fields(opts.Str("decommissioned-bricks", ""))
	for _, name := range d.names {
		d.stays = append(d.stays, !slices.Contains(leaving, name))
	}
	d.arriving = make(arrivals, len(d.names))
	for i, name := range d.names {
		d.arriving[i].Store(!d.stays[i] && slices.Contains(strings.Fields(opts.Str("arriving-subvolumes", "")), name))
	}
	if !slices.Contains(d.stays, true) {
		return fmt.Errorf("option decommissioned-bricks: no subvolume would be left")
	}
	if d.munger, err = layout.NewMunger(opts.Str("extra-hash-regex", ""),
		opts.Str("rsync-hash-regex", layout.RsyncRegex)); err != nil {
		return err
	}
	if d.optimize, err = opts.Bool("lookup-optimize", true); err != nil {
		return err
	}
	if d.weighted, err = opts.Bool("weighted-rebalance", true); err != nil {
		return err
	}
	if d.ensuresDurability, err = opts.Bool("ensure-durability", true); err != nil {
		return err
	}
	if d.isMover, err = opts.Bool(MoverOption, false); err != nil {
		return err
	}
	if d.byGFID, err = opts.Bool("randomize-hash-range-by-gfid", false); err != nil {
		return err
	}
	spread, err := opts.Int("directory-layout-spread", 0)
	if err != nil {
		return err
	}
	d.spread = int(spread)
	if d.minFree, d.minFreeSize, err = parseMinFree(opts.Str("min-free-disk", "10%")); err != nil {
		return err
	}
	var ok bool
	if d.copiedAhead, ok = xlator.ParseSize(opts.Str("copied-ahead-size", "1MB")); !ok {
		return fmt.Errorf("option copied-ahead-size: not a valid size")
	}
	d.minInodes, err = parsePercent("min-free-inodes", opts.Str("min-free-inodes", "5%"))
	return err
}

func (d *distribute) subEvent(i int, e xlator.Event) {
	if e.Kind == xlator.Contention && e.Domain == fop.MigratingLocks {
		d.bringLocks(e.GFID)
		return
	}
	if e.Kind != xlator.ChildUp && e.Kind != xlator.ChildDown {
		d.w.Tell(e)
		return
	}
	d.mu.Lock()
	before := d.countUp()
	d.up[i] = e.Kind == xlator.ChildUp
	after := d.countUp()
	d.mu.Unlock()
	if e.Kind == xlator.ChildUp {
		d.ups.Add(1)
	} else {
		d.downs[i].Add(1)
	}
	d.reports.Note(i)
	if before == 0 && after > 0 || before > 0 && after == 0 {
		d.w.Tell(e)
	}
}

// losses counts how often a subvolume was lost; from 1 on, for one may have been away from the start.
func (d *distribute) losses() uint64 {
	n := uint64(1)
	for i := range d.downs {
		n += d.downs[i].Load()
	}
	return n
}

// countUp counts the subvolumes that are up; mu is held.
func (d *distribute) countUp() int {
	n := 0
	for _, u := range d.up {
		if u {
			n++
		}
	}
	return n
}

func (d *distribute) isUp(i int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.up[i]
}

// Promised implements xlator.Promiser: all subvolumes must keep their promises.
func (d *distribute) Promised() (epoch uint64, now bool) {
	now = true
	for _, s := range d.subs {
		p, ok := s.(xlator.Promiser)
		if !ok {
			return 0, false
		}
		e, still := p.Promised()
		epoch += e
		now = now && still
	}
	return epoch, now
}

func (d *distribute) allUp() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.countUp() == len(d.subs)
}

// Watch tells whether any subvolume is up.
func (d *distribute) Watch(f func(xlator.Event)) {
	d.w.Add(f)
	d.mu.Lock()
	n := d.countUp()
	d.mu.Unlock()
	if n > 0 {
		f(xlator.Event{Kind: xlator.ChildUp})
	}
}

func (d *distribute) Close() error {
	d.reports.Stop()
	d.end()
	d.work.Wait()
	var first error
	for _, s := range d.subs {
		if err := s.Close(); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// single reports whether there is nothing to distribute.
func (d *distribute) single() bool { return len(d.subs) == 1 }

// except yields all subvolumes but those given.
func (d *distribute) except(skip ...int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range d.subs {
			if !slices.Contains(skip, i) && !yield(i) {
				return
			}
		}
	}
}

// disks remembers how full the subvolumes are.
type disks struct {
	mu    sync.Mutex
	at    time.Time          // guarded by mu
	stats []*fop.StatfsReply // guarded by mu; nil: not known
}

// statfsEvery is how old the numbers used for placing new files may be.
const statfsEvery = 5 * time.Second

// room returns recent statfs numbers of each subvolume, nil where not known.
func (d *distribute) room(ctx context.Context, q *fop.Req) []*fop.StatfsReply {
	d.disks.mu.Lock()
	if time.Since(d.disks.at) < statfsEvery {
		defer d.disks.mu.Unlock()
		return d.disks.stats
	}
	d.disks.at = time.Now() // one asks, the others use the old numbers
	d.disks.mu.Unlock()
	return d.askRoom(ctx, q)
}

// askRoom asks all subvolumes for their statfs numbers.
func (d *distribute) askRoom(ctx context.Context, q *fop.Req) []*fop.StatfsReply {
	stats := make([]*fop.StatfsReply, len(d.subs))
	for i, a := range xlator.Each(len(d.subs), func(i int) (*fop.StatfsReply, error) {
		return d.subs[i].Statfs(ctx, &fop.StatfsReq{Req: fop.Req{Caller: q.Caller}, GFID: fop.RootGFID})
	}) {
		if a.Err == nil {
			stats[i] = a.Reply
		}
	}
	d.disks.mu.Lock()
	defer d.disks.mu.Unlock()
	d.disks.stats = stats
	return stats
}

// Find asks all subvolumes.
func (d *distribute) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	return xlator.FindAll(ctx, d.subs, q)
}
