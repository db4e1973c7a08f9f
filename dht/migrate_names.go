package dht

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The names of a file that migrates (migrate.go): which it has, and what becomes of them on both subvolumes.

// findNames finds the file's names. errStays: it need not migrate.
func (m *migration) findNames(ctx context.Context) error {
	var err error
	if m.links, err = m.namesOnOld(ctx); err != nil || m.outgrown {
		return err
	}
	for _, l := range m.links { // else a file with several names would go to and fro
		if hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name); err != nil || hashed == m.from {
			return cmp.Or(err, errStays)
		}
	}
	return nil
}

// namesOnOld returns all names of the file, sorted. EAGAIN: the old subvolume does not know them all, or they are being
// changed.
func (m *migration) namesOnOld(ctx context.Context) ([]fop.Link, error) {
	r, err := m.d.vol.Subs[m.from].Lookup(ctx, &fop.LookupReq{Req: m.own, GFID: m.gfid, Want: subvols.LookupWant})
	if err != nil {
		return nil, err
	}
	// Another client may have moved it. Then the new subvolume has the file, which must not be written over.
	if _, link := m.d.vol.Linkto(r); link {
		return nil, syscall.EAGAIN
	}
	links, err := m.namesThere(ctx)
	if err != nil {
		return nil, err
	}
	// A rename is under way, or was cut short, if there is a hidden name.
	underWay := slices.ContainsFunc(links, func(l fop.Link) bool { return subvols.Hidden(l.Name) })
	if underWay || len(links) > int(r.Iatt.Nlink) {
		return nil, syscall.EAGAIN
	}
	if len(links) < int(r.Iatt.Nlink) {
		return nil, errNamesUnknown
	}
	if len(links) == 0 { // it lives only as long as a program has it open
		return nil, errStays
	}
	slices.SortFunc(links, fop.Link.Compare)
	return links, nil
}

// namesThere returns the names that the old subvolume has for the file. A replica may know others, which the file had
// once. After a rename that was cut short, each may know another one. Left behind, that name would be lost: so they
// agree first (rebalanced replica 3, seed 11003097). A link that is under way would be lost, too, if it has not come to
// the replica that is read. So it is waited for (seed 23132).
//
// One replica alone may have a stand-in under the name. Without that name settleNode would undo a migration that has
// happened, and the file would be on two subvolumes (seed 100000448).
func (m *migration) namesThere(ctx context.Context) (links []fop.Link, err error) {
	sub := m.d.vol.Subs[m.from]
	noted, err := xlator.AskLinks(ctx, sub, m.own.Caller, m.gfid)
	if err != nil {
		return nil, err
	}
	if len(noted) == 0 { // storage.gfid2path may be off
		noted = m.foundAs
	}
	for _, l := range noted {
		look := &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name}
		r, err := sub.Lookup(ctx, look)
		if fop.IsGone(err) || err == nil && r.Iatt.GFID != m.gfid { // an undecided name may look so, too
			if err = m.d.vol.DecideNamesOn(ctx, &m.own, m.from, l.Parent, ""); err == nil {
				r, err = sub.Lookup(ctx, look)
			}
		}
		if err == nil && r.Iatt.GFID == m.gfid {
			links = append(links, l)
		} else if err != nil && !fop.IsGone(err) {
			return nil, err
		}
	}
	return links, nil
}

// decideLinks waits for changes of the names that are under way on a subvolume, and has replicas agree on those that
// were cut short. A file is marked before: from then on bricks refuse to remove its names. But a removal may be under
// way, which some replicas have made and others not yet. The file would come to life again (rebalanced replica 3, seed
// 69228).
func (m *migration) decideLinks(ctx context.Context, sub int) error {
	for i, l := range m.links { // sorted by directory
		if i > 0 && l.Parent == m.links[i-1].Parent {
			continue
		}
		if err := m.d.vol.DecideNamesOn(ctx, &m.own, sub, l.Parent, ""); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// giveUpHalfMade has subvolume i give up an inode under these names that only one of its replicas has. The caller knows
// that the file is whole on another subvolume. false: nothing was asked.
//
// A node may die with a brick and a mover, when one of the two other replicas has made or removed an inode. These
// cannot tell that from a file that one has lost. Programs and movers would get ENOTCONN until the node is back.
func (m *migration) giveUpHalfMade(ctx context.Context, i int, links []fop.Link) (asked bool) {
	if !m.d.vol.IsUp(i) {
		return false
	}
	for _, l := range links {
		m.d.vol.DecideNamesOn(ctx, &m.own, i, l.Parent, l.Name) // an error may be about other names
	}
	return len(links) > 0
}

// makeName gives the new subvolume a linkto file for a name.
func (m *migration) makeName(ctx context.Context, l fop.Link) error {
	sub := m.d.vol.Subs[m.to]
	for try := 0; ; try++ {
		look := &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name, Want: subvols.LookupWant}
		r, err := sub.Lookup(ctx, look)
		if err == nil {
			if _, link := m.d.vol.Linkto(r); !link || try == subvols.SettleTries {
				return syscall.EAGAIN // another file has the name now
			}
			if r.Iatt.GFID == m.gfid {
				return m.d.vol.PointLinkto(ctx, &m.own, m.to, m.gfid, []fop.Xattr{m.d.vol.LinktoXattr(m.from)})
			}
			// It is of a file that had the name before, or was left by a migration. In the name's own place it is
			// replaced in one step: other clients rely on finding a linkto file there.
			if hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name); err != nil {
				return err
			} else if hashed == m.to {
				return m.d.finder.RedirectLinkto(ctx, look, subvols.Operation{}, m.to, m.from, r,
					&fop.LookupReply{Iatt: m.file})
			}
			if err := m.d.vol.DropLinkto(ctx, &m.own, m.to, l.Parent, l.Name, r.Iatt.GFID); err != nil {
				return err
			}
			continue
		}
		if !fop.IsGone(err) {
			return err
		}
		own := subvols.Unnoticed()
		own.Caller.UID, own.Caller.GID = m.file.UID, m.file.GID
		_, err = sub.Mknod(ctx, &fop.MknodReq{Req: own, Parent: l.Parent, Name: l.Name, GFID: m.gfid, Type: fop.TypeReg,
			Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{m.d.vol.LinktoXattr(m.from)}})
		if fop.IsDown(err) && try == 0 && m.giveUpHalfMade(ctx, m.to, []fop.Link{l}) {
			continue
		}
		if fop.Errno(err) == syscall.ESTALE && try < subvols.CopyTries { // it lacks a copy of the directory
			err = m.d.tree.MakeAllCopies(ctx, &m.own, l.Parent)
		}
		if err != nil && fop.Errno(err) != syscall.EEXIST || try == subvols.SettleTries {
			return err
		}
	}
}

// checkNames makes the names on both subvolumes the same. EAGAIN: the file has others than the new subvolume has got.
// That one may have more: linkto files stay where the file once was, until the directory is arranged.
//
// A client that died may have given the new inode a name on one replica only. Healing would take it away again, and the
// file with it. So the replicas there agree first (rebalanced replica 3, seed 47214).
func (m *migration) checkNames(ctx context.Context) error {
	if err := m.checkNamesOnOld(ctx); err != nil {
		return err
	}
	if err := m.decideLinks(ctx, m.to); err != nil {
		return err
	}
	for _, l := range m.links {
		if has, err := m.hasName(ctx, m.to, l); !has {
			return cmp.Or[error](err, syscall.EAGAIN) // the file was removed, and made again
		}
	}
	noted, err := xlator.AskLinks(ctx, m.d.vol.Subs[m.to], m.own.Caller, m.gfid)
	if err != nil {
		return err
	}
	for _, l := range noted {
		if slices.Contains(m.links, l) {
			continue
		}
		if err := m.dropFormerName(ctx, l); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// dropFormerName takes a name from the new inode that the file does not have any more.
//
// Another file may have the name, by a rename that was cut short. Without a linkto file on the name's hashed subvolume,
// lookups would not find that file. So a stand-in takes the name there (rebalanced arbiter, seed 100025810).
func (m *migration) dropFormerName(ctx context.Context, l fop.Link) error {
	if !subvols.Hidden(l.Name) {
		hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name)
		if err == nil && hashed == m.to && m.mayBeElsewhere(ctx, l) {
			err = m.replaceOldLinkto(ctx, l)
		}
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	_, err := m.d.vol.Subs[m.to].Unlink(ctx, &fop.UnlinkReq{Req: m.on(m.to), Parent: l.Parent, Name: l.Name,
		GFID: m.gfid})
	return err
}

// mayBeElsewhere reports whether another subvolume than the new one has the name, or cannot say. A name that is nowhere
// else needs no stand-in, which would only be litter. In doubt it gets one: a missing one would hide a file.
func (m *migration) mayBeElsewhere(ctx context.Context, l fop.Link) bool {
	got := m.d.finder.LookupOn(ctx, &fop.LookupReq{Req: m.own, Parent: l.Parent, Name: l.Name})
	return slices.ContainsFunc(slices.Delete(got, m.to, m.to+1), func(a xlator.Result[*fop.LookupReply]) bool {
		return !fop.IsGone(a.Err) || fop.IsUndecided(a.Err)
	})
}

func (m *migration) checkNamesOnOld(ctx context.Context) error {
	now, err := m.namesOnOld(ctx)
	if err == nil && !slices.Equal(now, m.links) {
		return syscall.EAGAIN
	}
	return err
}

// leaveName takes a name from the old subvolume. A program that lists the directory may have done so on the new
// subvolume, before the file came there, and not yet on the old one: it would miss the name. For it another linkto file
// takes the name's place. That is an inode of its own: the file's other names must not keep it there. It goes when
// the directory is arranged.
func (m *migration) leaveName(ctx context.Context, l fop.Link) error {
	sub := m.d.vol.Subs[m.from]
	listed, err := sub.InUse(ctx, &fop.InodeReq{Req: m.own, GFID: l.Parent})
	if err == nil && !listed.Yes {
		_, err := sub.Unlink(ctx, &fop.UnlinkReq{Req: m.on(m.from), Parent: l.Parent, Name: l.Name, GFID: m.gfid})
		if fop.IsGone(err) {
			return nil
		}
		return err
	}
	return m.standIn(ctx, m.from, m.to, l)
}
