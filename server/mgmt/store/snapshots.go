package store

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Snapshot is in the state before any brick takes it, and bricks delete those that the state no longer has. So a
// daemon that dies halfway leaves nothing behind that would not be cleaned up.
type Snapshot struct {
	ID          uint64    `json:"id"` // rises with each snapshot of the volume
	UUID        string    `json:"uuid"`
	Name        string    `json:"name,omitempty"` // unique in the pool; a temporary snapshot has none
	Description string    `json:"description,omitempty"`
	Schedule    string    `json:"schedule,omitempty"`
	Created     time.Time `json:"created"`
	Active      bool      `json:"active,omitempty"`
	Round       Round     `json:"round,omitzero"`
	// Owner is the node that is taking it, or using it if it is temporary. It is deleted if that node stops doing so.
	Owner string `json:"owner,omitempty"`
	// Holders are the bricks that have all of it, durably. There are none while it is being taken. Afterwards, each set
	// that the volume had at the time always has enough of them to read it.
	Holders []Holder `json:"holders,omitempty"`
	// SplitBrain maps the GFIDs of the files that were in split-brain to their paths, which are escaped for display.
	SplitBrain map[string]string `json:"split,omitempty"`
}

// SplitBrainPaths returns the paths in SplitBrain, sorted.
func (n *Snapshot) SplitBrainPaths() []string { return slices.Sorted(maps.Values(n.SplitBrain)) }

// A Holder identifies a brick's directory, as opposed to its replacement.
type Holder struct {
	ID   string `json:"id"`
	Disk uint64 `json:"disk,omitempty"`
}

// Holder returns the brick's identity.
func (b *Brick) Holder() Holder { return Holder{b.ID, b.Disk} }

// Holds reports whether a brick has the snapshot.
func (n *Snapshot) Holds(b Brick) bool { return slices.Contains(n.Holders, b.Holder()) }

// Covers reports whether a set was part of the volume when the snapshot was taken.
func (n *Snapshot) Covers(set []Brick) bool { return slices.ContainsFunc(set, n.Holds) }

// Lacking returns the bricks of a set on which the snapshot has to be rebuilt.
func (n *Snapshot) Lacking(set []Brick) []Brick {
	if !n.Covers(set) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(set), n.Holds)
}

// A Schedule takes snapshots regularly. It is the stored form of mgmt.Schedule.
type Schedule struct {
	Name  string    `json:"name"`
	When  string    `json:"when"`
	Keep  int       `json:"keep"`
	Last  time.Time `json:"last"` // when it was set, or last succeeded
	Error string    `json:"error,omitempty"`
}

// BrickSets yields the bricks of each set.
func (v *Volume) BrickSets() iter.Seq[[]Brick] { return slices.Chunk(v.Bricks, v.Replica) }

// SetOf returns the bricks of the set that has brick i.
func (v *Volume) SetOf(i int) []Brick { return v.Bricks[i-i%v.Replica:][:v.Replica] }

// Readable reports whether enough bricks of a set hold a snapshot to read it.
func (v *Volume) Readable(n *Snapshot, set []Brick) bool {
	data := set[:len(set)-v.Arbiter]
	return n.Covers(data) && len(data)-len(n.Lacking(data)) >= v.DataBricks()
}

// Listed returns the snapshots that users see, oldest first.
func (v *Volume) Listed() []*Snapshot {
	return slices.DeleteFunc(slices.Clone(v.Snapshots), func(n *Snapshot) bool { return n.Owner != "" })
}

// Snapshot returns the snapshot with an ID, or nil.
func (v *Volume) Snapshot(id uint64) *Snapshot {
	if i := slices.IndexFunc(v.Snapshots, func(n *Snapshot) bool { return n.ID == id }); i >= 0 {
		return v.Snapshots[i]
	}
	return nil
}

// IsTaking reports whether a snapshot of the volume is being taken.
func (v *Volume) IsTaking() bool {
	return slices.ContainsFunc(v.Snapshots, func(n *Snapshot) bool { return n.Holders == nil })
}

// SnapshotCalled returns the snapshot with a name, even if it is still being taken, or nil.
func (s *State) SnapshotCalled(name string) (*Volume, *Snapshot) {
	for _, v := range s.Volumes {
		for _, n := range v.Snapshots {
			if n.Name == name && name != "" {
				return v, n
			}
		}
	}
	return nil, nil
}

// SnapshotSettings are those of snapshot config. In a command, nil leaves one unchanged.
type SnapshotSettings struct {
	HardLimit        *int  `json:"hardLimit,omitempty"`
	SoftPercent      *int  `json:"softPercent,omitempty"`
	AutoDelete       *bool `json:"autoDelete,omitempty"`
	ActivateOnCreate *bool `json:"activateOnCreate,omitempty"`
}

// MostSnapshots is the default hard limit, and the highest.
const MostSnapshots = 256

func (c SnapshotSettings) or(d SnapshotSettings) SnapshotSettings {
	return SnapshotSettings{cmp.Or(c.HardLimit, d.HardLimit), cmp.Or(c.SoftPercent, d.SoftPercent),
		cmp.Or(c.AutoDelete, d.AutoDelete), cmp.Or(c.ActivateOnCreate, d.ActivateOnCreate)}
}

// SnapshotConfig returns the settings that are in effect. The defaults are GlusterFS's, except for ActivateOnCreate.
func (s *State) SnapshotConfig() SnapshotSettings {
	return s.SnapshotSettings.or(SnapshotSettings{new(MostSnapshots), new(90), new(false),
		new(s.Level >= feature.DefaultSnapDir)})
}

// SnapshotLimits returns the numbers of snapshots that are in effect for a volume.
func (s *State) SnapshotLimits(v *Volume) (hard, soft int) {
	c := s.SnapshotConfig()
	hard = min(*c.HardLimit, cmp.Or(v.SnapshotLimit, MostSnapshots))
	return hard, hard * *c.SoftPercent / 100
}

// ChangeSnapshot changes the snapshots of a volume. One of the fields after ID is set.
type ChangeSnapshot struct {
	VolumeID string `json:"volumeID"`
	ID       uint64 `json:"id,omitempty"`

	Begin    *Snapshot `json:"begin,omitempty"`
	Finish   []Holder  `json:"finish,omitempty"`
	Activate *bool     `json:"activate,omitempty"`
	Delete   bool      `json:"delete,omitempty"`
	Abandon  bool      `json:"abandon,omitempty"` // Delete, but only if it still has an Owner
	Rebuilt  *Holder   `json:"rebuilt,omitempty"`
	Lost     *Holder   `json:"lost,omitempty"`
	Restore  bool      `json:"restore,omitempty"`
	Restored *Holder   `json:"restored,omitempty"`

	SplitBrain map[string]string `json:"split,omitempty"` // goes with Finish
	Force      bool              `json:"force,omitempty"` // goes with Restore, which then cannot be cancelled

	CancelRestore bool `json:"cancelRestore,omitempty"`

	Limit          int       `json:"limit,omitempty"`
	SetSchedule    *Schedule `json:"setSchedule,omitempty"`
	RanSchedule    *Schedule `json:"ranSchedule,omitempty"` // updates only Last and Error
	DeleteSchedule string    `json:"deleteSchedule,omitempty"`
}

func (s *State) changeSnapshot(c *ChangeSnapshot) (next *State, err error) {
	v := s.VolumeWithID(c.VolumeID)
	if v == nil {
		return nil, refuse("The volume has been deleted")
	}
	next = s.with(v, func(v *Volume) {
		v.Snapshots, v.Schedules = slices.Clone(v.Snapshots), slices.Clone(v.Schedules)
		switch i := slices.Index(v.Snapshots, v.Snapshot(c.ID)); {
		case c.Begin != nil:
			err = s.checkBegin(v, c.Begin)
			v.Snapshots, v.LastSnapshot = append(v.Snapshots, c.Begin), c.Begin.ID
		case c.Limit != 0:
			v.SnapshotLimit = c.Limit
		case c.CancelRestore:
			err = v.cancelRestore()
		case c.Restored != nil:
			err = v.noteRestored(*c.Restored, c.ID)
		case c.ID == 0:
			err = v.changeSchedule(c)
		case i < 0:
			err = refuse("The snapshot has been deleted")
		case c.Abandon && v.Snapshots[i].Owner == "":
			err = refuse("The snapshot has been finished")
		case c.Delete || c.Abandon:
			err = cmp.Or(v.checkNotRestoring(v.Snapshots[i]), s.checkNotInUse(v, v.Snapshots[i]))
			v.Snapshots = slices.Delete(v.Snapshots, i, i+1)
		default:
			v.Snapshots[i], v.Bricks = new(*v.Snapshots[i]), slices.Clone(v.Bricks)
			err = s.updateSnapshot(v, v.Snapshots[i], c)
		}
	})
	if err != nil {
		return nil, err
	}
	return next, nil
}

func (s *State) checkBegin(v *Volume, n *Snapshot) error {
	hard, _ := s.SnapshotLimits(v)
	switch _, same := s.SnapshotCalled(n.Name); {
	case same != nil:
		return refuse("Snapshot %s already exists", n.Name)
	case v.Status != Started:
		return refuse("volume %s is not started", v.Name)
	case v.IsTaking() || n.ID <= v.LastSnapshot:
		return refuse("Another snapshot of volume %s is being taken; try again", v.Name)
	case n.Name != "" && len(v.Counted()) >= hard:
		return refuse("Volume %s has reached its limit of %d snapshots; delete some, or see gofs snapshot config",
			v.Name, hard)
	}
	return v.CheckNotSplitting() // a snapshot would keep the space that the split frees
}

// updateSnapshot changes v and n, which are copies.
func (s *State) updateSnapshot(v *Volume, n *Snapshot, c *ChangeSnapshot) error {
	switch {
	case c.Finish != nil:
		if n.Holders, n.SplitBrain = c.Finish, c.SplitBrain; n.Name != "" {
			n.Owner = ""
		}
		for set := range v.BrickSets() {
			if hidden := set[0].Hidden(); hidden && n.Covers(set) || !hidden && !v.Readable(n, set) {
				return refuse("The bricks of volume %s were changed in the meantime; try again", v.Name)
			}
		}
		return nil
	case c.Activate != nil:
		n.Active = *c.Activate
		return nil
	case c.Restore:
		return s.restore(v, n, c.Force)
	}
	h := *cmp.Or(c.Rebuilt, c.Lost, &Holder{})
	i := v.Index(h)
	switch {
	case i < 0:
		return refuse("The brick has left volume %s", v.Name)
	case v.Status != Started || !v.Bricks[i].Runs():
		return refuse("The brick has been stopped") // all bricks of a restore must agree on which ones are emptied
	case c.Rebuilt != nil && !n.Holds(v.Bricks[i]):
		n.Holders = append(slices.Clip(n.Holders), h)
	case c.Lost != nil:
		n.Holders = slices.DeleteFunc(slices.Clone(n.Holders), func(other Holder) bool { return other == h })
		if !v.Readable(n, v.SetOf(i)) {
			return refuse("Snapshot %s is lost, because too few bricks have it; delete it", n.Name)
		}
	}
	return nil
}

// restore is the moment at which a volume goes back to a snapshot: no brick runs again before it has followed.
func (s *State) restore(v *Volume, n *Snapshot, force bool) error {
	if err := v.checkMayRestore(n); err != nil {
		return err
	} else if v.Status == Started {
		return refuse("Volume (%s) has been started. Volume needs to be stopped before restoring a snapshot.", v.Name)
	}
	switch i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Restores != 0 }); {
	case force:
		v.Undo = 0
	case v.Undo != 0: // cancelling goes back to before the first of several restores
	case i >= 0:
		return refuse("Brick %s has yet to follow an earlier restore, so this one could not be cancelled; bring its "+
			"node online, or use force", v.Bricks[i].Name())
	default:
		v.LastSnapshot++
		v.Undo = v.LastSnapshot
	}
	v.sendBricksBack(n.ID)
	return cmp.Or(s.CheckNoJob(v), v.CheckSettled(), v.CheckHeldByQuorum(n))
}

func (v *Volume) sendBricksBack(id uint64) {
	v.Timeline, v.Bricks = v.Timeline+1, slices.Clone(v.Bricks)
	for i := range v.Bricks {
		v.Bricks[i].Restores = id
	}
}

func (v *Volume) cancelRestore() error {
	if v.Undo == 0 {
		return refuse("Volume %s has no restore that can be cancelled. That is possible until the volume is started "+
			"or its bricks are changed, and not after force; restore another snapshot instead", v.Name)
	}
	v.sendBricksBack(v.Undo)
	v.Undo = 0
	return nil
}

func (v *Volume) noteRestored(h Holder, id uint64) error {
	i := v.Index(h)
	if i < 0 {
		return refuse("The brick has left volume %s", v.Name)
	} else if v.Bricks = slices.Clone(v.Bricks); v.Bricks[i].Restores == id {
		v.Bricks[i].Restores = 0
	}
	return nil
}

// checkRestored refuses to start a volume while half of a set's bricks or more would wait for a restore.
func (v *Volume) checkRestored() error {
	for set := range v.BrickSets() {
		waiting := slices.DeleteFunc(slices.Clone(set), func(b Brick) bool { return b.Restores == 0 })
		if CouldOutvote(waiting, set) {
			return waiting[0].CheckRestored()
		}
	}
	return nil
}

// CheckRestored returns the refusal of "volume start" if the brick has yet to follow a restore or its cancellation.
func (b *Brick) CheckRestored() error {
	if b.Restores == 0 {
		return nil
	}
	return refuse("Brick %s has not been restored yet; see gofs doctor. With force, the volume starts without it, "+
		"and the restore can no longer be cancelled", b.Name())
}

// CouldOutvote reports whether some bricks are half of their set or more. That is not the clients' quorum.Rule: it has
// to hold under any options that the volume gets later, and an old log has to replay to the same refusals.
func CouldOutvote(some, set []Brick) bool { return 2*len(some) >= len(set) }

// CheckHeldByQuorum refuses to build a volume from a snapshot if the bricks that lack it, and so would start out empty,
// could outvote the others.
func (v *Volume) CheckHeldByQuorum(n *Snapshot) error {
	for set := range v.BrickSets() {
		if lacking := n.Lacking(set); CouldOutvote(lacking, set) {
			return refuse("Too few bricks have the snapshot: %s was offline or being healed; bring it online, and try "+
				"again when gofs doctor shows that it has caught up", lacking[0].Name())
		}
	}
	return nil
}

func (v *Volume) checkNotRestoring(n *Snapshot) error {
	if i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Restores == n.ID }); i >= 0 {
		return refuse("Brick %s has yet to be restored to snapshot %s; bring its node online, or replace the brick",
			v.Bricks[i].Name(), n.Name)
	}
	return nil
}

func (v *Volume) changeSchedule(c *ChangeSnapshot) error {
	name := cmp.Or(c.SetSchedule, c.RanSchedule, &Schedule{Name: c.DeleteSchedule}).Name
	switch i := slices.IndexFunc(v.Schedules, func(s Schedule) bool { return s.Name == name }); {
	case i < 0 && c.SetSchedule != nil:
		v.Schedules = append(v.Schedules, *c.SetSchedule)
	case i < 0:
		return refuse("Volume %s has no schedule %s", v.Name, name)
	case c.SetSchedule != nil:
		v.Schedules[i] = *c.SetSchedule
	case c.RanSchedule != nil:
		v.Schedules[i].Last, v.Schedules[i].Error = c.RanSchedule.Last, c.RanSchedule.Error
	default:
		v.Schedules = slices.Delete(v.Schedules, i, i+1)
	}
	return nil
}

// CheckSnapshotsSurvive refuses to give up the bricks for which leaves returns true, if a snapshot needs them.
func (v *Volume) CheckSnapshotsSurvive(leaves func(Brick) bool) error {
	lost := v.SnapshotsLostWith(leaves)
	for i := range lost {
		lost[i] = cmp.Or(lost[i], "a temporary one that is in use")
	}
	if len(lost) > 3 {
		lost = append(lost[:3], fmt.Sprintf("and %d more", len(lost)-3))
	} else if lost == nil {
		return nil
	}
	return refuse("This would destroy snapshots of volume %s (%s), because no other brick has their data; clone or "+
		"delete them first, or wait if gofs snapshot status shows them being rebuilt", v.Name, strings.Join(lost, ", "))
}

// SnapshotsLostWith returns the names of the snapshots that need the leaving bricks. A temporary one has the name "".
func (v *Volume) SnapshotsLostWith(leaves func(Brick) bool) []string {
	var lost []string
	for _, n := range v.Snapshots {
		left := &Snapshot{}
		for _, b := range v.Bricks {
			if n.Holds(b) && !leaves(b) {
				left.Holders = append(left.Holders, b.Holder())
			}
		}
		for set := range v.BrickSets() {
			if n.Covers(set) && !v.Readable(left, set) {
				lost = append(lost, n.Name)
				break
			}
		}
	}
	return lost
}

// destroy forgets a volume, unless it has sessions or snapshots. v may be nil.
func (s *State) destroy(v *Volume) (*State, error) {
	if v != nil && len(v.Sessions) > 0 {
		return nil, refuse("Volume %s has a geo-replication session; delete that first", v.Name)
	} else if v != nil && len(v.Listed()) > 0 {
		return nil, refuse("Volume %s has %d snapshots; delete them first with gofs snapshot delete volume %[1]s",
			v.Name, len(v.Listed()))
	} else if v != nil && s.BucketsIn(v.Name) != nil {
		return nil, refuse("Volume %s has S3 buckets (%.200s); delete them first with gofs s3 bucket delete", v.Name,
			strings.Join(s.BucketsIn(v.Name), ", "))
	}
	return s.without(v), nil
}
