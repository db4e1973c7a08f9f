package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A repair is a replace-brick that no person has asked for, so it is more careful (safety.Report.MayRepair), and
// nobody's consent to a loss counts.

// CheckRepair returns why the pool may not replace brick i of v by itself, or nil.
func (vs *Volumes) CheckRepair(ctx context.Context, v *store.Volume, i int) error {
	c := &brickChange{vs: vs, v: v}
	return c.checkRepairable(ctx, i)
}

func (c *brickChange) checkRepairable(ctx context.Context, i int) error {
	r := safety.Configured(c.v, i)
	c.dead = c.vs.offline(ctx, c.v, i)
	dead := r.Named(c.dead...)
	c.vs.hear(ctx, c.v, &mgmt.BlameAsk{Bricks: r.IDs(r.All() &^ dead)}, r)
	if err := r.MayRepair(i%c.v.Replica, dead); err != nil {
		return err
	}
	return c.checkCopies(ctx, []int{i})
}

// Repair puts the reserved brick called to (host:path) in the place of brick i of v, and records that as a
// store.Rebuild with its event. It refuses as CheckRepair does, or if the volume's bricks have changed.
func (vs *Volumes) Repair(ctx context.Context, v *store.Volume, i int, to, reason string) error {
	c := vs.beginChange(v)
	defer c.end(ctx)
	c.repairs = reason
	_, err := c.replace(ctx, i, &mgmt.ReplaceReq{New: to})
	return err
}

// repairEvent is the event of the rebuild that a change begins.
func repairEvent(q *store.ChangeBricks) store.Event {
	m := q.Rebuild
	i := slices.IndexFunc(q.After, func(b store.Brick) bool { return b.Holder() == m.To })
	text := fmt.Sprintf("Rebuilding brick %s of volume %s as %s, because %s.", m.From, q.Name, q.After[i].Name(),
		m.Reason)
	if !q.Before[i].IsPools() {
		text += " If the old directory comes back, it is yours to delete."
	}
	return store.Event{Time: m.Began, Severity: string(mgmt.Notice), Kind: "repair-started", Volume: q.Name,
		Node: q.Before[i].Host, Subject: m.From, Message: text}
}

// FinishRepair ends the rebuild to brick i of v, if that brick has all files and snapshots by now. If it has only the
// files, that is recorded.
func (vs *Volumes) FinishRepair(ctx context.Context, v *store.Volume, i int) error {
	m := v.RebuildOf(i)
	// A brick that reads its index while a directory is healed can miss both that and its new entries, so we ask twice.
	if m == nil || m.Healed && v.LacksSnapshots(i) || !vs.isFilled(ctx, v, i) || !vs.isFilled(ctx, v, i) {
		return nil
	}
	if v.LacksSnapshots(i) {
		_, err := vs.pool.Commit(ctx,
			&store.Command{EndRebuild: &store.EndRebuild{VolumeID: v.ID, To: m.To, FilesOnly: true}})
		return err
	}
	b := &v.Bricks[i]
	e := store.Event{Time: time.Now(), Severity: string(mgmt.Notice), Kind: "repair-finished", Volume: v.Name,
		Node: b.Host, Subject: m.From, Message: fmt.Sprintf("Brick %s of volume %s is rebuilt, after %v.", b.Name(),
			v.Name, max(time.Since(m.Began), 0).Round(time.Second))}
	_, err := vs.pool.Commit(ctx, &store.Command{EndRebuild: &store.EndRebuild{VolumeID: v.ID, To: m.To},
		Events: []store.Event{e}})
	return err
}

// isFilled asks the set of the new brick i whether that has all files.
func (vs *Volumes) isFilled(ctx context.Context, v *store.Volume, i int) bool {
	r := safety.Configured(v, i)
	vs.hear(ctx, v, &mgmt.BlameAsk{Bricks: []string{v.Bricks[i].ID}, Any: true}, r)
	return r.IsFilled(i % v.Replica)
}
