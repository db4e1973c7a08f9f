package trash

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// pathLife is how long we rely on a directory's name. A file that is deleted so soon after another client has
	// renamed its directory can be kept under the old path.
	pathLife = time.Second
	// canLife is how long we rely on the clock of a can, and on a refusal to use it.
	canLife = time.Minute
	// mirrorLife can be long, since a mirror that has been purged makes the link fail.
	mirrorLife = time.Hour
	// maxDepth ends the way up on a damaged volume, whose directories form a loop.
	maxDepth = 1 << 16
)

// A tree finds the paths of directories. It is safe for concurrent use.
type tree struct {
	x     xlator.Xlator
	paths *memo[fop.GFID, fop.Link] // of directories
}

func treeOf(x xlator.Xlator) tree { return tree{x, newMemo[fop.GFID, fop.Link](pathLife)} }

// lineage returns the links that lead from the root to a name, ending with that. The error is ESTALE if its directory
// has been removed.
func (t tree) lineage(ctx context.Context, at fop.Link) ([]fop.Link, error) {
	links := []fop.Link{at}
	for dir := at.Parent; dir != fop.RootGFID; dir = links[len(links)-1].Parent {
		up, err := t.paths.get(ctx, dir, func() (fop.Link, error) {
			names, err := xlator.AskLinks(ctx, t.x, &fop.Caller{}, dir)
			if err == nil && len(names) == 0 {
				err = syscall.ESTALE
			}
			if err != nil {
				return fop.Link{}, err
			}
			return names[0], nil
		})
		if err != nil {
			return nil, err
		}
		if links = append(links, up); len(links) > maxDepth {
			return nil, syscall.ELOOP
		}
	}
	slices.Reverse(links)
	return links, nil
}

func namesOf(links []fop.Link) []string {
	names := make([]string, len(links))
	for i, l := range links {
		names[i] = l.Name
	}
	return names
}

// binFor returns the user in whose bin a file goes. That is whoever deletes it, since they could reach it. But what
// root deletes goes to its owner, if the mode bits show that the owner could reach it too.
func (t *translator) binFor(ctx context.Context, deleter, owner uint32, lineage []fop.Link) (uint32, error) {
	if deleter = t.squashed(deleter); deleter != 0 || owner == 0 {
		return deleter, nil
	}
	for _, l := range lineage {
		dir, err := t.searchers.get(ctx, l.Parent, func() (searchers, error) { return t.searchersOf(ctx, l.Parent) })
		if err != nil || !dir.include(owner) {
			return 0, err
		}
	}
	return owner, nil
}

// searchers are the users who are certain to get through a directory, whatever their groups.
type searchers struct {
	uid           uint32
	owner, others bool
}

func (s searchers) include(uid uint32) bool {
	return uid == s.uid && s.owner || uid != s.uid && s.others
}

func (t *translator) searchersOf(ctx context.Context, dir fop.GFID) (searchers, error) {
	r, err := t.Child.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: dir, Want: []string{fop.ACLAccess}})
	if err != nil {
		return searchers{}, err
	}
	value, _ := fop.XattrOf(r.Xattrs, fop.ACLAccess)
	acl, _ := fop.ParseACL(value)
	barred := slices.ContainsFunc(acl, func(e fop.ACLEntry) bool { return e.Perm&fop.ToExecute == 0 })
	return searchers{r.Iatt.UID, r.Iatt.Mode&0o100 != 0, r.Iatt.Mode&0o011 == 0o011 && !barred}, nil
}

// header is that of a request by which we change the trash for a user. It leaves all times as they are.
func (t *translator) header(uid uint32) fop.Req {
	c := &fop.Caller{UID: t.squashed(uid), Time: fop.Unnoticed}
	if t.rootSquash || t.allSquash {
		c.GID = uint32(t.anonGID)
	}
	return fop.Req{Caller: c}
}

// mirrorFor returns the mirror for the directory of a name in a user's bin, and the can that has it. It creates what is
// missing.
//
// A client that is confined to a directory may not use the root's can, so we take the highest that we may.
func (t *translator) mirrorFor(ctx context.Context, uid uint32, lineage []fop.Link) (mirror fop.GFID, can fop.Iatt,
	err error) {
	for ; len(lineage) > 0; lineage = lineage[1:] {
		dir := lineage[0].Parent
		can, err = t.cans.get(ctx, dir, func() (fop.Iatt, error) {
			can, err := EnsureCan(ctx, t.Child, t.header(0), dir)
			if t.recall(dir); fop.Errno(err) == syscall.EACCES {
				return fop.Iatt{}, nil
			} else if err == nil && can.Mtime.Sec == 0 && can.GFID != fop.TrashCan {
				t.date(ctx, can.GFID)
			}
			return can, err
		})
		if err != nil {
			return mirror, can, err
		} else if can.Known() {
			break
		}
	}
	if !can.Known() {
		return mirror, can, syscall.EACCES
	}
	mirror, err = t.directory(ctx, uid, can.GFID, binName(uid))
	for _, l := range lineage[:len(lineage)-1] {
		if err == nil {
			mirror, err = t.directory(ctx, uid, mirror, l.Name)
		}
	}
	return mirror, can, err
}

// date gives a confined client's new can a time, which it would otherwise lack until the next purge.
func (t *translator) date(ctx context.Context, can fop.GFID) {
	h := t.header(0)
	h.Caller.Time = fop.TimeOf(time.Now())
	t.Child.Setattr(ctx, &fop.SetattrReq{Req: h, GFID: can, Valid: fop.SetAtime | fop.SetMtime, Atime: h.Caller.Time,
		Mtime: h.Caller.Time})
	t.recall(can)
}

// directory returns a bin or a mirror, which it creates if need be.
func (t *translator) directory(ctx context.Context, uid uint32, parent fop.GFID, name string) (fop.GFID, error) {
	return t.mirrors.get(ctx, fop.Link{Parent: parent, Name: name}, func() (fop.GFID, error) {
		defer t.recall(parent)
		q := &fop.MkdirReq{Req: t.header(uid), Parent: parent, Name: name, GFID: fop.NewTrashGFID(), Mode: 0o700}
		if !parent.IsCan() { // whose mtime is a clock
			q.Caller.Time = fop.TimeOf(time.Now())
		}
		a, err := ensureDirectory(ctx, t.Child, q)
		if err == nil && (!a.IsDir() || !a.GFID.IsTrash() || parent.IsCan() && (a.UID != uid || a.Mode&0o077 != 0)) {
			t.complain("cannot delete files, since something in the trash is not a private directory of its user; "+
				"remove it, and do not use storage.force-directory-mode", "name", name, "directory", parent)
			err = syscall.EIO
		}
		return a.GFID, err
	})
}

// ensureDirectory returns the inode that has a name, after creating a directory if none has.
func ensureDirectory(ctx context.Context, x xlator.Xlator, q *fop.MkdirReq) (fop.Iatt, error) {
	made, err := x.Mkdir(ctx, q)
	if err == nil {
		return made.Iatt, nil
	} else if fop.Errno(err) != syscall.EEXIST {
		return fop.Iatt{}, err
	}
	return lookup(ctx, x, q.Parent, q.Name)
}

// lookup returns the inode that has a name in the directory g, or g itself if the name is empty.
func lookup(ctx context.Context, x xlator.Xlator, g fop.GFID, name string) (fop.Iatt, error) {
	q := &fop.LookupReq{Req: asRoot(), Parent: g, Name: name}
	if name == "" {
		q.Parent, q.GFID = fop.GFID{}, g
	}
	r, err := x.Lookup(ctx, q)
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// EnsureCan returns the can in a directory, which it creates with the header h if there is none. The error is EACCES if
// this client may not.
func EnsureCan(ctx context.Context, x xlator.Xlator, h fop.Req, dir fop.GFID) (fop.Iatt, error) {
	q := &fop.MkdirReq{Req: h, Parent: dir, Name: fop.TrashName, GFID: fop.NewCanGFID(), Mode: 0o1777}
	if dir == fop.RootGFID {
		q.GFID = fop.TrashCan
	}
	if can, err := findCan(ctx, x, q); !fop.IsGone(err) {
		return can, err
	}
	unlock, err := lock(ctx, x, q.GFID) // the layers below cannot tell two mkdirs with the same GFID apart
	if err != nil {
		return fop.Iatt{}, err
	}
	defer unlock()
	if can, err := findCan(ctx, x, q); !fop.IsGone(err) {
		return can, err
	}
	can, err := ensureDirectory(ctx, x, q)
	if err == nil && !can.GFID.IsCan() {
		err = syscall.ESTALE // a program has just taken the name
	}
	return can, err
}

// lock keeps out all others who call it for g, which need not exist.
func lock(ctx context.Context, x xlator.Xlator, g fop.GFID) (unlock func(), _ error) {
	q := &fop.InodelkReq{Req: fop.OwnRequest(), GFID: g, Domain: "trash", Cmd: fop.LockWait, Type: fop.LkWrite,
		Owner: fop.LkOwner(fop.NewGFID().Ino()), Everywhere: true}
	_, err := x.Inodelk(ctx, q)
	return func() { q.Cmd = fop.LockUnlock; x.Inodelk(context.WithoutCancel(ctx), q) }, err
}

// findCan looks for the can that q would create. If there is none, it leaves a free name in q.
func findCan(ctx context.Context, x xlator.Xlator, q *fop.MkdirReq) (fop.Iatt, error) {
	const names = 8 // a program may have taken the usual one
	for range names {
		can, err := lookup(ctx, x, q.Parent, q.Name)
		if fop.IsGone(err) && q.GFID == fop.TrashCan {
			return lookup(ctx, x, fop.TrashCan, "") // GlusterFS may have given it another name
		} else if err != nil || can.GFID.IsCan() {
			return can, err
		}
		q.Name += "~"
	}
	return fop.Iatt{}, fmt.Errorf("other files have all names that the trash could have: %w", syscall.EIO)
}
