package dht

import (
	"context"
	"hash/maphash"
	"iter"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A dir is an open directory, which lists one subvolume after another. A file's entry comes from the subvolume with its
// data, and a directory's from its hashed subvolume.
type dir struct {
	d    *distribute
	gfid fop.GFID

	mu  sync.Mutex
	lay layout.Layout // guarded by mu
	// unconfirmed is set while the bricks have to confirm that the directory is still sole. Guarded by mu.
	unconfirmed bool
	dirs        []xlator.Dir // guarded by mu; nil where the subvolume could not be opened
	failed      error        // guarded by mu: why the listing ends with an error
	absent      []bool       // guarded by mu: subvolumes that were offline when their copy was to be opened
	unreachable []bool       // guarded by mu: those that went offline during a partial listing
	ledTo       []bool       // guarded by mu: subvolumes that linkto files point to
	// listed maps the hashes of the names returned so far to their offsets, so that a file which migrates during the
	// listing appears once. Guarded by mu.
	listed map[uint64]uint64
	seed   maphash.Seed
	// misplaced are the files listed that are not on their hashed subvolume. Guarded by mu.
	misplaced map[string]struct{}
	// linktos are the names of the linkto files seen, with their GFIDs. Guarded by mu.
	linktos map[string]fop.GFID
	// copies are the directories that were seen only on other subvolumes than their hashed one. Guarded by mu.
	copies map[string]fop.GFID
	// begun is set by the first Readdirp. unseen is the number of subvolumes that another handle had at least started
	// to list by then, for example before the mount process restarted. Both are guarded by mu.
	begun  bool
	unseen int
	// losses is the value of Volume.Losses when the listing began, or 0 if it began at an offset. Guarded by mu.
	losses uint64
	// resumed is set if a replica set has switched bricks since then. Guarded by mu.
	resumed bool
	// late holds the final entries: files that migrated to a subvolume which was already listed, and missingNames.
	// Guarded by mu.
	late []fop.Dirent
}

const (
	// afterMissing is the offset after missingNames. No subvolume uses offsets this large.
	afterMissing = math.MaxInt64 - 3
	// beforeLate is the offset before dir.late; late[k] has the offset beforeLate+k+1.
	beforeLate = afterMissing - 1<<32
)

// Opendir opens all reachable copies.
func (d *distribute) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if d.vol.Single() {
		r, err := d.vol.Subs[0].Opendir(ctx, q)
		if err == nil {
			subvols.ShowDir(&r.Iatt)
			r.Dir = &singleDir{r.Dir, d, q.GFID}
		}
		return r, err
	}
	lay, err := d.tree.LayoutOf(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	x := &dir{d: d, gfid: q.GFID, lay: lay, dirs: make([]xlator.Dir, len(d.vol.Subs)), listed: map[uint64]uint64{},
		seed: maphash.MakeSeed(), misplaced: map[string]struct{}{}, linktos: map[string]fop.GFID{},
		absent: make([]bool, len(d.vol.Subs)), unreachable: make([]bool, len(d.vol.Subs)),
		ledTo: make([]bool, len(d.vol.Subs)), copies: map[string]fop.GFID{}}
	var iatt *fop.Iatt
	down := false
	for i, a := range xlator.EachOf(len(d.vol.Subs), x.holders(), func(i int) (*xlator.OpendirReply, error) {
		return d.vol.Subs[i].Opendir(ctx, q)
	}) {
		switch {
		case a.Err == nil && a.Reply == nil: // it was not asked
		case a.Err == nil:
			x.dirs[i] = a.Reply.Dir
			if iatt == nil {
				iatt = &a.Reply.Iatt
			}
		case fop.IsDown(a.Err):
			down, x.absent[i] = true, true
		case !fop.IsGone(a.Err): // a missing copy has no names
			x.failed = a.Err
		}
	}
	if down { // only a fresh layout shows whether that subvolume can have names
		d.tree.Outdate(q.GFID)
		if x.lay, err = d.tree.LayoutOf(ctx, &q.Req, q.GFID); err != nil {
			x.Close()
			return nil, err
		}
	}
	switch {
	case iatt != nil:
	case x.failed != nil:
		return nil, x.failed
	case down:
		return nil, syscall.ENOTCONN
	default:
		return nil, syscall.ESTALE
	}
	subvols.ShowDir(iatt)
	iatt.Flags &^= fop.IattReadDelegated // only one copy has granted the delegation
	return &xlator.OpendirReply{Dir: x, Iatt: *iatt}, nil
}

// Offsets also encode the subvolume: offset x on subvolume id of n becomes x*n + id if that is below topBit. ext4 uses
// 63-bit hashes as offsets; for those, topBit is set, x is divided by four, and id replaces its low bits. The sign bit
// stays clear, because the kernel does not seek to negative offsets.
const topBit = 1 << 62

func encodeOff(x uint64, id, n int) uint64 {
	hi, lo := bits.Mul64(x, uint64(n))
	if hi == 0 && lo+uint64(id) < topBit {
		return lo + uint64(id)
	}
	mask := uint64(1)<<bits.Len(uint(n-1)) - 1
	return topBit | x>>2&^mask | uint64(id)
}

func decodeOff(y uint64, n int) (x uint64, id int) {
	if y&topBit == 0 {
		return y / uint64(n), int(y % uint64(n))
	}
	mask := uint64(1)<<bits.Len(uint(n-1)) - 1
	return (y &^ topBit &^ mask) << 2, int(y & mask)
}

func (x *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	x.mu.Lock()
	x.unconfirmed = x.lay.Sole() >= 0 && (q.Off == 0 || !x.begun)
	r, err := x.next(ctx, q)
	if x.unconfirmed && fop.IsMoved(err) {
		if err = x.openIfDistributed(ctx, &q.Req); err == nil {
			r, err = x.next(ctx, q)
		}
	}
	x.mu.Unlock()
	if err == nil {
		x.d.finder.ListAsLookedUp(ctx, &q.Req, x.gfid, r.Entries)
	}
	return r, err
}

// next returns the next entries, as the subvolumes have them. The caller holds mu.
func (x *dir) next(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	n := len(x.dirs)
	off, i := uint64(0), 0
	if q.Off == 0 { // a listing begins anew
		clear(x.listed)
		clear(x.misplaced)
		clear(x.linktos)
		clear(x.copies)
		clear(x.unreachable)
		x.late, x.losses, x.resumed, x.unseen = nil, x.d.vol.Losses(), false, 0
		x.openNewCopies(ctx, &q.Req)
	} else if q.Off == afterMissing {
		return &fop.ReaddirpReply{EOF: true}, nil
	} else if q.Off >= beforeLate && q.Off < afterMissing {
		k := min(q.Off-beforeLate, uint64(len(x.late))) // another handle may have given the offset
		return x.endWith(q, x.late[k:], &fop.ReaddirpReply{}), nil
	} else {
		if off, i = decodeOff(q.Off, n); i >= n {
			return nil, syscall.EINVAL
		} else if x.unconfirmed && i != x.lay.Sole() { // another handle has listed other copies
			return nil, syscall.EREMCHG
		}
		if !x.begun {
			x.unseen = i + 1
		}
	}
	if !x.d.partialListings {
		if err := x.openAbsentCopies(ctx, &q.Req); err != nil {
			return nil, err
		}
	}
	x.begun = true
	out := &fop.ReaddirpReply{}
	rest := *q
	var ahead []firstPart // dropped after this call, because the next one must not return older attributes
	for ; i < n; i, off = i+1, 0 {
		if x.dirs[i] == nil {
			continue
		}
		if rest.Size = q.Size - replySize(out); rest.Size <= 0 {
			return out, nil
		}
		if q.Off == 0 && i > 0 && ahead == nil {
			ahead = x.readAhead(ctx, &rest, i, replySize(out)/i)
		}
		var part firstPart
		if ahead != nil {
			part = ahead[i]
		}
		done, err := x.list(ctx, &rest, i, off, part, out)
		if fop.IsDown(err) && x.d.partialListings {
			x.unreachable[i] = true
			continue
		}
		if err != nil {
			return failAfter(out, err)
		}
		if !done {
			return out, nil
		}
	}
	if x.failed != nil {
		return failAfter(out, x.failed)
	}
	incomplete := x.incomplete(ctx, &q.Req) || !x.listAgain(ctx, &q.Req) || !x.findLate(ctx, q)
	for name := range x.misplaced {
		if _, ok := x.linktos[name]; !ok && !incomplete {
			x.d.finder.NoteMisplaced(ctx, x.gfid)
			break
		}
	}
	if incomplete && !x.d.partialListings {
		return failAfter(out, syscall.ENOTCONN)
	} else if incomplete {
		x.markPartial()
	}
	return x.endWith(q, x.late, out), nil
}

// openNewCopies opens the copies that were missing when the directory was opened, so that a long-lived handle sees the
// names created there since. The caller holds mu.
func (x *dir) openNewCopies(ctx context.Context, q *fop.Req) {
	for i := range x.holders() {
		if !x.absent[i] && x.failed == nil {
			x.openCopy(ctx, q, i)
		}
	}
}

// holders yields the subvolumes that may have a copy. The caller holds mu.
func (x *dir) holders() iter.Seq[int] {
	if sub := x.lay.Sole(); sub >= 0 {
		return slices.Values([]int{sub})
	}
	return x.d.vol.Except()
}

// openIfDistributed looks up a directory that was sole when it was opened, and opens any copies that it has by now.
// The caller holds mu.
func (x *dir) openIfDistributed(ctx context.Context, q *fop.Req) error {
	x.d.tree.Outdate(x.gfid)
	lay, err := x.d.tree.LayoutOf(ctx, q, x.gfid)
	if x.unconfirmed = false; err == nil {
		x.lay = lay
		x.openNewCopies(ctx, q)
	}
	return subvols.UnlessGone(err) // a directory that was removed has no names
}

// openCopy opens the copy on subvolume i, unless it is open. The caller holds mu.
func (x *dir) openCopy(ctx context.Context, q *fop.Req, i int) {
	if x.dirs[i] != nil {
		x.absent[i] = false
		return
	}
	r, err := x.d.vol.Subs[i].Opendir(ctx, &fop.OpendirReq{Req: *q, GFID: x.gfid})
	if x.absent[i] = fop.IsDown(err); err == nil {
		x.dirs[i] = r.Dir
	} else if !x.absent[i] && !fop.IsGone(err) {
		x.failed = err
	}
}

// failAfter returns the entries that were found before an error. The next call then reports that.
func failAfter(out *fop.ReaddirpReply, err error) (*fop.ReaddirpReply, error) {
	if len(out.Entries) == 0 {
		return nil, err
	}
	return out, nil
}

// endWith appends as many late entries as fit.
func (x *dir) endWith(q *fop.ReaddirpReq, late []fop.Dirent, out *fop.ReaddirpReply) *fop.ReaddirpReply {
	for _, e := range late {
		if len(out.Entries) > 0 && replySize(out) >= q.Size {
			return out
		}
		out.Entries = append(out.Entries, e)
	}
	out.EOF = true
	return out
}

// listAgain repeats the listing if a connection was lost during it. The brick then forgot that the directory was open,
// so files that migrated away left no linkto file for findLate. It reports whether all subvolumes answered.
func (x *dir) listAgain(ctx context.Context, q *fop.Req) (all bool) {
	if !x.resumed && (x.losses == 0 || x.d.vol.Losses() == x.losses) {
		return true
	}
	o, err := x.d.Opendir(ctx, &fop.OpendirReq{Req: *q, GFID: x.gfid})
	if err != nil {
		return fop.IsGone(err)
	}
	defer o.Dir.Close()
	all = true
	err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: *q, Size: 64 << 10}, func(es []fop.Dirent) error {
		for i := range es {
			if es[i].Name == missingNames {
				all = false
			} else if _, ok := x.listed[maphash.String(x.seed, es[i].Name)]; !ok && !es[i].Iatt.IsDir() {
				x.linktos[es[i].Name] = es[i].Iatt.GFID // findLate looks it up
			}
		}
		return nil
	})
	return all && err == nil
}

// findLate looks up the names that were seen only as linkto files. Their files may have migrated during the listing, or
// be parked by a rename. It does the same for dir.copies, and reports whether all lookups got an answer.
func (x *dir) findLate(ctx context.Context, q *fop.ReaddirpReq) (all bool) {
	x.late = nil
	names := slices.AppendSeq(slices.Collect(maps.Keys(x.linktos)), maps.Keys(x.copies))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if _, ok := x.listed[maphash.String(x.seed, name)]; ok {
			continue
		}
		look := &fop.LookupReq{Req: q.Req, Parent: x.gfid, Name: name}
		r, err := x.d.finder.Find(ctx, look, subvols.Operation{})
		switch {
		case fop.IsGone(err) && x.gfid == fop.ShardDir:
			// The linkto file has outlived its file. An rmdir would remove it, but this directory stays for good.
			x.d.finder.Find(ctx, look, subvols.Operation{Changing: true, Everywhere: true})
		case fop.IsGone(err):
		case err != nil:
			return false
		case x.copies[name] == r.Iatt.GFID, !r.Iatt.IsDir() && !x.listedElsewhere(name, r.Iatt.GFID):
			x.late = append(x.late, fop.Dirent{Name: name, Off: beforeLate + uint64(len(x.late)) + 1,
				Iatt: fop.Iatt{GFID: r.Iatt.GFID, Type: r.Iatt.Type}})
		}
	}
	return true
}

// listedElsewhere reports whether an earlier handle has already listed file g, which was just looked up. That is not so
// if the linkto file has another GFID: a migration left it, so the file has only just moved.
func (x *dir) listedElsewhere(name string, g fop.GFID) bool {
	c := x.d.vol.Inodes.Get(g)
	return c != nil && c.Cached < x.unseen && x.linktos[name] == g
}

// replySize estimates how much of ReaddirpReq.Size the entries use.
func replySize(r *fop.ReaddirpReply) int {
	n := 0
	for i := range r.Entries {
		n += len(r.Entries[i].Name) + 128
	}
	return n
}

// A firstPart is a subvolume's answer to a Readdirp from offset 0, or zero if it has not been asked.
type firstPart = xlator.Result[*fop.ReaddirpReply]

// readAhead starts listing the subvolumes from the given one in parallel, as many as are likely to fit into q.Size if
// each has about usual bytes of entries. A small directory then takes two round trips on any volume. The result is
// indexed by subvolume.
func (x *dir) readAhead(ctx context.Context, q *fop.ReaddirpReq, from, usual int) []firstPart {
	const slack = 1024 // a few entries
	var subs []int
	for i := from; i < len(x.dirs) && len(subs) < q.Size/(2*usual+slack); i++ {
		if x.dirs[i] != nil {
			subs = append(subs, i)
		}
	}
	share := *q
	share.Size /= max(len(subs), 1)
	return xlator.EachOf(len(x.dirs), slices.Values(subs), func(i int) (*fop.ReaddirpReply, error) {
		return x.read(ctx, share, i, 0)
	})
}

// read sends one Readdirp to subvolume i.
func (x *dir) read(ctx context.Context, q fop.ReaddirpReq, i int, off uint64) (*fop.ReaddirpReply, error) {
	q.Off, q.Plus = off, true // the attributes identify linkto files
	q.Want = append(slices.Clone(q.Want), layout.RenameXattr, layout.LinktoXattr, layout.MigratingXattr,
		layout.ArrivedXattr, layout.SoleXattr)
	if x.unconfirmed {
		q.Hash = fop.IfSole()
	}
	return x.dirs[i].Readdirp(ctx, &q)
}

// list appends the entries of subvolume i from offset off to out, and reports whether it reached the end. It begins
// with part, unless that is zero.
func (x *dir) list(ctx context.Context, q *fop.ReaddirpReq, i int, off uint64, part firstPart,
	out *fop.ReaddirpReply) (done bool, err error) {
	for ; ; part = (firstPart{}) {
		r, err := part.Reply, part.Err
		if r == nil && err == nil {
			r, err = x.read(ctx, *q, i, off)
		}
		if err != nil {
			return false, err
		}
		x.resumed = x.resumed || r.Resumed
		if len(out.Entries) == 0 {
			out.Entries = r.Entries[:0] // they are sifted in place
		}
		for _, e := range r.Entries {
			off = e.Off
			if x.isLinkto(ctx, &q.Req, i, &e) {
				x.noteLinkto(&e)
				continue
			}
			if !x.isListedFrom(i, &e) {
				x.noteCopy(&e)
				continue
			} else if x.wasRenamed(ctx, &q.Req, &e) {
				continue
			}
			e.Off = encodeOff(e.Off, i, len(x.dirs))
			name := maphash.String(x.seed, e.Name)
			if was, twice := x.listed[name]; twice && was != e.Off {
				if _, on := decodeOff(was, len(x.dirs)); on != i && !e.Iatt.IsDir() {
					x.d.finder.NoteTwice(ctx, x.gfid, e.Name)
				}
				continue
			}
			x.listed[name] = e.Off
			delete(x.copies, e.Name)
			if !e.Iatt.IsDir() && x.lay.Search(x.d.vol.Munger.Hash(e.Name)) != i {
				x.misplaced[e.Name] = struct{}{}
			}
			if x.isSole(i, &e) {
				x.d.vol.ShowOnly(&e.Iatt, i)
				x.d.tree.NoteListed(e.Iatt.GFID, i, fop.Link{Parent: x.gfid, Name: e.Name})
			} else if x.needsLookup(i, &e) {
				e.Iatt = fop.Iatt{GFID: e.Iatt.GFID, Type: e.Iatt.Type}
			} else if q.Plus && e.Iatt.Nlink != 0 && x.d.vol.Inodes.Get(e.Iatt.GFID) == nil {
				x.d.finder.Listed.Remember(e.Iatt.GFID, i)
			}
			e.Xattrs = slices.DeleteFunc(e.Xattrs, func(a fop.Xattr) bool { return !slices.Contains(q.Want, a.Name) })
			out.Entries = append(out.Entries, e)
		}
		if r.EOF || len(r.Entries) == 0 {
			return true, nil
		}
		if len(out.Entries) > 0 {
			return false, nil
		}
	}
}

// isLinkto reports whether an entry of subvolume i is a linkto file. The few entries with an arrival record are looked
// up at once, because findLate would miss them if another handle finished the listing.
func (x *dir) isLinkto(ctx context.Context, q *fop.Req, i int, e *fop.Dirent) bool {
	if _, arrived := fop.XattrOf(e.Xattrs, layout.ArrivedXattr); arrived {
		return x.d.vol.IsSurelyLinkto(ctx, new(subvols.OwnRequest(q)), i, x.gfid, e)
	}
	return subvols.IsLinkto(e)
}

// noteLinkto remembers a linkto file for findLate. That includes one that points to a removed subvolume, because it may
// be the intent of a rename that has parked a file elsewhere.
func (x *dir) noteLinkto(e *fop.Dirent) {
	if to, _ := x.d.vol.LinktoTarget(e.Xattrs); to >= 0 {
		x.ledTo[to] = true
	}
	if !subvols.Hidden(e.Name) {
		x.linktos[e.Name] = e.Iatt.GFID
	}
}

// noteCopy remembers a copy of a directory for findLate, if its hashed subvolume may have none. A client that could not
// reach that subvolume may have created the directory just before the layout changed.
func (x *dir) noteCopy(e *fop.Dirent) {
	if subvols.Hidden(e.Name) || x.d.tree.Arranged(x.lay) || x.hashed(e.Name) < x.unseen {
		return
	}
	if _, listed := x.listed[maphash.String(x.seed, e.Name)]; !listed {
		x.copies[e.Name] = e.Iatt.GFID
	}
}

// isSole reports whether an entry of subvolume i has the attributes of a sole directory.
func (x *dir) isSole(i int, e *fop.Dirent) bool {
	return directory.IsMarked(e) && e.Iatt.Nlink != 0 && x.hashed(e.Name) == i
}

// needsLookup reports whether an entry must be listed without attributes. Those of a directory's copy or a migrating
// file are not what applications should see. A file that has just arrived may still have a source, which only a lookup
// removes.
func (x *dir) needsLookup(i int, e *fop.Dirent) bool {
	_, arrived := x.d.finder.ArrivalMark(i, e.Xattrs)
	return e.Iatt.IsDir() || locate.IsMigrating(&e.Iatt, e.Xattrs) || arrived
}

// isListedFrom reports whether subvolume i is responsible for listing an entry that is not a linkto file.
func (x *dir) isListedFrom(i int, e *fop.Dirent) bool {
	if subvols.Hidden(e.Name) {
		return false
	}
	if e.Iatt.IsDir() {
		h := x.hashed(e.Name)
		return h < 0 || h == i // without the hashed copy, any other has to do
	}
	return true
}

// hashed returns a name's hashed subvolume, or -1 if that is offline or unknown.
func (x *dir) hashed(name string) int {
	if h := x.lay.Search(x.d.vol.Munger.Hash(name)); h >= 0 && x.dirs[h] != nil {
		return h
	}
	return -1
}

// Fsync passes over subvolumes that have been offline ever since the directory was opened, unless q.EverySet is set.
// Otherwise no program could sync a new file on the others, nor an NFS client create one.
func (x *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if sub := x.lay.Sole(); sub >= 0 && x.dirs[sub] != nil {
		only := x.dirs[sub]
		err := subvols.OnEach([]func() error{
			func() error { return syncCopy(ctx, only, q) },
			func() error { return x.openIfDistributed(ctx, &q.Req) },
		}, func(step func() error) error { return step() })
		if err != nil {
			return nil, err
		} else if x.lay.Sole() >= 0 {
			return &fop.Empty{}, nil
		}
	}
	if _ = x.openAbsentCopies(ctx, &q.Req); q.EverySet && slices.Contains(x.absent, true) {
		return nil, syscall.ENOTCONN
	}
	if err := subvols.OnEach(x.dirs, func(o xlator.Dir) error { return syncCopy(ctx, o, q) }); err != nil {
		return nil, err
	}
	return &fop.Empty{}, nil
}

// syncCopy syncs a copy, unless it is nil. A new subvolume may lack the directory, and then has no names to sync.
func syncCopy(ctx context.Context, o xlator.Dir, q *fop.FsyncReq) (err error) {
	if o != nil {
		_, err = o.Fsync(ctx, q)
	}
	return subvols.UnlessGone(err)
}

func (x *dir) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, o := range x.dirs {
		if o != nil {
			o.Close()
		}
	}
	return nil
}

// wasRenamed reports whether an entry is a copy of a directory that an interrupted rename has left behind.
func (x *dir) wasRenamed(ctx context.Context, q *fop.Req, e *fop.Dirent) bool {
	if r := layout.ReadRename(e.Xattrs); r.Number == 0 || r.LeadsTo(fop.Link{Parent: x.gfid, Name: e.Name}) {
		return false
	}
	_, err := x.d.finder.Find(ctx, &fop.LookupReq{Req: *q, Parent: x.gfid, Name: e.Name}, subvols.Operation{})
	return fop.IsGone(err)
}
