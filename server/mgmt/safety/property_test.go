package safety

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
)

// A history is a world that also knows the truth: which bricks have the latest version of each file.
type history struct {
	*world
	rule    quorum.Rule
	need    int
	data    quorum.Set
	paired  bool
	current map[string]quorum.Set
}

// step has the bricks in up change or heal a file, if a client or a healer could do that.
func (h *history) step(up quorum.Set, file string, heals bool) {
	all, good := quorum.All(h.Replica), h.current[file]&up
	if !h.rule.Met(up) || (good&h.data).Len() < h.need || h.paired && up&^h.is["behind"] == 0 {
		return
	}
	if heals {
		h.current[file] |= up
	} else {
		h.current[file] = good
	}
	for i := range up.Each {
		if h.blames[i][file] = all &^ h.current[file]; h.blames[i][file] == 0 {
			delete(h.blames[i], file)
		}
	}
	if h.paired {
		h.is["behind"] = all &^ (h.current["f"] & h.current["g"])
	}
}

// keeps reports whether the bricks in s have enough good copies of every file.
func (h *history) keeps(s quorum.Set) bool {
	return min((s&h.data&h.current["f"]).Len(), (s&h.data&h.current["g"]).Len()) >= h.need
}

func randomHistory(rng *rand.Rand, shape string) *history {
	v := parseVolume(strings.Fields(shape))
	all := quorum.All(v.Replica)
	h := &history{world: newWorld(v), need: v.DataBricks(), data: quorum.All(v.Replica - v.Arbiter),
		current: map[string]quorum.Set{"f": all, "g": all}}
	kind, _ := v.Option("cluster.quorum-type")
	count, _ := v.Option("cluster.quorum-count")
	if h.rule, _ = quorum.Parse(kind, count, v.Replica); v.Redundancy > 0 {
		h.rule = quorum.Dispersed(v.Replica, v.Redundancy)
	}
	_, h.paired = v.Partner(0)
	few := func() quorum.Set { return quorum.Set(rng.Uint32()&rng.Uint32()) & all }
	for range rng.IntN(8) {
		h.step(all&^few(), []string{"f", "g"}[rng.IntN(2)], rng.IntN(2) == 0)
	}
	h.is["offline"] = few()
	return h
}

// TestDecisionsKeepTheData checks the package's invariants against the truth, after random changes, heals and outages.
func TestDecisionsKeepTheData(t *testing.T) {
	allowed := map[string]int{}
	for _, shape := range []string{"bricks=2", "bricks=2 quorum-type=none", "bricks=2 quorum-type=auto", "bricks=3",
		"bricks=3 arbiter=1", "bricks=3 quorum-type=none", "bricks=4", "bricks=5", "bricks=5 quorum-type=none",
		"bricks=5 quorum-type=fixed quorum-count=2", "bricks=3 redundancy=1", "bricks=6 redundancy=2"} {

		lost, restarted := allowed["lose"], allowed["restart"]
		for seed := range uint64(500) {
			rng := rand.New(rand.NewPCG(seed, 0))
			h := randomHistory(rng, shape)
			i, all := rng.IntN(h.Replica), quorum.All(h.Replica)
			brick, offline, complete := quorum.Of(i), h.offline(), h.current["f"]&h.current["g"]
			rest := all &^ brick &^ offline
			check := func(what string, yes, rightly bool) {
				if yes {
					allowed[what]++
				}
				if yes && !rightly {
					t.Fatalf("%s, seed %d: %s %c: %v, blames %v, current %v", shape, seed, what, 'A'+i,
						h.is, h.blames, h.current)
				}
			}
			// Without a quorum or a witness, nobody knows what a single offline brick has done.
			unknowable := !h.paired && offline.Len() == 1 && h.rule.Met(offline)
			// A brick that stays offline is not lost.
			staying := all &^ brick
			if offline.Has(i) {
				staying = rest
			}

			for _, lowers := range []bool{false, true} {
				_, err := h.mayLose(brick, lowers)
				check("lose", err == nil && !(h.IsArbiter(i) && !lowers), h.keeps(staying) || unknowable)
			}
			_, err := h.mayLose(brick, false)
			check("repair", h.mayRepair(i) == nil && err == nil, rest&^complete == 0 || unknowable)
			check("restart", h.mayRestart(i) == nil && !offline.Has(i), all&^brick&^complete == 0)
			check("stop", h.mayStop(brick) == nil && !offline.Has(i),
				h.rule.Met(rest) && (h.keeps(rest) || h.rule.Divides() && offline != 0))
			check("delete", h.askedAbout(i).MayDelete(i, all), complete.Has(i))

			h.is["given-up"] = offline
			_, err = h.mayLose(brick, false)
			check("consent", offline.Has(i) && (rest&h.data).Len() >= h.need, err == nil)
		}
		if allowed["lose"] == lost || allowed["restart"] == restarted {
			t.Errorf("%s: no brick may ever be lost, or none restarted", shape)
		}
	}
	for _, what := range []string{"lose", "repair", "restart", "stop", "delete", "consent"} {
		if allowed[what] < 100 {
			t.Errorf("%q was tested only %d times", what, allowed[what])
		}
	}
}
