package dht

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A move is the renaming of a file. The data stays where it is. What the new name is for programs changes in one
// request, the decisive one:
//
//   - The data's subvolume is also the new name's hashed one, or also has the replaced file: the rename there
//     (renameData).
//   - The new name is free: the making of its linkto file (renameToFree).
//   - The replaced file is on another subvolume: the linkto file that takes its place (renameOverOther).
//
// Until the data has the new name, the linkto file says that its file is moved (layout.MovingXattr). If the client dies
// then, a lookup finishes the rename.
type move struct {
	d                    *distribute
	q                    *fop.RenameReq
	locks                []*subvols.NameLock
	src, dst             *fop.LookupReply // dst: nil if the new name is free
	oldHashed, newHashed int              // the hashed subvolumes of the names
	data, replaced       int              // the subvolumes with the data of both files; -1: there is none
	// resumed: an earlier try has given the file its new name, or may have. begun: this one has.
	resumed, begun bool
	// decided: the decisive request of this try, or of an earlier one, has succeeded.
	decided bool
}

func (m *move) run(ctx context.Context) (*fop.RenameReply, error) {
	locked := *m.q
	locked.Still = subvols.HeldOf(m.locks).CheckHeld
	m.q = &locked
	d, q, src, dst := m.d, m.q, m.src, m.dst
	var err error
	if m.data, err = d.finder.DataOf(ctx, &q.Req, src.Iatt.GFID); err != nil {
		return nil, err
	}
	// Another client may have removed the new name since. Renamed again, the file would be back (distributed replica 3,
	// seed 11016145).
	if m.decided {
		return m.dropOldName(ctx)
	}
	m.replaced = -1
	if dst != nil {
		if dst.Iatt.GFID == src.Iatt.GFID {
			if m.resumed {
				return m.dropOldName(ctx)
			}
			return m.keepBothNames(ctx)
		}
		if m.replaced, err = d.finder.DataOf(ctx, &q.Req, dst.Iatt.GFID); err != nil {
			return nil, err
		}
		if err := d.finder.CheckOnlyCopy(ctx, m.replaced, dst); err != nil {
			return nil, err
		}
		d.keepOpen(ctx, m.replaced, dst.Iatt.GFID)
	}

	if err := d.finder.DropOldLinktos(ctx, &q.Req, q.OldParent, q.OldName, src.Iatt.GFID, m.oldHashed,
		m.data); err != nil {
		return nil, err
	}

	// The replaced file's data would keep the new name on its own subvolume, where nothing takes its place.
	aside := dst != nil && m.replaced != m.data && m.replaced != m.newHashed
	if aside {
		if err := m.setAside(ctx); err != nil {
			return nil, err
		}
	}

	var r *fop.RenameReply
	switch {
	case m.data == m.newHashed || m.replaced == m.data:
		if r, err = m.renameData(ctx); err == nil && aside { // else the name could have neither file in the end
			err = d.vol.MakeDurable(ctx, &q.Req, m.data, q.NewParent)
		}
	case dst == nil:
		r, err = m.renameToFree(ctx)
	default:
		r, err = m.renameOverOther(ctx)
	}
	if err != nil {
		return nil, err
	}

	if m.oldHashed != m.data {
		err := d.vol.DropLinktoAfter(ctx, &q.Req, m.oldHashed, m.data, q.OldParent, q.OldName, src.Iatt.GFID)
		if err != nil {
			return nil, err
		}
	}
	if dst != nil && (aside || !r.Replaced.Known()) {
		r.Replaced = dst.Iatt
		r.Replaced.Nlink--
	}
	if aside {
		u, err := d.vol.Subs[m.replaced].Unlink(ctx, &fop.UnlinkReq{Req: q.Req, Parent: q.NewParent,
			Name: locate.WaitingName(dst.Iatt.GFID, q.NewName), GFID: dst.Iatt.GFID})
		if err != nil {
			d.vol.Log.Warn("cannot remove the data of a replaced file",
				"subvol", d.vol.Names[m.replaced], "gfid", dst.Iatt.GFID, "op_errno",
				fop.Errno(err))
		} else {
			r.Replaced = u.Iatt
		}
		if dst.Iatt.Nlink > 1 { // its other names may have the same linkto file, which setAside has marked
			d.vol.EndMoving(ctx, &q.Req, m.newHashed, dst.Iatt.GFID, q.NewParent, q.NewName)
		}
	}
	return r, nil
}

// keepBothNames is the rename between two names of one file, which changes nothing. The new name may be left by a
// rename that was cut short on one replica, and would vanish later. So the replicas agree on it first (rebalanced
// replica 3, seed 3385). EREMCHG: it has gone, or is another file's; the rename begins anew.
func (m *move) keepBothNames(ctx context.Context) (*fop.RenameReply, error) {
	own := subvols.OwnRequest(&m.q.Req)
	decide := &fop.DecideReq{Req: own, GFID: m.q.NewParent, Only: m.q.NewName, What: fop.DecideNames}
	look := &fop.LookupReq{Req: own, Parent: m.q.NewParent, Name: m.q.NewName}
	if _, err := m.d.vol.Subs[m.data].Decide(ctx, decide); err != nil {
		return nil, err
	}
	r, err := m.d.vol.Subs[m.data].Lookup(ctx, look)
	if fop.IsGone(err) || err == nil && r.Iatt.GFID != m.src.Iatt.GFID {
		return nil, syscall.EREMCHG
	} else if err != nil {
		return nil, err
	}
	return &fop.RenameReply{Iatt: m.src.Iatt, PostOldDir: m.src.Parent, PostNewDir: m.dst.Parent}, nil
}

// dropOldName ends a rename that an earlier try has left with both names. To a new one they look like two names of one
// file, and the old one would stay (rebalanced replica 3, seed 63937). EIO: it is the last name by now, and stays.
func (m *move) dropOldName(ctx context.Context) (*fop.RenameReply, error) {
	d, q, g := m.d, m.q, m.src.Iatt.GFID
	r := &fop.RenameReply{Iatt: m.src.Iatt}
	u, err := d.vol.Subs[m.data].Unlink(ctx, &fop.UnlinkReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName, GFID: g,
		NotLast: true})
	if err == nil {
		r.Iatt = u.Iatt
	} else if fop.Errno(err) == syscall.EBUSY {
		return nil, syscall.EIO
	} else if !fop.IsGone(err) {
		return nil, err
	}
	if m.oldHashed != m.data {
		err = d.vol.DropLinktoAfter(ctx, &q.Req, m.oldHashed, m.data, q.OldParent, q.OldName, g)
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

// checkLocked returns an error if another client may have one of the names: then no further request may be sent.
func (m *move) checkLocked(ctx context.Context) error { return subvols.HeldOf(m.locks).CheckHeld(ctx) }

// afterDurable is checkLocked, after the step that was made on subvolume sub is durable. Else a loss of power could
// keep the next step without that one, and no name lead to the file.
func (m *move) afterDurable(ctx context.Context, sub int, inodes ...fop.GFID) error {
	if err := m.d.vol.MakeDurable(ctx, &m.q.Req, sub, inodes...); err != nil {
		return err
	}
	return m.checkLocked(ctx)
}

// setAside renames the replaced file's data to a hidden name. Until the decisive request the new name is still that
// file: its linkto file is marked first, so that a lookup finds the data by its GFID.
func (m *move) setAside(ctx context.Context) error {
	d, q, g := m.d, m.q, m.dst.Iatt.GFID
	l, err := d.vol.Subs[m.newHashed].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.NewParent,
		Name: q.NewName, Want: subvols.LookupWant})
	if err != nil && !fop.IsGone(err) {
		return err
	}
	leads := false
	if err == nil {
		target, is := d.vol.Linkto(l)
		leads = is && target == m.replaced && l.Iatt.GFID == g
	}
	if leads {
		err = d.vol.PointLinkto(ctx, &q.Req, m.newHashed, g,
			d.vol.LinktoXattrs(m.replaced, q.NewParent, q.NewName, true))
	} else { // there is none, or it is of a rename that was cut short
		err = d.vol.ReplaceWithLinkto(ctx, &q.Req, m.newHashed, m.replaced, q.NewParent, q.NewName, &m.dst.Iatt, true)
	}
	if err == nil {
		err = m.afterDurable(ctx, m.newHashed, q.NewParent, g)
	}
	if err != nil {
		return err
	}
	// If the data has the hidden name already, of a rename that was cut short, the rename would leave both names.
	own, aside := subvols.OwnRequest(&q.Req), locate.WaitingName(g, q.NewName)
	d.vol.Subs[m.replaced].Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: q.NewParent, Name: aside, GFID: g,
		NotLast: true})
	_, err = d.vol.Subs[m.replaced].Rename(ctx, &fop.RenameReq{Req: own, OldParent: q.NewParent, OldName: q.NewName,
		NewParent: q.NewParent, NewName: aside})
	if err != nil {
		return err
	}
	return d.vol.MakeDurable(ctx, &q.Req, m.replaced, q.NewParent) // or two subvolumes could have a file of that name
}

// renameData renames on the subvolume with the data: the decisive request.
func (m *move) renameData(ctx context.Context) (*fop.RenameReply, error) {
	if err := m.checkLocked(ctx); err != nil {
		return nil, err
	}
	q := *m.q
	q.Flags = 0
	if m.data == m.newHashed {
		q.Hash = m.d.vol.HashOf(q.NewName)
	}
	r, err := m.d.vol.Subs[m.data].Rename(ctx, &q)
	m.begun = err == nil || fop.IsHalfDone(err)
	if err != nil || m.data == m.newHashed {
		return r, err
	}
	return r, m.d.vol.ReplaceWithLinkto(ctx, &q.Req, m.newHashed, m.data, q.NewParent, q.NewName, &m.src.Iatt, false)
}

// renameToFree makes the linkto file for the new name, the decisive request, and then renames the data.
//
// The linkto file may be there: a rename of the same file to the same name was cut short. That one may have replaced
// another file. So its linkto file stays if this rename fails, and a lookup finishes what was cut short. Else the name
// would refer to neither file (seed 17163).
func (m *move) renameToFree(ctx context.Context) (*fop.RenameReply, error) {
	d, q, a := m.d, *m.q, &m.src.Iatt
	err := d.vol.MakeLinkto(ctx, &q.Req, m.newHashed, m.data, q.NewParent, q.NewName, a, true)
	made := err == nil
	if fop.Errno(err) == syscall.EEXIST {
		if l, e := d.vol.Subs[m.newHashed].Lookup(ctx,
			&fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.NewParent,
				Name: q.NewName}); e == nil && l.Iatt.GFID == a.GFID {
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	// While the linkto file is there, a lookup may finish the rename, whatever is answered here (seeds 11446, 85123).
	m.begun = true
	if err := m.afterDurable(ctx, m.newHashed, q.NewParent, a.GFID); err != nil {
		m.decided = true
		return nil, err
	}
	q.Flags = 0
	r, err := d.vol.Subs[m.data].Rename(ctx, &q)
	if err != nil {
		if made {
			gone, e := d.finder.TakeBackLinkto(ctx, &q.Req, m.newHashed, m.data, q.NewParent, q.NewName, a, err)
			m.begun = !gone || fop.IsHalfDone(err)
			if e != nil {
				return nil, e
			}
		}
		return nil, err
	}
	d.vol.EndMoving(ctx, &q.Req, m.newHashed, a.GFID, q.NewParent, q.NewName)
	return r, nil
}

// renameOverOther replaces a file whose data is on another subvolume. The data first gets a hidden name, which no other
// client can remove. Then the linkto file takes the replaced file's place: the decisive request. Then the data gets its
// new name, and loses the old one.
func (m *move) renameOverOther(ctx context.Context) (*fop.RenameReply, error) {
	d, q, a := m.d, m.q, &m.src.Iatt
	own, temp := subvols.OwnRequest(&q.Req), locate.WaitingName(a.GFID, q.NewName)
	if _, err := d.vol.Subs[m.data].Link(ctx, &fop.LinkReq{Req: own, GFID: a.GFID, Parent: q.NewParent,
		Name: temp}); err != nil && fop.Errno(err) != syscall.EEXIST {
		return nil, err
	}
	if err := m.afterDurable(ctx, m.data, q.NewParent); err != nil {
		return nil, err
	}
	m.begun = true
	if err := d.vol.ReplaceWithLinkto(ctx, &q.Req, m.newHashed, m.data, q.NewParent, q.NewName, a, true); err != nil {
		return nil, err // the hidden name stays, as the linkto file may be there
	}
	m.decided = true
	if err := d.vol.MakeDurable(ctx, &q.Req, m.newHashed, q.NewParent, a.GFID); err != nil {
		return nil, err
	}
	r, err := d.vol.Subs[m.data].Rename(ctx, &fop.RenameReq{Req: q.Req, OldParent: q.NewParent, OldName: temp,
		NewParent: q.NewParent, NewName: q.NewName})
	if fop.IsGone(err) { // another client has finished the rename, or a mover has removed the hidden name (seed 30041)
		r = &fop.RenameReply{Iatt: *a}
		err = d.finder.NameData(ctx, &fop.LookupReq{Req: q.Req, Parent: q.NewParent, Name: q.NewName}, m.data, a.GFID)
	}
	if err == nil {
		err = d.vol.MakeDurable(ctx, &q.Req, m.data, q.NewParent)
	}
	if err != nil {
		return nil, err
	}
	d.vol.EndMoving(ctx, &q.Req, m.newHashed, a.GFID, q.NewParent, q.NewName)
	u, err := d.vol.Subs[m.data].Unlink(ctx, &fop.UnlinkReq{Req: q.Req, Parent: q.OldParent, Name: q.OldName,
		GFID: a.GFID})
	if err == nil {
		r.Iatt = u.Iatt
	} else if !fop.IsGone(err) {
		return nil, err
	} else if fop.Errno(err) == syscall.ESTALE && m.keptAllNames(ctx) {
		return nil, syscall.EIO
	}
	r.Replaced = fop.Iatt{}
	return r, nil
}

// keptAllNames is for an old name that could not be removed, as it leads to another file. Another client may just have
// removed it and made it anew. true: the file has lost no name. One replica alone had that one, from a client that died
// in the middle of a change (distributed replica 3, seed 9001675).
func (m *move) keptAllNames(ctx context.Context) bool {
	// As the program, like the lookup of src: replicas count links more carefully for programs.
	r, err := m.d.vol.Subs[m.data].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: m.q.Caller}, GFID: m.src.Iatt.GFID})
	return err == nil && r.Iatt.Nlink > m.src.Iatt.Nlink
}
