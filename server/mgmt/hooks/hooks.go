// Package hooks runs an administrator's scripts before and after volume commands, as glusterd does
// (docs/manual/gluster-scripts.md).
//
// The node that carries out a command calls Before, which has every connected node run its "pre" scripts. Each also
// answers whether it has "post" scripts, and only those that do are told when the command has succeeded. A pool without
// scripts therefore pays one round of calls.
//
// Post scripts run in the background, one at a time and in the order of the commands, so they may give commands
// themselves. Nothing is recorded: a node that is offline misses its turn. TestHooks in tests/exchange compares the
// calls with those of a real glusterd.
package hooks

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// The commands that have hooks, by the names of their directories.
const (
	Create      = "create"
	Start       = "start"
	Stop        = "stop"
	Delete      = "delete"
	Reset       = "reset"
	AddBrick    = "add-brick"
	RemoveBrick = "remove-brick"
	set         = "set"
	gsyncCreate = "gsync-create"
	address     = "address" // not a command, and not in GlusterFS
)

// A phase is the name of a directory below that of a command.
type phase string

const pre, post phase = "pre", "post"

const (
	preTime     = 30 * time.Second // for one pre script
	allPreTime  = 90 * time.Second // for all of a command; the command line gives up after 120 s
	postTime    = 5 * time.Minute  // for one post script
	moveTime    = 10 * time.Second // for one script of a floating address
	catchUpTime = 5 * time.Second  // for a node to apply the configuration that its scripts are to see
	maxQueued   = 4096             // commands whose post scripts have yet to run
)

// On describes a command about a volume, or several commands that are carried out as one.
func On(volume string, commands ...string) mgmt.HookReq {
	return mgmt.HookReq{Volume: volume, Commands: commands}
}

// OnSet describes "volume set". Scripts get the options as the user typed them.
func OnSet(q *mgmt.SetReq) mgmt.HookReq {
	h := On(q.Name, set)
	h.Args = []string{"-o"}
	for _, o := range q.Options {
		h.Args = append(h.Args, o.Key+"="+o.Value)
	}
	return h
}

// OnGsyncCreate describes the creation of a geo-replication session from volume to secondary on host. Scripts read the
// fields by position, so those about SSH are present although there are no keys to push.
func OnGsyncCreate(volume, host, secondary string) mgmt.HookReq {
	h := On(volume, gsyncCreate)
	h.Args = []string{fmt.Sprintf("is_push_pem=0,pub_file=,secondary_user=root,secondary_ip=%s,secondary_vol=%s,"+
		"ssh_port=22", host, secondary)}
	return h
}

// Before runs the pre scripts on all connected nodes and waits for them. Call it once the command has been validated,
// and call after if it has taken effect.
//
// Neither a failing script nor an unreachable node is an error. Before fails only if the pre scripts of another command
// on this volume are still running, since one that gave a command would otherwise recurse without end.
func Before(ctx context.Context, p *pool.Pool, log *slog.Logger, q mgmt.HookReq) (after func(), err error) {
	call := func(ctx context.Context, nodes []string) map[string]mgmt.HookReply {
		q.Index = p.Index()
		replies, errs := pool.Each(ctx, p, nodes, allPreTime+catchUpTime, mgmt.MemberHooks, &q)
		for id, err := range errs {
			log.Warn("if this node has hook scripts, they may not have run", "node", p.NameOf(id), "volume", q.Volume,
				"commands", q.Commands, "error", err)
		}
		return replies
	}
	alive := slices.DeleteFunc(p.State().NodeIDs(), func(id string) bool { up, _ := p.Alive(id); return !up })
	var interested []string
	for id, r := range call(ctx, alive) {
		if r.Busy {
			return nil, mgmt.Errorf("Another transaction is in progress for %s: its hook scripts are running on %s. "+
				"Please try again after some time.", q.Volume, p.NameOf(id))
		}
		if r.HasPost {
			interested = append(interested, id)
		}
	}
	return func() {
		q.Post = true
		call(context.WithoutCancel(ctx), interested)
	}, nil
}

// Around calls do between the pre scripts and, if it succeeds, the post scripts. See Before.
func Around(ctx context.Context, p *pool.Pool, log *slog.Logger, q mgmt.HookReq, do func() error) error {
	after, err := Before(ctx, p, log, q)
	if err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	after()
	return nil
}

// Commit is Before followed by Pool.Commit, for a command that only the store validates. One that would be refused
// runs no scripts, which might otherwise withdraw the Samba share of a volume that then stays. after is nil on error.
func Commit(ctx context.Context, p *pool.Pool, log *slog.Logger, q mgmt.HookReq,
	c *store.Command) (index uint64, after func(), err error) {

	if err := p.Check(c); err != nil {
		return 0, nil, err
	}
	if after, err = Before(ctx, p, log, q); err != nil {
		return 0, nil, err
	}
	if index, err = p.Commit(ctx, c); err != nil {
		return 0, nil, err
	}
	return index, after, nil
}

// A Runner runs this node's scripts.
type Runner struct {
	pool   *pool.Pool
	dir    string
	runDir string
	log    *slog.Logger
	queue  chan batch // of post scripts
	moves  chan batch // of those for floating addresses, which must not wait for the others
	busy   sync.Map   // the names of the volumes whose pre scripts are running
}

// A batch is the scripts for one phase of one command.
type batch struct {
	scripts         []string
	phase           phase
	command, volume string
	args            []string      // mgmt.HookReq.Args
	definition      *store.Volume // nil if there is no such volume at this point
	started         int           // how many volumes are started at this point
}

// New returns a Runner for the scripts below dir, an absolute path that need not exist, and adds what it answers to
// routes. runDir has the daemon's socket.
func New(p *pool.Pool, dir, runDir string, routes mgmt.Routes, log *slog.Logger) *Runner {
	r := &Runner{pool: p, dir: dir, runDir: runDir, log: log, queue: make(chan batch, maxQueued),
		moves: make(chan batch, maxQueued)}
	mgmt.MemberHooks.Handle(routes, func(ctx context.Context, q *mgmt.HookReq) (mgmt.HookReply, error) {
		if q.Post {
			return mgmt.HookReply{}, r.queuePost(ctx, q)
		}
		return r.runPre(ctx, q)
	})
	return r
}

// OnAddress queues the scripts for a floating address that this node has taken, or given up.
func (r *Runner) OnAddress(p netip.Prefix, device string, taken bool) {
	b := batch{scripts: r.find(address, post), phase: post, command: address,
		args: []string{"--event=release", "--address=" + p.String(), "--interface=" + device}}
	if taken {
		b.args[0] = "--event=take"
	}
	if b.scripts == nil {
		return
	}
	select {
	case r.moves <- b:
	default:
		r.log.Error("skipping the hook scripts of a floating address, since too many are waiting", "address", p)
	}
}

// Run runs the post scripts until ctx ends.
func (r *Runner) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.runMoves(ctx) })
	for {
		select {
		case b := <-r.queue:
			r.runBatch(ctx, b, postTime)
		case <-ctx.Done():
			if n := len(r.queue); n > 0 {
				r.log.Warn("the daemon is stopping before all hook scripts have run", "commands", n)
			}
			return
		}
	}
}

// runMoves runs the scripts for floating addresses until ctx ends, and then those that are left, since a daemon gives
// its addresses up just before.
func (r *Runner) runMoves(ctx context.Context) {
	for ctx.Err() == nil || len(r.moves) > 0 {
		select {
		case b := <-r.moves:
			r.runBatch(context.WithoutCancel(ctx), b, moveTime)
		case <-ctx.Done():
		}
	}
}

func (r *Runner) runPre(ctx context.Context, q *mgmt.HookReq) (mgmt.HookReply, error) {
	ctx, cancel := context.WithTimeout(ctx, allPreTime)
	defer cancel()
	batches, err := r.batches(ctx, q, pre)
	if batches != nil {
		if _, busy := r.busy.LoadOrStore(q.Volume, true); busy {
			return mgmt.HookReply{Busy: true}, nil
		}
		defer r.busy.Delete(q.Volume)
	}
	for _, b := range batches {
		r.runBatch(ctx, b, preTime)
	}
	hasPost := func(command string) bool { return r.find(command, post) != nil }
	return mgmt.HookReply{HasPost: slices.ContainsFunc(q.Commands, hasPost)}, err
}

func (r *Runner) queuePost(ctx context.Context, q *mgmt.HookReq) error {
	batches, err := r.batches(ctx, q, post)
	for _, b := range batches {
		select {
		case r.queue <- b:
		default:
			return mgmt.Errorf("the scripts of %d earlier commands are still waiting", maxQueued)
		}
	}
	return err
}

// find returns the scripts of a command. A pool that root has not confirmed could pass them anything, so it gets none.
func (r *Runner) find(command string, ph phase) []string {
	scripts := find(r.dir, command, ph)
	if scripts != nil && !r.pool.MayRunHooks() {
		r.log.Warn("not running hook scripts until root runs 'gofs peer confirm'", "command", command)
		return nil
	}
	return scripts
}

// batches returns nil at once if this node has no scripts for q.
func (r *Runner) batches(ctx context.Context, q *mgmt.HookReq, ph phase) (out []batch, _ error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	for _, command := range q.Commands {
		b := batch{scripts: r.find(command, ph), phase: ph, command: command, volume: q.Volume, args: q.Args}
		if b.scripts == nil {
			continue
		}
		if err := r.pool.Await(ctx, q.Index); err != nil {
			return nil, err
		}
		volumes := r.pool.State().Volumes
		b.definition = volumes[q.Volume]
		for _, v := range volumes {
			if v.Status == store.Started {
				b.started++
			}
		}
		out = append(out, b)
	}
	return out, nil
}
