package migrate

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/placement"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// inodeWeight is what a file or directory weighs besides its data, so that empty files are balanced too.
	inodeWeight = 4096
	// foldParts: a subtree that is less than one part in so many of a subvolume's share is not worth cutting.
	// Forgetting its directories keeps the survey of a large volume in memory.
	foldParts = 256
)

// A survey weighs a tree for placement.Balance. Like Plan, it modifies nothing.
type survey struct {
	*Mover
	Scope
	own  fop.Req
	held subvols.HeldLocks

	slots   *semaphore.Weighted   // Scope.AtOnce of them; a goroutine needs one to work
	failure atomic.Pointer[error] // the first

	mu     sync.Mutex // guards the rest while the tree is weighed
	fixed  []uint64   // by subvolume: placement.Share.Fixed
	stored []uint64   // by subvolume: the weight that is there now
	total  uint64
	// keep has the directories that may be widened, each with the hash that is to stay on its subvolume.
	keep map[fop.GFID]uint32
}

// A listing is a directory's content on all subvolumes.
type listing struct {
	directory.Census
	files  []weighed
	dirs   map[string]subdirectory
	stored []uint64 // by subvolume
}

// A subdirectory is one that a listing has shown.
type subdirectory struct {
	gfid   fop.GFID
	soleOn int // the subvolume with its only copy, or notSole
}

// notSole stands for the subvolume of a directory that may have a copy on each.
const notSole = -1

type weighed struct {
	hash   uint32
	weight uint64
}

// under returns the weight that a layout gives each subvolume.
func (l *listing) under(lay layout.Layout) []uint64 {
	on := make([]uint64, len(lay))
	for _, f := range l.files {
		if i := lay.Search(f.hash); i >= 0 {
			on[i] += f.weight
		}
	}
	return on
}

// list reads a directory on all subvolumes, or only on soleOn unless that is notSole.
func (s *survey) list(ctx context.Context, dir fop.GFID, soleOn int) (*listing, error) {
	all, on := &listing{dirs: map[string]subdirectory{}, stored: make([]uint64, len(s.vol.Subs))}, []int{soleOn}
	if soleOn == notSole {
		on = s.vol.InLockOrder()
	}
	var mu sync.Mutex
	err := subvols.OnEach(on, func(i int) error {
		return subvols.UnlessGone(s.vol.EachEntry(ctx, &s.own, i, dir, func(e *fop.Dirent) {
			if subvols.Hidden(e.Name) || s.vol.IsSurelyLinkto(ctx, &s.own, i, dir, e) {
				return
			}
			a, hash := e.Iatt, s.vol.Munger.Hash(e.Name)
			if a.Nlink == 0 && !a.IsDir() { // as in addUnsized
				if r, err := s.vol.Subs[i].Stat(ctx, &fop.StatReq{Req: s.own, GFID: a.GFID}); err == nil {
					a = r.Iatt
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all.add(i, e, hash, &a)
		}))
	})
	return all, err
}

// add counts an entry on subvolume sub, whose attributes are a.
func (l *listing) add(sub int, e *fop.Dirent, hash uint32, a *fop.Iatt) {
	_, seen := l.dirs[e.Name]
	if !seen {
		l.Add(hash, a)
	}
	if a.IsDir() {
		if seen || !directory.IsMarked(e) {
			sub = notSole
		}
		l.dirs[e.Name] = subdirectory{a.GFID, sub}
		return
	}
	weight := (inodeWeight + subvols.Occupied(a)) / uint64(max(a.Nlink, 1))
	l.files, l.stored[sub] = append(l.files, weighed{hash, weight}), l.stored[sub]+weight
}

// tree weighs the directory at the path names, and all below it.
func (s *survey) tree(ctx context.Context, dir subdirectory, names []string) (*placement.Dir, error) {
	d := &placement.Dir{Name: path.Base(path.Join(names...)), GFID: dir.gfid, Was: placement.Wide, Home: placement.Wide}
	var dirs map[string]subdirectory
	err := s.step(d.GFID, names, func() (err error) {
		dirs, err = s.weigh(ctx, d, dir.soleOn, names)
		return err
	})
	if err != nil {
		return nil, err
	}
	sorted, children := slices.Sorted(maps.Keys(dirs)), make([]*placement.Dir, len(dirs))
	if err := s.each(len(sorted), func(i int) (err error) {
		children[i], err = s.tree(ctx, dirs[sorted[i]], append(slices.Clip(names), sorted[i]))
		return err
	}); err != nil {
		return nil, err
	}
	d.Children = slices.DeleteFunc(children, func(c *placement.Dir) bool {
		return c.Was == placement.Wide && len(c.Children) == 0
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	d.Fold(s.total / uint64(foldParts*len(s.vol.Subs)))
	return d, nil
}

// each calls do for the n subtrees of a directory, until one fails anywhere in the survey. Other goroutines join
// in, as far as there are slots. The caller has one, and lends it while it waits for them. Otherwise the waiting
// ancestors of a deep subtree would hold all slots, and it would be worked on by one goroutine.
func (s *survey) each(n int, do func(i int) error) error {
	var next atomic.Int64
	var others sync.WaitGroup
	var work func()
	work = func() {
		for i := int(next.Add(1)) - 1; i < n && s.failure.Load() == nil; i = int(next.Add(1)) - 1 {
			if i < n-1 && s.slots.TryAcquire(1) {
				others.Go(func() {
					defer s.slots.Release(1)
					work()
				})
			}
			if err := do(i); err != nil {
				s.failure.CompareAndSwap(nil, &err)
			}
		}
	}
	work()
	s.slots.Release(1)
	others.Wait()
	_ = s.slots.Acquire(context.Background(), 1) // it fails only with its context
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// layoutOf reads a directory's layout. That of a sole one needs no request.
func (s *survey) layoutOf(ctx context.Context, g fop.GFID, soleOn int) (layout.Layout, error) {
	if soleOn != notSole {
		return layout.SoleOn(len(s.vol.Subs), soleOn), nil
	}
	now, err := s.Tree.ReadCopies(ctx, &s.own, g)
	if err != nil {
		return nil, err
	} else if len(now.Down) > 0 {
		return nil, syscall.ENOTCONN
	}
	return now.Layout, nil
}

// weigh fills in d, and returns its subdirectories. After an error it has changed nothing.
func (s *survey) weigh(ctx context.Context, d *placement.Dir, soleOn int, names []string) (map[string]subdirectory,
	error) {
	now, err := s.layoutOf(ctx, d.GFID, soleOn)
	if err != nil {
		return nil, err
	}
	in, err := s.list(ctx, d.GFID, soleOn)
	if err != nil {
		return nil, err
	}
	home := s.Tree.Home(d.GFID, now)
	var wide layout.Layout
	switch {
	case home < 0:
		wide, _, err = s.layoutAfter(ctx, d.GFID, path.Join(names...), now)
	case s.isCrowded(d.Name, home, in):
		wide, err = s.Tree.Widened(ctx, home, in.Largest, nil)
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, weight := range in.stored {
		s.stored[i], s.total, d.Own = s.stored[i]+weight, s.total+weight, d.Own+weight
	}
	if d.Was = home; wide == nil {
		d.Home, d.Own = home, d.Own+inodeWeight
		return in.dirs, nil
	} else if home >= 0 {
		s.keep[d.GFID] = in.Largest
	}
	for i, weight := range in.under(wide) {
		s.fixed[i] += weight
	}
	return in.dirs, nil
}

// isCrowded reports whether a narrow directory is widened even if the subvolumes are even. A part of a maildir is not,
// since every message would then be renamed from one subvolume to another.
func (s *survey) isCrowded(name string, home int, in *listing) bool {
	return s.Tree.Limits.Crowded(in.Names, in.Bytes) && !placement.IsMaildirPart(name) &&
		!(s.OnlyDrain && s.vol.Stays[home])
}

// spread is for placement.Balance.
func (s *survey) spread(ctx context.Context, d *placement.Dir) []uint64 {
	in, err := s.list(ctx, d.GFID, notSole)
	if err != nil {
		return nil
	}
	wide, err := s.Tree.Widened(ctx, d.Was, in.Largest, nil)
	if err != nil {
		return nil
	}
	s.keep[d.GFID] = in.Largest
	return in.under(wide)
}

// shares describes the subvolumes, after tree has weighed everything.
func (s *survey) shares(ctx context.Context) ([]placement.Share, error) {
	stats := s.vol.AskSpace(ctx, &s.own)
	ranges, err := s.Tree.Shares(ctx, &s.own, nil)
	if err != nil || slices.Contains(stats, nil) {
		return nil, syscall.ENOTCONN
	}
	equal := slices.ContainsFunc(ranges, func(r layout.Share) bool { return r.Able && r.Chunks == 0 })
	shares := make([]placement.Share, len(ranges))
	for i, r := range ranges {
		shares[i] = placement.Share{Room: s.stored[i] + s.vol.Spare(stats[i]), Fixed: s.fixed[i]}
		if r.Able && equal {
			shares[i].Size = 1
		} else if r.Able {
			shares[i].Size = uint64(r.Chunks)
		}
	}
	return shares, nil
}

// step does something to one directory, as Scope.Step does, unless the lock is lost.
func (s *survey) step(dir fop.GFID, names []string, do func() error) error {
	if err := s.held.Check(); err != nil {
		return err
	}
	return s.Step(dir, names, do)
}
