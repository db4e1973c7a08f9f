package fstool

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
)

// A name that a listing lacks may be on a server that is offline, or have been created a moment ago. So Sync deletes a
// name only if the whole copy has succeeded, a second listing of its source directory is complete and lacks it, and a
// lookup there says that it does not exist.

// list returns the entries of a directory, or an error if any is missing. A volume ends a partial listing with an entry
// that cannot be examined.
func (c *copier) list(d *openDir) (entries []node, failed error) {
	err := d.each(c.ctx, func(n node, err error) { entries, failed = append(entries, n), cmp.Or(failed, err) })
	return entries, cmp.Or(err, failed)
}

// prune deletes what the directory to has, and from has not.
func (c *copier) prune(from node, to target) {
	if err := c.pruneDir(from, to); err != nil {
		c.fail(fmt.Errorf("cannot compare %s with %s: %w", to.path, from.path, cause(err)))
	}
}

func (c *copier) pruneDir(from node, to target) error {
	src, err := from.enter()
	if err != nil {
		return err
	}
	defer src.close()
	dst, err := to.enter()
	if err != nil {
		return err
	}
	defer dst.close()
	extra, dirs, err := c.compare(&src, &dst, to.rel)
	if err != nil {
		return err
	}
	for _, pair := range dirs {
		c.prune(pair.from, pair.to)
	}
	if extra == nil {
		return nil
	}
	c.makeWritable(dst)
	for _, t := range extra {
		if _, err := src.dir.Lstat(t.name); errors.Is(err, fs.ErrNotExist) {
			c.remove(t)
		} else if err != nil {
			return err
		}
	}
	if c.DryRun {
		return nil
	}
	return copyAttrs(src.file, dst.file, src.info, 0) // the deletions have changed its mtime
}

// A dirPair is a directory with its copy.
type dirPair struct {
	from node
	to   target
}

// compare returns the entries that only dst has, and the directories that both have. rel is the path of dst.
func (c *copier) compare(src, dst *openDir, rel string) (extra []target, dirs []dirPair, _ error) {
	sources, err := c.list(src)
	if err != nil {
		return nil, nil, err
	}
	byName := make(map[string]*node, len(sources))
	for i := range sources {
		byName[sources[i].name] = &sources[i]
	}
	copies, err := c.list(dst)
	for _, n := range copies {
		switch t, from := (target{node: n, rel: path.Join(rel, n.name)}), byName[n.name]; {
		case err != nil || c.excludes.cover(t.rel, n.info):
		case from == nil:
			extra = append(extra, t)
		case from.info.IsDir() && n.info.IsDir() && !isListedSnapDir(from.info):
			dirs = append(dirs, dirPair{*from, t})
		}
	}
	return extra, dirs, err
}

// makeWay removes a file whose source has another type, if that is allowed.
func (c *copier) makeWay(to *target) error {
	if !c.Delete || !c.remove(*to) {
		return errOtherType
	}
	to.info = nil
	return nil
}

// remove deletes a tree except for what is excluded, and reports whether all of it has gone.
func (c *copier) remove(t target) (gone bool) {
	if c.ctx.Err() != nil || c.excludes.cover(t.rel, t.info) {
		return false
	}
	var err error
	if gone = true; t.info.IsDir() {
		gone, err = c.removeEntries(t)
	}
	if gone && !c.DryRun {
		err = t.dir.Remove(t.name)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.fail(fmt.Errorf("cannot delete %s: %w", t.path, cause(err)))
		return false
	} else if gone {
		c.tell("delete", t.rel, t.info.IsDir())
	}
	return gone
}

func (c *copier) removeEntries(t target) (all bool, _ error) {
	if c.above.has(t.info) {
		return false, errHasSource
	}
	d, err := t.enter()
	if err != nil {
		return false, err
	}
	defer d.close()
	entries, err := c.list(&d)
	if err != nil {
		return false, err
	}
	c.makeWritable(d)
	all = true
	for _, n := range entries {
		all = c.remove(target{node: n, rel: path.Join(t.rel, n.name)}) && all
	}
	return all, nil
}
