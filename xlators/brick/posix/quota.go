package posix

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/xlators/fop"
)

// With directory quotas on, the brick counts what lies below each directory, and clients enforce the limits
// (xlators/client/quota).
//
// An inode's charge follows from its size, mode and xattrs alone, so nothing has to be stored for it, and no crash can
// leave a wrong count on the disk. A fop calls track or begin before it changes any of these, and relinked or end
// afterwards, which report the difference. Quota may be turned on in between; the scan then tracks the inode.

// quotas is the brick's side of directory quotas. While they are off, each hook costs one atomic load.
type quotas struct {
	on     atomic.Pointer[accounting]
	config sync.Mutex // held while on is changed
}

// tracked is the charge that an inode in the table has in the book. It is guarded by the GFID's stripe.
type tracked struct {
	by *tally.Book
	tally.Charge
}

// track notes the charge of an inode that is about to change. Its stripe is held.
func (q *quotas) track(in *inode) {
	if a := q.on.Load(); a != nil {
		_ = a.track(in) // the fop will get the same error
	}
}

// relinked follows a change of a tracked inode's names. Its stripe is held.
func (q *quotas) relinked(in *inode) {
	if a := q.on.Load(); a != nil && a.tracks(in) {
		if c, err := a.measure(in); err == nil {
			a.update(in, c)
		}
	}
}

// created counts a new inode. Its stripe is held. st is not needed for a directory.
func (q *quotas) created(in *inode, parent fop.GFID, name string, st *unix.Statx_t) {
	a := q.on.Load()
	if a == nil {
		return
	}
	if in.quota = (&tracked{by: a.book}); in.typ == fop.TypeDir {
		a.update(in, a.withXattrs(in, chargeOfDir(step{in.gfid, parent, name})))
	} else {
		a.update(in, tally.Charge{Parents: []fop.GFID{parent}, Usage: a.usageOf(in, st)})
	}
}

// begin is track for a change of size, mode or xattrs, during which the stripe is not held.
func (q *quotas) begin(in *inode) {
	if a := q.on.Load(); a != nil {
		defer a.b.gfids.lock(a.b.gfids.of(in.gfid))()
		q.track(in)
	}
}

// end follows such a change. fd is open on the inode, or -1.
func (q *quotas) end(in *inode, fd int) {
	a := q.on.Load()
	if a == nil {
		return
	}
	defer a.b.gfids.lock(a.b.gfids.of(in.gfid))()
	if !a.tracks(in) || len(in.quota.Parents) == 0 {
		return
	}
	c := in.quota.Charge
	var st unix.Statx_t
	if in.typ == fop.TypeDir {
		a.update(in, a.withXattrs(in, c))
	} else if fd >= 0 && statFd(fd, &st) == nil || a.b.stat(in, &st) == nil {
		c.Usage = a.usageOf(in, &st)
		c.Usage.Unlinked = in.quota.Usage.Unlinked
		a.update(in, c)
	}
}

// repairing brackets the repair of a handle, whose inode need not be in the table. The stripe is held throughout.
func (q *quotas) repairing(g fop.GFID) (done func()) {
	a := q.on.Load()
	if a == nil {
		return func() {}
	}
	before, _, failed := a.current(g)
	return func() {
		if after, inTable, err := a.current(g); !inTable && err == nil && failed == nil {
			a.book.Change(g, before, after, a.scanned[g[0]][g[1]])
		}
	}
}

func (a *accounting) tracks(in *inode) bool { return in.quota != nil && in.quota.by == a.book }

func (a *accounting) track(in *inode) error {
	if a.tracks(in) {
		return nil
	}
	c, err := a.measure(in)
	if err == nil {
		a.beginTracking(in, c)
	}
	return err
}

// beginTracking notes the present charge of an inode. The scan puts that into the book, unless the file has no name.
func (a *accounting) beginTracking(in *inode, c tally.Charge) {
	if in.quota = (&tracked{a.book, c}); c.Usage.Unlinked > 0 {
		a.book.Change(in.gfid, tally.Charge{}, c, false)
	}
}

// update gives a tracked inode a new charge. Its stripe is held.
func (a *accounting) update(in *inode, c tally.Charge) {
	a.book.Change(in.gfid, in.quota.Charge, c, a.scanned[in.gfid[0]][in.gfid[1]])
	if c.Usage.Unlinked > in.quota.Usage.Unlinked {
		a.recordAncestors(in, c.Parents)
	}
	in.quota.Charge = c
}

// current reads the charge of g from the disk. If the inode is in the table, a fop may be changing it right now, so it
// is tracked with that charge from here on. Its stripe is held.
func (a *accounting) current(g fop.GFID) (c tally.Charge, inTable bool, err error) {
	in := a.b.table.pin(g)
	if in == nil {
		c, err = a.measureHandle(g)
		return c, false, err
	}
	defer a.b.put(in)
	if c, err = a.measure(in); err == nil && a.tracks(in) {
		a.update(in, c)
	} else if err == nil {
		a.beginTracking(in, c)
	}
	return c, true, err
}

// measureHandle is measure for an inode that is not in the table, and leaves it out of there.
func (a *accounting) measureHandle(g fop.GFID) (tally.Charge, error) {
	var st unix.Statx_t
	switch err := statAt(a.b.dot, string(appendRel(nil, g)), &st); {
	case err != nil || typeOf(&st) == fop.TypeDir:
		return tally.Charge{}, unlessGone(err)
	case st.Nlink > 1:
		return a.measureFile(a.b.newInode(g, &st, -1), &st)
	case a.b.isDirHandle(g):
		c, err := a.measureDir(g)
		if fd, e := unix.Openat(a.b.dot, string(appendRel(nil, g))+"/.", dirFlags, 0); e == nil {
			defer unix.Close(fd)
			c = a.withXattrs(&inode{gfid: g, typ: fop.TypeDir, fd: fd}, c)
		}
		return c, err
	}
	return tally.Charge{}, nil // left by a crash
}

// measure reads an inode's charge from the disk. A file that has lost its last name keeps counting while it is open.
func (a *accounting) measure(in *inode) (tally.Charge, error) {
	switch {
	case in.gone.Load():
		return tally.Charge{}, nil
	case in.parked.Load() && !a.tracks(in):
		return a.measureUnlinked(in)
	case in.parked.Load():
		return a.book.Unlink(in.quota.Charge), nil
	case in.typ == fop.TypeDir:
		c, err := a.measureDir(in.gfid)
		return a.withXattrs(in, c), err
	}
	var st unix.Statx_t
	if err := a.b.stat(in, &st); err != nil || st.Nlink < 2 {
		return tally.Charge{}, unlessGone(err)
	}
	return a.measureFile(in, &st)
}

func (a *accounting) measureDir(g fop.GFID) (tally.Charge, error) {
	if g == fop.RootGFID {
		return tally.Charge{Usage: fop.Usage{Dirs: 1}}, nil
	}
	s, err := a.b.readHandle(g)
	if err != nil {
		return tally.Charge{}, unlessGone(err)
	}
	return chargeOfDir(s), nil
}

// chargeOfDir leaves gofs's own directories without a parent, so that their contents count towards no limit. Shards are
// covered by the size of their base file, and deleted files are not their users' any more.
func chargeOfDir(s step) tally.Charge {
	if s.g == fop.ShardDir || s.g.IsCan() || fop.IsBricksOwn(s.parent, s.name, nil) {
		return tally.Charge{}
	}
	return tally.Charge{Parents: []fop.GFID{s.parent}, Usage: fop.Usage{Dirs: 1}}
}

// withXattrs adds to a directory's charge the bytes of its xattrs, and whether they say that it is sole.
func (a *accounting) withXattrs(dir *inode, c tally.Charge) tally.Charge {
	if len(c.Parents) > 0 {
		dir.mu.Lock()
		defer dir.mu.Unlock()
		c.Usage.Bytes, c.Usage.Sole = a.xattrBytes(dir), 0
		if mark, _, _ := a.b.value(dir, fop.SoleXattr); fop.SaysSole(mark) {
			c.Usage.Sole = 1
		}
	}
	return c
}

// xattrBytes returns what the xattrs that applications have set count for. in.mu is held.
func (a *accounting) xattrBytes(in *inode) int64 {
	if !in.xattrsMeasured {
		names, _ := a.b.listx(in)
		size := 0
		for _, name := range names {
			if forClients(name) {
				value, _ := a.b.getx(in, name, nil)
				size += len(name) + len(value)
			}
		}
		in.xattrBytes, in.xattrsMeasured = fop.QuotaXattrBytes(size), true
	}
	return in.xattrBytes
}

func (a *accounting) parentOnDisk(dir fop.GFID) fop.GFID {
	if c, _ := a.measureDir(dir); len(c.Parents) > 0 {
		return c.Parents[0]
	}
	return fop.GFID{}
}

func (a *accounting) measureFile(in *inode, st *unix.Statx_t) (tally.Charge, error) {
	links, err := a.b.links(in)
	if err != nil {
		return tally.Charge{}, unlessGone(err)
	}
	if len(links) >= int(st.Nlink) { // a crash has left the record of a name that does not exist
		links = slices.DeleteFunc(links, func(l fop.Link) bool {
			var named unix.Statx_t
			err := statAt(a.b.dot, string(appendRel(nil, l.Parent))+"/"+l.Name, &named)
			return err == syscall.ENOENT || err == nil && identOf(&named) != in.id
		})
	}
	var parents []fop.GFID
	for _, l := range links {
		parents = append(parents, l.Parent)
	}
	if len(links) < int(st.Nlink)-1 {
		parents = append(parents, a.b.overflowParents(in.gfid)...)
	}
	c := tally.Charge{Parents: fop.SortedSet(parents), Usage: a.usageOf(in, st)}
	if parents == nil { // it was created without gfid2path
		c.Parents, c.Unplaced = []fop.GFID{fop.RootGFID}, c.Usage.Files > 0
	}
	return c, nil
}

// usageOf returns what an inode other than a directory counts for. That goes by the size that applications see, so
// every brick of a set arrives at the same number, whatever its filesystem allocates.
func (a *accounting) usageOf(in *inode, st *unix.Statx_t) fop.Usage {
	in.mu.Lock()
	defer in.mu.Unlock()
	u := fop.Usage{Files: 1}
	if a.b.load(in); !in.bare {
		u.Bytes = a.xattrBytes(in)
	}
	if in.typ != fop.TypeReg {
		u.Size = int64(st.Size)
		return u
	}
	if _, points := fop.XattrOf(in.xs, fop.LinktoXattr); points && st.Mode&07777 == unix.S_ISVTX {
		return fop.Usage{}
	} else if points {
		u.Migrating = 1
	}
	size, blocks := st.Size, st.Blocks
	if whole, _ := fop.XattrOf(in.xs, fop.ShardSizeXattr); len(whole) == 32 {
		size = uint64(max(int64(binary.BigEndian.Uint64(whole)), 0))
		blocks = uint64(max(int64(binary.BigEndian.Uint64(whole[16:])), 0))
	} else if a.b.fragments && size > 0 {
		// The stored size is that of the last commit. The fragment's length is current, but only tells the last stripe.
		const chunk = 512
		var committed uint64
		if v, _ := fop.XattrOf(in.xs, fop.FragmentSizeXattr); len(v) == 8 {
			committed = binary.BigEndian.Uint64(v)
		}
		lastStripe := (size - 1) / chunk * chunk * a.dataBricks
		size = min(max(committed, lastStripe+1), lastStripe+chunk*a.dataBricks)
		blocks *= a.dataBricks
	}
	u.Bytes += fop.QuotaBytes(size)
	// XFS gives back the blocks behind a file's end without telling us, so they are left out.
	u.Size, u.Allocated = int64(min(size, 1<<50)), fop.QuotaBytes(min(size, min(blocks, 1<<50)*512))
	return u
}

func unlessGone(err error) error {
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// Quota implements xlator.Quotas.
func (c control) Quota(_ context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	a := c.b.quota.on.Load()
	switch {
	case len(q.Reservations) > fop.MaxQuotas:
		return nil, syscall.E2BIG
	case a == nil:
		return &fop.QuotaReply{Estimated: true}, nil
	case q.Of.IsZero():
		return a.book.Renew(q.Caller.Client, q.Reservations), nil
	}
	in, err := c.b.get(q.Of)
	if err != nil {
		return a.book.State(), unlessGone(err)
	}
	defer c.b.put(in)
	defer c.b.gfids.lock(c.b.gfids.of(in.gfid))()
	if err := a.track(in); err != nil {
		return nil, err
	}
	r, dirs := a.book.Describe(q, in.quota.Charge), in.quota.Parents
	if in.typ == fop.TypeDir {
		dirs = []fop.GFID{in.gfid}
	}
	if len(r.Scope) == 0 && !q.Measure {
		r.Scope = a.scopeInTrash(dirs)
	}
	return r, nil
}
