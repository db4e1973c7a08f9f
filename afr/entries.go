package afr

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A place is the names that a fop changes in one directory, or the whole directory if there are none.
type place struct {
	dir   fop.GFID
	names []string
}

// A heldPlace is a place under its lease: no other client changes these names.
type heldPlace struct {
	place
	in      *lease.Inode
	lease   *lease.Lease
	touches lease.Footprint
	lacking []string // of names: those known not to exist
}

// hold leases the places and returns them in the same order. The caller must call letGo.
func (r *replicaSet) hold(ctx context.Context, q *fop.Req, places ...place) ([]heldPlace, error) {
	held, err := r.holdHealed(ctx, q, places)
	if err != nil || xlator.IsAnswered(ctx) { // the healer would wait for this very write-back
		return held, err
	}
	dispute := r.findDispute(ctx, held)
	if dispute == nil {
		return held, nil
	}
	r.letGo(held)
	r.reader.Healed(ctx, dispute, 0) // even if this fails the operation may succeed, such as a rename over the name
	return r.holdHealed(ctx, q, places)
}

// holdHealed is holdOnce, after healing where too few copies are good.
func (r *replicaSet) holdHealed(ctx context.Context, q *fop.Req, places []place) ([]heldPlace, error) {
	for tries := 0; ; tries++ {
		held, err := r.holdOnce(ctx, q, places)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return held, err
		}
	}
}

// holdOnce takes the leases without healing, in GFID order to avoid deadlock between clients.
func (r *replicaSet) holdOnce(ctx context.Context, q *fop.Req, places []place) ([]heldPlace, error) {
	held := make([]heldPlace, len(places))
	order := make([]*heldPlace, len(places))
	for i := range places {
		held[i].place, order[i] = places[i], &held[i]
	}
	slices.SortFunc(order, func(a, b *heldPlace) int { return a.dir.Compare(b.dir) })
	for _, h := range order {
		if err := r.holdOne(ctx, q, h); err != nil {
			r.letGo(held)
			return nil, err
		}
	}
	return held, nil
}

func (r *replicaSet) holdOne(ctx context.Context, q *fop.Req, h *heldPlace) error {
	in := r.leases.Get(h.dir)
	switch len(h.names) {
	case 1:
		h.touches = lease.Names(h.names[0], "")
	case 2:
		h.touches = lease.Names(h.names[0], h.names[1])
	default:
		h.touches = lease.AllNames()
	}
	locksNames := r.locksOnNames.byProgramIn(h.dir)
	if locksNames && !q.WantsDelegation() { // with a delegation, the next locks can be local
		q = new(*q)
		q.Delegate = true
	}
	var err error
	h.lease, err = r.leases.Begin(ctx, q, in, changes.Entry, h.touches)
	if err == nil {
		if err = r.reader.CheckLease(h.lease, changes.Entry); err == nil {
			if locksNames {
				r.leases.MayBuffer(h.lease, true)
			}
			h.in = in
			h.lacking = r.leases.Touch(h.lease, h.names)
			return nil
		}
		r.leases.End(h.lease, h.touches)
	}
	r.leases.Put(in)
	return err
}

func (r *replicaSet) letGo(held []heldPlace) {
	for i := range held {
		if h := &held[i]; h.in != nil {
			r.leases.End(h.lease, h.touches)
			r.leases.Put(h.in)
			h.in = nil
		}
	}
}

// placesOf groups names into places. Several names in one directory become the whole directory.
func placesOf(names []fop.Link) (places []place) {
	for _, l := range names {
		if k := slices.IndexFunc(places, func(p place) bool { return p.dir == l.Parent }); k >= 0 {
			places[k].names = nil
		} else if l.Name == "" {
			places = append(places, place{dir: l.Parent})
		} else {
			places = append(places, place{dir: l.Parent, names: []string{l.Name}})
		}
	}
	return places
}

// goodCopies returns the children whose copy of the directory has missed no name.
func (r *replicaSet) goodCopies(h heldPlace) set {
	return h.lease.Good(changes.Entry) & h.lease.Members(r.group.View())
}

// changeNames returns the transaction for a namespace operation on the places.
func (r *replicaSet) changeNames(held ...heldPlace) *transaction {
	t := &transaction{r: r, class: changes.Entry}
	for _, h := range held {
		t.leases, t.names = append(t.leases, h.lease), append(t.names, h.names)
	}
	return t
}

// checkAllowed returns EPERM for names that are reserved for the healer.
func checkAllowed(names ...string) error {
	if slices.ContainsFunc(names, heal.Parked) {
		return syscall.EPERM
	}
	return nil
}

// missedByNew returns the blame for a brick that lacks a new inode.
func missedByNew(t fop.FileType) changes.Counters {
	switch t {
	case fop.TypeReg:
		return changes.One(changes.Data, changes.Metadata)
	case fop.TypeDir: // on a directory, the data counter means "compare all names"
		return changes.One(changes.Data, changes.Metadata, changes.Entry)
	case fop.TypeLink:
		return changes.Counters{}
	}
	return changes.One(changes.Metadata)
}

// Create creates a file and takes its lease in the same request.
func (r *namespace) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	version := r.group.View().Version
	held, err := r.holdNew(ctx, &q.Req, place{q.Parent, []string{q.Name}})
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	wrong := r.inheritWrongly(ctx, held[0])
	in := r.leases.Get(q.GFID)
	l := r.leases.ForNewFile(in, held[0].lease, q.WantsDelegation())
	f := &file{r: r.replicaSet, in: in, flags: q.Flags &^ (syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC)}
	t := r.changeNames(held[0])
	send := sending(t, q, xlator.Xlator.Create, func(_ int, q *fop.CreateReq) {
		q.Flags &^= syscall.O_TRUNC
		q.Lock = l.Lock(r.group.Name)
		q.Mark = append(r.group.Blame(missedByNew(fop.TypeReg), t.absent()), r.leases.Dirty(l))
	})
	reply, err := run(ctx, t, &q.Req, func(ctx context.Context, to set,
		header func(i int) fop.Req) members.Answers[*xlator.CreateReply] {
		answers := send(ctx, to, header)
		for i, a := range answers.Each {
			if a.Err == nil {
				f.files[i] = a.Reply.File
				l.NoteCreated(i, &a.Reply.EntryReply)
			}
		}
		return answers
	})
	if err != nil {
		f.Close()
		left := r.undoNew(ctx, t, held[0], fop.TypeReg) | r.undoDoubtful(ctx, t, held[0], q.GFID)
		r.leases.Abandon(l)
		return nil, t.afterUndo(ctx, err, left)
	}
	blamed := t.absent()
	if r.leases.BlameNew(ctx, held[0].lease, q.GFID, missedByNew(fop.TypeReg), t.failed(), t.done) {
		blamed |= t.failed()
	}
	wrong |= t.inheritedOtherwise(wrong)
	r.blameInherited(ctx, t, q.GFID, wrong)
	in.Opened(version)
	r.leases.Adopt(l, blamed, wrong)
	r.allowWriteBack(l, &q.Req, &reply.Iatt)
	r.allowWriteBack(held[0].lease, &q.Req, &reply.PostDir)
	reply.File = f
	return reply, nil
}

// holdNew is hold for a name that is about to be created. It fails if the name is reserved, or is known to exist.
func (r *namespace) holdNew(ctx context.Context, q *fop.Req, p place) ([]heldPlace, error) {
	if err := checkAllowed(p.names...); err != nil {
		return nil, err
	}
	held, err := r.hold(ctx, q, p)
	if err != nil {
		return nil, err
	}
	if err := r.checkNameFree(ctx, q, held[0]); err != nil {
		r.letGo(held)
		return nil, err
	}
	return held, nil
}

// checkNameFree returns EEXIST if a good copy has the new name. This is needed only where one brick is a quorum; a
// majority would refuse by itself. If an interrupted create left the name on A only, creating it on B would blame A.
// Should A then serve alone, it would blame B and cause a split-brain.
func (r *namespace) checkNameFree(ctx context.Context, q *fop.Req, h heldPlace) error {
	oneIsEnough := r.group.Quorum.Met(quorum.Of(0))
	good := r.goodCopies(h)
	if !oneIsEnough || good.Len() < 2 || h.lease.Identical(r.group.View()) {
		return nil
	}
	holders, missing := map[fop.GFID]set{}, set(0)
	for i, a := range members.AskFop(ctx, r.group.Group, good, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return &fop.LookupReq{Req: *q, Parent: h.dir, Name: h.names[0]}
	}).Each {
		if a.Err == nil {
			holders[a.Reply.Iatt.GFID] |= quorum.Of(i)
		} else if fop.IsGone(a.Err) {
			missing |= quorum.Of(i)
		}
	}
	if len(holders) == 0 || missing == 0 {
		return nil // the bricks agree
	}
	if _, err := r.reader.Majority(holders, missing); err == nil {
		return syscall.EEXIST
	}
	return nil
}

// notRemoved returns the replicas that may still have a name which they were asked to remove.
func notRemoved(answers members.Answers[*fop.RemoveReply]) (s set) {
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsGone(a.Err) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// undoDoubtful removes a new file from replicas that returned an error but may have created it, and returns those that
// may still have it. Otherwise healing could bring it back, and distribution could not redirect the name to a subvolume
// with free space. The GFID must be new.
func (r *namespace) undoDoubtful(ctx context.Context, t *transaction, h heldPlace, g fop.GFID) (left set) {
	return notRemoved(members.Ask(t.doubtful, func(i int) (*fop.RemoveReply, error) {
		return r.group.Children[i].Unlink(context.WithoutCancel(ctx),
			&fop.UnlinkReq{Req: h.undoing(i), Parent: h.dir, Name: h.names[0], GFID: g})
	}))
}

func (r *namespace) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	for tries := 0; ; tries++ {
		plan, err := r.planDirectory(ctx, q.GFID)
		if err != nil {
			return nil, err
		}
		reply, err := makeEntry(ctx, r, q, place{q.Parent, []string{q.Name}}, q.GFID, fop.TypeDir, plan,
			xlator.Xlator.Mkdir, func(q *fop.MkdirReq, marks []fop.Xattr) { q.Mark = marks })
		if !errors.Is(err, errTooFew) || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

func (r *namespace) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	create := func(plan *reuse) (*fop.EntryReply, error) {
		return makeEntry(ctx, r, q, place{q.Parent, []string{q.Name}}, q.GFID, q.Type, plan, xlator.Xlator.Mknod,
			func(q *fop.MknodReq, marks []fop.Xattr) {
				if q.Mark = marks; plan != nil {
					q.Xattrs, q.Existing = plan.stamp(q.Xattrs), plan.existing
				}
			})
	}
	return r.reusing(ctx, &q.Req, &fop.Iatt{GFID: q.GFID, Type: q.Type, Mode: q.Mode}, q.Copy != nil, create)
}

func (r *namespace) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	create := func(plan *reuse) (*fop.EntryReply, error) {
		return makeEntry(ctx, r, q, place{q.Parent, []string{q.Name}}, q.GFID, fop.TypeLink, plan,
			xlator.Xlator.Symlink, func(q *fop.SymlinkReq, marks []fop.Xattr) {
				if q.Mark = marks; plan != nil {
					q.Xattrs = plan.stamp(q.Xattrs)
				}
			})
	}
	return r.reusing(ctx, &q.Req, &fop.Iatt{GFID: q.GFID, Type: fop.TypeLink}, true, create)
}
