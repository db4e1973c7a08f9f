// Package placement reads the bricks of a distributed volume, and checks that names are where GlusterFS looks for them:
//
//   - A directory is on all subvolumes, with one GFID. Their ranges cover all hashes once.
//   - A sole directory, which GlusterFS does not have, is only on its name's hashed subvolume, with the whole range.
//   - A name has data on one subvolume. That is the hashed one, or the hashed one has a linkto file that leads there.
//     One that leads to a subvolume that has left the volume will do: clients look everywhere then, and put it right.
//   - Linkto files without data may be left. Clients do not see them.
package placement

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/xlators/fop"
)

// A Subvolume is what distribution distributes over.
type Subvolume struct {
	Name  string // in linkto files, such as v-replicate-0
	Brick string // the directory of one of its bricks that have data
}

// Check returns an error if names on the bricks are not placed by the rules. The volume is at rest, and healed.
func Check(volume []Subvolume) error {
	munger, err := layout.NewMunger("", layout.RsyncRegex)
	if err != nil {
		return err
	}
	c := &check{volume: volume, munger: munger, layouts: map[string]layout.Layout{}}
	names := map[string]bool{}
	for _, s := range volume {
		on, err := entries(s.Brick)
		if err != nil {
			return err
		}
		c.on = append(c.on, on)
		for name := range on {
			names[name] = true
		}
	}
	for name := range names {
		c.name(name)
	}
	return errors.Join(c.errs...)
}

// IsSole reports whether a directory on a brick is marked as the only copy.
func IsSole(path string) bool {
	return bytes.Equal(brickdiff.Xattr(path, layout.SoleXattr), fop.SoleMark(true).Value)
}

// SoleOn returns the index of the subvolume that has a sole directory, or an error if the directory is not sole.
func SoleOn(volume []Subvolume, dir string) (int, error) {
	var copies []int
	for i, s := range volume {
		if _, err := os.Lstat(filepath.Join(s.Brick, dir)); err == nil {
			copies = append(copies, i)
		}
	}
	if len(copies) != 1 {
		return -1, fmt.Errorf("%s is on subvolumes %v, want one", dir, copies)
	} else if !IsSole(filepath.Join(volume[copies[0]].Brick, dir)) {
		return -1, fmt.Errorf("the only copy of %s is not marked as sole", dir)
	}
	return copies[0], nil
}

// entry is what a brick has under a name.
type entry struct {
	dir, sole      bool
	gfid           string
	ranges, linkto string // values of xattrs
}

func entries(brick string) (map[string]entry, error) {
	all := map[string]entry{}
	err := brickdiff.Walk(brick, func(rel string, d fs.DirEntry) {
		path := filepath.Join(brick, rel)
		e := entry{dir: d.IsDir(), gfid: string(brickdiff.Xattr(path, "trusted.gfid"))}
		if e.dir {
			e.ranges, e.sole = string(brickdiff.Xattr(path, layout.Xattr)), IsSole(path)
		} else if info, err := d.Info(); err == nil && info.Mode() == fs.ModeSticky {
			e.linkto = strings.TrimRight(string(brickdiff.Xattr(path, layout.LinktoXattr)), "\x00")
		}
		all[rel] = e
	})
	return all, err
}

type check struct {
	volume  []Subvolume
	on      []map[string]entry // of each subvolume
	munger  *layout.Munger
	layouts map[string]layout.Layout // of the directories that were checked
	errs    []error
}

// mostErrors is how many are told.
const mostErrors = 20

func (c *check) wrong(format string, args ...any) {
	if len(c.errs) < mostErrors {
		c.errs = append(c.errs, fmt.Errorf(format, args...))
	}
}

// name checks what the subvolumes have under one name.
func (c *check) name(name string) {
	var data []int
	for i, on := range c.on {
		if f, ok := on[name]; ok && f.linkto == "" {
			data = append(data, i)
		}
	}
	if len(data) > 0 && c.on[data[0]][name].dir {
		c.layout(name)
		if !c.isSole(name) {
			return
		}
	}
	if len(data) == 0 {
		return
	} else if len(data) > 1 {
		c.wrong("%s has data on subvolumes %v", name, data)
		return
	}
	hashed := c.layout(filepath.Dir(name)).Search(c.munger.Hash(filepath.Base(name)))
	if hashed < 0 || hashed == data[0] {
		return
	}
	at, link := c.volume[data[0]].Name, c.on[hashed][name]
	gone := link.linkto != "" && !slices.ContainsFunc(c.volume, func(s Subvolume) bool { return s.Name == link.linkto })
	if link.linkto != at && !gone || link.gfid != c.on[data[0]][name].gfid {
		c.wrong("%s is on %s. Its hashed subvolume, %s, has a linkto file to %q with GFID %x, not %x", name, at,
			c.volume[hashed].Name, link.linkto, link.gfid, c.on[data[0]][name].gfid)
	}
}

// isSole reports whether some copy of a directory says that it is the only one.
func (c *check) isSole(dir string) bool {
	return slices.ContainsFunc(c.on, func(on map[string]entry) bool { return on[dir].sole })
}

// layout returns a directory's ranges, and checks them the first time.
func (c *check) layout(dir string) layout.Layout {
	if l, ok := c.layouts[dir]; ok {
		return l
	}
	l := make(layout.Layout, len(c.on))
	c.layouts[dir] = l
	sole := c.isSole(dir)
	for i, on := range c.on {
		d := on[dir]
		if !sole && (!d.dir || d.gfid != c.on[0][dir].gfid) {
			c.wrong("directory %s is not the same on %s and %s", dir, c.volume[0].Name, c.volume[i].Name)
			return l
		}
		if d.ranges == "" {
			continue
		}
		var err error
		if l[i], err = layout.Parse([]byte(d.ranges)); err != nil {
			c.wrong("directory %s on %s: %v", dir, c.volume[i].Name, err)
		}
	}
	if !l.Whole() {
		c.wrong("directory %s has ranges %+v", dir, l)
	}
	return l
}
