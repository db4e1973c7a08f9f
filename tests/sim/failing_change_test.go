package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A staleChange is a command on copies that have missed different things, and were not healed.
type staleChange struct {
	missed  [2]string // commands, each of which another brick of each set has missed
	command string    // or "drain": a mover empties a subvolume
}

func staleChanges() []staleChange {
	const write, link, fill = "write a/x new", "ln a/x b/l", "touch a/d/f"
	return []staleChange{
		{[2]string{write, link}, "rm a/x"},
		{[2]string{link, write}, "rm a/x"},
		{[2]string{link, write}, "rm b/l"},
		{[2]string{link, write}, "mv b/y a/x"},
		{[2]string{link, write}, "mv a/x b/l"},
		{[2]string{link, write}, "write b/l end"},
		{[2]string{write, "touch a/n"}, "rm a/x"},
		{[2]string{write, "touch a/n"}, "mv b/y a/x"},
		{[2]string{write, "touch b/n"}, "mv a/x b/y"},
		{[2]string{write, "touch b/n"}, link},
		{[2]string{write, "mv a/x b/z"}, "mv b/z a/x"},
		{[2]string{write, "mv a/x b/z"}, "rm b/z"},
		{[2]string{write, "mv a/x b/z"}, "touch a/x"},
		{[2]string{fill, "touch a/n"}, "rmdir a/d"},
		{[2]string{fill, "mkdir b/e"}, "mv b/e a/d"},
		{[2]string{fill, "mkdir b/e"}, "mv a/d b/e"},
		{[2]string{"mv a/d b/e", write}, "mv a b/e/a"},
	}
}

// A client could take a brick that fails for one that has nothing to say, as a healer could
// (TestEachRequestOfHealingFails). The same commands without a failure tell what has to be there. The seed chooses the
// kind of volume, the stale bricks, the one that is offline during the command, and the GFIDs.
func TestEachRequestOfChangeFails(t *testing.T) {
	skipIfShort(t)
	kinds := []string{"replica 3", "arbiter", "distributed", "distributed replica 3"}
	for _, c := range staleChanges() {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			eachSeed(t, 3, func(t *testing.T, seed uint64) { c.test(t, kind(kinds[seed%4]), seed) })
		})
	}
}

// The same for movers. Sets of replicas take minutes, and only run on request: -seed 3.
func TestEachRequestOfMoverFails(t *testing.T) {
	skipIfShort(t)
	c := staleChange{[2]string{"ln a/x b/l", "mv a/x b/z"}, "drain"}
	kinds := []string{"rebalanced", "rebalanced", "rebalanced", "rebalanced replica 3"}
	eachSeed(t, 3, func(t *testing.T, seed uint64) { c.test(t, kind(kinds[seed%4]), seed) })
}

// test fails each request of the command in turn.
func (c staleChange) test(t *testing.T, conf config, seed uint64) {
	before := staleChange{missed: c.missed}.run(t, conf, seed, failure{})
	after := c.run(t, conf, seed, failure{})
	if fop.IsDown(after.err) {
		return // the only good copy is offline, and the client's many tries would take minutes
	}
	eachFailure(conf.bricks, func(f failure) bool {
		got := c.run(t, conf, seed, f)
		wrongSuccess := got.err == nil && (after.err != nil || got.tree != after.tree)
		if wrongSuccess || !isBetween(got.tree, before.tree, after.tree) {
			t.Errorf("%s, seed %d, %+v: the error is %v, and there are %s\nbefore: %s\nwithout the failure: %s",
				conf.name, seed, f, got.err, got.tree, before.tree, after.tree)
		}
		return got.happened
	})
}

// A changeOutcome is what a run of a staleChange leaves.
type changeOutcome struct {
	tree     string // after healing
	err      error  // of the command
	happened bool   // the failure
}

// run makes the volume, runs the command if there is one, and heals.
func (c staleChange) run(t *testing.T, conf config, seed uint64, f failure) (out changeOutcome) {
	script(t, conf, func(s *sim) {
		cryptotest.SetGlobalRandom(s.t, seed)
		m := s.connect(0)
		s.do(m, "mkdir a", "mkdir b", "mkdir a/d", "touch a/x", "write a/x old", "touch b/y", "write b/y other")
		stale, away := [][2]int{{0, 1}, {0, 2}, {2, 1}, {1, 0}, {1, 2}, {2, 0}}[seed/16%6], int(seed/4%4)
		for k, command := range c.missed {
			work := s.resolve(m, command)
			s.withoutReplica(m, stale[k], func() { work() }) // beside an arbiter it may be refused, in all runs alike
		}
		m.Close()
		if c.command != "" {
			m, work := c.connect(s, seed)
			s.withoutReplica(m, away, func() { out.happened = f.during(m.links, func() { out.err = work() }) })
			m.Close()
			m.crash() // else a lock would stay whose release has failed
		}
		time.Sleep(10 * time.Second)
		if conf.replicas() > 1 {
			for set := range conf.bricks / conf.replicas() {
				s.healSet(set)
			}
		}
		m = s.connect(2)
		defer m.Close()
		if out.tree = s.tree(m); s.t.Failed() {
			s.t.Logf("%s, seed %d, %+v", conf.name, seed, f)
		}
	})
	return out
}

// connect returns a new client, and what runs the command on it.
func (c staleChange) connect(s *sim, seed uint64) (*client, func() error) {
	if c.command != "drain" {
		m := s.connect(1)
		return m, s.resolve(m, c.command)
	}
	m := s.connectWith(1, xlator.Options{"decommissioned-bricks": setName(&s.conf, int(seed+seed/4)%s.conf.sets)})
	return m, func() error {
		_, err := s.rebalance(m, nil)
		return err
	}
}

// withoutReplica runs work while brick k of each replica set is offline, if there is such a brick.
func (s *sim) withoutReplica(m *client, k int, work func()) {
	time.Sleep(10 * time.Second) // the leases end
	for i := k; i < len(m.links) && s.conf.replicas() > max(k, 1); i += s.conf.replicas() {
		m.links[i].hold()
		defer m.links[i].release()
	}
	work()
	time.Sleep(10 * time.Second)
}

// isBetween reports whether a failed command may leave the tree got. Each path is as in one of the others. No path and
// no content is lost that both have.
func isBetween(got, before, after string) bool {
	for entry := range strings.FieldsSeq(got) {
		if !slices.Contains(strings.Fields(before+" "+after), entry) {
			return false
		}
	}
	parts := func(tree string) []string { return strings.Fields(strings.ReplaceAll(tree, "=", " =")) }
	for _, part := range parts(before) {
		if slices.Contains(parts(after), part) && !slices.Contains(parts(got), part) {
			return false
		}
	}
	return true
}
