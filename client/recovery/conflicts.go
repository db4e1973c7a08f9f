package recovery

import (
	"cmp"
	"path"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When another client has changed the same file or name during an outage, its change stays, since it may have been
// synced and read by others. Ours is kept under a fop.ConflictName, and the log names both paths (TestConflicts).
//
//	our change             the other client has      outcome
//	mkdir                  created it too            the two directories merge (merge.go)
//	create, mkdir, rename  used the name             ours gets a conflict name in the same directory
//	create, mkdir, rename  removed the directory     ours gets a conflict name in lost+found
//	link                   done either of these      the same
//	link                   removed the file          ours is skipped
//	link, rename           given it the same name    ours is skipped, and so is our later removal of that name
//	write                  changed the file          our writes go to a conflict file, at their offsets
//	write, append          removed or replaced it    the same
//	write, append          had the file's lock       the same
//	append                 written to the file       no conflict: ours follows
//	unlink, rmdir          changed or added to it    ours is skipped
//	unlink                 removed its other names   ours is skipped
//	unlink, rmdir, rename  moved or removed it       ours is skipped
//	chmod, chown, utimes   changed the attributes    ours is skipped
//
// The change of a program that has lost a lock counts as a conflict, whatever the other client has done (eviction.go).

// lostAndFound is the directory at the top of the mount for conflict files whose own directory is gone. Only root may
// enter it, because we no longer know who was allowed into the original.
const lostAndFound = "lost+found"

// placeFor returns the name that p's inode gets: the one that it wants, unless that is taken, its directory is gone,
// or its program is evicted.
func (r *replay) placeFor(p *pending, want fop.Link, taken bool) (fop.Link, error) {
	aside := fop.Link{Parent: want.Parent, Name: fop.ConflictName(want.Name, p.GFID)}
	err := error(syscall.ENOENT)
	if !want.Parent.IsZero() {
		_, err = r.c.top.Lookup(background, &fop.LookupReq{Req: p.req(), GFID: want.Parent})
	}
	if fop.IsGone(err) {
		aside.Parent, err = r.lostAndFound(p)
	} else if !taken && !p.evicted {
		return want, err
	}
	return aside, err
}

// lostAndFound returns that directory, and creates it if necessary.
func (r *replay) lostAndFound(p *pending) (fop.GFID, error) {
	a, err := r.lookup(p, fop.Link{Parent: r.c.opts.Root, Name: lostAndFound})
	if err != nil || a.IsDir() && a.UID == 0 && a.Mode&0o077 == 0 {
		return a.GFID, err
	}
	q := &fop.MkdirReq{Req: p.req(), Parent: r.c.opts.Root, Name: lostAndFound, GFID: fop.NewGFID(), Mode: 0o700}
	if !a.GFID.IsZero() { // a user has created it, and must not get other users' files
		q.Name = fop.ConflictName(q.Name, q.GFID)
	}
	_, err = r.c.top.Mkdir(background, q)
	return q.GFID, err
}

// noteDisplaced records that p's inode has got the name at instead of want.
func (r *replay) noteDisplaced(p *pending, want, at fop.Link) {
	r.displaced[named{want, p.GFID}] = at
	if p.evicted && p.Kind.createsInode() {
		r.aside[p.GFID] = true
	}
	if p.Kind == unsentMkdir && at.Parent == want.Parent && !p.evicted {
		r.unmerged = append(r.unmerged, p)
	} else {
		r.reportConflict(want, at)
	}
}

// reportConflict tells the log and programs that an inode stays under the name at instead of want.
func (r *replay) reportConflict(want, at fop.Link) {
	r.logConflict(r.pathOfLink(want), at)
	r.c.losses.add(want.Parent, syscall.EIO) // an fsync of the directory must not vouch for the name
	r.c.front.Discard(want.Parent)
}

func (r *replay) logConflict(path string, at fop.Link) {
	r.c.log.Error("conflict: another client changed the same file while this one was disconnected; "+
		"compare the two versions and delete the conflict file", "path", path, "conflict-file", r.pathOfLink(at))
}

// superseded skips a change that carries no data.
func (r *replay) superseded(p *pending) {
	r.c.log.Warn("conflict: another client changed the same file while this one was disconnected; "+
		"our link, removal, rename or change of attributes was skipped", "path", r.path(p))
	r.reportSkipped(p)
}

// reportSkipped keeps the caches, and an fsync of its directories, from vouching for p.
func (r *replay) reportSkipped(p *pending) {
	if p.Kind == unsentLink || p.Kind == unsentRename {
		r.guardTheirName(p)
	}
	r.c.front.Discard(p.GFID)
	for _, l := range p.links() {
		r.c.losses.add(l.Parent, syscall.EIO)
	}
}

// guardTheirName has our later changes leave alone the name that the link or rename p was to give. Suppose we have run
// "ln a b; rm b", and another client "ln a b". Our link is skipped, and our unlink would undo theirs.
func (r *replay) guardTheirName(p *pending) {
	links := p.links()
	name := links[len(links)-1]
	for _, q := range r.removals {
		switch {
		case q.seq <= p.seq:
		case q.GFID == p.GFID && q.links()[0] == name:
			r.c.memory.addGuard(q, sourceIsTheirs)
		case q.Kind == unsentRename && q.Victim.GFID == p.GFID && q.links()[1] == name:
			r.c.memory.addGuard(q, targetIsTheirs)
		}
	}
}

// guardOriginals keeps our later changes from deleting other files, because the lost change p may have copied them.
func (r *replay) guardOriginals(p *pending) {
	for _, q := range r.removals {
		if q.seq > p.seq && (q.Kind == unsentRename || q.GFID != p.GFID) {
			r.c.memory.addGuard(q, copyIsLost)
		}
	}
}

// isDiverted reports whether our writes to a file go to a conflict file. They are safe there, so other files' unlinks
// and renames go ahead.
func (r *replay) isDiverted(g fop.GFID) bool { return !r.diverted[g].IsZero() }

// divert sends writes to a conflict file instead of their own, whose attributes are a; nil: it is gone.
func (r *replay) divert(batch []*pending, a *fop.Iatt) error {
	p := batch[0]
	if !r.isDiverted(p.GFID) {
		file := &pending{unsentChange: unsentChange{Kind: unsentCreate, GFID: fop.NewGFID(), Time: p.Time, Mode: 0o600}}
		if a == nil && p.inode != nil {
			a = new(p.inode.attrs.Newest())
		}
		if a != nil && a.Known() {
			file.UID, file.GID = a.UID, a.GID
		}
		at, err := r.placeFor(file, r.linkOf(p.GFID, p.inode), true)
		if err == nil {
			err = r.createAt(file, at)
		}
		if err != nil {
			return err
		}
		r.diverted[p.GFID] = file.GFID
		r.logConflict(r.path(p), at)
		r.c.lose(&p.unsentChange, syscall.EIO) // a program must not go on as if the file had its data
	}
	return r.writeTo(r.diverted[p.GFID], batch)
}

// linkOf returns a name of the inode g, whose Inode n may be nil. It prefers the name that programs have used, which is
// known without the bricks. If there is none, the Parent is zero and the Name is the GFID.
func (r *replay) linkOf(g fop.GFID, n *Inode) fop.Link {
	if at := cmp.Or(n, r.c.front.Inode(g)).lastName(); at != nil {
		return at.link()
	}
	if links := xlator.LinksOn(background, r.c.top, &fop.Caller{}, g); len(links) > 0 {
		return links[0]
	}
	return fop.Link{Name: "gfid:" + g.String()}
}

// path returns the path that a change is about, from the top of the mount.
func (r *replay) path(p *pending) string {
	if p.Parent.IsZero() {
		return r.pathOf(p.GFID, p.inode)
	}
	return path.Join(r.pathOf(p.Parent, p.dir), p.name)
}

func (r *replay) pathOfLink(l fop.Link) string { return path.Join(r.pathOf(l.Parent, nil), l.Name) }

// pathOf returns the path of the inode g, whose Inode n may be nil.
func (r *replay) pathOf(g fop.GFID, n *Inode) (below string) {
	// Names that other clients have changed can form a cycle, hence the limit.
	for !g.IsZero() && len(below) < syscall.PathMax {
		if g == r.c.opts.Root {
			return "/" + below
		}
		l := r.linkOf(g, n)
		if at := cmp.Or(n, r.c.front.Inode(g)).lastName(); at != nil {
			n = at.dir
		} else {
			n = nil
		}
		g, below = l.Parent, path.Join(l.Name, below)
	}
	return below
}
