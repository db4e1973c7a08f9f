package volumes

import (
	"context"
	"fmt"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// heal is volume heal: it asks the heal daemons of the volume's nodes.
func (vs *Volumes) heal(ctx context.Context, q *mgmt.HealReq) (*mgmt.HealReply, error) {
	v, err := vs.pool.Volume(q.Name)
	if err != nil {
		return nil, err
	}
	info := q.What == "info" || q.What == "stats" || q.What == "resolve"
	withoutHealing := q.What == "info" || q.What == "resolve" // works also where heal daemons are switched off
	switch {
	case v.Status != store.Started && info:
		return nil, &mgmt.Error{Code: mgmt.CodeNotStarted, Message: v.Name +
			": the volume is not started"}
	case v.Status != store.Started:
		return nil, mgmt.Errorf("Volume %s is not started.", v.Name)
	case v.Replica < 2 && info:
		return nil, &mgmt.Error{Code: mgmt.CodeNotReplicated,
			Message: "This command is supported for only volumes of replicate/disperse type. Volume " + v.Name +
				" is not of type replicate/disperse"}
	case v.Redundancy > 0 && q.What == "resolve" && q.Brick != "":
		return nil, mgmt.Errorf("Volume %s is dispersed, so no brick has a whole copy that could be chosen", v.Name)
	case v.Replica < 2 && len(v.Bricks) > 1 && q.What == "full": // only its directories have several copies
		return &mgmt.HealReply{}, vs.startTreeCheck(ctx, v)
	case !withoutHealing && !volfiles.Healed(v):
		return nil, mgmt.Errorf("Self-heal-daemon is disabled. Heal will not be triggered on volume %s", v.Name)
	}
	if q.Brick != "" && q.What != "full" && !hasBrick(v, q.Brick) {
		return nil, mgmt.Errorf("No brick %s in volume %s", q.Brick, v.Name)
	}
	index := func(*mgmt.HealedBrick, mgmt.None) {}
	switch q.What {
	case "index":
		return askHealers(ctx, vs, v, q.Brick, mgmt.AskHeal, &mgmt.HealAsk{}, index), nil
	case "full":
		if err := vs.startTreeCheck(ctx, v); err != nil {
			vs.log.Warn("this full heal will not compare the sets' directories", "volume", v.Name, "error", err)
		}
		return askHealers(ctx, vs, v, "", mgmt.AskHeal, &mgmt.HealAsk{Full: true}, index), nil
	case "info":
		return askHealers(ctx, vs, v, q.Brick, mgmt.AskHealInfo, &q.Info, func(b *mgmt.HealedBrick, r *mgmt.HealInfo) {
			b.Info = r
			vs.NameShards(ctx, v, r.Entries)
		}), nil
	case "stats":
		return askHealers(ctx, vs, v, q.Brick, mgmt.AskHealStats, &mgmt.HealAsk{},
			func(b *mgmt.HealedBrick, r *mgmt.HealStats) { b.Stats = r }), nil
	case "resolve":
		r := askHealers(ctx, vs, v, q.Brick, mgmt.AskHealResolve, &q.Resolve, putHealed)
		if q.Brick != "" && q.Resolve.File != "" {
			vs.explainMissing(ctx, v, q, r)
		}
		if q.Resolve.File == "" && len(r.Bricks) == 1 && r.Bricks[0].Error != "" {
			return nil, mgmt.Errorf("Cannot heal from %s: %s", q.Brick, r.Bricks[0].Error)
		}
		return r, nil
	}
	return nil, mgmt.Errorf("unknown heal operation %s", q.What)
}

// startTreeCheck has the sets of v compared with each other, unless that is in progress. A heal daemon sees only one
// set at a time.
func (vs *Volumes) startTreeCheck(ctx context.Context, v *store.Volume) error {
	j := vs.pool.State().Job(v.Name, jobkind.TreeCheck, "")
	if len(v.Bricks) == v.Replica || j != nil && j.Active() {
		return nil
	}
	_, err := vs.startJob(ctx, v, &store.Job{Kind: jobkind.TreeCheck})
	return err
}

func putHealed(b *mgmt.HealedBrick, list []mgmt.Healed) { b.Healed = list }

// askHealers asks the heal daemons about the bricks of v, or about the one called only. put puts an answer into its
// place.
func askHealers[Q, R any](ctx context.Context, vs *Volumes, v *store.Volume, only string, m mgmt.Method[Q, R], q *Q,
	put func(*mgmt.HealedBrick, R)) *mgmt.HealReply {

	r := &mgmt.HealReply{Replica: v.Replica}
	for _, a := range ask(ctx, vs, v, only, m, q) {
		b := mgmt.HealedBrick{Brick: a.Brick, Connected: a.Err == nil}
		if i := v.BrickCalled(b.Name()); i >= 0 {
			b.Joining = v.Bricks[i].Joins
		}
		if a.Err != nil {
			b.Error = a.Err.Error()
		} else {
			put(&b, a.Reply)
		}
		r.Bricks = append(r.Bricks, b)
	}
	return r
}

// explainMissing names the bricks that have a file, if the chosen source lacks it because it is in another replica set.
func (vs *Volumes) explainMissing(ctx context.Context, v *store.Volume, q *mgmt.HealReq, r *mgmt.HealReply) {
	for i := range r.Bricks {
		for j := range r.Bricks[i].Healed {
			h := &r.Bricks[i].Healed[j]
			if h.Error != syscall.ENOENT.Error() {
				continue
			}
			var have []string
			for _, b := range askHealers(ctx, vs, v, "", mgmt.AskHealFind, &q.Resolve, putHealed).Bricks {
				if len(b.Healed) == 1 && b.Healed[0].Error == "" {
					have = append(have, b.Name())
				}
			}
			if have != nil {
				h.Error = fmt.Sprintf("brick %s belongs to another replica set; the copies are on %s", q.Brick,
					strings.Join(have, " and "))
			}
		}
	}
}

// healers are the heal daemons of the nodes that have bricks of v and answer, this node's first.
func (vs *Volumes) healers(v *store.Volume, states map[string]*mgmt.ProcessState) (out []mgmt.ProcessState) {
	if !volfiles.Healed(v) {
		return nil
	}
	for _, id := range vs.nodesOf(v) {
		if st := states[id]; st != nil {
			out = append(out, vs.placed(*st, id))
		}
	}
	return out
}
