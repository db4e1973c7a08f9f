package dht

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lookupWant are the xattrs of dht's own that lookups of subvolumes ask for.
var lookupWant = []string{layout.Xattr, layout.LinktoXattr, layout.MDSXattr, layout.ChangedXattr,
	layout.XattrsChangedXattr, layout.MigratingXattr, layout.ArrivedXattr}

// lookups are the subvolumes' answers to a lookup, by subvolume.
type lookups = []xlator.Result[*fop.LookupReply]

// lookupOn asks all subvolumes.
func (d *distribute) lookupOn(ctx context.Context, q *fop.LookupReq) lookups {
	return xlator.Each(len(d.subs), func(i int) (*fop.LookupReply, error) { return d.lookupAt(ctx, i, q) })
}

// dirSize is the size that every directory shows. Those of its copies say nothing.
const dirSize = 4096

func showDir(a *fop.Iatt) { a.Size, a.Blocks = dirSize, 8 }

// Lookup asks the name's hashed subvolume, and the one to which a linkto file there leads. It asks all subvolumes for a
// directory, and for a name that may be anywhere.
func (d *distribute) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if err := d.reports.Wait(ctx); err != nil {
		return nil, err
	}
	if q.Name == "" && q.GFID == fop.RootGFID && !d.rootDone.Load() {
		if err := d.healRoot(ctx, &q.Req); err != nil {
			d.log.Warn("cannot complete the layout of the root directory; will retry", "op_errno", fop.Errno(err))
		}
	}
	if d.single() {
		return d.lookupSingle(ctx, q)
	}
	if hidden(q.Name) {
		return nil, syscall.ENOENT
	}
	if q.Name == missingNames {
		return nil, syscall.ENOTCONN
	}
	r, err := d.find(ctx, q, operation{})
	if fop.IsFull(err) { // for a repair: the program has not asked for room (rebalanced replica 3, seed 13010049)
		return nil, syscall.EIO
	} else if err != nil {
		return nil, err
	}
	r.Xattrs = slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool { return !slices.Contains(q.Want, x.Name) })
	r.Parent.Flags &^= fop.IattKept // the bricks of one copy only say so
	return r, nil
}

// find is Lookup on behalf of an operation. Its reply has dht's own xattrs, too.
func (d *distribute) find(ctx context.Context, q *fop.LookupReq, op operation) (*fop.LookupReply, error) {
	qq := *q
	if q.Name == "" {
		qq.Want = slices.Concat(q.Want, lookupWant)
		return d.lookupGFID(ctx, &qq)
	}
	qq.Want = slices.Concat(q.Want, lookupWant, []string{layout.Moving(q.Parent, q.Name)})
	return untilSettled(ctx, d, &q.Req, []fop.GFID{q.Parent}, func(try int) (*fop.LookupReply, error) {
		return d.findByName(ctx, qq, op, try > 1)
	})
}

// findByName is one try of find. EREMCHG: the file migrates, or the name does not belong where it was looked for.
// anywhere: the hashed subvolume has refused to decide, also with a layout that was just read: some brick of it has
// missed the change of the layout.
func (d *distribute) findByName(ctx context.Context, qq fop.LookupReq, op operation, anywhere bool) (*fop.LookupReply,
	error) {
	q := &qq
	lay, err := d.layoutOf(ctx, &q.Req, q.Parent)
	if err != nil {
		return nil, err
	}
	hash := d.munger.Hash(q.Name)
	hashed := lay.Search(hash)
	op.refused = anywhere
	if hashed < 0 || anywhere {
		return d.findEverywhere(ctx, q, op, hashed, nil)
	}
	there := *q
	there.Hash = fop.NameHash{Known: true, Sum: hash, Commit: lay[hashed].Commit}
	r, err := d.lookupAt(ctx, hashed, &there)
	switch {
	case err == nil && r.Iatt.IsDir():
		return d.findEverywhere(ctx, q, op, hashed, nil)
	case err == nil:
		if target, is := d.linkto(r); is {
			return d.followLinkto(ctx, q, op, hashed, target, r)
		}
		d.rememberFile(hashed, r)
		return r, nil
	case fop.Errno(err) == syscall.ENOENT && d.hashedDecides(lay, hashed):
		return nil, err
	case fop.IsGone(err) || fop.IsDown(err) || fop.Errno(err) == syscall.ENODATA:
		return d.findEverywhere(ctx, q, op, hashed, err)
	}
	return nil, err
}

// rememberFile remembers where a file's data is.
func (d *distribute) rememberFile(sub int, r *fop.LookupReply) {
	if c := d.inodes.get(r.Iatt.GFID); c == nil || c.isDir() || c.cached != sub {
		d.inodes.set(r.Iatt.GFID, &knownInode{cached: sub})
	}
}

// findEverywhere asks all subvolumes for a name, and puts right what does not fit together. hashedErr is what the
// hashed one has said already, if it failed.
func (d *distribute) findEverywhere(ctx context.Context, q *fop.LookupReq, op operation, hashed int,
	hashedErr error) (*fop.LookupReply, error) {
	ups := d.ups.Load()
	got := xlator.Each(len(d.subs), func(i int) (*fop.LookupReply, error) {
		if i == hashed && hashedErr != nil {
			return nil, hashedErr
		}
		return d.lookupAt(ctx, i, q)
	})
	if err := firstMoved(got); err != nil {
		return nil, err
	}
	d.passOverDrained(got, hashed)

	// Of several files under the name the one counts that the hashed subvolume has, or leads to. The others were
	// replaced (rebalanced replica 3, seed 60193).
	file, dirs, led, twice := -1, 0, -1, false
	var linktos []int
	var unknown error // why some subvolume could not say
	if hashed >= 0 && got[hashed].Err == nil {
		var is bool
		if led, is = d.linkto(got[hashed].Reply); !is {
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
			if _, is := d.linkto(a.Reply); is {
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
		d.noteTwice(ctx, q.Parent, q.Name)
	}
	switch {
	case dirs > 0 && file >= 0:
		d.log.Error("a name is a file on one subvolume and a directory on another", "parent", q.Parent, "name", q.Name)
		return nil, syscall.EIO
	case dirs > 0:
		return d.answerDirectory(ctx, q, op, hashed, ups, got)
	case file >= 0:
		return d.leadToFile(ctx, q, op, hashed, file, got)
	case unknown != nil:
		return nil, unknown
	}

	// The linkto files lead nowhere, unless another client is just making the name: so it is locked, and looked at
	// again.
	if len(linktos) > 0 && !op.hasLocked(q) {
		lock, err := d.lockNameToHeal(ctx, &q.Req, hashed, q.Parent, q.Name)
		if fop.Errno(err) == syscall.EAGAIN {
			return d.findLed(ctx, q, linktos, got)
		} else if err != nil {
			return nil, err
		}
		defer lock.unlock(ctx)
		return d.findEverywhere(ctx, q, op.with(q), hashed, nil)
	}
	renamed := false
	for _, i := range linktos {
		if op.isRepeating(q, got[i].Reply) {
			renamed = true
		} else if r, err := d.clearDangling(ctx, q, op, i, linktos, got[i].Reply); err != nil || r != nil {
			return r, err
		}
	}
	decided, err := d.decideElsewhere(ctx, q, op, hashed, got)
	if err != nil {
		return nil, err
	}
	if !op.hasLocked(q) {
		if err := d.lookAgain(ctx, q, op, hashed); !fop.IsGone(err) {
			return nil, err
		}
	}
	if decided && !renamed {
		d.absent.remember(fop.Link{Parent: q.Parent, Name: q.Name}, hashed)
	}
	return nil, syscall.ENOENT
}

// decideElsewhere has replicas agree whether they have a name that belongs on another subvolume. One of them may have
// it from a change that was cut short. The name would be made again where it belongs, and healing could bring the old
// file back beside it (rebalanced replica 3, seed 60193). EREMCHG: they agree now. Not decided: they cannot agree. Then
// the name cannot be made (seed 87131).
func (d *distribute) decideElsewhere(ctx context.Context, q *fop.LookupReq, op operation, hashed int,
	got lookups) (decided bool, err error) {
	decided = true
	for i, a := range got {
		if i == hashed || op.refused || !fop.IsUndecided(a.Err) {
			continue
		}
		own := unnoticed()
		err := d.decideNamesOn(ctx, &own, i, q.Parent, "")
		if err == nil {
			return false, syscall.EREMCHG
		} else if op.making {
			return false, err
		}
		decided = false
		d.log.Debug("replicas disagree about a directory entry", "subvol", d.names[i], "gfid", q.Parent, "name", q.Name,
			"op_errno", fop.Errno(err))
	}
	return decided, nil
}

// findLed answers for a name that another client keeps locked, and that had linkto files only. If that client creates
// the name, it was not there when it was looked for: ENOENT. The file may have come where a linkto file leads: it
// migrated meanwhile (rebalanced replica 3, seed 63747). And a file that is renamed has the name before its data has,
// perhaps in the place of another one (seed 60634).
func (d *distribute) findLed(ctx context.Context, q *fop.LookupReq, linktos []int, got lookups) (*fop.LookupReply,
	error) {
	for _, i := range linktos {
		link := got[i].Reply
		target, _ := d.linkto(link)
		if target < 0 || target == i {
			continue
		}
		there := *q
		if isMoving(link.Xattrs, q.Parent, q.Name) {
			there = fop.LookupReq{Req: q.Req, GFID: link.Iatt.GFID, Want: q.Want}
		}
		r, err := d.lookupAt(ctx, target, &there)
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		if _, again := d.linkto(r); !again && r.Iatt.GFID == link.Iatt.GFID {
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
func (d *distribute) lookAgain(ctx context.Context, q *fop.LookupReq, op operation, hashed int) error {
	if hashed < 0 || op.refused {
		got := d.lookupOn(ctx, q)
		d.passOverDrained(got, hashed)
		for _, a := range got {
			if !fop.IsGone(a.Err) && fop.Errno(a.Err) != syscall.ENODATA {
				return cmp.Or[error](a.Err, syscall.EREMCHG)
			}
		}
		return syscall.ENOENT
	}
	again := *q
	again.Hash = d.hashOf(q.Name)
	_, err := d.lookupAt(ctx, hashed, &again)
	if err == nil {
		return syscall.EREMCHG
	}
	return err
}

// ownRequest is the header of a request of the translator's own, at the caller's time.
func ownRequest(q *fop.Req) fop.Req {
	c := fop.Caller{Role: fop.Translator}
	if q.Caller != nil {
		c.Time, c.Granted = q.Caller.Time, q.Caller.Granted
	}
	return fop.Req{Caller: &c, Still: q.Still}
}

// unnoticed is the header of a request that changes nothing for programs.
func unnoticed() fop.Req { return ownRequest(&fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}) }

// lookupGFID finds an inode by its GFID alone.
func (d *distribute) lookupGFID(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return untilSettled(ctx, d, &q.Req, nil, func(int) (*fop.LookupReply, error) { return d.findByGFID(ctx, q) })
}

// findByGFID is one try of lookupGFID. EREMCHG: the file migrates.
func (d *distribute) findByGFID(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if c := d.inodes.get(q.GFID); c != nil && !c.isDir() {
		r, err := d.lookupAt(ctx, c.cached, q)
		if err == nil {
			if _, is := d.linkto(r); !is {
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
		ups := d.ups.Load()
		got := d.lookupOn(ctx, q)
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
				return d.answerDirectory(ctx, q, operation{}, -1, ups, got)
			default:
				if _, link := d.linkto(a.Reply); !link {
					d.rememberFile(i, a.Reply)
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

// layoutOf returns a directory's layout.
func (d *distribute) layoutOf(ctx context.Context, q *fop.Req, dir fop.GFID) (layout.Layout, error) {
	if err := d.reports.Wait(ctx); err != nil {
		return nil, err
	}
	if c := d.inodes.get(dir); c != nil && c.isDir() && !c.outdated && (c.ups == d.ups.Load() || c.layout.Whole()) {
		return c.layout, nil
	}
	c, err := d.learn(ctx, q, dir)
	if err != nil {
		return nil, err
	}
	if !c.isDir() {
		return nil, syscall.ENOTDIR
	}
	return c.layout, nil
}

// hashedOf returns a name's hashed subvolume. If the layout has a hole there that cannot be filled: ENOTCONN if a
// subvolume is down, or another client changes the layout for long; else EIO.
func (d *distribute) hashedOf(ctx context.Context, q *fop.Req, parent fop.GFID, name string) (int, error) {
	if d.single() {
		return 0, nil
	}
	lay, err := d.layoutOf(ctx, q, parent)
	if err != nil {
		return 0, err
	}
	hash := d.munger.Hash(name)
	if h := lay.Search(hash); h >= 0 {
		return h, nil
	}
	return whileBusy(func() (int, error) { return d.fillHole(ctx, q, parent, hash) })
}

// fillHole has a lookup fill the hole that a directory's layout has at a hash, and returns the subvolume that got it.
// EAGAIN: another client was at work on the layout.
func (d *distribute) fillHole(ctx context.Context, q *fop.Req, dir fop.GFID, hash uint32) (int, error) {
	if !d.allUp() {
		return 0, syscall.ENOTCONN
	}
	d.outdate(dir)
	lay, err := d.layoutOf(ctx, q, dir)
	if err != nil {
		return 0, err
	}
	if h := lay.Search(hash); h >= 0 {
		return h, nil
	}
	if !d.allUp() {
		return 0, syscall.ENOTCONN
	}
	if c := d.inodes.get(dir); c == nil || !slices.Equal(c.layout, lay) { // another operation has looked at it since
		return 0, syscall.EAGAIN
	}
	return 0, d.unhealed(dir)
}

// readCommit takes the volume's commit hash from the first copy of the root that has one. A subvolume that was added
// after GlusterFS's last rebalance has none. With 0 in its place, directories would pass for arranged that are not.
func (d *distribute) readCommit(root lookups) {
	for _, a := range root {
		if a.Err != nil {
			continue
		}
		v, _ := fop.XattrOf(a.Reply.Xattrs, layout.CommitHashXattr)
		if n, err := strconv.ParseUint(string(bytes.TrimRight(v, "\x00")), 10, 32); err == nil {
			d.commit.Store(uint32(n))
			return
		}
	}
}
