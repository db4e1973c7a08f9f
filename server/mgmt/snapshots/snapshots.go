// Package snapshots carries out the commands about snapshots, runs their schedules, and rebuilds them on bricks that
// lack them. docs/manual/snapshots.md is for administrators, and xlators/brick/snapshot is a brick's part.
//
// The configuration says which snapshots exist and which bricks hold them. Deleting, activating and restoring are one
// entry in the pool's log each, which the bricks follow, however much later. Only taking a snapshot needs the bricks at
// the same moment (take.go).
//
// # Taking a snapshot
//
//  1. The daemon enters the snapshot into the pool's log, as unfinished.
//  2. Mounts send their buffered changes. Then they pause: they finish the operations in flight, and hold back new
//     ones.
//  3. All bricks freeze, and report whom they blame and what is in their namespace journals.
//  4. The bricks that nobody blames create their layers, and everything resumes.
//  5. They sync, and the log records them as the snapshot's holders.
//
// Every brick is frozen before any resumes, so the snapshot is one moment. A quorum knows of all blame, so each holder
// has every acknowledged change. Any one of them can therefore serve the snapshot, which is never healed and needs no
// quorum. The state outside the files is handled like this:
//
//   - Blame and the heal index are not needed, except for files in split-brain. Dirty marks are kept, and a clone or
//     restore indexes them again.
//   - The namespace journal is not needed. If the holders disagree about an operation in step 3, everything resumes and
//     the daemon tries again.
//   - Redo logs of dispersed files are saved like data, so readers choose a version as they would after a crash.
//   - For a migration in progress, the mount derives from its records which copy is the file
//     (dht/migration/settled.go). A clone or a restored volume recovers it as usual.
//   - Only a mount that has died leaves a rename's intent, which is read as on any read-only mount.
//   - Locks, and deleted files that are still open, are left out.
//
// # Restoring
//
// A restore is one entry in the pool's log, made after the bricks have checked that they can follow it. Each brick then
// undoes the changes that its layers list. One that lacks the snapshot is emptied and healed, which is why restores and
// clones need most bricks of each set to be holders. Before all that, each brick adds a layer of its own, with all
// blame. Cancelling is a restore to that layer, and the brick deletes it when it next starts.
package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// Snapshots is this part of a daemon. All methods may be called concurrently.
type Snapshots struct {
	pool   *pool.Pool
	bricks *bricks.Bricks
	log    *slog.Logger

	owned     sync.Map // the UUIDs of the snapshots that this process is taking or using
	restoring sync.Map // a *sync.Mutex for each brick's path, held while it is restored
}

// New creates the Snapshots of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, b *bricks.Bricks, routes mgmt.Routes, log *slog.Logger) *Snapshots {
	ss := &Snapshots{pool: p, bricks: b, log: log}
	mgmt.SnapshotCreate.Handle(routes, ss.create)
	mgmt.SnapshotList.Handle(routes, ss.list)
	mgmt.SnapshotStatus.Handle(routes, ss.status)
	mgmt.SnapshotActivate.Handle(routes, ss.activation(true))
	mgmt.SnapshotDeactivate.Handle(routes, ss.activation(false))
	mgmt.SnapshotDelete.Handle(routes, ss.delete)
	mgmt.SnapshotRestore.Handle(routes, ss.restore)
	mgmt.SnapshotCancelRestore.Handle(routes, ss.cancelRestore)
	mgmt.SnapshotDiff.Handle(routes, ss.diff)
	mgmt.SnapshotShowConfig.Handle(routes, ss.showConfig)
	mgmt.SnapshotSetConfig.Handle(routes, mgmt.Done(ss.setConfig))
	mgmt.ScheduleSet.Handle(routes, mgmt.Done(ss.setSchedule))
	mgmt.ScheduleDelete.Handle(routes, mgmt.Done(ss.deleteSchedule))
	mgmt.ScheduleList.Handle(routes, ss.listSchedules)
	mgmt.MemberCheckRestore.Handle(routes, mgmt.Done(ss.checkRestoreHere))
	mgmt.MemberRestore.Handle(routes, mgmt.Done(ss.restoreHere))
	return ss
}

// ask sends a request to one brick, through its daemon. The error names the brick.
func ask[Q, R any](ctx context.Context, ss *Snapshots, v *store.Volume, b store.Brick, m snap.Method[Q, R], q Q) (R,
	error) {
	question := m.Question(v.Name, b.Name(), &snap.Binary[Q]{Value: q})
	question.Limit = m.Limit
	got, errs := pool.Each(ctx, ss.pool, []string{b.Node}, m.Limit+time.Second, mgmt.MemberAskBricks, question)
	r, err := snap.Binary[R]{}, errs[b.Node]
	if len(got[b.Node]) == 1 {
		r, err = m.Read(&got[b.Node][0])
	} else if err == nil || errors.Is(err, mgmt.ErrConnection) {
		err = errors.New("its node is not connected")
	}
	if err != nil {
		err = mgmt.Errorf("brick %s: %v", b.Name(), err)
	}
	return r.Value, err
}

// inParallel calls f for all items at once.
func inParallel[T any](items []T, f func(int, T)) {
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { f(i, item) })
	}
	wg.Wait()
}

func (ss *Snapshots) commit(ctx context.Context, v *store.Volume, c store.ChangeSnapshot) error {
	c.VolumeID = v.ID
	_, err := ss.pool.Commit(ctx, &store.Command{ChangeSnapshot: &c})
	return err
}

// current returns a volume as the whole pool has it.
func (ss *Snapshots) current(ctx context.Context, name string) (*store.Volume, error) {
	if err := ss.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	return ss.pool.Volume(name)
}

// Find returns a snapshot that users see.
func Find(s *store.State, name string) (*store.Volume, *store.Snapshot, error) {
	v, n := s.SnapshotCalled(name)
	if n == nil || n.Owner != "" {
		return nil, nil, &mgmt.Error{Code: mgmt.CodeNoVolume,
			Message: "Snapshot (" + name + ") does not exist" + withTimestamp(s, name)}
	}
	return v, n, nil
}

// withTimestamp suggests the latest snapshot that was created under a name, to which create has appended the time.
func withTimestamp(s *store.State, name string) string {
	latest := ""
	for _, v := range s.Volumes {
		for _, n := range v.Listed() {
			if strings.HasPrefix(n.Name, name+"_GMT-") {
				latest = max(latest, n.Name)
			}
		}
	}
	if latest == "" {
		return ""
	}
	return ". Did you mean " + latest + "?"
}

// find is Find in the state of the whole pool.
func (ss *Snapshots) find(ctx context.Context, name string) (*store.Volume, *store.Snapshot, error) {
	if err := ss.pool.CatchUp(ctx); err != nil {
		return nil, nil, err
	}
	return Find(ss.pool.State(), name)
}

// volumes returns the volume with a name, or all if the name is empty.
func volumes(s *store.State, name string) (list []*store.Volume, _ error) {
	if name != "" && s.Volumes[name] == nil {
		return nil, &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "Volume (" + name + ") does not exist"}
	}
	for _, each := range s.Names() {
		if name == "" || name == each {
			list = append(list, s.Volumes[each])
		}
	}
	return list, nil
}

func describe(v *store.Volume, n *store.Snapshot) mgmt.Snapshot {
	d := mgmt.Snapshot{Name: n.Name, UUID: n.UUID, Volume: v.Name, VolumeID: v.ID, Description: n.Description,
		Schedule: n.Schedule, Created: n.Created, Active: n.Active, Round: n.Round.ID}
	for set := range v.BrickSets() {
		for _, b := range n.Lacking(set) {
			d.Lacking = append(d.Lacking, b.Name())
		}
	}
	return d
}

// Health summarizes a volume's snapshots without asking any brick.
func Health(s *store.State, v *store.Volume) mgmt.SnapshotHealth {
	h := mgmt.SnapshotHealth{Schedules: describeSchedules(v)}
	h.HardLimit, _ = s.SnapshotLimits(v)
	h.MayCancel = v.Undo != 0
	for _, n := range v.Listed() {
		if describe(v, n).Lacking != nil {
			h.Degraded++
		}
	}
	for _, n := range v.Counted() {
		h.Count, h.Oldest, h.Newest = h.Count+1, cmp.Or(h.Oldest, n.Name), n.Created
	}
	for _, b := range v.Bricks {
		if b.Restores != 0 {
			h.Restoring = append(h.Restoring, b.Name())
		}
	}
	return h
}

func (ss *Snapshots) list(_ context.Context, q *mgmt.SnapshotsReq) ([]mgmt.Snapshot, error) {
	s, list := ss.pool.State(), []mgmt.Snapshot{}
	all, err := volumes(s, q.Volume)
	if q.Name != "" && err == nil {
		_, _, err = Find(s, q.Name)
	}
	for _, v := range all {
		for _, n := range v.Listed() {
			if q.Name == "" || q.Name == n.Name {
				list = append(list, describe(v, n))
			}
		}
	}
	return list, err
}

func (ss *Snapshots) status(ctx context.Context, q *mgmt.SnapshotsReq) ([]mgmt.Snapshot, error) {
	list, err := ss.list(ctx, q)
	var offline sync.Map // the error of each brick that has failed to answer
	for i := range list {
		v, n, err := Find(ss.pool.State(), list[i].Name)
		if err != nil {
			continue
		}
		var covered []store.Brick
		for set := range v.BrickSets() {
			if n.Covers(set) {
				covered = append(covered, set...)
			}
		}
		list[i].Bricks = make([]mgmt.SnapshotBrick, len(covered))
		inParallel(covered, func(k int, b store.Brick) {
			if known, ok := offline.Load(b); ok {
				list[i].Bricks[k] = known.(mgmt.SnapshotBrick)
			} else if list[i].Bricks[k] = ss.statusOn(ctx, v, n, b); list[i].Bricks[k].PID == 0 {
				offline.Store(b, list[i].Bricks[k])
			}
		})
	}
	return list, err
}

func (ss *Snapshots) statusOn(ctx context.Context, v *store.Volume, n *store.Snapshot,
	b store.Brick) mgmt.SnapshotBrick {
	st, err := ask(ctx, ss, v, b, snap.GetStatus, snap.Step{}) // fails quickly if the brick hangs
	if err == nil {
		st, err = ask(ctx, ss, v, b, snap.Measure, snap.Step{ID: n.ID})
	}
	r := mgmt.SnapshotBrick{Brick: b.Name(), PID: st.PID, Inodes: st.Inodes, Bytes: st.Bytes, DiskSize: st.DiskSize}
	switch {
	case err != nil:
		r.Problem = strings.TrimPrefix(err.Error(), "brick "+b.Name()+": ")
	case !n.Holds(b):
		r.Problem = "being rebuilt from the other bricks, once this one is healed"
	case !slices.Contains(st.Has, n.ID):
		r.Problem = "the brick has lost the snapshot; see its log"
	}
	return r
}

// checkName allows what GlusterFS does, and the dots of its timestamps.
func checkName(kind, name string, longest int) error {
	if ok, _ := regexp.MatchString(`^\w[\w.-]*$`, name); !ok || len(name) > longest ||
		slices.Contains([]string{"all", "volume", "description", "force"}, name) {
		return mgmt.BadRequest("%.300q is not a valid name for a %s: use up to %d letters, digits, '_', '-' and '.', "+
			"and not a keyword", name, kind, longest)
	}
	return nil
}

func timestamp() string { return time.Now().UTC().Format("_GMT-2006.01.02-15.04.05") }

func (ss *Snapshots) create(ctx context.Context, q *mgmt.SnapshotCreateReq) (*mgmt.SnapshotReply, error) {
	suffix := timestamp()
	if q.NoTimestamp {
		suffix = ""
	}
	if err := checkName("snapshot", q.Name, 255-len(suffix)); err != nil {
		return nil, err
	} else if len(q.Description) > 1024 || strings.ContainsFunc(q.Description, unicode.IsControl) {
		return nil, mgmt.BadRequest("the description must be one line of at most 1024 bytes")
	}
	return ss.createNamed(ctx, q.Volume, store.Snapshot{Name: q.Name + suffix, Description: q.Description})
}

// createNamed takes a snapshot for users, and applies the soft limit.
func (ss *Snapshots) createNamed(ctx context.Context, volume string, n store.Snapshot) (*mgmt.SnapshotReply, error) {
	settings := ss.pool.State().SnapshotConfig()
	n.Active = n.Active || *settings.ActivateOnCreate
	t, err := ss.take(ctx, volume, n)
	if err != nil {
		return nil, err
	}
	t.Release()
	v, r := t.Volume, &mgmt.SnapshotReply{Snapshot: describe(t.Volume, t.Snapshot), Warning: t.Warning}
	if n.Active {
		ss.AwaitServed(ctx, v, t.Snapshot, true)
	}
	hard, soft := ss.pool.State().SnapshotLimits(v)
	switch all := v.Counted(); {
	case len(all) <= max(min(soft, hard-1), 1):
	case !*settings.AutoDelete:
		r.Warning += fmt.Sprintf("Volume %s has %d snapshots, and cannot have more than %d\n", v.Name, len(all), hard)
	default:
		err := ss.commit(ctx, v, store.ChangeSnapshot{ID: all[0].ID, Delete: true})
		r.Warning += fmt.Sprintf("auto-delete: snapshot %s: %v\n", all[0].Name, cmp.Or[any](err, "deleted"))
	}
	return r, nil
}

func (ss *Snapshots) activation(active bool) func(context.Context, *mgmt.VolumeReq) (*mgmt.SnapshotReply, error) {
	return func(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.SnapshotReply, error) {
		v, n, err := ss.find(ctx, q.Name)
		switch {
		case err != nil:
			return nil, err
		case n.Active && active && !q.Force && !activatesUnasked(ss.pool.State()):
			return nil, mgmt.Errorf("Snapshot %s is already activated.", n.Name)
		case !n.Active && !active:
			return nil, mgmt.Errorf("Snapshot %s is already deactivated.", n.Name)
		}
		if err := ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Activate: &active}); err != nil {
			return nil, err
		}
		ss.AwaitServed(ctx, v, n, active)
		r := &mgmt.SnapshotReply{Snapshot: describe(v, n)}
		if r.Active = active; active && v.Status != store.Started {
			r.Warning = fmt.Sprintf("It can be mounted once volume %s is started\n", v.Name)
		}
		return r, nil
	}
}

// activatesUnasked reports whether new snapshots are activated although nobody has chosen that. Scripts that were
// written for GlusterFS or 0.10 then still activate each one, and must not fail.
func activatesUnasked(s *store.State) bool {
	return s.SnapshotSettings.ActivateOnCreate == nil && *s.SnapshotConfig().ActivateOnCreate
}

// AwaitServed gives the holders that are online some time to hear whether they should serve a snapshot.
func (ss *Snapshots) AwaitServed(ctx context.Context, v *store.Volume, n *store.Snapshot, served bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	inParallel(v.Bricks, func(_ int, b store.Brick) {
		for ; n.Holds(b); time.Sleep(20 * time.Millisecond) {
			st, err := ask(ctx, ss, v, b, snap.GetStatus, snap.Step{})
			if err != nil || slices.Contains(st.Serves, n.ID) == served {
				return
			}
		}
	})
}

func (ss *Snapshots) delete(ctx context.Context, q *mgmt.VolumeReq) (*mgmt.SnapshotReply, error) {
	v, n, err := ss.find(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	err = ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Delete: true})
	return &mgmt.SnapshotReply{Snapshot: describe(v, n)}, err
}

func (ss *Snapshots) showConfig(_ context.Context, q *mgmt.NameReq) (*mgmt.SnapshotConfig, error) {
	s := ss.pool.State()
	c := s.SnapshotConfig()
	r := &mgmt.SnapshotConfig{HardLimit: *c.HardLimit, SoftPercent: *c.SoftPercent, AutoDelete: *c.AutoDelete,
		ActivateOnCreate: *c.ActivateOnCreate, Volumes: []mgmt.SnapshotLimits{}}
	all, err := volumes(s, q.Name)
	for _, v := range all {
		hard, soft := s.SnapshotLimits(v)
		r.Volumes = append(r.Volumes, mgmt.SnapshotLimits{Volume: v.Name, Count: len(v.Counted()),
			Own: cmp.Or(v.SnapshotLimit, store.MostSnapshots), HardLimit: hard, SoftLimit: soft})
	}
	return r, err
}

// ReadSettings reads the options of snapshot config.
func ReadSettings(options []mgmt.Option) (c store.SnapshotSettings, _ error) {
	for _, o := range options {
		n, _ := strconv.Atoi(o.Value)
		percent, _ := parse.Percent(o.Value)
		on, notBool := parse.Bool(o.Value)
		switch {
		case o.Key == "snap-max-hard-limit" && 1 <= n && n <= store.MostSnapshots:
			c.HardLimit = &n
		case o.Key == "snap-max-soft-limit" && 1 <= percent && percent <= 100 && percent == math.Trunc(percent):
			c.SoftPercent = new(int(percent))
		case o.Key == "auto-delete" && notBool == nil:
			c.AutoDelete = &on
		case o.Key == "activate-on-create" && notBool == nil:
			c.ActivateOnCreate = &on
		default:
			return c, mgmt.BadRequest("%.40s cannot be %.40q: snap-max-hard-limit is 1 to %d, snap-max-soft-limit is "+
				"1 to 100, and auto-delete and activate-on-create are enable or disable", o.Key, o.Value,
				store.MostSnapshots)
		}
	}
	return c, nil
}

func (ss *Snapshots) setConfig(ctx context.Context, q *mgmt.SetReq) error {
	c, err := ReadSettings(q.Options)
	if err != nil {
		return err
	}
	if q.Name == "" {
		_, err := ss.pool.Commit(ctx, &store.Command{SetSnapshotSettings: &c})
		return err
	} else if len(q.Options) != 1 || c.HardLimit == nil {
		return mgmt.BadRequest("only snap-max-hard-limit can be set for a single volume")
	}
	v, err := ss.current(ctx, q.Name)
	if err != nil {
		return err
	}
	return ss.commit(ctx, v, store.ChangeSnapshot{Limit: *c.HardLimit})
}

// Mounted returns the snapshots of a volume that clients are reading, as far as its bricks answer.
func (ss *Snapshots) Mounted(ctx context.Context, v *store.Volume) []fop.SnapshotID {
	each := make([][]fop.SnapshotID, len(v.Bricks))
	inParallel(v.Bricks, func(i int, b store.Brick) {
		st, _ := ask(ctx, ss, v, b, snap.GetStatus, snap.Step{})
		each[i] = st.Mounted
	})
	return slices.Concat(each...)
}
