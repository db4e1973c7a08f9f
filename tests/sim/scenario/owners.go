package scenario

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// An owner generates the operations of one program. It tracks what the program would have if no fault interfered, so
// that most operations find their files. Methods return an operation, or "" if there is nothing to apply it to.
type owner struct {
	g      *generator
	id     int
	fifos  bool // it also creates FIFOs, which migrate differently from files
	at     time.Duration
	tree   map[string]fileType // by path
	fds    []string
	lastFD int
}

type fileType int

const (
	missing fileType = iota
	regular
	fifo
	directory
)

// owners generates the operations of all owners in the order of time, because they read each other's files.
func (g *generator) owners(fifos bool) {
	var all []*owner
	for id := range 2 * g.clients {
		all = append(all, &owner{g: g, id: id, fifos: fifos, at: g.begin, tree: map[string]fileType{}})
	}
	for {
		o := slices.MinFunc(all, func(a, b *owner) int { return cmp.Compare(a.at, b.at) })
		if o.at >= g.end {
			return
		}
		text := o.operation(pick(g, all...))
		if text == "" {
			continue
		}
		g.add(o.at, fmt.Sprint("owner", o.id), text)
		if g.oneIn(3) { // a burst ends: allow time for it, and pause
			o.at += 30*g.sc.Latency + g.paced(400*time.Millisecond)
		}
		if g.oneIn(40) {
			o.at += g.paced(4 * time.Second)
		}
	}
}

// words joins the words of an operation. It returns "" if one is missing.
func words(all ...string) string {
	if slices.Contains(all, "") {
		return ""
	}
	return strings.Join(all, " ")
}

func (o *owner) operation(other *owner) string {
	g := o.g
	switch k := g.IntN(130); {
	case k < 14:
		return o.create()
	case k < 18:
		return "mkdir " + o.put(o.dirPath(g.profile.subtrees && g.oneIn(2)), directory)
	case k < 22:
		return o.remove("unlink", o.existing(regular, fifo))
	case k < 24:
		return o.remove("rmdir", o.existing(directory))
	case k < 29:
		return o.rename("rename", o.existing(regular, fifo), o.filePath())
	case k < 32:
		from := o.existing(directory)
		return o.rename("rename-dir", from, o.dirPath(isNested(from)))
	case k < 35:
		from := o.existing(regular, fifo)
		return words("link", from, o.put(o.filePath(), o.tree[from]))
	case k < 41:
		return o.open()
	case k < 45:
		fd := pick(g, o.fds...)
		o.fds = slices.DeleteFunc(o.fds, func(f string) bool { return f == fd })
		return words("close", fd)
	case k < 72:
		return words("write", pick(g, o.fds...), fmt.Sprint(g.IntN(40)))
	case k < 79:
		return words("truncate", o.existing(regular), fmt.Sprint(g.IntN(60)))
	case k < 84:
		return words("chmod", o.target(), fmt.Sprintf("%o", g.IntN(0o777)))
	case k < 88:
		return words("setxattr", o.target())
	case k < 100:
		fd := pick(g, o.fds...)
		return words("read", pick(g, fd, words(fd, "reopen"), o.existing(regular)))
	case k < 110:
		return words("read", other.existing(regular))
	case k < 118:
		return words("lookup", pick(g, other.filePath(), other.existing(regular)))
	case k < 124:
		return "list " + pick(g, "/", "/shared0", "/shared1") + " pause=" + lasting(g.paced(100*time.Millisecond))
	}
	return words("stat", pick(g, o.target(), other.existing(regular)))
}

// paths returns the paths that have one of these types, sorted.
func (o *owner) paths(types ...fileType) (all []string) {
	for path, t := range o.tree {
		if slices.Contains(types, t) {
			all = append(all, path)
		}
	}
	slices.Sort(all)
	return all
}

func (o *owner) existing(types ...fileType) string { return pick(o.g, o.paths(types...)...) }

func (o *owner) children(dir string) []string {
	return slices.DeleteFunc(o.paths(regular, fifo, directory),
		func(p string) bool { return !strings.HasPrefix(p, dir+"/") })
}

func (o *owner) target() string {
	switch {
	case len(o.fds) > 0 && o.g.oneIn(2):
		return pick(o.g, o.fds...)
	case o.g.oneIn(6):
		return o.existing(directory)
	}
	return o.existing(regular, fifo)
}

// isNested reports whether a directory is in another one of its owner. It is renamed only to such a place, and the
// others never are, so no rename would close a loop.
func isNested(dir string) bool { return len(Word(dir).Owners()) > 1 }

func (o *owner) dirPath(nested bool) string {
	if parents := slices.DeleteFunc(o.paths(directory), isNested); nested && len(parents) > 0 {
		return fmt.Sprintf("%s/o%d.dir%d", pick(o.g, parents...), o.id, o.g.IntN(2))
	}
	return fmt.Sprintf("%s/o%d.dir%d", pick(o.g, "", "/shared0", "/shared1"), o.id, o.g.IntN(2))
}

func (o *owner) filePath() string {
	parent := pick(o.g, append(o.paths(directory), "", "/shared0", "/shared1")...)
	return fmt.Sprintf("%s/o%d.f%d", parent, o.id, o.g.IntN(3))
}

// put records that a path is created unless it exists, and returns it.
func (o *owner) put(path string, t fileType) string {
	o.tree[path] = cmp.Or(o.tree[path], t)
	return path
}

func (o *owner) newFD() string {
	o.lastFD++
	o.fds = append(o.fds, fmt.Sprint("fd", o.lastFD))
	return o.fds[len(o.fds)-1]
}

func (o *owner) create() string {
	switch path := o.filePath(); {
	case o.fifos && o.g.oneIn(4):
		return "mkfifo " + o.put(path, fifo)
	case o.tree[path] == missing && o.g.oneIn(2):
		return "create " + o.put(path, regular) + " as=" + o.newFD() + option(o.g.oneIn(4), "append")
	default:
		return "create " + o.put(path, regular)
	}
}

func (o *owner) open() string {
	path := o.existing(regular)
	if path == "" || len(o.fds) > 4 {
		return ""
	}
	return words("open", path, o.newFD()) + option(o.g.oneIn(3), "append")
}

func (o *owner) remove(verb, path string) string {
	if len(o.children(path)) == 0 {
		delete(o.tree, path)
	}
	return words(verb, path)
}

func (o *owner) rename(verb, from, to string) string {
	if from == "" || from == to {
		return ""
	}
	if len(o.children(to)) == 0 {
		for _, path := range append(o.children(from), from) {
			o.tree[to+strings.TrimPrefix(path, from)] = o.tree[path]
			delete(o.tree, path)
		}
	}
	return words(verb, from, to)
}
