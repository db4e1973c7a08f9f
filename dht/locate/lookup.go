// Package locate finds the subvolume that has a file, by name or by GFID, and repairs the linkto files on the way.
package locate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Finder looks up names and inodes. It is safe for concurrent use.
type Finder struct {
	Listed subvols.Listed[int] // the subvolumes of files
	Absent absences

	vol        *subvols.Volume
	tree       *directory.Tree
	migrations Migrations
	twice      namesTwice
}

// Migrations is what a Finder needs when it meets a file that is migrating.
type Migrations interface {
	// AwaitMigration waits for a migration to end, and ends it if its mover has died.
	AwaitMigration(ctx context.Context, q *fop.Req, m *Migrating) error
	// ClearMarks removes migration marks that only some replicas of a file have.
	ClearMarks(ctx context.Context, g fop.GFID)
}

// New returns a Finder, which from now on arranges the directories that tree comes across.
func New(vol *subvols.Volume, tree *directory.Tree, migrations Migrations) *Finder {
	f := &Finder{vol: vol, tree: tree, migrations: migrations}
	tree.Seen = f.arrangeSoon
	return f
}

// LookupOn asks all subvolumes.
func (f *Finder) LookupOn(ctx context.Context, q *fop.LookupReq) subvols.Lookups {
	return xlator.Each(len(f.vol.Subs), func(i int) (*fop.LookupReply, error) { return f.LookupAt(ctx, i, q) })
}

// Find looks up a name or a GFID on behalf of an operation, and repairs what interrupted operations have left there.
// The reply also has the xattrs of subvols.LookupWant.
func (f *Finder) Find(ctx context.Context, q *fop.LookupReq, op subvols.Operation) (*fop.LookupReply, error) {
	qq := *q
	qq.Want = slices.Concat(q.Want, subvols.LookupWant)
	if q.Name == "" {
		return f.LookupGFID(ctx, &qq)
	}
	return UntilSettled(ctx, f, &q.Req, []fop.GFID{q.Parent}, func(try int) (*fop.LookupReply, error) {
		// If even a fresh layout is refused, a replica of the hashed subvolume has missed a layout change.
		op.Everywhere = op.Everywhere || try > 1
		return subvols.WhileBusy(func() (*fop.LookupReply, error) { return f.findByName(ctx, &qq, op) })
	})
}

// findByName is one attempt of Find. It returns EREMCHG if the file or the name's hash range has moved, and EAGAIN
// if another client keeps a directory's rename from being finished.
func (f *Finder) findByName(ctx context.Context, q *fop.LookupReq, op subvols.Operation) (*fop.LookupReply, error) {
	lay, err := f.tree.LayoutOf(ctx, &q.Req, q.Parent)
	if err != nil {
		return nil, err
	}
	hash := f.vol.Munger.Hash(q.Name)
	hashed := lay.Search(hash)
	// After a layout change an intent may be on the name's former subvolume, and must not outlive a change of the name.
	if hashed < 0 || op.Everywhere || op.Changing && !f.tree.HashedDecides(lay, hashed) {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	}
	there := *q
	there.Hash = lay[hashed].Expect(hash)
	r, follow, err := f.lookAhead(ctx, &there, hashed, op.Expected)
	switch {
	case err == nil && r.Iatt.IsDir() && f.tree.AnswerIfSole(q, hashed, r):
	case err == nil && r.Iatt.IsDir():
		return f.findEverywhere(ctx, q, op, hashed, nil)
	case err == nil:
		if target, is := f.vol.Linkto(r); is {
			return f.followLinkto(ctx, q, op, hashed, target, r, follow)
		}
		f.RememberFile(hashed, r)
		return r, nil
	case fop.Errno(err) == syscall.ENOENT && f.tree.HashedDecides(lay, hashed):
		return nil, &fop.Absent{Why: err, On: fop.OneSet(hashed)}
	case fop.IsGone(err) || fop.IsDown(err) || fop.Errno(err) == syscall.ENODATA:
		if r, err = f.findEverywhere(ctx, q, op, hashed, err); err == errNowhere {
			f.Absent.remember(absence{fop.Link{Parent: q.Parent, Name: q.Name}, hashed, there.Hash})
		}
	}
	return r, err
}

// errNowhere is the ENOENT for a name of which no subvolume has any trace.
var errNowhere = fmt.Errorf("%w", syscall.ENOENT)

// RememberFile remembers where a file's data is.
func (f *Finder) RememberFile(sub int, r *fop.LookupReply) {
	if c := f.vol.Inodes.Get(r.Iatt.GFID); c == nil || c.IsDir() || c.Cached != sub {
		f.vol.Inodes.Set(r.Iatt.GFID, &subvols.Inode{Cached: sub})
	}
}

// A survey sorts the answers of all subvolumes about a name.
type survey struct {
	file    int   // the subvolume whose file counts, or -1
	twice   bool  // another file has the name too
	dir     bool  // some subvolume has a directory
	linktos []int // the subvolumes that have a linkto file, or that one points to
	intent  bool
	unknown error // why some subvolume could not answer
}

func (f *Finder) survey(got subvols.Lookups, hashed int) survey {
	// Of several files, the one counts that the hashed subvolume has or points to.
	s, preferred := survey{file: -1}, hashed
	if hashed >= 0 && got[hashed].Err == nil {
		if target, is := f.vol.Linkto(got[hashed].Reply); is {
			preferred = target
		}
	}
	var id fop.GFID
	for i, a := range got {
		if a.Err != nil {
			if !fop.IsGone(a.Err) && fop.Errno(a.Err) != syscall.ENODATA {
				s.unknown = a.Err
			}
		} else if target, link := f.vol.Linkto(a.Reply); link {
			if s.linktos = append(s.linktos, i, target); intent.Is(a.Reply) {
				id = a.Reply.Iatt.GFID
			}
		} else if a.Reply.Iatt.IsDir() {
			s.dir = true
		} else {
			s.twice = s.twice || s.file >= 0 && got[s.file].Reply.Iatt.GFID != a.Reply.Iatt.GFID
			if s.file < 0 || i == preferred {
				s.file = i
			}
		}
	}
	s.intent = !id.IsZero() && (s.file < 0 || got[s.file].Reply.Iatt.GFID != id)
	return s
}

// findEverywhere asks all subvolumes for a name, and repairs what does not fit together. hashedErr is the error that
// the hashed subvolume has already returned, if any.
func (f *Finder) findEverywhere(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	hashedErr error) (*fop.LookupReply, error) {
	q = directory.WithACLs(q)
	ups := f.vol.Ups.Load()
	got := xlator.Each(len(f.vol.Subs), func(i int) (*fop.LookupReply, error) {
		if i == hashed && hashedErr != nil {
			return nil, hashedErr
		}
		return f.LookupAt(ctx, i, q)
	})
	if err := firstMoved(got); err != nil {
		return nil, err
	}
	f.tree.PassOverDrained(got, hashed)
	s := f.survey(got, hashed)
	if s.twice {
		f.NoteTwice(ctx, q.Parent, q.Name)
	}
	switch {
	case s.dir:
		return f.tree.AnswerDirectory(ctx, q, op, hashed, ups, got)
	case s.file >= 0 && !s.intent:
		return f.leadToFile(ctx, q, op, hashed, s.file, got)
	case s.file >= 0 && s.unknown != nil && !op.Changing: // the intent has to wait for that subvolume
		f.RememberFile(s.file, got[s.file].Reply)
		return got[s.file].Reply, nil
	case s.unknown != nil:
		return nil, s.unknown
	case len(s.linktos) > 0 && !op.HasLocked(q):
		return f.findLocked(ctx, q, op, hashed)
	case len(s.linktos) > 0:
		if s.intent {
			s.linktos = f.vol.InLockOrder() // the parked file may be anywhere
		}
		if r, err := f.recover(ctx, q, op, hashed, s.linktos); r != nil || err != nil {
			return r, err
		}
	}
	decided, err := f.decideElsewhere(ctx, q, op, hashed, got)
	if err == nil && !op.HasLocked(q) {
		err = subvols.UnlessGone(f.lookAgain(ctx, q, op, hashed))
	}
	if err == nil && decided && len(s.linktos) == 0 {
		return nil, errNowhere
	}
	return nil, cmp.Or[error](err, syscall.ENOENT)
}

// decideElsewhere settles a name that only some replicas of a subvolume other than the hashed one have. Otherwise
// healing could bring that file back next to a new one. It returns EREMCHG if the name has to be looked up again.
func (f *Finder) decideElsewhere(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	got subvols.Lookups) (decided bool, err error) {
	decided = true
	for i, a := range got {
		if i == hashed || op.Everywhere || !fop.IsUndecided(a.Err) {
			continue
		}
		own := subvols.Unnoticed()
		err := f.vol.DecideNamesOn(ctx, &own, i, q.Parent, "")
		if err == nil {
			return false, syscall.EREMCHG
		} else if op.Changing {
			return false, err
		}
		decided = false
		f.vol.Log.Debug("replicas disagree about a directory entry", "subvol", f.vol.Names[i], "gfid", q.Parent, "name",
			q.Name,
			"op_errno", fop.Errno(err))
	}
	return decided, nil
}

// lookAgain repeats a lookup that found nothing, and returns EREMCHG if the name exists now. A migrating file can reach
// its target after that has answered, and leave its source before that does. The target is the hashed subvolume, if
// that is known.
func (f *Finder) lookAgain(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int) error {
	if hashed < 0 || op.Everywhere {
		got := f.LookupOn(ctx, q)
		f.tree.PassOverDrained(got, hashed)
		for _, a := range got {
			if !fop.IsGone(a.Err) && fop.Errno(a.Err) != syscall.ENODATA {
				return cmp.Or[error](a.Err, syscall.EREMCHG)
			}
		}
		return syscall.ENOENT
	}
	again := *q
	again.Hash = f.vol.HashOf(q.Name)
	_, err := f.LookupAt(ctx, hashed, &again)
	if err == nil {
		return syscall.EREMCHG
	}
	return err
}

// LookupGFID finds an inode by its GFID alone.
func (f *Finder) LookupGFID(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return UntilSettled(ctx, f, &q.Req, nil, func(int) (*fop.LookupReply, error) { return f.findByGFID(ctx, q) })
}

// findByGFID is one attempt of LookupGFID. It returns EREMCHG if the file is migrating.
func (f *Finder) findByGFID(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if c := f.vol.Inodes.Get(q.GFID); c != nil && !c.IsDir() {
		r, err := f.LookupAt(ctx, c.Cached, q)
		if err == nil {
			if _, is := f.vol.Linkto(r); !is {
				return r, nil
			}
		} else if !fop.IsGone(err) {
			return nil, err
		}
	}
	if r := f.tree.LookupSole(ctx, q); r != nil {
		return r, nil
	}
	if q = directory.WithACLs(q); q.GFID == fop.RootGFID {
		q.Want = append(slices.Clip(q.Want), layout.CommitHashXattr)
	}
	// A migrating file can slip between the answers, as in lookAgain.
	for look := 0; ; look++ {
		ups := f.vol.Ups.Load()
		got := f.LookupOn(ctx, q)
		if err := firstMoved(got); err != nil {
			return nil, err
		}
		err := error(syscall.ESTALE)
		for i, a := range got {
			switch {
			case a.Err != nil:
				if !fop.IsGone(a.Err) {
					err = a.Err
				}
			case a.Reply.Iatt.IsDir():
				return f.tree.AnswerDirectory(ctx, q, subvols.Operation{}, -1, ups, got)
			default:
				if _, link := f.vol.Linkto(a.Reply); !link {
					f.RememberFile(i, a.Reply)
					return a.Reply, nil
				}
			}
		}
		if !fop.IsGone(err) || look == looksForMigrated {
			return nil, err
		}
	}
}

// looksForMigrated is how often a lookup by GFID that found nothing is repeated.
const looksForMigrated = 2
