package fstool

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
)

// How many files and directories are copied at a time.
const filesAtOnce, dirsAtOnce = 16, 16

// CopyOptions are the flags of Copy.
type CopyOptions struct {
	// Recursive copies directories, and does not follow a source that is a symbolic link.
	Recursive bool
	// Progress, if not nil, is called every second, and when the copy is complete. The calls do not overlap.
	Progress func(Progress)
}

// A copier is one run of Copy or Sync.
type copier struct {
	SyncOptions
	excludes excludes // is empty for Copy
	above    lineage  // of the source of Sync

	ctx   context.Context
	abort context.CancelCauseFunc
	files chan func(buf []byte) // to the workers
	dirs  chan struct{}         // has a token for each directory with a goroutine of its own
	links linkTable
	meter meter
	syncs sync.Map // by device, the func() error that syncs it once
	top   tree     // the directory that has all copies, and in which hard links are made
	root  fileID   // the copy of the source that is being copied, if that is a directory

	mu       sync.Mutex // guards the fields below
	warn     func(error)
	failures int
}

// A target is the node that is to become a copy.
type target struct {
	node
	rel    string // its path in copier.top
	isRoot bool   // the source is an argument
}

// Copy is "cp -a". The arguments are URLs or local paths. It returns nil only if all copies are complete and durable.
// It carries on after a file has failed, unless the others would fail too, and it can be repeated (see file.go).
func (s *Session) Copy(ctx context.Context, sources []string, dest string, opts CopyOptions) error {
	c, end := s.newCopier(ctx)
	defer end()
	return s.copyWith(c, sources, dest, opts)
}

func (s *Session) copyWith(c *copier, sources []string, dest string, opts CopyOptions) error {
	to, err := s.destination(c.ctx, sources, dest)
	if err != nil {
		return err
	}
	defer to.dir.Close()
	nodes := make([]node, len(sources))
	for i, arg := range sources {
		if nodes[i], err = s.source(c.ctx, arg, !opts.Recursive); err != nil {
			return err
		}
		defer nodes[i].dir.Close()
	}
	if err := checkSources(nodes, to, opts.Recursive); err != nil {
		return err
	}
	stop := c.meter.start(c.ctx, nodes, nil, opts.Progress)
	err = c.copyAll(nodes, to)
	stop(err == nil)
	return err
}

func (s *Session) newCopier(ctx context.Context) (c *copier, end func()) {
	c = &copier{warn: s.Warn, files: make(chan func([]byte)), dirs: make(chan struct{}, dirsAtOnce)}
	c.ctx, c.abort = context.WithCancelCause(ctx)
	stopWorkers := c.startWorkers()
	return c, func() {
		stopWorkers()
		c.links.close()
		c.abort(nil)
	}
}

// partialName returns the name under which something is kept while it is incomplete. It is the same in each run.
func partialName(of string) string {
	sum := sha256.Sum256([]byte(of))
	return fmt.Sprintf(".%x.gofs-partial", sum[:8])
}

// destination returns the node that the only source is copied to, or else one without a name for the directory that the
// sources are copied into. The caller closes its dir.
func (s *Session) destination(ctx context.Context, sources []string, arg string) (node, error) {
	name, open := arg, openLocal
	if arg == "" {
		return node{}, errors.New("the destination is empty")
	} else if isURL(arg) {
		v, inVolume, err := s.resolve(ctx, arg)
		if err != nil {
			return node{}, err
		}
		name, open = inVolume, volumeTree{v.WithContext(ctx)}.sub
	}
	into, err := open(name)
	isNew := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	if dir, last := split(name); len(sources) == 1 && last != "" && (err == nil || isNew) {
		if parent, inaccessible := open(dir); inaccessible == nil {
			if _, unmarked := parent.Lstat(markerName(sources[0], last)); isNew || unmarked == nil {
				if err == nil {
					into.Close()
				}
				return node{dir: parent, name: last, path: arg}, nil
			}
			parent.Close()
		}
	}
	if err != nil {
		return node{}, fmt.Errorf("cannot copy to %s: %w", arg, cmp.Or(context.Cause(ctx), cause(err)))
	}
	return node{dir: into, path: arg}, nil
}

// nameOf returns the name that a source has in a destination directory. It is "" if only its contents are copied.
func nameOf(source node) string {
	if isURL(source.path) {
		u, _ := gofs.ParseURL(source.path) // it has been dialled
		return lastName(cmp.Or(strings.TrimRight(u.Path, "/"), u.Volume))
	}
	return lastName(source.path)
}

// checkSources refuses arguments that make no sense together, before anything is changed.
func checkSources(sources []node, to node, recursive bool) error {
	names := map[string]bool{}
	for _, n := range sources {
		switch name := nameOf(n); {
		case !recursive && !n.info.Mode().IsRegular():
			return fmt.Errorf("%s is not a regular file; use -r to copy it", n.path)
		case to.name != "" && strings.HasSuffix(to.path, "/") && !n.info.IsDir():
			return fmt.Errorf("cannot copy into %s: there is no such directory", to.path)
		case names[name]:
			return fmt.Errorf("%s would overwrite the copy of another source with the same name", n.path)
		default:
			names[name] = true
		}
	}
	return nil
}

// copyAll copies the sources to what destination has returned, and makes the copies durable.
func (c *copier) copyAll(sources []node, to node) (err error) {
	marker := ""
	if to.name != "" && sources[0].info.IsDir() {
		marker = markerName(sources[0].path, to.name)
	}
	if err := prepare(sources[0], to, marker); err != nil {
		return fmt.Errorf("cannot copy to %s: %w", to.path, cause(err))
	}
	c.top = to.dir
	var running sync.WaitGroup
	for _, from := range sources {
		t := target{node: to, rel: ".", isRoot: true}
		if to.name == "" {
			t.name = cmp.Or(nameOf(from), ".")
			t.path, t.rel = below(to.path, t.name), t.name
		}
		c.start(&running, from, t)
	}
	running.Wait()
	if err := c.outcome(); err != nil {
		return err
	}
	return finish(to, marker)
}

// outcome returns nil if all has gone well so far. No copy is running.
func (c *copier) outcome() error {
	switch {
	case c.ctx.Err() != nil:
		return fmt.Errorf("%w; the copy is incomplete, and the same command continues it", context.Cause(c.ctx))
	case c.failures > 0:
		return fmt.Errorf("%d of the files could not be copied; the same command tries them again", c.failures)
	}
	return nil
}

// finish makes the copies durable, and then removes the marker unless that is "". From then on the same command would
// copy into the new directory, so a failure must not advise it.
func finish(to node, marker string) error {
	if err := to.dir.Sync(); err != nil {
		return fmt.Errorf("the copy at %s may be incomplete; run the same command again: %w", to.path, cause(err))
	} else if marker == "" {
		return nil
	}
	if err := cmp.Or(to.dir.Remove(marker), to.dir.Sync()); err != nil {
		return fmt.Errorf("the copy at %s is complete, so do not repeat the command; only the file %s beside it "+
			"may be left to delete: %w", to.path, marker, cause(err))
	}
	return nil
}

// prepare checks a destination that has a name, and creates it with its marker unless that is "".
func prepare(from, to node, marker string) error {
	if to.name == "" {
		return nil
	}
	switch err := to.look(); {
	case err != nil:
		return err
	case to.info != nil && to.info.Mode().Type() != from.info.Mode().Type(): // /dev/stdout, for example
		return errOtherType
	case marker == "":
		return nil
	}
	return makeMarkedDir(to, marker)
}

// startWorkers starts the goroutines that copy files. One for each file would spend much time growing its stack.
func (c *copier) startWorkers() (stop func()) {
	var workers sync.WaitGroup
	for range filesAtOnce {
		workers.Go(func() {
			buf := make([]byte, pieceSize)
			for work := range c.files {
				work(buf)
			}
		})
	}
	return func() {
		close(c.files)
		workers.Wait()
	}
}

// start begins a copy, and adds it to running. A file waits for a worker. A directory is copied on the spot if no
// goroutine is free, since they may all be waiting for it.
func (c *copier) start(running *sync.WaitGroup, from node, to target) {
	if !from.info.IsDir() {
		running.Add(1)
		c.files <- func(buf []byte) {
			defer running.Done()
			c.report(from, to, c.copyEntry(from, to, buf))
		}
		return
	}
	free := c.dirs
	if to.isRoot { // there is only one copier.root
		free = nil
	}
	select {
	case free <- struct{}{}:
		running.Go(func() {
			c.report(from, to, c.copyDir(from, to))
			<-c.dirs
		})
	default:
		c.report(from, to, c.copyDir(from, to))
	}
}

// report takes the outcome of one copy.
func (c *copier) report(from node, to target, err error) {
	if err != nil {
		c.fail(fmt.Errorf("cannot copy %s to %s: %w", from.path, to.path, cause(err)))
	}
}

// fail takes the error of one file. It ends the run if the other files would fail in the same way.
func (c *copier) fail(err error) {
	if c.ctx.Err() != nil {
		return
	}
	switch errno, _ := errors.AsType[syscall.Errno](err); errno {
	case syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, gofs.ErrUnreachable:
		c.abort(err)
	default:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.failures++
		c.warn(err)
	}
}

var (
	errOtherType  = errors.New("the destination exists, and is another type of file; remove it first")
	errIntoItself = errors.New("a directory cannot be copied into itself")
)

// copyDir copies a directory's entries, and then its attributes.
func (c *copier) copyDir(from node, to target) error {
	if !to.isRoot && idOf(from.info) == c.root {
		return errIntoItself
	}
	src, err := from.enter()
	if err != nil {
		return err
	}
	defer src.close()
	if c.DryRun || c.Delete || c.Changed != nil {
		if done, err := c.announceDir(from, to); done || err != nil {
			return err
		}
	}
	dst, isMountPoint, err := makeDir(to.node, c.DryRun)
	if err != nil {
		return err
	}
	defer dst.close()
	if to.isRoot {
		if c.root = idOf(dst.info); c.root == idOf(src.info) {
			return errIntoItself
		} else if to.rel == "." && to.name != "." { // the only source
			c.top = dst.dir
		}
	}
	c.makeWritable(dst)
	var running sync.WaitGroup
	err = src.each(c.ctx, func(child node, err error) {
		if t := (target{node: dst.child(child.name), rel: path.Join(to.rel, child.name)}); err != nil {
			c.report(child, t, err)
		} else if !c.excludes.cover(t.rel, child.info) {
			c.start(&running, child, t)
		}
	})
	if running.Wait(); err != nil || c.DryRun {
		return err
	}
	err = copyAttrs(src.file, dst.file, src.info, 0)
	if err == nil && isMountPoint { // the sync at the end covers only one filesystem
		err = dst.dir.Sync()
	}
	return err
}

// makeWritable opens up a directory that an earlier run has made read-only. If that fails, its entries say so.
func (c *copier) makeWritable(d openDir) {
	if mode := d.info.Mode(); mode&0o700 != 0o700 && !c.DryRun {
		d.file.Chmod(mode | 0o700)
	}
}

// makeDir opens a directory, which it creates unless it exists. A new one is private until it gets its attributes.
func makeDir(n node, exists bool) (_ openDir, isMountPoint bool, err error) {
	if err = fs.ErrExist; !exists {
		err = n.dir.Mkdir(n.name, 0o700)
	}
	existed := errors.Is(err, fs.ErrExist)
	if err == nil || existed {
		n.info, err = n.dir.Lstat(n.name)
	}
	if n.isSnapDir() {
		return openDir{}, false, errReserved
	} else if err != nil || !n.info.IsDir() {
		return openDir{}, false, cmp.Or(err, errOtherType)
	}
	if existed {
		parent, err := n.dir.Lstat(".")
		isMountPoint = err != nil || idOf(parent).device != idOf(n.info).device
	}
	d, err := n.enter()
	return d, isMountPoint, err
}
