package heald

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A set is a replicate set with a brick on this node.
type set struct {
	name, volume string
	spec         string // see stanza
	log          *slog.Logger
	children     []xlator.Xlator
	bricks       []string // host:path of each child
	engine       Engine
	confirmer    confirmer
	gone         []string   // pending keys of bricks that the volume has no more
	passive      bool       // cluster.self-heal-daemon is off: nothing is healed unasked; bricks are confirmed
	crawlers     []*crawler // of the children on this node
	cancel       context.CancelFunc
	running      sync.WaitGroup
	closing      sync.Once
	made         time.Time
	needed       time.Time // guarded by Daemon.changing; when it last had to be awake
	// restingOn is nil unless the set rests (rest.go). Then it has what crashes returned.
	restingOn atomic.Pointer[[]string]

	mu      sync.Mutex
	up      []bool    // guarded by mu; by child
	changed time.Time // guarded by mu; when a child last came or went
	// claimed are inodes that a crawler is healing; guarded by mu.
	claimed map[fop.GFID]bool
}

// clientName is what a brick knows the connection of child by. GlusterFS counts its clients by
// this kind of process.
func clientName(child string) string { return "glustershd-" + child }

// newSet makes the set of stanza n; its bricks connect from then on.
func newSet(cfg *Config, g *volfile.Graph, n *volfile.Node, spec string) (*set, error) {
	s := &set{name: n.Name, spec: spec, up: make([]bool, len(n.Subvolumes)), claimed: map[fop.GFID]bool{},
		cancel: func() {}, made: time.Now(), needed: time.Now()}
	s.volume, _ = n.Get("volume")
	s.log = cfg.Log.With("vol", s.volume, "set", n.Name)
	local, _ := n.Get("local")
	daemon, _ := n.Get("self-heal-daemon")
	s.passive = daemon == "off"
	if ids, _ := n.Get("gone"); ids != "" {
		for id := range strings.SplitSeq(ids, ",") {
			s.gone = append(s.gone, changelog.KeyPrefix+id)
		}
	}
	var options []xlator.Options
	for i, name := range n.Subvolumes {
		b := g.Find(name)
		if b == nil {
			return nil, errors.Join(fmt.Errorf("set %s: subvolume %s is not defined", n.Name, name), s.closeChildren())
		}
		opts := xlator.Options{}
		for _, o := range b.Options {
			opts[o.Key] = o.Value
		}
		c, err := cfg.Client(xlator.Env{Name: clientName(name), Log: cfg.Log.With("subvol", name)}, opts, nil)
		if err != nil {
			return nil, errors.Join(err, s.closeChildren())
		}
		s.children = append(s.children, c)
		options = append(options, opts)
		s.bricks = append(s.bricks, opts["remote-host"]+":"+opts["remote-subvolume"])
		if slices.Contains(strings.Split(local, ","), name) {
			s.crawlers = append(s.crawlers, newCrawler(s, i))
		}
	}
	var err error
	if s.engine, err = cfg.Engine(n, s.children, s.log); err != nil {
		return nil, errors.Join(err, s.closeChildren())
	}
	s.confirmer = newConfirmer(cfg, n, options)
	s.configure(n)
	for i, c := range s.children {
		c.Watch(func(e xlator.Event) { s.event(i, e) })
	}
	return s, nil
}

// configure reads the options of the crawlers.
func (s *set) configure(n *volfile.Node) {
	number := func(key string, def int) int {
		text, _ := n.Get(key)
		if v, err := strconv.Atoi(text); err == nil && v > 0 {
			return v
		}
		return def
	}
	for _, c := range s.crawlers {
		c.every = time.Duration(number("heal-timeout", 600)) * time.Second
		c.workers = number("shd-max-threads", defaultWorkers)
	}
}

// event notes that a brick came or went. When one came, all crawlers look again: it may be the one that missed
// something. A brick whose disk hangs is ejected. What is being healed is locked, and programs that want it would wait
// for that disk.
func (s *set) event(i int, e xlator.Event) {
	if e.Kind == xlator.ChildHung {
		if c, can := s.children[i].(xlator.Ejector); can {
			s.log.Warn("a brick hangs; healing continues without it", "brick", s.bricks[i], "reason", e.Reason)
			c.Eject(e.Reason)
		}
		return
	}
	if e.Kind != xlator.ChildUp && e.Kind != xlator.ChildDown {
		return
	}
	s.mu.Lock()
	was := s.up[i]
	s.up[i] = e.Kind == xlator.ChildUp
	now := s.up[i]
	if now != was {
		s.changed = time.Now()
	}
	s.mu.Unlock()
	if now && !was {
		for _, c := range s.crawlers {
			c.wake(false)
		}
	}
}

const (
	// stableAfter is how long a child has to be offline before inodes are healed without it.
	stableAfter = 5 * time.Second
	// stableLook is how often that is checked.
	stableLook = 100 * time.Millisecond
)

// stable waits until all children are connected, or the same ones have been for a while. What is healed while a child
// is offline is held against that child. After this node was cut off, its connections come back one by one. false: ctx
// has ended.
func (s *set) stable(ctx context.Context) bool {
	for {
		s.mu.Lock()
		ok := !slices.Contains(s.up, false) || time.Since(s.changed) >= stableAfter
		s.mu.Unlock()
		if ok {
			return ctx.Err() == nil
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(stableLook):
		}
	}
}

// claim takes an inode for a crawler; false: another has it.
func (s *set) claim(g fop.GFID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claimed[g] {
		return false
	}
	s.claimed[g] = true
	return true
}

// healing reports whether a crawler of this node is healing an inode.
func (s *set) healing(g fop.GFID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.claimed[g]
}

func (s *set) unclaim(g fop.GFID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.claimed, g)
}

// connected tells whether child i is, and how many are.
func (s *set) connected(i int) (it bool, all int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, up := range s.up {
		if up {
			all++
		}
	}
	return s.up[i], all
}

// start begins to confirm bricks, and to crawl unless healing is off.
func (s *set) start(ctx context.Context) {
	ctx, s.cancel = context.WithCancel(ctx)
	for _, c := range s.crawlers {
		if !s.passive {
			s.running.Go(func() { c.run(ctx) })
			s.running.Go(func() { c.watchAbandoned(ctx) })
			s.running.Go(func() { c.repairRot(ctx) })
		}
		s.running.Go(func() { c.recoverEpochs(ctx) })
		s.running.Go(func() { c.watchBrick(ctx) })
	}
}

// close ends the crawlers and the connections.
func (s *set) close() {
	s.closing.Do(func() {
		s.cancel()
		s.running.Wait()
		if err := s.closeChildren(); err != nil {
			s.log.Warn("closing connections to bricks", "error", err)
		}
	})
}

// continueFrom is called with the closed set that s replaces. No mark would lead a healer to what an unfinished heal
// full has not reached. So each of those begins anew.
func (s *set) continueFrom(old *set) {
	for _, was := range old.crawlers {
		was.mu.Lock()
		full := was.full
		was.mu.Unlock()
		for _, c := range s.crawlers {
			if full && s.bricks[c.child] == old.bricks[was.child] {
				c.wake(true)
			}
		}
	}
}

func (s *set) closeChildren() error {
	var errs []error
	for _, c := range s.children {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// asHealer is the header of a healer's request.
var asHealer = fop.Req{Caller: &fop.Caller{Role: fop.Healer}}

// count asks a child how many inodes its index lists.
func (s *set) count(ctx context.Context, child int) (int, error) {
	r, err := s.children[child].Brick().Pending(ctx, &fop.PendingReq{Req: asHealer})
	if err != nil {
		return 0, err
	}
	return int(r.Count), nil
}

// forgetGone takes back what a child keeps against bricks that the volume has no more, which
// would stay in its index for ever.
func (s *set) forgetGone(ctx context.Context, child int, g fop.GFID) error {
	if s.gone == nil {
		return nil
	}
	r, err := s.children[child].Getxattr(ctx, &fop.GetxattrReq{Req: asHealer, GFID: g, Internal: true})
	if fop.IsGone(err) {
		return nil
	}
	if err != nil {
		return err
	}
	var back []fop.Xattr
	for _, key := range s.gone {
		v, _ := fop.XattrOf(r.Xattrs, key)
		if n, err := changes.Parse(v); err == nil && !n.IsZero() {
			back = append(back, fop.Xattr{Name: key, Value: n.Negated().Bytes()})
		}
	}
	if back == nil {
		return nil
	}
	_, err = s.children[child].Xattrop(ctx, &fop.XattropReq{Req: asHealer, GFID: g, Op: fop.XattropAdd32, Deltas: back})
	return err
}

// path returns the path of an inode on a child, or its GFID as GlusterFS prints one that
// has none.
func (s *set) path(ctx context.Context, child int, g fop.GFID) string {
	if g == fop.RootGFID {
		return "/"
	}
	q := &fop.GetxattrReq{Req: asHealer, GFID: g, Name: fop.PathsXattr, Internal: true}
	r, err := s.children[child].Getxattr(ctx, q)
	if err != nil || len(r.Xattrs) != 1 {
		return "<gfid:" + g.String() + ">"
	}
	path, _, _ := strings.Cut(string(r.Xattrs[0].Value), ":")
	return path
}

// find returns the inode at a path of the volume, or of the form gfid:UUID.
func (s *set) find(ctx context.Context, child int, path string) (fop.GFID, error) {
	if text, ok := strings.CutPrefix(path, "gfid:"); ok {
		return fop.ParseGFID(text)
	}
	at := fop.RootGFID
	for name := range strings.SplitSeq(strings.Trim(path, "/"), "/") {
		if name == "" {
			continue
		}
		r, err := s.children[child].Lookup(ctx, &fop.LookupReq{Req: asHealer, Parent: at, Name: name})
		if err != nil {
			return at, err
		}
		at = r.Iatt.GFID
	}
	return at, nil
}
