package adopt

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// Config describes this node and the command.
type Config struct {
	Gluster         glusterd.Dir
	WorkDir, RunDir string // those that "Exe daemon" uses
	Exe, Version    string
	Progress        io.Writer // for lines that say what is happening

	Via     string // a remote shell, such as "ssh"; if empty, the administrator starts the agents
	Without string // a peer that is switched off
	Force   bool   // accept findings of the kind Risk, and do not let single clients hold up the move
	// Approve is shown the report before anything changes. Unless blocked, it decides whether to go ahead.
	Approve func(r Report, blocked bool) bool
	// RemoveStrays is shardpurge.RemoveStrays, through the daemon behind a socket.
	RemoveStrays func(ctx context.Context, daemon, volume string) error
	// CheckTree is rebalance.CheckTree, likewise.
	CheckTree func(ctx context.Context, daemon, volume string) error
}

const (
	// arrivalTime is how long clients have to find the other system, and its bricks to start.
	arrivalTime = time.Minute
	// drainTime is how long applications are kept waiting for the bricks to go quiet.
	drainTime = 30 * time.Second
	// silenceTime is how long GlusterFS's clients may wait for a server that has died without closing its connections,
	// keeping their locks on the other bricks. It is twice their default ping-timeout: once until the next ping, and
	// once for its answer.
	silenceTime = 2 * 42 * time.Second
	// quietTime is longer than the second for which GlusterFS's clients delay the end of a transaction.
	quietTime = 2 * time.Second
)

// Adopt takes over the GlusterFS pool of this node, or finishes doing so. If it fails while GlusterFS's bricks are
// still running, it rolls back. If ctx ends, it stops where it is.
func Adopt(ctx context.Context, cfg Config) error {
	done := func(f *facts) error {
		if f.Record != nil && f.Record.Progress >= fencing {
			if s, err := cfg.configuration(ctx); err == nil && s.Handover == "" && s.Nodes[f.State.UUID].UUID != "" {
				return errors.New("this pool has been adopted already; 'gofs adopt --undo' gives it back")
			}
		}
		return nil
	}
	return withCrew(ctx, cfg, done, func(c *crew) (err error) {
		var first *store.State
		var r Report
		for _, n := range c.nodes {
			if n.Record != nil && n.Record.Progress == returning {
				return fmt.Errorf("%s says that %w", n.name, errUndoing)
			}
		}
		switch {
		case c.Without != "" && !c.any(reached(starting)):
			return errors.New("--without only finishes an adoption that has stopped glusterd on all servers")
		case c.any(reached(fencing)):
			r.add(Carries, "An earlier adoption was interrupted, and continues where it stopped")
			c.checkRecords(&r)
		default:
			if first, err = c.check(ctx, &r); err != nil {
				return err
			}
		}
		if ok, err := c.approve(r); !ok {
			return err
		}
		return c.adopt(ctx, first)
	})
}

var errUndoing = errors.New("the pool is on its way back to GlusterFS; finish that with 'gofs adopt --undo'")

func (c *crew) approve(r Report) (bool, error) {
	if r.obstacles(c.Force) != nil {
		c.Approve(r, true)
		return false, ErrBlocked
	}
	return c.Approve(r, false), nil
}

func (c *crew) checkRecords(r *Report) {
	for _, n := range c.nodes {
		if n.Record == nil {
			r.add(Blocks, "%s has no record of the adoption. Restore its %s from a backup", n.name, c.Gluster)
		}
	}
}

// check examines a pool that GlusterFS is serving, and returns the configuration that gofs would give it.
func (c *crew) check(ctx context.Context, r *Report) (*store.State, error) {
	s := translate(c.nodes, r)
	disks, err := c.disks(ctx, s, r)
	if err != nil {
		return nil, err
	}
	unfit, err := ask(ctx, c, askUnfit, &store.State{Volumes: s.Volumes})
	if err != nil {
		return nil, err
	}
	for _, why := range slices.Concat(unfit...) {
		r.add(Blocks, "%s", why)
	}
	old, err := c.observe(ctx, c.nodes[0].State.Volumes)
	if err != nil {
		return nil, err
	}
	old.reportLocks(r)
	if err := c.oldBricksOnline(ctx, c.nodes[0].State.Volumes); err != nil {
		r.add(Differs, "The pool may be degraded: %v, or glusterd does not say. gofs starts all bricks", err)
	}
	for _, name := range s.Names() {
		v, pending, dirty := s.Volumes[name], false, false
		for _, b := range v.Bricks {
			d := disks[b.Name()]
			pending, dirty, v.Sharded = pending || d.Pending > 0, dirty || d.Dirty > 0, v.Sharded || d.Sharded
			if d.Corrupt > 0 {
				r.add(Blocks, "Brick %s has corrupt files. Restore those that 'gluster volume bitrot %s scrub status' "+
					"lists", b.Name(), name)
			}
		}
		if (pending || dirty) && v.Redundancy == 0 && v.Replica > 1 {
			checkHealed(ctx, name, r)
		} else if pending && v.Redundancy > 0 {
			r.add(Carries, "The pending heals of volume %s", name)
		}
		c.checkClients(name, old, r)
	}
	return s, nil
}

var (
	splitBrain = regexp.MustCompile(`(?m)^Number of entries in split-brain: [1-9]`)
	unhealed   = regexp.MustCompile(`(?m)^Total Number of entries: [1-9]`)
	counted    = regexp.MustCompile(`(?m)^Total Number of entries: \d`)
	uncounted  = regexp.MustCompile(`(?m)^Total Number of entries: \D`) // the brick is offline
)

// checkHealed is for a replicated volume whose bricks have marks. GlusterFS keeps no record of the operations that it
// has left half done, so gofs could heal them wrongly. The marks may also be those of changes in progress, which
// GlusterFS's own list leaves out in all but a moment.
func checkHealed(ctx context.Context, name string, r *Report) {
	const looks = 3
	var out string
	var err error
	for range looks {
		out, err = runGluster(ctx, "volume", "heal", name, "info", "summary")
		if err != nil || !unhealed.MatchString(out) {
			break
		}
	}
	if err != nil {
		r.add(Risk, "Volume %s may have pending heals or files in split-brain: %v", name, err)
	} else {
		judgeHeals(name, out, r)
	}
}

// judgeHeals reads the output of "heal info summary". Only a count of 0 from each brick shows that nothing is pending.
func judgeHeals(name, out string, r *Report) {
	switch {
	case splitBrain.MatchString(out):
		r.add(Risk, "Volume %s has files in split-brain, which gofs would not serve either. Resolve those that "+
			"'gluster volume heal %[1]s info split-brain' lists", name)
	case unhealed.MatchString(out):
		r.add(Risk, "Volume %s has pending heals, of which gofs could get some wrong. Start all its bricks, and wait "+
			"until 'gluster volume heal %[1]s info' lists nothing", name)
	case uncounted.MatchString(out) || !counted.MatchString(out):
		r.add(Risk, "Volume %s may have pending heals that GlusterFS cannot count. Start all its bricks, and wait "+
			"until 'gluster volume heal %[1]s info' lists nothing", name)
	}
}

func (c *crew) checkClients(volume string, old *usage, r *Report) {
	names := old.missing(volume, nil)
	for _, b := range old.bricks[volume] {
		for _, client := range b.clients {
			if client.Host == "" {
				r.add(Blocks, "The client %s is older than GlusterFS 4.0. Upgrade or unmount it", client)
			}
		}
	}
	options := c.nodes[0].State.Volumes[volume].Options
	trickling := options["performance.write-behind-trickling-writes"]
	tls := parse.IsOn(options["server.ssl"]) || slices.ContainsFunc(c.nodes, func(n *node) bool { return n.TLS })
	switch {
	case tls && names != nil:
		r.add(Blocks, "The gateway does not speak TLS, so these clients of volume %s have to unmount, and to come "+
			"back with 'mount -t gofs': %s", volume, list(names))
	case tls && !parse.IsOn(options["server.ssl"]):
		r.add(Risk, "Volume %s is protected by TLS on glusterd's port alone, so afterwards only auth.allow would keep "+
			"machines out. Turn server.ssl and client.ssl on", volume)
	case tls:
		r.add(Differs, "Volume %s needs 'mount -t gofs', because the gateway does not speak TLS", volume)
	case names == nil:
	case trickling != "" && !parse.IsOn(trickling):
		r.add(Blocks, "Idle clients of volume %s may keep writes buffered, and would lose them. Reset its "+
			"performance.write-behind-trickling-writes, and remount them", volume)
	default:
		r.add(Carries, "The clients of volume %s, after a pause: %s", volume, list(names))
		if !parse.IsOn(options[volgen.AllowInsecure]) {
			r.add(Differs, "Volume %s will admit only clients that run as root. If one of these does not, as qemu "+
				"seldom does, first run 'gluster volume set %[1]s %s on': %s", volume, volgen.AllowInsecure,
				list(names))
		}
		c.reportExposed(volume, names, r)
	}
}

// reportExposed says how the clients of a volume can be made independent of any one server.
func (c *crew) reportExposed(volume string, clients []string, r *Report) {
	var names []string
	for _, n := range c.nodes {
		names = append(names, n.name)
	}
	servers := strings.Join(names, ",")
	r.add(Differs, "The crash of a single server could interrupt these clients of volume %[1]s: %[2]s. Afterwards, "+
		"replace each mount with 'gofs mount %[3]s:/%[1]s DIR'", volume, list(clients), servers)
	r.add(Differs, `A machine with qemu or other libgfapi programs needs its own gateway for that. Install gofs there, `+
		`and run: printf 'SERVERS=%s\nVOLUMES="%s"\n' >/etc/default/gofs-gateway; systemctl enable --now `+
		`gofs-gateway. Add FLAGS=--allow-insecure to that file unless they run as root. `+
		`Once 'qemu-img info gluster://127.0.0.1/VOLUME/FILE' works there, run 'gofs volume set VOLUME `+
		`local-gateways ADDRESSES' here (docs/manual/gluster-clients.md)`, servers,
		strings.Join(sortedKeys(c.nodes[0].State.Volumes), " "))
}

// disks returns the facts of all bricks by name, and reports what stands in the way of a move in either direction.
func (c *crew) disks(ctx context.Context, s *store.State, r *Report) (map[string]brickFacts, error) {
	answers, err := ask(ctx, c, askBricks, &store.State{Volumes: s.Volumes})
	all := map[string]brickFacts{}
	for _, a := range answers {
		maps.Copy(all, a)
	}
	for _, name := range s.Names() {
		for _, b := range s.Volumes[name].Bricks {
			if d := all[b.Name()]; d.Problem != "" {
				r.add(Risk, "Brick %s would stay offline: %s", b.Name(), d.Problem)
			} else if d.Unlinked > 0 && s.Volumes[name].Status == store.Started {
				r.add(Risk, "Programs have deleted files open on volume %s, and would lose them. Stop those that "+
					"'lsof | grep deleted' shows on the clients", name)
			}
		}
	}
	return all, err
}

// adopt carries out an adoption. first is nil if the nodes have their configuration already.
func (c *crew) adopt(ctx context.Context, first *store.State) error {
	paused, err := c.takeClients(ctx, first)
	if err != nil && ctx.Err() == nil && !errors.Is(err, mgmt.ErrConnection) && !c.any(reached(switching)) &&
		c.Without == "" {
		c.say("Rolling back: %v", err)
		if back := c.giveBack(ctx, &record{Original: c.nodes[0].State}); back != nil {
			return back
		}
		return fmt.Errorf("%w\nThe adoption has been rolled back, and GlusterFS is serving the pool", err)
	}
	if err == nil {
		err = c.takeBricks(ctx)
	}
	if err != nil && !errors.Is(err, errUndoing) {
		return fmt.Errorf("%w\nThe adoption is unfinished, and clients may be waiting. Run 'gofs adopt' to continue, "+
			"or 'gofs adopt --undo' to go back", err)
	} else if err == nil && first != nil {
		c.say("gofs is serving the pool. Clients were paused for %.1f s.", time.Since(paused).Seconds())
	} else if err == nil {
		c.say("gofs is serving the pool.")
	}
	if err == nil {
		c.reportDependents(ctx)
	}
	return err
}

// reportDependents says which server each client now uses. That is not always the one that it has mounted from.
func (c *crew) reportDependents(ctx context.Context) {
	gateways, err := ask(ctx, c, askGateway, nil)
	for i := 0; i < len(gateways) && err == nil; i++ {
		var names []string
		for _, client := range gateways[i].Clients {
			names = append(names, gluster.ParseClient(client.ID).String())
		}
		if names != nil {
			c.say("These clients now use the gateway of %s: %s", c.nodes[i].name, list(names))
		}
	}
	if c.Without != "" {
		c.say("Warning: clients that were using %s may get ENOTCONN until you mount them again.", c.Without)
	}
}

// takeClients does everything up to the point where GlusterFS's bricks can be stopped.
func (c *crew) takeClients(ctx context.Context, first *store.State) (paused time.Time, err error) {
	if first != nil {
		if err := c.seed(ctx, first); err != nil {
			return paused, fmt.Errorf("cannot write gofs's configuration: %w", err)
		}
	}
	c.say("Replacing glusterd. Its bricks keep serving.")
	if !c.any(reached(starting)) {
		if err := c.do(ctx, freezeGlusterd, fenceGlusterd); err != nil {
			return paused, err
		}
	}
	s, err := c.startPool(ctx)
	switch {
	case err != nil:
		return paused, err
	case s.Handover == string(mgmt.Leaving):
		return paused, errUndoing
	case c.any(reached(switching)):
		return paused, nil
	case s.Handover == string(mgmt.Gathering):
		c.say("Waiting for the clients to find the gateways.")
		if err := c.gather(ctx, s); err != nil {
			return paused, err
		}
	}
	paused = time.Now()
	if err := c.setStage(ctx, mgmt.Draining); err != nil {
		return paused, err
	}
	c.say("Clients are paused. Waiting for their last writes.")
	return paused, c.unlessForced(ctx, c.drain(ctx))
}

// unlessForced turns the failure of a wait into a warning if the move is forced.
func (c *crew) unlessForced(ctx context.Context, err error) error {
	if err != nil && c.Force && ctx.Err() == nil && !errors.Is(err, mgmt.ErrConnection) {
		c.say("Going on because of --force: %v", err)
		return nil
	}
	return err
}

func (c *crew) seed(ctx context.Context, s *store.State) error {
	keys := make([]string, len(c.nodes))
	err := inParallel(c.nodes, func(i int, n *node) (err error) {
		keys[i], err = askIdentity.Call(ctx, n.agent, &record{Original: n.State, Adopted: s})
		return err
	})
	if err != nil {
		return err
	}
	for i, n := range c.nodes {
		member := s.Nodes[n.uuid]
		member.Key = keys[i]
		s.Nodes[n.uuid] = member
	}
	f := &pool.Founding{Pool: fop.NewGFID().String(), Founder: c.nodes[0].uuid, State: s}
	rand.Read(f.Secret[:])
	_, err = ask(ctx, c, askSeed, f)
	return err
}

// startPool starts the daemons that are not running, and returns the configuration once they have found each other.
func (c *crew) startPool(ctx context.Context) (s *store.State, err error) {
	if err := c.do(ctx, startGofs); err != nil {
		return nil, err
	}
	err = until(ctx, arrivalTime, func() error {
		peers, err := call(ctx, c.daemonSocket(), mgmt.PoolList, nil)
		if err != nil {
			return err
		}
		for _, n := range c.nodes {
			if !slices.ContainsFunc(peers, func(p mgmt.Peer) bool { return p.UUID == n.uuid && p.Connected }) {
				return fmt.Errorf("gofs's daemon on %s has not joined the pool; is port %s open for TCP and UDP?",
					n.name,
					daemonPort)
			}
		}
		s, err = c.configuration(ctx)
		return err
	})
	return s, err
}

func (c *Config) configuration(ctx context.Context) (*store.State, error) {
	text, err := call(ctx, c.daemonSocket(), mgmt.PoolConfiguration, nil)
	if err != nil {
		return nil, err
	}
	s := new(store.State)
	return s, json.Unmarshal(text, s)
}

func (c *crew) setStage(ctx context.Context, stage mgmt.Handover) error {
	return until(ctx, drainTime, func() error {
		_, err := call(ctx, c.daemonSocket(), mgmt.PoolHandover, &mgmt.NameReq{Name: string(stage)})
		return err
	})
}

// gateways returns the state of each node's gateway, or an error if one has not come to rest in this stage.
func (c *crew) gateways(ctx context.Context, stage mgmt.Handover) ([]*gateway, error) {
	all, err := ask(ctx, c, askGateway, nil)
	for i, g := range all {
		if err == nil && g.PID != 0 && (g.Stage != stage || g.Busy > 0 && stage != mgmt.InService) {
			err = fmt.Errorf("the gateway on %s is busy, or has not heard from its daemon", c.nodes[i].name)
		}
	}
	return all, err
}

// arrivals observes the old bricks, and fails if one of their clients is not waiting at a gateway.
func (c *crew) arrivals(ctx context.Context, stage mgmt.Handover) (*usage, error) {
	old, err := c.observe(ctx, c.nodes[0].State.Volumes)
	if err != nil {
		return nil, err
	}
	gateways, err := c.gateways(ctx, stage)
	if err != nil {
		return nil, err
	}
	var missing []string
	for volume := range old.bricks {
		for _, name := range old.missing(volume, clientsOf(gateways, volume)) {
			missing = append(missing, name+" (volume "+volume+")")
		}
	}
	if missing != nil {
		err = fmt.Errorf("these clients have not come to a gateway, and could lose writes: %s. Unless they "+
			"run as root, they need server.allow-insecure. A mount that has been idle since its volume was changed "+
			"counts twice until it is used, so run df there. Otherwise unmount them; "+
			"gofs.gateway.log says if they were refused", list(missing))
	}
	return old, err
}

// forClients returns the time limit of a wait for clients, and tells the administrator if it is longer than usual. With
// the usual one, a client that is still waiting for a dead server would be taken for stuck (TestWithoutSilentServer).
func (c *crew) forClients(usual time.Duration) time.Duration {
	if c.Without == "" {
		return usual
	}
	c.say("Clients may first wait up to %.0f s for %s.", silenceTime.Seconds(), c.Without)
	return usual + silenceTime
}

// gather waits for all clients, and looks once more for what they would lose.
func (c *crew) gather(ctx context.Context, s *store.State) error {
	said := ""
	return c.unlessForced(ctx, until(ctx, c.forClients(arrivalTime), func() error {
		old, err := c.arrivals(ctx, mgmt.Gathering)
		if err != nil {
			return err
		}
		var r Report
		old.reportLocks(&r)
		_, err = c.disks(ctx, s, &r)
		if err = errors.Join(err, r.obstacles(c.Force)); err != nil && err.Error() != said {
			said = err.Error()
			c.say("Still waiting: %s", said)
		}
		return err
	}))
}

// drain waits until the old bricks have had no transaction, and have received nothing, for quietTime.
func (c *crew) drain(ctx context.Context) error {
	var received uint64
	var since time.Time
	return until(ctx, c.forClients(drainTime), func() error {
		began := time.Now()
		old, err := c.arrivals(ctx, mgmt.Draining)
		if old == nil || err != nil && !c.Force {
			since = time.Time{}
			return err
		}
		if since.IsZero() || old.received != received || old.transactions > 0 {
			since, received = time.Now(), old.received
		}
		if began.Sub(since) < quietTime {
			return fmt.Errorf("GlusterFS's bricks have not gone quiet (%d calls and internal locks are left); look "+
				"for a stuck client with 'gluster volume statedump'", old.transactions)
		}
		return nil
	})
}

func (c *crew) takeBricks(ctx context.Context) error {
	if err := c.do(ctx, stopOldBricks); err != nil {
		return err
	}
	c.say("GlusterFS's bricks have stopped. Starting gofs's.")
	if err := c.setStage(ctx, mgmt.Paused); err != nil {
		return err
	}
	// Clients reopen their files as soon as they go on, and give up those whose bricks are offline.
	if err := until(ctx, drainTime, func() error { _, err := c.mounts(ctx); return err }); err != nil {
		c.say("Warning: %v. See 'gofs doctor'.", err)
	}
	return c.setStage(ctx, mgmt.InService)
}

// mounts returns the names of the clients of gofs's bricks, without healers. It also fails if a brick is offline.
func (c *crew) mounts(ctx context.Context) (names []string, _ error) {
	status, err := call(ctx, c.daemonSocket(), mgmt.VolumeStatus, &mgmt.StatusReq{Detail: true})
	if err != nil {
		return nil, err
	}
	if len(status.Away) > 0 && c.Without == "" {
		err = fmt.Errorf("the daemon on %s does not answer", status.Away[0].Host)
	}
	for _, v := range status.Volumes {
		for _, b := range v.Bricks {
			if !b.Online {
				err = fmt.Errorf("brick %s is offline (%s)", b.Name(), b.Reason)
			}
			for _, client := range b.Clients {
				if client.Mount {
					names = append(names, strings.TrimSuffix(client.Name, "-"+b.ID))
				}
			}
		}
	}
	return names, err
}
