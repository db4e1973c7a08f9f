package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A Taken is a snapshot that has just been taken, with its volume as of then.
type Taken struct {
	Volume   *store.Volume
	Snapshot *store.Snapshot
	// Release must be called. It deletes a temporary snapshot.
	Release func()
	Warning string // whole lines
}

// Temporary takes a snapshot that users do not see, and that goes away if this daemon dies.
func (ss *Snapshots) Temporary(ctx context.Context, volume string) (*Taken, error) {
	return ss.take(ctx, volume, store.Snapshot{})
}

// take enters a snapshot into the configuration, has the bricks take it, and records which of them have.
func (ss *Snapshots) take(ctx context.Context, volume string, n store.Snapshot) (_ *Taken, err error) {
	n.UUID, n.Owner = fop.NewGFID().String(), ss.pool.Self()
	ss.owned.Store(n.UUID, nil)
	t := &Taken{Release: func() {
		ss.owned.Delete(n.UUID)
		if v := ss.pool.State().Volumes[volume]; v != nil {
			_ = ss.deleteAbandoned(context.WithoutCancel(ctx), v) // Run tries again
		}
	}}
	defer func() {
		if err != nil {
			t.Release()
		}
	}()
	v, err := ss.begin(ctx, volume, &n)
	if err != nil {
		return nil, err
	}
	c, err := ss.cut(ctx, v, n.ID)
	if err == nil {
		err = ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Finish: c.holders(), SplitBrain: c.splitBrainPaths})
	}
	if err == nil {
		t.Volume, err = ss.pool.Volume(volume)
	}
	if err != nil {
		return nil, err
	}
	if t.Snapshot, t.Warning = t.Volume.Snapshot(n.ID), c.warning(); t.Snapshot == nil {
		return nil, mgmt.Errorf("The snapshot was deleted as soon as it was taken")
	}
	return t, nil
}

// begin waits for any other snapshot of the volume that is being taken, and enters n.
func (ss *Snapshots) begin(ctx context.Context, volume string, n *store.Snapshot) (*store.Volume, error) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		v, err := ss.current(ctx, volume)
		if err != nil {
			return nil, err
		} else if v.IsTaking() {
			continue
		}
		// The clock keeps the ID above those that an earlier volume may have left on the same bricks.
		n.Created = time.Now().UTC().Truncate(time.Second)
		n.ID = max(v.LastSnapshot+1, uint64(time.Now().UnixMilli()))
		err = ss.commit(ctx, v, store.ChangeSnapshot{Begin: new(*n)})
		if !pool.Refused(err) {
			return v, err
		} else if now, e := ss.current(ctx, volume); e != nil || now.LastSnapshot == v.LastSnapshot {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

// A cut is one attempt to take a snapshot on the bricks.
type cut struct {
	ss      *Snapshots
	v       *store.Volume
	id      fop.SnapshotID
	members []*member // in the order of v.Bricks

	slow    bool // a mount has not paused in time
	insists bool // that has happened in an earlier attempt

	splitBrain      []fop.GFID        // as in snap.Step
	splitBrainPaths map[string]string // as in store.Snapshot
}

// A member is a brick's part in a cut.
type member struct {
	store.Brick
	snap.Frozen
	err    error // why it has dropped out
	stale  bool  // it has missed changes, so it only testifies about the others
	lacks  bool  // a silent mount has acknowledged changes that it may not have
	waits  bool  // a mount has not paused
	copies bool  // as in snap.Status

	blames snap.BlameList
	paths  map[fop.GFID]string // as in snap.Status
}

func (m *member) holds() bool { return m.err == nil && !m.stale }

func (m *member) isWaiting() bool { return m.takesPart() && m.waits }

const (
	// patience is for how long we try again while the bricks are busy.
	patience = 20 * time.Second
	// All mounts stand still while one is slow to pause, so that costs only two attempts. The first waits for
	// snap.Patience. After respite, a silent mount has been disconnected. The second waits insistence times as long as
	// the first, for a mount whose calls are just slow.
	respite, insistence = timeouts.Frame - snap.Patience, 4
)

// cut takes a snapshot on the bricks, and makes it durable.
func (ss *Snapshots) cut(ctx context.Context, v *store.Volume, id fop.SnapshotID) (*cut, error) {
	for began, insists := time.Now(), false; ; {
		c := ss.survey(ctx, v, id)
		if err := c.check(); err != nil {
			return nil, err
		}
		c.insists = insists
		err := c.atOneMoment(ctx)
		if err == nil {
			step(ctx, c, snap.Sync, (*member).holds,
				func(m *member, st snap.Status) { m.copies, m.paths = st.Copies, st.Paths })
			c.nameSplitBrain()
			return c, c.check()
		}
		delay := 50*time.Millisecond + time.Since(began)/8
		if c.slow {
			delay, insists = respite, true
		}
		if c.slow && c.insists || time.Since(began) > patience || sleep.For(ctx, delay) != nil {
			return nil, err
		}
	}
}

// step sends a request to the members for which to returns true. Those that fail drop out.
func step[R any](ctx context.Context, c *cut, method snap.Method[snap.Step, R], to func(*member) bool,
	answered func(*member, R)) {
	inParallel(c.members, func(_ int, m *member) {
		if !to(m) {
			return
		}
		r, err := ask(ctx, c.ss, c.v, m.Brick, method, snap.Step{ID: c.id, Split: c.splitBrain})
		if m.err = err; err == nil && answered != nil {
			answered(m, r)
		}
	})
}

func (m *member) takesPart() bool { return m.err == nil }

// survey finds out which bricks are online and which are stale, without disturbing applications.
func (ss *Snapshots) survey(ctx context.Context, v *store.Volume, id fop.SnapshotID) *cut {
	c := &cut{ss: ss, v: v, id: id}
	for _, b := range v.Bricks {
		m := &member{Brick: b}
		if c.members = append(c.members, m); b.Hidden() || !b.Runs() {
			m.err = fmt.Errorf("brick %s is not in service", b.Name())
		}
	}
	step(ctx, c, snap.GetStatus, (*member).takesPart, nil) // fails quickly if a brick hangs
	step(ctx, c, snap.Survey, (*member).takesPart, func(m *member, blamed []string) { m.Blamed = blamed })
	c.findHolders(ctx)
	return c
}

func (c *cut) findStale() {
	for _, m := range c.members {
		m.stale = slices.ContainsFunc(c.members, func(by *member) bool { return slices.Contains(by.Blamed, m.ID) })
	}
}

// atOneMoment freezes all bricks before it lets any of them go on. If it returns an error, none has taken the snapshot.
func (c *cut) atOneMoment(ctx context.Context) error {
	asked := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return !m.takesPart() })
	err := c.gather(ctx)
	if err == nil {
		err = c.freeze(ctx)
	}
	inParallel(asked, func(_ int, m *member) {
		q := snap.Step{ID: c.id, Keep: err == nil && m.holds(), Split: c.splitBrain}
		_, failed := ask(context.WithoutCancel(ctx), c.ss, c.v, m.Brick, snap.Resume, q)
		m.err = cmp.Or(m.err, failed)
	})
	return err
}

// gather has the mounts send their buffered changes. A set lacks those of a silent mount if most of its good bricks say
// so. A mount that has lost only the others has carried on without them.
func (c *cut) gather(ctx context.Context) error {
	step(ctx, c, snap.Gather, (*member).takesPart, func(m *member, lacks bool) { m.lacks = lacks })
	for set := range slices.Chunk(c.members, c.v.Replica) {
		good := slices.DeleteFunc(slices.Clone(set), func(m *member) bool { return !m.holds() })
		complete := slices.DeleteFunc(slices.Clone(good), func(m *member) bool { return m.lacks })
		if 2*len(complete) < len(good) {
			return mgmt.Errorf("A mount has stopped responding, and the snapshot would lack changes that it has "+
				"acknowledged; the log of brick %s names it. Restore its connection, or try again in a minute, when "+
				"it counts as crashed", good[0].Name())
		}
	}
	return nil
}

// pause has the mounts finish their calls. Each round goes to all bricks, which keeps the other mounts from resuming.
func (c *cut) pause(ctx context.Context) error {
	for round := 1; ; round++ {
		step(ctx, c, snap.Pause, (*member).takesPart, func(m *member, unresponsive bool) { m.waits = unresponsive })
		i := slices.IndexFunc(c.members, (*member).isWaiting)
		if i < 0 {
			return nil
		} else if !c.insists || round == insistence {
			c.slow = true
			return mgmt.Errorf("A mount of brick %s does not pause, so the snapshot could have half of one of its "+
				"calls. Try again when it responds, or has been disconnected", c.members[i].Name())
		}
	}
}

// freeze stops all changes, and checks that the bricks can make a snapshot of what they have.
func (c *cut) freeze(ctx context.Context) error {
	if err := c.pause(ctx); err != nil {
		return err
	}
	step(ctx, c, snap.Freeze, (*member).takesPart, func(m *member, f snap.Frozen) { m.Frozen = f })
	c.findHolders(ctx)
	err := cmp.Or(c.check(), c.checkLoneBricks(ctx))
	for set := range slices.Chunk(c.members, c.v.Replica) {
		if err == nil && !namesAgree(set) {
			err = mgmt.Errorf("The bricks in the set of %s disagree about an interrupted rename or unlink; check that "+
				"their heal daemons run, and try again", set[0].Name())
		}
	}
	return err
}

func (c *cut) holders() (list []store.Holder) {
	for _, m := range c.members {
		if m.holds() {
			list = append(list, m.Holder())
		}
	}
	return list
}

// check requires a quorum of each set, which knows of all blame, and enough bricks that nobody blames.
func (c *cut) check() error {
	n := &store.Snapshot{Holders: c.holders()}
	for first := 0; first < len(c.members); first += c.v.Replica {
		var present, size int
		var why error
		for _, m := range c.members[first:][:c.v.Replica] {
			if !m.Hidden() {
				if size, why = size+1, cmp.Or(why, m.err); m.err == nil {
					present++
				}
			}
		}
		// Of two bricks, the first is a quorum by itself, and so is the second unless the option says otherwise.
		rule, _ := c.v.Option("cluster.quorum-type")
		alone := size == 2 && present == 1 && (rule != "auto" || c.members[first].err == nil)
		switch {
		case size == 0:
		case 2*present <= size && !alone || present < c.v.DataBricks():
			return mgmt.Errorf("A set of volume %s has no quorum: %v", c.v.Name, why)
		case !c.v.Readable(n, c.v.SetOf(first)):
			return mgmt.Errorf("Too few bricks in the set of %s are online and up to date; try again when gofs "+
				"volume heal %s info shows that they are healed", c.members[first].Name(), c.v.Name)
		}
	}
	return nil
}

// checkLoneBricks refuses a brick of a pair that takes part alone although it is behind. Only its partner blames it.
func (c *cut) checkLoneBricks(ctx context.Context) error {
	var lone []string
	for i, m := range c.members {
		if partner, paired := c.v.Partner(i); paired && m.takesPart() && !c.members[partner].takesPart() {
			lone = append(lone, m.Name())
		}
	}
	if lone == nil {
		return nil
	}
	if err := c.ss.pool.CatchUp(ctx); err != nil {
		return err
	}
	now := c.ss.pool.State().VolumeWithID(c.v.ID)
	for _, name := range lone {
		if now == nil || !now.IsCurrent(name) {
			return mgmt.Errorf("Brick %s may lack changes that only the other brick of its set has; bring that one "+
				"back, and try again", name)
		}
	}
	return nil
}

// namesAgree reports whether the holders in a set have applied the same namespace operations, with an outcome that
// recovery would not change. A snapshot then needs no journal. Mounts have finished their operations by now, so this
// fails only for those of a rebalance, or of a client that has died.
func namesAgree(set []*member) bool {
	for _, a := range set {
		for id, mine := range a.Epochs {
			for _, b := range set {
				theirs, known := b.Epochs[id]
				if a.holds() && b.takesPart() && known && !epochAgrees(mine, theirs, b.holds()) {
					return false
				}
			}
		}
	}
	return true
}

func epochAgrees(mine, theirs snap.Epoch, theyHold bool) bool {
	if mine.Phase >= fop.EpochClosed {
		return true
	} else if theirs.Phase >= fop.EpochDecided { // a verdict is still to be carried out here
		return false
	}
	for seq, op := range mine.Operations {
		expected := theyHold && op.Targets>>theirs.Self&1 != 0 && seq > theirs.Done
		if op.Progress == fop.Started ||
			op.Progress.InEffect() && expected && !theirs.Operations[seq].Progress.InEffect() {
			return false
		}
	}
	return true
}

func (c *cut) warning() (text string) {
	for _, path := range (&store.Snapshot{SplitBrain: c.splitBrainPaths}).SplitBrainPaths() {
		text += fmt.Sprintf("\"%s\" is in split-brain, and may be unreadable in the snapshot\n", path)
	}
	for _, m := range c.members {
		if !m.holds() && !m.Hidden() {
			text += fmt.Sprintf("Brick %s is offline or being healed, and will get the snapshot later\n", m.Name())
		}
	}
	for i, m := range c.members {
		if m.copies && !c.v.IsArbiter(i) {
			return text + fmt.Sprintf("The filesystem of %s has no reflinks, unlike XFS: the first overwrite of a "+
				"file after each snapshot will wait for a full copy of it, and take that much space\n", m.Name())
		}
	}
	return text
}
