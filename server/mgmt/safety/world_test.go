package safety

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A world is a volume of one set, with bricks whose IDs are A, B and so on. It asks them as the daemon does.
type world struct {
	*store.Volume
	is     map[string]quorum.Set   // the bricks that are "offline", "hung" and so on
	blames []map[string]quorum.Set // for each brick, by file; blame for the file "root" means unfilled
}

func newWorld(v *store.Volume) *world {
	w := &world{Volume: v, is: map[string]quorum.Set{}}
	for i := range v.Replica {
		id := string(rune('A' + i))
		v.Bricks = append(v.Bricks, store.Brick{Host: "h", Path: "/" + id, ID: id})
		w.blames = append(w.blames, map[string]quorum.Set{})
	}
	return w
}

// configured enters the states that the pool's log has.
func (w *world) configured() *Report {
	var pair store.Pair
	for i := range w.Bricks {
		b := &w.Bricks[i]
		if b.Waits = w.is["hidden"].Has(i); w.is["replaced"].Has(i) {
			b.Disk = 1
		}
		if !w.is["behind"].Has(i) {
			pair.Current = append(pair.Current, b.Holder())
		}
	}
	w.Pairs = map[string]store.Pair{"A": pair}
	return Configured(w.Volume, 0)
}

func (w *world) offline() quorum.Set { return w.is["offline"] | w.is["hidden"] }

func (w *world) hear(r *Report, about quorum.Set) *Report {
	q := &mgmt.BlameAsk{Bricks: r.IDs(about)}
	for i, b := range w.Bricks {
		reply := mgmt.BlameReport{Unfilled: r.IDs(w.blames[i]["root"] & about), Lost: w.is["unrepairable"].Has(i),
			More: w.is["swamped"]&about != 0}
		for _, file := range slices.Sorted(maps.Keys(w.blames[i])) {
			if ids := r.IDs(w.blames[i][file] & about); ids != nil {
				reply.Inodes = append(reply.Inodes, mgmt.Blame{GFID: file, Bricks: ids})
			}
		}
		if w.is["corrupt"].Has(i) {
			reply.Corrupt = []string{"f"}
		}
		a := &mgmt.BrickAnswer{Brick: mgmt.Brick{Host: b.Host, Path: b.Path, ID: b.ID}, Online: !w.offline().Has(i)}
		if a.Body, _ = json.Marshal(reply); !a.Online || w.is["quarantined"].Has(i) {
			a.Error = "no answer"
		}
		r.Hear(q, a)
	}
	return r
}

func (w *world) mayLose(bricks quorum.Set, lowers bool) (anyStale bool, err error) {
	r, l := w.configured(), Loss{Bricks: bricks, Lowers: lowers, Held: w.is["held"], GivenUp: w.is["given-up"]}
	if !lowers && bricks&w.offline() != 0 {
		l.Dead, l.Accepted = w.offline(), w.offline()&^l.GivenUp == 0
	}
	w.hear(r, r.Data(r.All()&^bricks))
	return w.hear(r, r.WithIDs(r.AlsoAsk(l)...)).MayLose(l)
}

func (w *world) mayRepair(i int) error {
	r := w.configured()
	return w.hear(r, r.All()&^w.offline()).MayRepair(i, w.offline())
}

func (w *world) mayRestart(i int) error {
	r := w.configured()
	r.Hung = w.is["hung"]
	return w.hear(r, r.All()&^quorum.Of(i)).MayRestart(i)
}

func (w *world) askedAbout(i int) *Report { return w.hear(w.configured(), quorum.Of(i)) }

func (w *world) mayStop(bricks quorum.Set) []mgmt.Obstacle {
	v, set := &mgmt.VolumeHealth{Name: w.Name, Redundancy: w.Redundancy}, &mgmt.SetHealth{}
	v.QuorumType, _ = w.Option("cluster.quorum-type")
	v.QuorumCount, _ = w.Option("cluster.quorum-count")
	w.configured()
	for i, b := range w.Bricks {
		h := mgmt.BrickHealth{Brick: mgmt.Brick{Host: b.Host, Path: b.Path, Arbiter: w.IsArbiter(i)},
			State: mgmt.BrickOnline, Behind: w.IsBehind(i), Filling: w.is["filling"].Has(i),
			Heal: &mgmt.HealInfo{Total: len(w.blames[i])}, Hang: &mgmt.Hang{Over: !w.is["hung"].Has(i)}}
		if b.Hidden() {
			h.State = mgmt.BrickJoining
		} else if w.offline().Has(i) {
			h.State = mgmt.BrickOffline
		}
		set.Bricks = append(set.Bricks, h)
	}
	return Observed(v, set).MayStop(bricks, w.is["going"], w.is["only-copy"] != 0)
}
