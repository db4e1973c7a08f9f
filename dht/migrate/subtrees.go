package migrate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/placement"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A job's processes each walk the tree, and move files off their own subvolumes. So all narrow directories need their
// new homes before any process begins, or one could pass a directory that another gives away later.
//
// The first process to get a lock on the root weighs the tree, changes the layouts, and then writes the job's ID on the
// root. The others wait for the lock, and find the ID. If the first dies, the next begins again. It counts files by
// their layouts, so it keeps what has been decided.

// BalanceDomain is the lock domain for that, on the first subvolume.
const BalanceDomain = "gofs.dht.balance"

// A Scope is the tree that a job works on.
type Scope struct {
	Job       string
	Top       fop.GFID
	Path      []string // leads from the root to Top
	OnlyDrain bool     // only the subvolumes that are being removed give anything up
	DryRun    bool     // nothing is changed; the result goes to Plan
	AtOnce    int      // how many directories are worked on at the same time; 0 means one
	// Step calls do, which works on one directory, until it succeeds or the directory is to be left out.
	Step func(dir fop.GFID, path []string, do func() error) error
}

// BalanceSubtrees gives narrow directories other homes, or widens them, so that all subvolumes have their share. It
// moves no files. After ENOTCONN it can be called again.
func (m *Mover) BalanceSubtrees(ctx context.Context, in Scope) error {
	if !m.Tree.PlacesSubtrees() {
		return nil
	}
	n := len(m.vol.Subs)
	s := &survey{Mover: m, Scope: in, own: subvols.Unnoticed(), fixed: make([]uint64, n), stored: make([]uint64, n),
		keep: map[fop.GFID]uint32{}, slots: semaphore.NewWeighted(int64(max(in.AtOnce, 1)))}
	s.slots.TryAcquire(1) // this goroutine's own
	if in.DryRun {
		planned := map[fop.GFID]layout.Layout{}
		err := s.balance(ctx, func(d *placement.Dir, _ []string) (err error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if d.Home != placement.Wide {
				planned[d.GFID] = layout.Narrow(n, d.Home, layout.NoCommit)
			} else {
				planned[d.GFID], err = m.Tree.Widened(ctx, d.Was, s.keep[d.GFID], nil)
			}
			return err
		})
		m.planned.Store(&planned)
		return err
	}
	lock, err := m.vol.LockInode(ctx, 0, s.own.Caller, fop.RootGFID, BalanceDomain, fop.LockWait, fop.LkWrite)
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)
	s.held = subvols.HeldLocks{&lock.HeldLock}
	if done, err := s.isDone(ctx); done || err != nil {
		return err
	}
	err = s.balance(ctx, func(d *placement.Dir, names []string) error {
		if err := s.change(ctx, d, names); !errors.Is(err, directory.ErrNoCopy) {
			return err
		}
		return nil // it stays; the moves of the others may be what makes room
	})
	if err != nil {
		return err
	}
	s.vol.Log.Info("all subtrees have their homes")
	return s.noteDone(ctx)
}

// noteDone writes the job's ID on the root. If there is no space for it, the other processes weigh the tree again.
func (s *survey) noteDone(ctx context.Context) error {
	_, err := s.vol.Subs[0].Setxattr(ctx, &fop.SetxattrReq{Req: s.held.Bind(s.own, 0), GFID: fop.RootGFID,
		Internal: true, Xattrs: []fop.Xattr{{Name: layout.BalancedXattr, Value: []byte(s.Job)}}})
	if fop.IsFull(err) {
		return nil
	}
	return err
}

// isDone reports whether another process of the job has been first.
func (s *survey) isDone(ctx context.Context) (bool, error) {
	r, err := s.vol.Subs[0].Lookup(ctx, &fop.LookupReq{Req: s.own, GFID: fop.RootGFID,
		Want: []string{layout.BalancedXattr}})
	if err != nil {
		return false, err
	}
	job, _ := fop.XattrOf(r.Xattrs, layout.BalancedXattr)
	return len(job) > 0 && string(job) == s.Job, nil
}

// A change gives the directory d, at a path, its new layout.
type change func(d *placement.Dir, names []string) error

// balance calls do for each directory that is to get another layout, parents first.
func (s *survey) balance(ctx context.Context, do change) error {
	top, err := s.tree(ctx, subdirectory{s.Top, notSole}, s.Path)
	if err != nil {
		return err
	}
	s.vol.Log.Info("weighed the tree; giving subtrees their homes", "bytes", s.total)
	var shares []placement.Share
	err = s.step(s.Top, s.Path, func() (err error) {
		shares, err = s.shares(ctx)
		return err
	})
	if shares == nil {
		return err
	}
	placement.Balance(top, shares, s.OnlyDrain, func(d *placement.Dir) []uint64 { return s.spread(ctx, d) })
	return s.apply(ctx, top, s.Path, do)
}

// apply changes d and all below it.
func (s *survey) apply(ctx context.Context, d *placement.Dir, names []string, do change) error {
	children := d.Children
	if d.Home != d.Was {
		err := s.step(d.GFID, names, func() (err error) {
			if err = do(d, names); err == nil && d.Folded {
				children, err = s.unfold(ctx, d)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return cmp.Or(s.each(len(children), func(i int) error {
		return s.apply(ctx, children[i], append(slices.Clip(names), children[i].Name), do)
	}), ctx.Err())
}

// unfold returns the subdirectories that go with a folded directory.
func (s *survey) unfold(ctx context.Context, d *placement.Dir) (children []*placement.Dir, err error) {
	in, err := s.list(ctx, d.GFID, notSole)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(in.dirs)) {
		g := in.dirs[name].gfid
		now, err := s.layoutOf(ctx, g, in.dirs[name].soleOn)
		if subvols.UnlessGone(err) != nil {
			return nil, err
		} else if err == nil && s.Tree.Home(g, now) == d.Was {
			children = append(children, &placement.Dir{Name: name, GFID: g, Was: d.Was, Home: d.Home, Folded: true})
		}
	}
	return children, nil
}

// change gives d its new layout.
func (s *survey) change(ctx context.Context, d *placement.Dir, names []string) error {
	// A subvolume that was just added gets its copies from lookups by name, parents first.
	parent := fop.RootGFID
	for _, name := range names {
		r, err := s.Finder.Find(ctx, migration.ByName(fop.Link{Parent: parent, Name: name}), subvols.Operation{})
		if err != nil {
			break // if it was renamed, the change may succeed all the same
		}
		parent = r.Iatt.GFID
	}
	if d.Home == placement.Wide {
		return s.Tree.Widen(ctx, d.GFID, s.keep[d.GFID], nil)
	}
	return s.Tree.Rehome(ctx, d.GFID, d.Home)
}
