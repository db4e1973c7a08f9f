package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// versions reminds of an upgrade that is not finished.
func (e *exam) versions() {
	if awaitsMigration(e.Health) {
		e.find(mgmt.Critical, "feature-level", about{},
			"The pool is at feature level 0, so upgraded servers start no bricks and change nothing. Its level rises "+
				"once all servers are upgraded.",
			remedy("See which are left", "gofs pool level"),
			remedy("To go on without them", "gofs pool level raise force"))
		return
	}
	hosts := map[string][]string{}
	for _, n := range e.Nodes {
		if n.Version != "" {
			hosts[n.Version] = append(hosts[n.Version], n.Host)
		}
	}
	if len(hosts) < 2 {
		e.level()
		return
	}
	problem := "The nodes run different versions."
	for _, version := range slices.Sorted(maps.Keys(hosts)) {
		problem += fmt.Sprintf(" %s: %s.", version, some(hosts[version]))
	}
	e.find(mgmt.Notice, "versions", about{}, problem,
		remedy("Install the newest version on all of them, and then", "gofs pool restart"))
}

// level points to the last step of an upgrade.
func (e *exam) level() {
	if r := Upgrade(e.Health); r.Newest > r.Level {
		e.find(mgmt.Notice, "feature-level", about{},
			fmt.Sprintf("The pool is at feature level %v, although its servers support level %v.", r.Level, r.Newest),
			remedy("See what is left to upgrade", "gofs pool level"),
			remedy("Once you no longer want to go back to the previous release", "gofs pool level raise"))
	}
}

// awaitsMigration reports whether the pool is at level 0, and has a node that cannot serve it at that level.
func awaitsMigration(h *mgmt.Health) bool {
	return h.Level == 0 && slices.ContainsFunc(h.Nodes, func(n mgmt.NodeHealth) bool { return n.Levels.Oldest > 0 })
}

// Upgrade reports what keeps the pool from the highest feature level that one of its nodes supports. It names only
// what can be done next: first the daemons are upgraded, then the bricks, and then the clients. Outdated daemons and
// bricks are Lasting obstacles. A pool that awaits its migration goes no further than that, and may do so by force.
func Upgrade(h *mgmt.Health) *mgmt.LevelReport {
	r := &mgmt.LevelReport{Level: h.Level, Newest: h.Level, Obstacles: []mgmt.Obstacle{}}
	for _, n := range h.Nodes {
		r.Nodes, r.Newest = append(r.Nodes, n.Peer), max(r.Newest, n.Levels.Newest)
	}
	if r.Newest == r.Level {
		return r
	}
	seen := map[string]bool{}
	add := func(lasting bool, format string, a ...any) {
		if problem := fmt.Sprintf(format, a...); !seen[problem] {
			seen[problem] = true
			r.Obstacles = append(r.Obstacles, mgmt.Obstacle{Problem: problem, Lasting: lasting})
		}
	}
	if awaitsMigration(h) {
		r.Newest = 0
		for _, n := range h.Nodes {
			if r.Newest = max(r.Newest, n.Levels.Oldest); n.Levels.Oldest == 0 {
				add(false, "%s has last run gofs %s. Install the new release there, and start it.", n.Host, n.Version)
			}
		}
		return r
	}
	for _, n := range h.Nodes {
		if n.Levels.Newest < r.Newest {
			add(true, "%s runs gofs %s. Install the new release there.", n.Host, n.Version)
		}
	}
	if len(r.Obstacles) > 0 {
		return r
	}
	for _, n := range h.Nodes {
		if !n.Answers {
			add(false, "%s does not answer, so its bricks may still run the previous release. Bring it back.", n.Host)
		}
	}
	for _, b := range h.Bricks {
		switch {
		case b.Newest != nil && *b.Newest < r.Newest:
			add(true, "Bricks on %s still run the previous release. Run 'gofs pool restart'.", b.Host)
		case b.State == mgmt.BrickOffline:
			add(false, "Brick %s is offline, so its clients are not known, and a set of two may stop without it. "+
				"Bring it back or replace it.", b.Name())
		}
	}
	if slices.ContainsFunc(r.Obstacles, func(o mgmt.Obstacle) bool { return o.Lasting }) {
		return r
	}
	for _, n := range h.Nodes {
		for _, c := range n.Insecure {
			add(false, "A GlusterFS client of volume %s (%q) has connected from an unprivileged port. Mount or start "+
				"it again as root, or run 'gofs volume set %[1]s server.allow-insecure on'.", c.Volume, c.ID)
		}
	}
	for v, b := range h.Bricks {
		for _, c := range b.Outdated {
			what, advice := describeOutdated(c.Label)
			add(false, "%s on %s (%q) uses %s with the previous release. %s.", what, c.Address, c.Process, v.Name,
				advice)
		}
	}
	return r
}

// describeOutdated says what a client with this label is, and how it is upgraded.
func describeOutdated(label string) (what, advice string) {
	switch {
	case strings.HasPrefix(label, "/"):
		return fmt.Sprintf("The mount %q", label), "Install the new one, and run 'gofs client upgrade'"
	case label == "nfs":
		return "The NFS server", "Run 'gofs pool restart'"
	case label == "s3":
		return "The S3 server", "Run 'gofs pool restart'"
	case label == "gateway":
		return "The gateway", "Run 'systemctl restart gofs-bricks' there, during its maintenance"
	}
	return fmt.Sprintf("The program %q", label), "Restart it with the new one"
}
