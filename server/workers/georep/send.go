package georep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// inFlight bounds the files that are being sent at a time, and window their data, in bytes.
	inFlight, window = 512, 32 << 20
	// small is the size up to which a new file travels with its name.
	small = 32 << 10
	// mostCreated bounds sender.created. Files beyond it are merely compared once more.
	mostCreated = 500_000
)

var errDiverged = errors.New("the secondary lacks a file that it should have from an earlier round")

// A sender performs one task on a snapshot of the primary.
type sender struct {
	*remote
	task   *geo.Task
	src    volume
	daemon *mgmt.Client
	slots  *semaphore.Weighted // of inFlight
	bytes  *semaphore.Weighted // of window
	placed *lru.Cache[fop.GFID, bool]
	empty  bool // the secondary was when we began

	mu       sync.Mutex // guards the fields below
	progress geo.Progress
	created  map[fop.GFID]bool       // by step 1 of SendChanges, and not yet met in step 3
	large    map[fop.GFID]*fop.Spans // what is left for the end
	deferred int                     // the number of ranges added to large
}

func newSender(t *geo.Task, top xlator.Xlator, daemon *mgmt.Client) *sender {
	return &sender{task: t, src: volume{top}, daemon: daemon, slots: semaphore.NewWeighted(inFlight),
		bytes: semaphore.NewWeighted(window), placed: newCache(), created: map[fop.GFID]bool{},
		large: map[fop.GFID]*fop.Spans{}}
}

func (s *sender) run(ctx context.Context, stream io.ReadWriteCloser) error {
	return converse(ctx, stream, func(ctx context.Context, r *remote) (err error) {
		switch s.remote = r; s.task.Mode {
		case geo.SendFiles:
			return s.sendFiles(ctx, s.task.Files)
		case geo.Verify:
			return s.withInode(ctx, fop.RootGFID, func(a *fop.Iatt) error {
				return s.verify(ctx, fop.Link{Parent: fop.RootGFID}, a, 0)
			})
		case geo.SendAll:
			err = s.sendAll(ctx)
		default:
			err = s.sendChanges(ctx)
		}
		if err != nil {
			return err
		}
		// The trash directory has changed the root's mtime.
		if err := s.withInode(ctx, fop.RootGFID, func(a *fop.Iatt) error { return s.update(ctx, a, nil) }); err != nil {
			return err
		}
		return s.sendLarge(ctx)
	})
}

func (s *sender) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *sender) report() (p geo.Progress) {
	s.locked(func() { p = s.progress })
	return p
}

// A pathError is an error that already says which file it is about.
type pathError struct{ error }

func (e pathError) Unwrap() error { return e.error }

// A starter begins some work on the file at a path. It returns an error once any such work has failed.
type starter func(at fop.Link, work func(context.Context) error) error

// parallel waits for all the work that produce starts. Work that finds no free slot is done by its producer, so calls
// may be nested.
func (s *sender) parallel(ctx context.Context, produce func(starter) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	if err := produce(func(at fop.Link, work func(context.Context) error) error {
		do := func() {
			if err := work(ctx); errors.As(err, new(pathError)) {
				cancel(err)
			} else if err != nil && err != errLeftOut {
				cancel(pathError{fmt.Errorf("%s: %w", s.src.path(ctx, at), err)})
			}
		}
		if !s.slots.TryAcquire(1) {
			do()
		} else {
			wg.Go(func() {
				defer s.slots.Release(1)
				do()
			})
		}
		return context.Cause(ctx)
	}); err != nil {
		cancel(err)
	}
	wg.Wait()
	return context.Cause(ctx)
}

// withInode calls f if the snapshot has an inode.
func (s *sender) withInode(ctx context.Context, g fop.GFID, f func(*fop.Iatt) error) error {
	a, err := s.src.inode(ctx, g)
	if err != nil || !a.Known() {
		return err
	}
	return f(&a)
}

// A visitor is called for an entry of the snapshot.
type visitor func(ctx context.Context, at fop.Link, a *fop.Iatt, depth int) error

func (s *sender) eachEntry(ctx context.Context, dir fop.GFID, depth int, visit visitor) error {
	if depth > deepest {
		return syscall.ELOOP
	}
	return s.parallel(ctx, func(start starter) error {
		return s.src.list(ctx, dir, 0, func(page []fop.Dirent) (err error) {
			for i := 0; i < len(page) && err == nil; i++ {
				at := fop.Link{Parent: dir, Name: page[i].Name}
				if s.refusesName(ctx, at) {
					continue
				}
				err = start(at, func(ctx context.Context) error { return visit(ctx, at, &page[i].Iatt, depth+1) })
			}
			s.locked(func() { s.progress.Files += uint64(len(page)) })
			return err
		})
	})
}

// eachStray calls f for the names that a directory has on the secondary, but not in the snapshot.
func (s *sender) eachStray(ctx context.Context, dir fop.GFID,
	f func(context.Context, fop.Link, geo.Entry) error) error {
	return s.parallel(ctx, func(start starter) error {
		for q := (geo.Request{Op: geo.List, Inode: geo.Inode{GFID: dir}}); ; {
			r, err := s.call(ctx, q)
			for i := 0; err == nil && i < len(r.Entries); i++ {
				at := fop.Link{Parent: dir, Name: r.Entries[i].Name}
				err = start(at, func(ctx context.Context) error {
					if a, err := s.src.named(ctx, at); err != nil || a.Known() || fop.IsReserved(at.Name) {
						return err
					}
					return f(ctx, at, r.Entries[i])
				})
			}
			if err != nil || r.Off == 0 {
				return err
			}
			q.Off = r.Off
		}
	})
}

// drop takes a name away. It is parked if something that it leads to may still be needed.
func (s *sender) drop(ctx context.Context, at fop.Link, e geo.Entry) error {
	q := geo.Request{Op: geo.Park, At: at, Inode: geo.Inode{GFID: e.GFID}}
	if e.Type != fop.TypeDir {
		if a, err := s.src.inode(ctx, e.GFID); err != nil {
			return err
		} else if !a.Known() {
			q.Op = geo.Unlink
		}
	}
	return s.do(ctx, q)
}

// bind gives the secondary a name. If it had to create the inode, it also sees to the content and the attributes.
func (s *sender) bind(ctx context.Context, at fop.Link, a *fop.Iatt) (created bool, err error) {
	q := geo.Request{Op: geo.Bind, At: at, Inode: geo.Inode{GFID: a.GFID, Type: a.Type},
		Seed: s.task.Mode == geo.SendAll && !s.empty}
	seeded := false
	if !s.empty {
		r, err := s.ask(ctx, q)
		if err != nil || !r.Missing {
			return false, err
		}
		seeded = r.Off > 0
	}
	if q.Inode, err = s.describe(ctx, a); err != nil {
		return false, err
	}
	q.Create, q.Fresh, q.Seed = true, a.Nlink == 1, seeded
	if 0 < q.Size && q.Size <= small && !seeded {
		if q.Data, err = s.readSmall(ctx, &q.Inode); err != nil {
			return false, err
		}
	}
	r, err := s.call(ctx, q)
	if err != nil || !r.Created {
		return false, err
	}
	s.noteUnstored(ctx, a.GFID, r)
	s.locked(func() {
		if s.task.Mode == geo.SendChanges && len(s.created) < mostCreated {
			s.created[a.GFID] = true
		}
	})
	if q.Size > int64(len(q.Data)) || seeded {
		err = s.update(ctx, a, everything())
	}
	return true, err
}

func everything() []fop.Span { return []fop.Span{fop.From(0)} }

// sendAll makes no assumption about the secondary.
func (s *sender) sendAll(ctx context.Context) error {
	r, err := s.call(ctx, geo.Request{Op: geo.List, Inode: geo.Inode{GFID: fop.RootGFID}})
	if err != nil {
		return err
	}
	s.empty = len(r.Entries) == 0 && r.Off == 0 && !s.task.Resumed
	if err := s.sendEntries(ctx, fop.RootGFID, s.empty, 0); err != nil {
		return err
	}
	return s.do(ctx, geo.Request{Op: geo.Purge})
}

func (s *sender) sendEntries(ctx context.Context, dir fop.GFID, isNew bool, depth int) error {
	if !isNew {
		if err := s.eachStray(ctx, dir, s.drop); err != nil {
			return err
		}
	}
	return s.eachEntry(ctx, dir, depth, func(ctx context.Context, at fop.Link, a *fop.Iatt, depth int) error {
		created, err := s.bind(ctx, at, a)
		if err == nil && a.IsDir() {
			err = s.sendEntries(ctx, a.GFID, created, depth)
		}
		if err != nil || created && !a.IsDir() {
			return err
		}
		return s.update(ctx, a, everything())
	})
}

// sendChanges assumes that the secondary differs only in what the daemon lists.
func (s *sender) sendChanges(ctx context.Context) error {
	if err := s.eachChange(ctx, geo.Directories, s.sendNames); err != nil {
		return err
	} else if err := s.do(ctx, geo.Request{Op: geo.Purge}); err != nil {
		return err
	} else if err := s.eachChange(ctx, geo.Inodes, s.sendChange); err != nil {
		return err
	}
	for g := range s.created { // it is unchanged, so it should have been there
		return fmt.Errorf("%s: %w", s.src.path(ctx, fop.Link{Parent: g}), errDiverged)
	}
	return nil
}

func (s *sender) eachChange(ctx context.Context, list snap.Method[snap.Query, geo.Page],
	f func(context.Context, *geo.Change, *fop.Iatt) error) error {
	return s.parallel(ctx, func(start starter) error {
		for q := (snap.Query{}); ; {
			page, err := list.Ask(ctx, s.daemon, q)
			for i := 0; i < len(page.Changes) && err == nil; i++ {
				c := &page.Changes[i]
				err = start(fop.Link{Parent: c.GFID}, func(ctx context.Context) error {
					return s.withInode(ctx, c.GFID, func(a *fop.Iatt) error { return f(ctx, c, a) })
				})
			}
			if q.Inode = page.Next; err != nil || page.Next.IsZero() {
				return err
			}
		}
	})
}

// place puts a directory and its ancestors where the snapshot has them, from the top down.
func (s *sender) place(ctx context.Context, dir fop.GFID, depth int) error {
	if dir == fop.RootGFID || s.placed.Contains(dir) {
		return nil
	}
	at, err := s.src.nameOf(ctx, dir)
	if fop.IsGone(err) || depth > deepest { // its copies disagree, and only a walk finds what applications see
		return errDiverged
	} else if err == nil {
		err = s.place(ctx, at.Parent, depth+1)
	}
	if err == nil {
		err = s.sendName(ctx, at)
	}
	if err == nil {
		s.placed.Add(dir, true)
	}
	return err
}

func (s *sender) sendNames(ctx context.Context, _ *geo.Change, dir *fop.Iatt) error {
	return s.parallel(ctx, func(start starter) error {
		for q := (snap.Query{Inode: dir.GFID}); ; {
			names, err := geo.Names.Ask(ctx, s.daemon, q)
			if err != nil || len(names) == 0 {
				return err
			} else if err := s.place(ctx, dir.GFID, 0); err != nil {
				return err
			}
			for _, q.After = range names {
				at := fop.Link{Parent: dir.GFID, Name: q.After}
				if err := start(at, func(ctx context.Context) error { return s.sendName(ctx, at) }); err != nil {
					return err
				}
			}
		}
	})
}

func (s *sender) sendName(ctx context.Context, at fop.Link) error {
	a, err := s.src.named(ctx, at)
	if err != nil {
		return err
	} else if a.Known() && s.refusesName(ctx, at) {
		return errLeftOut
	} else if a.Known() {
		_, err := s.bind(ctx, at, &a)
		return err
	} else if fop.IsReserved(at.Name) {
		return nil
	}
	r, err := s.call(ctx, geo.Request{Op: geo.Lookup, At: at})
	if err != nil || len(r.Entries) == 0 {
		return err
	}
	return s.drop(ctx, at, r.Entries[0])
}

func (s *sender) sendChange(ctx context.Context, c *geo.Change, a *fop.Iatt) error {
	var done bool
	s.locked(func() {
		done = s.created[a.GFID] && !a.IsDir()
		delete(s.created, a.GFID)
		s.progress.Files++
	})
	if done {
		return nil
	}
	shard, _ := a.ShardSizes()
	length, ranges := int64(cmp.Or(shard, a.Size)), []fop.Span{c.Grown}
	for _, r := range c.Ranges {
		ranges = append(ranges, fop.Span{Off: c.Shard*length + r.Off, End: c.Shard*length + min(r.End, length)})
	}
	err := s.update(ctx, a, ranges)
	if err == errDiverged && s.isBelowReserved(ctx, a.GFID) {
		return nil
	}
	return err
}

const (
	// A file with leastLarge bytes to send is left for the end, where other nodes can help, if they then have
	// leastSpread to share. mostDeferred bounds the ranges that wait for that.
	leastLarge, leastSpread, mostDeferred = 4 << 20, 64 << 20, 200_000
)

// update sends ranges of an inode that the secondary has, and then its attributes.
func (s *sender) update(ctx context.Context, a *fop.Iatt, ranges []fop.Span) error {
	var set fop.Spans
	for _, r := range ranges {
		if a.Type == fop.TypeReg {
			set.Add(r)
		}
	}
	c := within(a.GFID, &set, int64(a.Size))
	if c.Size() >= leastLarge && !slices.Contains(s.task.Split, a.GFID) && s.leaveForLater(&c) {
		return nil
	}
	return s.sendInode(ctx, a, &c)
}

func within(g fop.GFID, set *fop.Spans, size int64) geo.Copy {
	return geo.Copy{GFID: g, Ranges: slices.Collect(set.Within(fop.Span{End: size}))}
}

func (s *sender) leaveForLater(c *geo.Copy) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.deferred += len(c.Ranges); s.deferred > mostDeferred {
		return false
	} else if s.large[c.GFID] == nil {
		s.large[c.GFID] = &fop.Spans{}
	}
	for _, r := range c.Ranges {
		s.large[c.GFID].Add(r)
	}
	return true
}

func (s *sender) sendLarge(ctx context.Context) error {
	var files []geo.Copy
	var size int64
	for g, set := range s.large {
		c := geo.Copy{GFID: g, Ranges: set.All()}
		files, size = append(files, c), size+c.Size()
	}
	if !s.task.Helpers || len(files) < 2 || size < leastSpread {
		return s.sendFiles(ctx, files)
	}
	_, err := geo.Spread.Ask(ctx, s.daemon, files)
	return err
}

// sendFiles sends large files a few at a time, so that disks can read and write them sequentially.
func (s *sender) sendFiles(ctx context.Context, files []geo.Copy) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(window / leastLarge)
	for i := range files {
		c := &files[i]
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			a, err := s.src.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: c.GFID})
			if err == nil {
				err = s.sendInode(ctx, &a.Iatt, c)
			}
			if err != nil && !(err == errDiverged && s.isBelowReserved(ctx, c.GFID)) {
				return fmt.Errorf("%s: %w", s.src.path(ctx, fop.Link{Parent: c.GFID}), err)
			}
			return nil
		})
	}
	return group.Wait()
}
