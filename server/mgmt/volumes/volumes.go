// Package volumes carries out the commands about volumes: their definitions, options, bricks and status.
//
// A command is checked against the present configuration. Then steps are done on the nodes of the volume's bricks
// (steps.go), such as making directories. What it changes is the one entry of the log that it appends with Pool.Commit.
// After that the nodes drive their bricks (package bricks), and the command waits for them.
//
// # Where to look
//
//   - create.go, volumes.go: volume create, start, stop, delete, info.
//   - options.go: volume set, get, reset.
//   - quota.go: volume quota.
//   - replace.go, add.go, remove.go: commands that change the bricks of a volume; brickchange.go has their steps.
//     copies.go keeps them from giving away the only good copy of a file. hidden.go and admit.go say when a new brick
//     is shown to clients, and when it starts. settle.go does so for whole subvolumes.
//   - pairs.go: the pool as the witness of sets of two.
//   - move.go, move_outgoing.go: the move of a running brick.
//   - jobs.go, history.go: rebalances and other jobs; parts.go and workers.go divide them among nodes.
//   - bitrot.go: volume bitrot, and the schedule of scrubs.
//   - trash.go: volume trash, and the schedule of purges. worm.go guards the options of WORM.
//   - status.go, inspect.go, heal.go: commands that ask bricks and heal daemons.
package volumes

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Volumes carries out commands about volumes. All methods may be called concurrently.
type Volumes struct {
	pool    *pool.Pool
	bricks  *bricks.Bricks
	routes  mgmt.Routes
	runDir  string // where mounts of this machine have their sockets
	log     *slog.Logger
	changes changesHere
	looks   looks
	goings  goings

	outgoingMoves outgoingMoves
	// Only Run uses these two: when this node's parts of jobs were last recorded, by bricks.PartPath, and since when
	// nodes have been missing.
	reported map[string]time.Time
	missed   map[string]time.Time
}

// New creates the Volumes of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, b *bricks.Bricks, runDir string, routes mgmt.Routes, log *slog.Logger) *Volumes {
	vs := &Volumes{pool: p, bricks: b, routes: routes, runDir: runDir, log: log, reported: map[string]time.Time{},
		missed: map[string]time.Time{}}
	vs.outgoingMoves.vs, vs.outgoingMoves.here = vs, map[string]*outgoingMove{}
	mgmt.VolumeCreate.Handle(routes, vs.create)
	mgmt.VolumeStart.Handle(routes, vs.start)
	mgmt.VolumeStop.Handle(routes, vs.stop)
	mgmt.VolumeDelete.Handle(routes, vs.delete)
	mgmt.VolumeInfo.Handle(routes, vs.info)
	mgmt.VolumeSet.Handle(routes, vs.set)
	mgmt.VolumeGet.Handle(routes, vs.get)
	mgmt.VolumeReset.Handle(routes, mgmt.Done(vs.reset))
	mgmt.VolumeReplaceBrick.Handle(routes, vs.replaceBrick)
	mgmt.VolumeAddBrick.Handle(routes, vs.addBricks)
	mgmt.VolumeRemoveBrick.Handle(routes, vs.removeBricks)
	mgmt.VolumeRebalance.Handle(routes, vs.rebalance)
	mgmt.VolumeBitrot.Handle(routes, vs.bitrot)
	mgmt.TrashList.Handle(routes, vs.listTrash)
	mgmt.TrashChange.Handle(routes, vs.changeTrash)
	mgmt.JobList.Handle(routes, vs.jobs)
	mgmt.JobHistory.Handle(routes, vs.history)
	mgmt.JobControl.Handle(routes, vs.controlJob)
	mgmt.MemberParts.Handle(routes, vs.partsHere)
	mgmt.VolumeStatus.Handle(routes, vs.status)
	mgmt.VolumeHeal.Handle(routes, vs.heal)
	mgmt.VolumeQuota.Handle(routes, quotas{vs}.change)
	mgmt.QuotaList.Handle(routes, quotas{vs}.list)
	mgmt.VolumeProfile.Handle(routes, vs.profile)
	mgmt.VolumeTop.Handle(routes, vs.top)
	mgmt.VolumeStatedump.Handle(routes, vs.statedump)
	mgmt.VolumeClearLocks.Handle(routes, vs.clearLocks)
	mgmt.VolumeBarrier.Handle(routes, mgmt.Done(vs.barrier))
	mgmt.VolumeLogRotate.Handle(routes, mgmt.Done(vs.rotateLog))
	mgmt.VolumeSync.Handle(routes, mgmt.Done(vs.sync))
	mgmt.BrickPair.Handle(routes, mgmt.Done(witness{vs}.changeFor))
	mgmt.MemberAwait.Handle(routes, mgmt.Done(vs.awaitHere))
	return vs
}

// current returns a volume as the whole pool has it: a command that changes it must not be checked against less.
func (vs *Volumes) current(ctx context.Context, name string) (*store.Volume, error) {
	if err := vs.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	return vs.pool.Volume(name)
}

// start starts a volume's bricks. Without force, a volume of which a brick cannot be started is not started at all.
// Bricks of nodes that are not connected are started when these are back. If the volume is started although another
// brick stays down, the error has the code mgmt.CodeOffline.
func (vs *Volumes) start(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.VolumeReply, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	if v.Status != store.Started && !q.Force {
		if err := vs.checkStart(ctx, v); err != nil {
			return nil, err
		}
	}
	index, postHooks, err := hooks.Commit(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.Start),
		&store.Command{StartVolume: &store.VolumeChange{Name: q.Name, Force: q.Force}})
	if err != nil {
		return nil, err
	}
	warning, err := vs.await(ctx, vs.nodesOf(v), &mgmt.AwaitReq{Volume: v.Name, Index: index})
	if err != nil && !q.Force {
		_, back := vs.pool.Commit(ctx, &store.Command{StopVolume: &store.VolumeChange{Name: q.Name, Force: true}})
		return nil, errors.Join(err, back)
	}
	postHooks()
	down := vs.whichRestoring(v.Name)
	if err != nil { // with force the other bricks serve
		down += err.Error() + "\n"
	}
	if down != "" {
		return nil, &mgmt.Error{Code: mgmt.CodeOffline, Message: down + warning +
			"The volume is started, but not all of its bricks are; run gofs doctor"}
	}
	return &mgmt.VolumeReply{Name: v.Name, ID: v.ID, Warning: warning}, nil
}

// whichRestoring is a line for each brick of a volume that cannot start until a snapshot has been restored on it.
// A node that is not connected gets only the usual warning.
func (vs *Volumes) whichRestoring(name string) (text string) {
	if v, err := vs.pool.Volume(name); err == nil {
		for _, b := range v.Bricks {
			if b.Restores != 0 && vs.here(b.Node) {
				text += "Brick " + b.Name() + " has not been restored to its snapshot yet\n"
			}
		}
	}
	return text
}

func (vs *Volumes) stop(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.VolumeReply, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	index, postHooks, err := hooks.Commit(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.Stop),
		&store.Command{StopVolume: &store.VolumeChange{Name: q.Name, Force: q.Force}})
	if err != nil {
		return nil, err
	}
	defer postHooks()
	warning, err := vs.await(ctx, vs.nodesOf(v), &mgmt.AwaitReq{Volume: v.Name, Index: index, Gone: true})
	return &mgmt.VolumeReply{Name: v.Name, ID: v.ID, Warning: warning}, err
}

// delete forgets a stopped volume. Bricks named by hand keep their content and the volume's mark.
func (vs *Volumes) delete(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.VolumeReply, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	if err := bricks.CheckNoneRetained(ctx, vs.pool, v, bricks.Destruction{What: "deleted"}); err != nil {
		return nil, err
	}
	index, postHooks, err := hooks.Commit(ctx, vs.pool, vs.log, hooks.On(v.Name, hooks.Delete),
		&store.Command{DeleteVolume: &store.VolumeChange{Name: q.Name}})
	if err != nil {
		return nil, err
	}
	defer postHooks()
	vs.spread(ctx, index, v.Bricks...)
	return &mgmt.VolumeReply{Name: v.Name, ID: v.ID}, nil
}

func (vs *Volumes) info(_ context.Context, q *mgmt.NameReq) ([]mgmt.Volume, error) {
	s := vs.pool.State()
	if q.Name != "" && q.Name != all {
		v := s.Volumes[q.Name]
		if v == nil {
			return nil, &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "Volume " + q.Name + " does not exist"}
		}
		return []mgmt.Volume{describe(s, v)}, nil
	}
	out := []mgmt.Volume{}
	for _, n := range s.Names() {
		out = append(out, describe(s, s.Volumes[n]))
	}
	return out, nil
}

// describe returns v as volume info shows it, with the pool's options after the volume's.
func describe(s *store.State, v *store.Volume) mgmt.Volume {
	r := mgmt.Volume{Name: v.Name, ID: v.ID, Status: string(v.Status), Replica: v.Replica, Arbiter: v.Arbiter,
		Redundancy: v.Redundancy,
		Transport:  v.Transport}
	if p := v.Provision; p != nil {
		r.Size, r.Created, r.Source, r.Named = v.Size(), p.Created, p.Source, p.Named
	}
	for i := range v.Bricks {
		r.Bricks = append(r.Bricks, bricks.Describe(v, i))
	}
	r.Snapshots = len(v.Listed())
	r.Invited = invitedTo(s, v)
	for _, list := range [][]store.Option{v.Options, s.Options} {
		for _, o := range list {
			r.Options = append(r.Options, mgmt.Option(o))
		}
	}
	return r
}
