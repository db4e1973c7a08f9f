// Package locate finds the subvolume that has a file, by name or by GFID, and repairs the linkto files on the way.
package locate

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Finder looks up names and inodes. It is safe for concurrent use.
type Finder struct {
	Listed listed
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

// Find is Lookup on behalf of an operation. Its reply has dht's own xattrs, too.
func (f *Finder) Find(ctx context.Context, q *fop.LookupReq, op subvols.Operation) (*fop.LookupReply, error) {
	qq := *q
	if q.Name == "" {
		qq.Want = slices.Concat(q.Want, subvols.LookupWant)
		return f.LookupGFID(ctx, &qq)
	}
	qq.Want = slices.Concat(q.Want, subvols.LookupWant, []string{layout.Moving(q.Parent, q.Name)})
	return UntilSettled(ctx, f, &q.Req, []fop.GFID{q.Parent}, func(try int) (*fop.LookupReply, error) {
		return f.findByName(ctx, qq, op, try > 1)
	})
}

// findByName is one try of find. EREMCHG: the file migrates, or the name does not belong where it was looked for.
// anywhere: the hashed subvolume has refused to decide, also with a layout that was just read: some brick of it has
// missed the change of the layout.
func (f *Finder) findByName(ctx context.Context, qq fop.LookupReq, op subvols.Operation,
	anywhere bool) (*fop.LookupReply,
	error) {
	q := &qq
	lay, err := f.tree.LayoutOf(ctx, &q.Req, q.Parent)
	if err != nil {
		return nil, err
	}
	hash := f.vol.Munger.Hash(q.Name)
	hashed := lay.Search(hash)
	op.Refused = anywhere
	if hashed < 0 || anywhere {
		return f.findEverywhere(ctx, q, op, hashed, nil)
	}
	there := *q
	there.Hash = fop.NameHash{Known: true, Sum: hash, Commit: lay[hashed].Commit}
	r, err := f.LookupAt(ctx, hashed, &there)
	switch {
	case err == nil && r.Iatt.IsDir():
		return f.findEverywhere(ctx, q, op, hashed, nil)
	case err == nil:
		if target, is := f.vol.Linkto(r); is {
			return f.followLinkto(ctx, q, op, hashed, target, r)
		}
		f.RememberFile(hashed, r)
		return r, nil
	case fop.Errno(err) == syscall.ENOENT && f.tree.HashedDecides(lay, hashed):
		return nil, err
	case fop.IsGone(err) || fop.IsDown(err) || fop.Errno(err) == syscall.ENODATA:
		return f.findEverywhere(ctx, q, op, hashed, err)
	}
	return nil, err
}

// RememberFile remembers where a file's data is.
func (f *Finder) RememberFile(sub int, r *fop.LookupReply) {
	if c := f.vol.Inodes.Get(r.Iatt.GFID); c == nil || c.IsDir() || c.Cached != sub {
		f.vol.Inodes.Set(r.Iatt.GFID, &subvols.Inode{Cached: sub})
	}
}

// findEverywhere asks all subvolumes for a name, and puts right what does not fit together. hashedErr is what the
// hashed one has said already, if it failed.
func (f *Finder) findEverywhere(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	hashedErr error) (*fop.LookupReply, error) {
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

	// Of several files under the name the one counts that the hashed subvolume has, or leads to. The others were
	// replaced (rebalanced replica 3, seed 60193).
	file, dirs, led, twice := -1, 0, -1, false
	var linktos []int
	var unknown error // why some subvolume could not say
	if hashed >= 0 && got[hashed].Err == nil {
		var is bool
		if led, is = f.vol.Linkto(got[hashed].Reply); !is {
			led = hashed
		}
	}
	for i, a := range got {
		switch {
		case a.Err != nil:
			if !fop.IsGone(a.Err) && fop.Errno(a.Err) != syscall.ENODATA {
				unknown = a.Err
			}
		case a.Reply.Iatt.IsDir():
			dirs++
		default:
			if _, is := f.vol.Linkto(a.Reply); is {
				linktos = append(linktos, i)
				continue
			}
			twice = twice || file >= 0 && got[file].Reply.Iatt.GFID != a.Reply.Iatt.GFID
			if file < 0 || i == led {
				file = i
			}
		}
	}
	if twice {
		f.NoteTwice(ctx, q.Parent, q.Name)
	}
	switch {
	case dirs > 0 && file >= 0:
		f.vol.Log.Error("a name is a file on one subvolume and a directory on another", "parent", q.Parent, "name",
			q.Name)
		return nil, syscall.EIO
	case dirs > 0:
		return f.tree.AnswerDirectory(ctx, q, op, hashed, ups, got)
	case file >= 0:
		return f.leadToFile(ctx, q, op, hashed, file, got)
	case unknown != nil:
		return nil, unknown
	}

	// The linkto files lead nowhere, unless another client is just making the name: so it is locked, and looked at
	// again.
	if len(linktos) > 0 && !op.HasLocked(q) {
		lock, err := f.vol.LockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if fop.Errno(err) == syscall.EAGAIN {
			return f.findLed(ctx, q, linktos, got)
		} else if err != nil {
			return nil, err
		}
		defer lock.Unlock(ctx)
		return f.findEverywhere(ctx, q, op.With(q), hashed, nil)
	}
	renamed := false
	for _, i := range linktos {
		if op.IsRepeating(q, got[i].Reply) {
			renamed = true
		} else if r, err := f.clearDangling(ctx, q, op, i, linktos, got[i].Reply); err != nil || r != nil {
			return r, err
		}
	}
	decided, err := f.decideElsewhere(ctx, q, op, hashed, got)
	if err != nil {
		return nil, err
	}
	if !op.HasLocked(q) {
		if err := f.lookAgain(ctx, q, op, hashed); !fop.IsGone(err) {
			return nil, err
		}
	}
	if decided && !renamed {
		f.Absent.Remember(fop.Link{Parent: q.Parent, Name: q.Name}, hashed)
	}
	return nil, syscall.ENOENT
}

// decideElsewhere has replicas agree whether they have a name that belongs on another subvolume. One of them may have
// it from a change that was cut short. The name would be made again where it belongs, and healing could bring the old
// file back beside it (rebalanced replica 3, seed 60193). EREMCHG: they agree now. Not decided: they cannot agree. Then
// the name cannot be made (seed 87131).
func (f *Finder) decideElsewhere(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int,
	got subvols.Lookups) (decided bool, err error) {
	decided = true
	for i, a := range got {
		if i == hashed || op.Refused || !fop.IsUndecided(a.Err) {
			continue
		}
		own := subvols.Unnoticed()
		err := f.vol.DecideNamesOn(ctx, &own, i, q.Parent, "")
		if err == nil {
			return false, syscall.EREMCHG
		} else if op.Making {
			return false, err
		}
		decided = false
		f.vol.Log.Debug("replicas disagree about a directory entry", "subvol", f.vol.Names[i], "gfid", q.Parent, "name",
			q.Name,
			"op_errno", fop.Errno(err))
	}
	return decided, nil
}

// findLed answers for a name that another client keeps locked, and that had linkto files only. If that client creates
// the name, it was not there when it was looked for: ENOENT. The file may have come where a linkto file leads: it
// migrated meanwhile (rebalanced replica 3, seed 63747). And a file that is renamed has the name before its data has,
// perhaps in the place of another one (seed 60634).
func (f *Finder) findLed(ctx context.Context, q *fop.LookupReq, linktos []int, got subvols.Lookups) (*fop.LookupReply,
	error) {
	for _, i := range linktos {
		link := got[i].Reply
		target, _ := f.vol.Linkto(link)
		if target < 0 || target == i {
			continue
		}
		there := *q
		if subvols.IsMoving(link.Xattrs, q.Parent, q.Name) {
			there = fop.LookupReq{Req: q.Req, GFID: link.Iatt.GFID, Want: q.Want}
		}
		r, err := f.LookupAt(ctx, target, &there)
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		if _, again := f.vol.Linkto(r); !again && r.Iatt.GFID == link.Iatt.GFID {
			r.Parent = link.Parent
			return r, nil
		}
	}
	return nil, syscall.ENOENT
}

// lookAgain looks on the hashed subvolume for a name that no subvolume had. A file that migrates there may have come
// after that one was asked, and have left its old subvolume before that one was. EREMCHG: so it was.
//
// While it is not known which is the hashed one, the file may have come to any (rebalanced replica 3, seed 11003982).
func (f *Finder) lookAgain(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int) error {
	if hashed < 0 || op.Refused {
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

// findByGFID is one try of LookupGFID. EREMCHG: the file migrates.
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
	if q.GFID == fop.RootGFID {
		root := *q
		root.Want = append(slices.Clone(q.Want), layout.CommitHashXattr)
		q = &root
	}
	// If no subvolume has it, it may have migrated behind the lookup's back: its new subvolume answered before, and its
	// old one after that. So they are asked again.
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

// looksForMigrated is how often a file that no subvolume has is looked for again.
const looksForMigrated = 2
