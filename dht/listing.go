package dht

import (
	"context"
	"hash/maphash"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A dir is an open directory. It lists one subvolume after the other. An entry of a file comes from the subvolume with
// its data, that of a directory from the name's hashed subvolume.
type dir struct {
	d    *distribute
	gfid fop.GFID
	lay  layout.Layout

	mu     sync.Mutex
	dirs   []xlator.Dir // guarded by mu; nil where the subvolume could not be opened
	failed error        // guarded by mu: why the listing ends with an error
	absent []bool       // guarded by mu: subvolumes that were away when the directory was opened
	away   []bool       // guarded by mu: those that went away while they were listed
	ledTo  []bool       // guarded by mu: subvolumes to which linkto files lead
	// listed are the entries that were listed: hashes of their names, with their offsets. Two subvolumes may have the
	// same name after an interrupted change, or if the file migrates meanwhile; it is listed once. Guarded by mu.
	listed map[uint64]uint64
	seed   maphash.Seed
	// misplaced are the files listed that are not on their hashed subvolume. Guarded by mu.
	misplaced map[string]struct{}
	// linktos are the names of the linkto files seen, with their GFIDs. Guarded by mu.
	linktos map[string]fop.GFID
	// begun: Readdirp was called. unseen: so many subvolumes were listed before that, wholly or in part, through
	// another handle. Example: the mount's process has died meanwhile. Both are guarded by mu.
	begun  bool
	unseen int
	// losses is distribute.losses when the listing began; 0: a program went to an offset right away. Guarded by mu.
	losses uint64
	// resumed: a replica set has gone on with another copy since then (fop.ReaddirpReply.Resumed). Guarded by mu.
	resumed bool
	// late are the last entries: files that migrated from a subvolume that was not listed yet to one that was, and
	// missingNames. Guarded by mu.
	late []fop.Dirent
}

// missingNames is the last entry of a listing that lacks names, since a subvolume is away. Looking it up fails with
// ENOTCONN, also when the subvolume is back. A program that copies or compares files looks at each entry, and so gets
// an error: rsync deletes nothing then. A program that only wants names goes on with what is there. The entry has a
// type, since many programs look at an entry just to learn that.
const missingNames = ".gofs-names-are-missing"

const (
	// afterMissing is the offset after it; no subvolume has one so large.
	afterMissing = math.MaxInt64 - 3
	// beforeLate is the offset before dir.late. That of late[k] is k+1 more.
	beforeLate = afterMissing - 1<<32
)

// Opendir opens all copies that are there.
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
		absent: make([]bool, len(d.vol.Subs)), away: make([]bool, len(d.vol.Subs)),
		ledTo: make([]bool, len(d.vol.Subs))}
	var iatt *fop.Iatt
	down := false
	for i, a := range xlator.Each(len(d.vol.Subs), func(i int) (*xlator.OpendirReply, error) {
		return d.vol.Subs[i].Opendir(ctx, q)
	}) {
		switch {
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
	if down { // what was known of the layout decides whether that one has names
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
	iatt.Flags &^= fop.IattKept // the bricks of one copy only say so
	return &xlator.OpendirReply{Dir: x, Iatt: *iatt}, nil
}

// An offset tells the subvolume, too. Offset x on subvolume id of n is x*n + id, if that fits below topBit. On ext4
// offsets are hashes of 63 bits: then topBit is set, x is divided by four, and its low bits are replaced by id. The
// highest bit stays free, since the kernel refuses to seek to a negative offset.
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
	r, err := x.next(ctx, q)
	if err == nil {
		x.d.finder.ListAsLookedUp(ctx, &q.Req, x.gfid, r.Entries)
	}
	return r, err
}

// next returns the next entries, as the subvolumes have them.
func (x *dir) next(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := len(x.dirs)
	off, i := uint64(0), 0
	if q.Off == 0 { // a listing begins anew
		clear(x.listed)
		clear(x.misplaced)
		clear(x.linktos)
		clear(x.away)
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
		}
		if !x.begun {
			x.unseen = i + 1
		}
	}
	x.begun = true
	out := &fop.ReaddirpReply{}
	rest := *q
	for ; i < n; i, off = i+1, 0 {
		if x.dirs[i] == nil {
			continue
		}
		if rest.Size = q.Size - replySize(out); rest.Size <= 0 {
			return out, nil
		}
		done, err := x.list(ctx, &rest, i, off, out)
		if fop.IsDown(err) {
			x.away[i] = true
			continue
		}
		if err != nil {
			if len(out.Entries) > 0 {
				return out, nil // the error comes when the listing goes on
			}
			return nil, err
		}
		if !done {
			return out, nil
		}
	}
	if x.failed != nil {
		if len(out.Entries) == 0 {
			return nil, x.failed
		}
		return out, nil
	}
	incomplete := x.incomplete(ctx, &q.Req) || !x.listAgain(ctx, &q.Req) || !x.findLate(ctx, q)
	for name := range x.misplaced {
		if _, ok := x.linktos[name]; !ok && !incomplete {
			x.d.finder.NoteMisplaced(ctx, x.gfid)
			break
		}
	}
	if incomplete {
		if lost := x.d.vol.Losses(); x.d.saidIncomplete.Swap(lost) != lost {
			x.d.vol.Log.Warn("a subvolume is offline: directory listings omit its entries and end with "+missingNames,
				"gfid", x.gfid)
		}
		x.late = append(x.late, fop.Dirent{Name: missingNames, Off: afterMissing, Iatt: fop.Iatt{Type: fop.TypeReg}})
	}
	return x.endWith(q, x.late, out), nil
}

// openNewCopies opens the copies that were missing when the directory was opened. Else a program that keeps it open
// would never see the names that they have got since, and md-cache would take these for missing. mu is held.
func (x *dir) openNewCopies(ctx context.Context, q *fop.Req) {
	for i := range x.dirs {
		if x.dirs[i] != nil || x.absent[i] || x.failed != nil {
			continue
		}
		switch r, err := x.d.vol.Subs[i].Opendir(ctx, &fop.OpendirReq{Req: *q, GFID: x.gfid}); {
		case err == nil:
			x.dirs[i] = r.Dir
		case fop.IsDown(err):
			x.absent[i] = true
		case !fop.IsGone(err):
			x.failed = err
		}
	}
}

// endWith adds late files to the last entries of a listing, as far as there is room.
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

// listAgain looks for names that were missed since a connection was lost meanwhile. With it the brick forgot that the
// directory is listed. So files that migrated from there left no linkto file (seed 351 of the rebalanced simulation,
// 72423 of rebalanced replica sets). false: some may be on a subvolume that is away.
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

// findLate looks up the names to which linkto files led, and that were not listed. Such a file has migrated behind the
// listing's back; or a rename is under way, or was cut short, and the data does not have the name yet; or the linkto
// file leads nowhere. false: some may be on a subvolume that is away.
func (x *dir) findLate(ctx context.Context, q *fop.ReaddirpReq) (all bool) {
	x.late = nil
	for _, name := range slices.Sorted(maps.Keys(x.linktos)) {
		if _, ok := x.listed[maphash.String(x.seed, name)]; ok {
			continue
		}
		r, err := x.d.finder.Find(ctx, &fop.LookupReq{Req: q.Req, Parent: x.gfid, Name: name}, subvols.Operation{})
		switch {
		case fop.IsGone(err):
		case err != nil:
			return false
		case !r.Iatt.IsDir() && !x.listedElsewhere(name, r.Iatt.GFID):
			x.late = append(x.late, fop.Dirent{Name: name, Off: beforeLate + uint64(len(x.late)) + 1,
				Iatt: fop.Iatt{GFID: r.Iatt.GFID, Type: r.Iatt.Type}})
		}
	}
	return true
}

// listedElsewhere reports whether another handle has listed file g, which was just looked up. Listed again, each file
// with a linkto file on a later subvolume would come twice. Exception: a migration has left a linkto file with a GFID
// of its own (leaveName), so the file was there until then.
func (x *dir) listedElsewhere(name string, g fop.GFID) bool {
	c := x.d.vol.Inodes.Get(g)
	return c != nil && c.Cached < x.unseen && x.linktos[name] == g
}

// incomplete reports whether names may be missing from what was listed. A subvolume that was away from the start has
// none of them if it has no range, as when the directory was made without it, and no linkto file leads to it. The
// layout is read anew for that: the subvolume may have got a range since.
func (x *dir) incomplete(ctx context.Context, q *fop.Req) bool {
	if slices.Contains(x.away, true) {
		return true
	}
	if !slices.Contains(x.absent, true) {
		return false
	}
	x.d.tree.Outdate(x.gfid)
	lay, err := x.d.tree.LayoutOf(ctx, q, x.gfid)
	if err != nil || !x.d.tree.Arranged(lay) || !x.d.tree.Arranged(x.lay) {
		return true
	}
	for i := range x.dirs {
		if x.absent[i] && (lay[i].InUse() || x.lay[i].InUse() || x.ledTo[i]) {
			return true
		}
	}
	return false
}

// replySize is about how much of ReaddirpReq.Size the entries fill.
func replySize(r *fop.ReaddirpReply) int {
	n := 0
	for i := range r.Entries {
		n += len(r.Entries[i].Name) + 128
	}
	return n
}

// list adds entries of subvolume i to out, from offset off on. done: these were the last.
func (x *dir) list(ctx context.Context, q *fop.ReaddirpReq, i int, off uint64, out *fop.ReaddirpReply) (done bool,
	err error) {
	for {
		qq := *q
		qq.Off, qq.Plus = off, true // linkto files are told by their xattr
		qq.Want = append(slices.Clone(q.Want), layout.RenameXattr, layout.LinktoXattr, layout.MigratingXattr,
			layout.ArrivedXattr)
		r, err := x.dirs[i].Readdirp(ctx, &qq)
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
			if !x.isListedFrom(i, &e) || x.wasRenamed(ctx, &q.Req, &e) {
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
			if !e.Iatt.IsDir() && x.lay.Search(x.d.vol.Munger.Hash(e.Name)) != i {
				x.misplaced[e.Name] = struct{}{}
			}
			if x.needsLookup(i, &e) {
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

// IsLinkto reports whether an entry of subvolume i is a linkto file. A file that is left to findLate would be missed if
// another handle ends the listing. So an entry with the mark of an arrival is looked up at once; those are few.
func (x *dir) isLinkto(ctx context.Context, q *fop.Req, i int, e *fop.Dirent) bool {
	if _, arrived := fop.XattrOf(e.Xattrs, layout.ArrivedXattr); arrived {
		return x.d.vol.IsSurelyLinkto(ctx, new(subvols.OwnRequest(q)), i, x.gfid, e)
	}
	return subvols.IsLinkto(e)
}

// noteLinkto notes a linkto file for findLate. One that leads to no subvolume of the volume hides nothing.
//
// Exception: its mode is not known, so that it may be the file itself. Example: GlusterFS's mover died before it
// took the xattr away, the old subvolume has been removed since, and a brick is being healed.
func (x *dir) noteLinkto(e *fop.Dirent) {
	to, _ := x.d.vol.LinktoTarget(e.Xattrs)
	if to >= 0 {
		x.ledTo[to] = true
	}
	if (to >= 0 || e.Iatt.Nlink == 0) && !subvols.Hidden(e.Name) {
		x.linktos[e.Name] = e.Iatt.GFID
	}
}

// needsLookup reports whether an entry of subvolume i is listed without its attributes. Those of a directory's copy, or
// of a file that is leaving, are not what programs see. Of a file that has just arrived, the old copy may be left: only
// a lookup removes it, and with the attributes no mount would send one (rebalanced replica 2, seed 19734).
func (x *dir) needsLookup(i int, e *fop.Dirent) bool {
	_, arrived := x.d.finder.ArrivalMark(i, e.Xattrs)
	return e.Iatt.IsDir() || locate.IsMigrating(&e.Iatt, e.Xattrs) || arrived
}

// isListedFrom reports whether subvolume i is the one from which this entry is listed. It is no linkto file.
func (x *dir) isListedFrom(i int, e *fop.Dirent) bool {
	if subvols.Hidden(e.Name) {
		return false
	}
	if e.Iatt.IsDir() {
		h := x.hashed(e.Name)
		return h < 0 || h == i // without one it may be missing on any (seed 12705 of the distributed simulation)
	}
	return true
}

// hashed returns a name's hashed subvolume; -1: it is away, or its part of the layout is not known.
func (x *dir) hashed(name string) int {
	if h := x.lay.Search(x.d.vol.Munger.Hash(name)); h >= 0 && x.dirs[h] != nil {
		return h
	}
	return -1
}

func (x *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, o := range x.dirs {
		if o == nil {
			continue
		}
		if _, err := o.Fsync(ctx, q); err != nil {
			return nil, err
		}
	}
	return &fop.Empty{}, nil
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
