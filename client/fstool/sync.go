package fstool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"
	"unicode/utf8"
)

// SyncOptions are the flags of Sync.
type SyncOptions struct {
	// Delete removes what only the destination has, and what has another type there.
	Delete bool
	// Exclude has patterns for what is neither copied nor deleted.
	Exclude []string
	// DryRun changes nothing, but calls Changed.
	DryRun bool
	// Changed, if not nil, is told of each name that is created, replaced or deleted. The calls do not overlap.
	Changed func(Change)
	// Progress is as in CopyOptions.
	Progress func(Progress)
}

// A Change is what Sync does to one name.
type Change struct {
	Action    string `json:"action"` // create, update or delete
	Path      string `json:"path"`   // below the destination
	Directory bool   `json:"directory"`
	PathBytes []byte `json:"path_base64,omitempty"` // as Entry.NameBytes
}

// Sync makes the directory dest a copy of the directory source, whether or not it exists. Otherwise it is like Copy.
func (s *Session) Sync(ctx context.Context, source, dest string, opts SyncOptions) (err error) {
	c, end := s.newCopier(ctx)
	defer end()
	c.SyncOptions = opts
	if c.excludes, err = parseExcludes(opts.Exclude); err != nil {
		return err
	}
	from, err := s.source(c.ctx, source, true)
	if err != nil {
		return err
	}
	defer from.dir.Close()
	if !from.info.IsDir() {
		return fmt.Errorf("%s is not a directory; copy a single file with 'gofs fs cp'", source)
	}
	into, err := s.destination(c.ctx, []string{source}, dest)
	if err != nil {
		return err
	}
	defer into.dir.Close()
	to := target{node: into, rel: ".", isRoot: true}
	if c.top = into.dir; to.name == "" {
		to.name = "."
	}
	if err := c.checkSync(from, &to, s.ancestors(c.ctx, source), s.ancestors(c.ctx, dest)); err != nil {
		return fmt.Errorf("cannot sync %s to %s: %w", source, dest, cause(err))
	}
	stop := c.meter.start(c.ctx, []node{from}, c.excludes, opts.Progress)
	err = c.syncTree(from, to)
	stop(err == nil)
	return err
}

var (
	errHasSource   = errors.New("the destination contains the source; if that is a snapshot, mount it elsewhere")
	errEmptySource = errors.New("the source is empty, so everything would be deleted. Is its disk mounted? To empty " +
		"the destination, use 'gofs fs rm'")
)

// checkSync refuses what would destroy the source, or is most likely a mistake. It looks up the destination.
func (c *copier) checkSync(from node, to *target, ofSource, ofDest lineage) error {
	if from.isOnSnapshotMount() {
		ofSource, ofDest = apartFromLive(idOf(from.info), ofSource, ofDest)
	}
	c.above = ofSource
	switch err := to.look(); {
	case err != nil || to.info == nil:
		return err
	case !to.info.IsDir():
		return errOtherType
	case ofSource.leadsFrom(c.ctx, to.node, nil):
		return errHasSource
	case ofDest.leadsFrom(c.ctx, from, c.excludes):
		return errIntoItself
	case c.Delete && c.isEmpty(from) && !c.isEmpty(to.node):
		return errEmptySource
	}
	return nil
}

// isEmpty reports whether a directory is known to have nothing but a trash, lost+found and a listed .snaps.
func (c *copier) isEmpty(n node) bool {
	d, err := n.enter()
	if err != nil {
		return false
	}
	defer d.close()
	for {
		entries, err := d.file.ReadDir(1)
		if err != nil {
			return err == io.EOF
		} else if name := entries[0].Name(); name == ".trashcan" || name == "lost+found" {
			continue
		} else if info, err := entries[0].Info(); err != nil || !isListedSnapDir(info) {
			return false
		}
	}
}

// syncTree copies, and then deletes. In that order a file that has moved always has a copy under one of its names.
func (c *copier) syncTree(from node, to target) error {
	var running sync.WaitGroup
	c.start(&running, from, to)
	running.Wait()
	if err := c.outcome(); err != nil && c.Delete {
		return fmt.Errorf("%w. What only the destination has was not deleted", err)
	} else if err != nil {
		return err
	}
	if c.Delete && to.info != nil {
		if err := c.makeDurable(to); err != nil {
			return err
		}
		c.prune(from, to)
		if c.ctx.Err() != nil {
			return fmt.Errorf("%w; the same command deletes the rest", context.Cause(c.ctx))
		} else if c.failures > 0 {
			return fmt.Errorf("all was copied, but %d of the deletions failed; the same command tries them again",
				c.failures)
		}
	}
	return c.makeDurable(to)
}

func (c *copier) makeDurable(to target) error {
	if c.DryRun {
		return nil
	}
	return finish(to.node, "")
}

func (c *copier) tell(action, rel string, isDir bool) {
	if c.Changed == nil {
		return
	}
	change := Change{Action: action, Path: rel, Directory: isDir}
	if !utf8.ValidString(rel) {
		change.PathBytes = []byte(rel)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Changed(change)
}

// change has do create or replace a file that is not a directory, unless this is a dry run.
func (c *copier) change(to target, do func() error) (err error) {
	if !c.DryRun {
		err = do()
	}
	if err == nil && to.info == nil {
		c.tell("create", to.rel, false)
	} else if err == nil {
		c.tell("update", to.rel, false)
	}
	return err
}

// announceDir makes way for a directory, and tells if it is new. A dry run is then done with all of its tree.
func (c *copier) announceDir(from node, to target) (done bool, err error) {
	if err = to.look(); err == nil && to.isSnapDir() {
		err = errReserved
	} else if err == nil && to.info != nil && !to.info.IsDir() {
		err = c.makeWay(&to)
	}
	if err != nil || to.info != nil {
		return false, err
	} else if !c.DryRun {
		c.tell("create", to.rel, true)
		return false, nil
	}
	visit(c.ctx, from, func(n node) error {
		rel := path.Join(to.rel, n.relativeTo(from))
		if c.excludes.cover(rel, n.info) {
			return fs.SkipDir
		}
		c.tell("create", rel, n.info.IsDir())
		return nil
	}, func(n node, err error) { c.report(n, to, err) })
	return true, nil
}
