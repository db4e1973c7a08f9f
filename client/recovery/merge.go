package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Two clients that both run "mkdir -p day" during an outage mean the same directory. The replay first creates ours
// under a conflict name, so that all later changes find it by its GFID, and can still rename or remove it. When they
// are done, it moves our entries into the other client's directory, and removes ours (TestConflicts).
//
// The mkdir stays in the replay log until then, so programs wait for the merge, and another process can finish it. If
// the bricks refuse a step, the rest stays under the conflict name and is reported.
//
// Afterwards our GFID is stale, like that of any directory which another client has removed: paths work, but a program
// whose working directory it was gets errors.
//
// Directories with different owners, modes or ACLs are not merged, since that could hand files to other users.

// awaitsMerge reports whether p is a mkdir that has got a conflict name for the time being.
func (r *replay) awaitsMerge(p *pending) bool { return slices.Contains(r.unmerged, p) }

// mergeAll ends a pass. It adds the merges that have to wait to left.
func (r *replay) mergeAll(left *holds) {
	r.unmerged = slices.DeleteFunc(r.unmerged, func(p *pending) bool {
		if err := r.merge(p, left); err != nil {
			left.add(p, err)
			return false
		}
		r.c.finished(p)
		return true
	})
}

// errMergeWaits wraps the reason why a change is left that needs one of the directories to be merged.
var errMergeWaits = errors.New("the directory has a change that is waiting")

// endsMerge reports whether err ends a merge for good.
func endsMerge(err error) bool {
	return err != nil && !fop.IsDown(err) && !errors.Is(err, errMergeWaits)
}

// merge merges the directory that p has created, or else reports it as a conflict. It fails only if it has to wait.
func (r *replay) merge(p *pending, left *holds) error {
	if err := left.onListing(p.GFID.Head()); err != nil {
		return err
	}
	want := p.links()[0]
	at, ours, err := r.source(p)
	if ours.GFID == p.GFID { // otherwise a later change has renamed or removed it
		err = r.mergeEntry(p, left, at, want)
	}
	if endsMerge(err) {
		r.reportConflict(want, at)
		return nil
	}
	return err
}

// mergeEntry moves one of our inodes to the name want. If that is taken, it merges two directories, and gives anything
// else a conflict name.
func (r *replay) mergeEntry(p *pending, left *holds, from, want fop.Link) error {
	ours, oursErr := r.lookup(p, from)
	theirs, err := r.lookup(p, want)
	if err = cmp.Or(oursErr, err); err != nil || ours.GFID.IsZero() {
		return err
	}
	defer r.noteMerged(r.c.beginChange(), ours.GFID, from.Parent, want.Parent)
	switch {
	case theirs.GFID.IsZero():
		return r.move(p, from, want)
	case theirs.GFID == ours.GFID: // an interrupted move across subvolumes has left both names
		_, err = r.c.top.Unlink(background,
			&fop.UnlinkReq{Req: p.req(), Parent: from.Parent, Name: from.Name, GFID: ours.GFID})
		return err
	}
	if mergeable, err := r.areMergeableDirs(p, &ours, &theirs); err != nil {
		return err
	} else if mergeable {
		if err = r.mergeDirectory(p, left, from, ours.GFID, theirs.GFID); err == nil {
			r.c.log.Warn("another client created the same directory while this one was disconnected; merged the two",
				"path", r.pathOfLink(want))
		} else if endsMerge(err) {
			r.c.losses.add(theirs.GFID, syscall.EIO) // programs take it for ours, and it lacks some of our names
		} else { // ours may be half empty
			left.addInode(ours.GFID, err)
		}
		return err
	}
	aside := fop.Link{Parent: want.Parent, Name: fop.ConflictName(want.Name, ours.GFID)}
	if r.reportConflict(want, aside); aside == from {
		return nil
	}
	return r.move(p, from, aside)
}

// areMergeableDirs reports whether a and b are directories that admit the same users.
func (r *replay) areMergeableDirs(p *pending, a, b *fop.Iatt) (bool, error) {
	if !a.IsDir() || !b.IsDir() || a.UID != b.UID || a.GID != b.GID || a.Mode != b.Mode {
		return false, nil
	}
	for _, name := range []string{fop.ACLAccess, fop.ACLDefault} {
		var acls [2][]byte
		for i, g := range []fop.GFID{a.GFID, b.GFID} {
			x, err := r.c.top.Getxattr(background, &fop.GetxattrReq{Req: p.req(), GFID: g, Name: name})
			if err == nil {
				acls[i], _ = fop.XattrOf(x.Xattrs, name)
			} else if e := fop.Errno(err); e != syscall.ENODATA && e != syscall.EOPNOTSUPP {
				return false, err
			}
		}
		if !slices.Equal(acls[0], acls[1]) {
			return false, nil
		}
	}
	return true, nil
}

// mergeDirectory empties the directory ours, whose name is at, into theirs, and removes it.
func (r *replay) mergeDirectory(p *pending, left *holds, at fop.Link, ours, theirs fop.GFID) error {
	if why := left.onListing(ours.Head()); why != nil {
		return fmt.Errorf("%w: %w", errMergeWaits, why)
	}
	names, err := r.namesIn(p, ours)
	if err != nil {
		return err
	}
	for _, name := range names {
		from, want := fop.Link{Parent: ours, Name: name}, fop.Link{Parent: theirs, Name: name}
		if err = r.mergeEntry(p, left, from, want); fop.Errno(err) == syscall.EEXIST { // the other client is at work
			err = r.mergeEntry(p, left, from, want)
		}
		if err != nil {
			return err
		}
	}
	_, err = r.c.top.Rmdir(background, &fop.RmdirReq{Req: p.req(), Parent: at.Parent, Name: at.Name, GFID: ours})
	return err
}

// namesIn lists a directory that the replay has filled, so the size of the replay log bounds the result.
func (r *replay) namesIn(p *pending, dir fop.GFID) (names []string, err error) {
	o, err := r.c.top.Opendir(background, &fop.OpendirReq{Req: p.req(), GFID: dir})
	if err != nil {
		return nil, err
	}
	defer o.Dir.Close()
	err = xlator.ListAll(background, o.Dir, fop.ReaddirpReq{Req: p.req(), Size: 64 << 10}, func(es []fop.Dirent) error {
		for _, e := range es {
			names = append(names, e.Name)
		}
		return nil
	})
	return names, err
}

// move renames without replacing anything.
func (r *replay) move(p *pending, from, to fop.Link) error {
	_, err := r.c.top.Rename(background, &fop.RenameReq{Req: p.req(), OldParent: from.Parent, OldName: from.Name,
		NewParent: to.Parent, NewName: to.Name, Flags: fop.RenameNoReplace})
	return err
}

// noteMerged lists the inodes of a step of a merge as unsynced. No program has asked for that step, so the front end
// also has to be told to drop what it has cached of them.
func (r *replay) noteMerged(change change, inodes ...fop.GFID) {
	for _, g := range inodes {
		r.c.front.Discard(g)
		change.attrsChanged(g)
	}
}
