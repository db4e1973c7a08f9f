package afr

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"syscall"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A dir lists one good copy of a directory. Offsets are only valid on the brick that issued them, so if that brick
// fails we read another copy into memory and keep the offsets already returned. Applications can then continue or seek
// back without noticing.
type dir struct {
	r    *replicaSet
	gfid fop.GFID

	mu      sync.Mutex
	child   int               // guarded by mu: which copy
	d       xlator.Dir        // guarded by mu
	given   map[string]uint64 // guarded by mu: names returned since offset 0, with the offset after each
	resumed bool              // guarded by mu: another copy was opened since offset 0
	// whole is the in-memory listing, sorted by offset, or nil unless we have switched copies since offset 0. Guarded
	// by mu.
	whole []fop.Dirent
}

func (r *replicate) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	d := &dir{r: r.replicaSet, gfid: q.GFID, given: map[string]uint64{}}
	if q.SyncOnly {
		return &xlator.OpendirReply{Dir: d}, nil
	}
	a, err := read.From(ctx, r.reader, &q.Req, q.GFID, changes.Entry, func(i int) (*xlator.OpendirReply, error) {
		a, err := r.opendirOn(ctx, i, *q)
		if err == nil {
			d.use(i, a.Dir)
		}
		return a, err
	})
	if err != nil {
		d.use(0, nil)
		return nil, err
	}
	return &xlator.OpendirReply{Dir: d, Iatt: a.Iatt}, nil
}

// opendirOn opens child i's copy, once that child has caught up with any interrupted namespace operations.
func (r *replicaSet) opendirOn(ctx context.Context, i int, q fop.OpendirReq) (*xlator.OpendirReply, error) {
	q.Recovers = true
	return names.Retry(ctx, r.group.Recovery, i, func() (*xlator.OpendirReply, error) {
		return r.group.Children[i].Opendir(ctx, &q)
	})
}

// use switches the listing to child i's copy, and closes the previous one so that it does not leak on its brick.
func (d *dir) use(i int, open xlator.Dir) {
	if d.d != nil {
		d.d.Close()
	}
	d.child, d.d = i, open
}

// Readdirp returns attributes only from a sound brick. Otherwise each inode would have to be checked against the
// other copies, which is left to lookup, and entries have just the GFID, type and requested xattrs.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	began := d.r.group.Clean.Moment()
	r, err := d.list(ctx, q)
	if began.Outdated() { // these names will not be returned
		maps.DeleteFunc(d.given, func(_ string, off uint64) bool { return off > q.Off })
		return d.list(ctx, q)
	}
	return r, err
}

// list is one attempt at Readdirp. mu is held.
func (d *dir) list(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	sound := d.r.group.Clean.Sound()
	if q.Off == 0 {
		clear(d.given)
		d.whole, d.resumed = nil, false
		if d.child == d.r.group.Arbiter { // it may have begun to trail since it was chosen
			if err := d.reopen(ctx, &q.Req, 0); err != nil && !fop.IsGone(err) {
				return nil, err
			}
		}
	}
	var bad set
	switch good, err := d.r.reader.GoodCopies(ctx, d.gfid, changes.Entry); {
	case err == nil && !good.Has(d.child): // it has become stale
		bad = quorum.Of(d.child)
	case err != nil && !fop.IsGone(err): // a directory that was removed has no more names
		return nil, err
	}
	for {
		err := error(nil)
		if bad.Has(d.child) {
			if err = d.reopen(ctx, &q.Req, bad); err != nil {
				return nil, err
			}
			d.resumed = true
			if len(d.given) > 0 {
				err = d.listWhole(ctx, q)
			}
		}
		if q.Hash.Sole && !sound.Has(d.child) { // it may have missed the end of the mark
			return nil, syscall.EREMCHG
		}
		if err == nil && d.whole != nil {
			return d.withGoodXattrs(ctx, q, d.fromWhole(q)), nil
		}
		if err == nil {
			var r *fop.ReaddirpReply
			if r, err = d.next(ctx, q); err == nil {
				r.Resumed = d.resumed
				if !(sound & d.r.group.Storing()).Has(d.child) { // the arbiter does not know sizes
					forgetAttributes(r)
				}
				if !sound.Has(d.child) {
					r = d.withGoodXattrs(ctx, q, r)
				}
				return r, nil
			}
		}
		if !members.TryAnother(err) {
			return nil, err
		}
		bad |= quorum.Of(d.child)
	}
}

// listWhole reads a replacement copy into memory. Names already returned keep their offsets, and the others follow.
func (d *dir) listWhole(ctx context.Context, q *fop.ReaddirpReq) error {
	var last uint64
	for _, off := range d.given {
		last = max(last, off)
	}
	all := []fop.Dirent{}
	err := xlator.ListAll(
		ctx,
		d.d,
		fop.ReaddirpReq{Req: q.Req, Size: wholeSize, Plus: q.Plus, Want: q.Want},
		func(es []fop.Dirent) error {
			for _, e := range es {
				off, was := d.given[e.Name]
				if !was {
					if heal.Parked(e.Name) || last == math.MaxInt64 { // the application has read to the end
						continue
					}
					last++
					off = last
				}
				e.Off = off
				all = append(all, e)
			}
			return nil
		},
	)
	if err != nil {
		return err
	}
	slices.SortFunc(all, func(a, b fop.Dirent) int { return cmp.Compare(a.Off, b.Off) })
	for i := range all {
		d.given[all[i].Name] = all[i].Off
	}
	d.whole = all
	return nil
}

// wholeSize is the size of listWhole's requests, in bytes.
const wholeSize = 128 << 10

// fromWhole answers from d.whole.
func (d *dir) fromWhole(q *fop.ReaddirpReq) *fop.ReaddirpReply {
	from := sort.Search(len(d.whole), func(i int) bool { return d.whole[i].Off > q.Off })
	r := &fop.ReaddirpReply{Resumed: d.resumed}
	for size := 0; from < len(d.whole) && (size == 0 || size < q.Size); from++ {
		e := d.whole[from]
		size += len(e.Name) + 24
		r.Entries = append(r.Entries, e)
	}
	r.EOF = from == len(d.whole)
	forgetAttributes(r)
	return r
}

// forgetAttributes keeps GFID and type only.
func forgetAttributes(r *fop.ReaddirpReply) {
	for i := range r.Entries {
		e := &r.Entries[i]
		e.Iatt = fop.Iatt{GFID: e.Iatt.GFID, Type: e.Iatt.Type}
	}
}

// next continues listing the open copy, hiding the healer's temporary names.
//
// A name can get a new offset during the listing: when the healer exchanges two entries, for example, btrfs moves both
// to the end. Such a name is not returned twice.
func (d *dir) next(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	for qq := *q; ; {
		r, err := d.d.Readdirp(ctx, &qq)
		if err != nil {
			return nil, err
		}
		n := len(r.Entries)
		if n > 0 {
			qq.Off = r.Entries[n-1].Off
		}
		r.Entries = slices.DeleteFunc(r.Entries, func(e fop.Dirent) bool {
			off, was := d.given[e.Name]
			return heal.Parked(e.Name) || was && off <= q.Off && e.Off > off // its offset has changed
		})
		for i := range r.Entries {
			d.given[r.Entries[i].Name] = r.Entries[i].Off
		}
		if len(r.Entries) > 0 || r.EOF || n == 0 {
			return r, nil
		}
	}
}

// reopen switches to a good copy that is not in bad.
func (d *dir) reopen(ctx context.Context, q *fop.Req, bad set) error {
	_, err := read.From(ctx, d.r.reader, q, d.gfid, changes.Entry, func(i int) (*xlator.OpendirReply, error) {
		if bad.Has(i) {
			return nil, members.ErrDown
		}
		a, err := d.r.opendirOn(ctx, i, fop.OpendirReq{Req: fop.Req{Caller: q.Caller}, GFID: d.gfid})
		if err == nil {
			d.use(i, a.Dir)
		}
		return a, err
	})
	return err
}

// Fsync makes the names durable on every live copy.
func (d *dir) Fsync(ctx context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	sync := fop.SyncOf(q.Req, d.gfid)
	sync.Fsyncdir = true
	answers := d.r.askToSync(ctx, sync)
	if !d.r.hasSynced(answers) {
		return nil, answers.Worst()
	}
	if err := d.r.leases.BlameUnsynced(ctx, d.gfid, answers.OK()); err != nil {
		return nil, err
	}
	return &fop.Empty{}, d.blameUnsynced(ctx, &q.Req, answers.OK())
}

// blameUnsynced durably blames the bricks that have missed an fsync, if any client has unsynced changes in the
// directory. Such a brick may have lost power, and must not be elected if the others lose it too a moment later
// (TestSyncOfAnotherClientsNames). Sets without a quorum keep the dirty marks instead; see lease.Table.blameLost.
func (d *dir) blameUnsynced(ctx context.Context, q *fop.Req, synced set) error {
	r, missed := d.r, d.r.group.All()&^synced
	if missed == 0 || r.group.Quorum.Divides() {
		return nil
	}
	s, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: d.gfid})
	if err != nil || synced&^s.Marks.NotDirty(changes.Entry) == 0 || missed&^s.Marks.Blamed(changes.Entry) == 0 {
		return err
	}
	held, err := r.hold(ctx, q, place{dir: d.gfid})
	if e := fop.Errno(err); e == syscall.EROFS || e == syscall.EACCES {
		return nil // this client may not change the directory, so its fsync promises nothing
	} else if err != nil {
		return err
	}
	defer r.letGo(held)
	t := r.changeNames(held[0])
	t.excluded = missed
	if err := t.prepare(context.WithoutCancel(ctx)); err != nil { // that stores the blame
		return err
	}
	return r.leases.SyncBlame(ctx, held[0].lease, t.members)
}

func (d *dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.d == nil {
		return nil
	}
	return d.d.Close()
}
