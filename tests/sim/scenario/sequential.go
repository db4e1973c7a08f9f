package scenario

import (
	"fmt"
	"slices"
	"strings"
)

// sequentialSteps is how many operations follow the creation of the tree.
const sequentialSteps = 10

// A tree is what may exist during a sequential workload. After an interrupted rename it has both names.
type tree struct {
	g       *generator
	dirs    []string // by the names they were created with; "" is the root
	inodes  []string // likewise, but "/" is the root
	entries []entry
	count   int // of names so far
}

type entry struct {
	path  string
	inode string
	isDir bool
}

// sequential generates a few operations on a few inodes. A brick is offline during each, and one or two are
// interrupted. In a concurrent workload most changes reach all bricks, so three faults rarely meet at one inode.
func (g *generator) sequential() {
	t := &tree{g: g, dirs: []string{""}, inodes: []string{"/"}}
	for _, isDir := range []bool{true, true, g.oneIn(2), false} {
		g.add(0, "", t.create(isDir))
	}
	another := func(brick int) int { return (brick + 1 + g.IntN(2)) % 3 }
	offline, interruptions := g.IntN(3), []int{g.IntN(4), g.IntN(2 * sequentialSteps)}
	for k := range sequentialSteps {
		if slices.Contains(interruptions, k-1) || g.oneIn(3) {
			offline = another(offline)
		}
		interrupted := slices.Contains(interruptions, k) && len(t.entries) > 0
		faults := fmt.Sprint(" offline=brick", offline)
		if interrupted && g.profile.noBlame && g.oneIn(2) {
			first := g.IntN(3)
			faults = fmt.Sprint(" fails-on=brick", first, pick(g, "", fmt.Sprint(",brick", another(first))),
				" no-blame")
		} else if interrupted {
			faults += fmt.Sprint(" fails-on=brick", another(offline))
		}
		g.add(0, "", t.operation(interrupted)+faults)
		if g.profile.heals {
			g.add(0, "", "heal "+pick(g, t.inodes...)+option(!g.oneIn(4), fmt.Sprint("offline=brick", g.IntN(3))))
		}
	}
}

func (t *tree) operation(interrupted bool) string {
	e := pick(t.g, t.entries...)
	switch k := t.g.IntN(10); {
	case len(t.entries) == 0 || k == 0 && !interrupted:
		return t.create(t.g.oneIn(3))
	case k <= 2:
		if !interrupted && t.isEmpty(e) {
			t.forget(e.path)
		}
		return "remove " + e.path
	case k <= 5 && !e.isDir && !interrupted:
		return "write " + e.path
	case k == 6 && !e.isDir:
		to := t.newPath("l", e)
		t.entries = append(t.entries, entry{to, e.inode, false})
		return words("link", e.path, to)
	}
	return t.rename(e, interrupted)
}

// newPath returns an unused name for e, in any directory other than e itself.
func (t *tree) newPath(prefix string, e entry) string {
	dir := pick(t.g, t.dirs...)
	if dir == e.inode {
		dir = ""
	}
	t.count++
	return fmt.Sprint(dir, "/", prefix, t.count)
}

func (t *tree) create(isDir bool) string {
	verb, prefix := "create", "f"
	if isDir {
		verb, prefix = "mkdir", "d"
	}
	path := t.newPath(prefix, entry{})
	_, name, _ := strings.Cut(path, "/")
	t.entries, t.inodes = append(t.entries, entry{path, name, isDir}), append(t.inodes, name)
	if isDir {
		t.dirs = append(t.dirs, name)
	}
	return words(verb, path)
}

// rename moves an inode to a new name, or over another inode of its type.
func (t *tree) rename(e entry, interrupted bool) string {
	to, succeeds := t.newPath("r", e), !interrupted
	if other := pick(t.g, t.entries...); t.g.oneIn(2) && other.inode != e.inode && other.isDir == e.isDir &&
		!other.isIn(e) {
		to, succeeds = other.path, succeeds && t.isEmpty(other)
	}
	// Moving a directory into its own subdirectory fails, unless a fault has left the tree different from this one.
	succeeds = succeeds && !slices.ContainsFunc(t.entries, func(sub entry) bool {
		return sub.isIn(e) && entry{path: to}.isIn(sub)
	})
	if succeeds {
		t.forget(e.path)
		t.forget(to)
	}
	if succeeds || interrupted {
		t.entries = append(t.entries, entry{to, e.inode, e.isDir})
	}
	return words("rename", e.path, to)
}

func (e entry) isIn(dir entry) bool { return strings.HasPrefix(e.path, dir.inode+"/") }

func (t *tree) isEmpty(dir entry) bool {
	return !slices.ContainsFunc(t.entries, func(e entry) bool { return e.isIn(dir) })
}

func (t *tree) forget(path string) {
	t.entries = slices.DeleteFunc(t.entries, func(e entry) bool { return e.path == path })
}
