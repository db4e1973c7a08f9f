package trash

import (
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

var errDenied = errors.New("you may not create files in its directory; ask an administrator to restore it")

// A User is somebody who works on the trash of one directory without an administrator. They find
//
//   - what is in their own bin,
//   - their own files and directories in other bins, if they can reach the place where those were, and
//   - whatever they could read in a directory that they find, and that was deleted along with it.
//
// The present mode of a directory says nothing about who could read it when a file was deleted there. So a colleague's
// file is found only by the note of its directory.
//
// A User serves one call of List or Restore. A nil User may do everything.
type User struct {
	caller fop.Caller // after squashing
	all    *Trash     // without these limits
	top    string     // the directory that the user has opened; it may be the top of a mount
	cans   []mirror

	mu    sync.Mutex // guards the fields below, and is held while they are filled
	tops  []mirror
	notes map[string]map[string][]*Entry // of directories, by the path of their parent and then their own
	live  map[string]*access             // of existing directories, by path; nil if there is none
}

// NewUser returns the user who makes a request, and the path of rel in the directory dir. x is as Trash.Volume, and
// opts are those of the translator that it lacks. The front end has checked that the caller may reach dir.
func NewUser(ctx context.Context, x xlator.Xlator, opts xlator.Options, caller fop.Caller, dir fop.GFID,
	rel string) (_ *User, at string, _ error) {
	o, err := parseOptions(opts)
	if err != nil {
		return nil, "", err
	}
	lineage, err := treeOf(x).lineage(ctx, fop.Link{Parent: dir})
	if err != nil {
		return nil, "", err
	}
	u := &User{caller: o.squash(caller), all: &Trash{Volume: x}, top: "/" + path.Join(namesOf(lineage)...),
		notes: map[string]map[string][]*Entry{}, live: map[string]*access{}}
	at = path.Join(u.top, path.Clean("/"+rel))
	if err = u.findCans(ctx, at); err == nil {
		u.tops, err = (&Trash{Volume: x, User: u}).tops(ctx)
	}
	return u, at, err
}

// Relative returns a path below the user's directory as seen from there.
func (u *User) Relative(p string) string {
	if !within(p, u.top) {
		return p
	}
	return path.Join(".", p[len(u.top):])
}

// findCans looks in the directories on a path. A confined client may not search the volume for others.
func (u *User) findCans(ctx context.Context, at string) error {
	names, dir := splitPath(at), fop.RootGFID
	for depth := 0; ; depth++ {
		q, of := &fop.MkdirReq{Parent: dir, Name: fop.TrashName}, "/"+path.Join(names[:depth]...)
		if depth == 0 {
			q.GFID = fop.TrashCan
		}
		if can, err := findCan(ctx, u.all.Volume, q); err == nil {
			u.cans = append(u.cans, mirror{gfid: can.GFID, location: path.Join(of, q.Name), of: of, realm: of})
		} else if !fop.IsGone(err) && fop.Errno(err) != syscall.EACCES {
			return err
		}
		if depth == len(names) {
			return nil
		}
		next, err := lookup(ctx, u.all.Volume, dir, names[depth])
		if dir = next.GFID; !next.IsDir() {
			return unlessGone(err)
		}
	}
}

func unlessGone(err error) error {
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// hides reports whether a path is in another user's part of the trash, and so must not appear in a message.
func (u *User) hides(p string) bool {
	return u != nil && u.caller.UID != 0 && slices.ContainsFunc(u.cans, func(can mirror) bool {
		return within(p, can.location) && !within(p, path.Join(can.location, binName(u.caller.UID)))
	})
}

// filter returns e if the user finds it, and otherwise nil.
func (u *User) filter(ctx context.Context, e *Entry) (*Entry, error) {
	if u == nil || u.caller.UID == 0 {
		return e, nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if found, err := u.finds(ctx, e); !found || err != nil {
		return nil, err
	}
	return e, nil
}

// finds applies the rules in the comment of User. mu is held.
func (u *User) finds(ctx context.Context, e *Entry) (bool, error) {
	if !e.bin.IsZero() && e.binUID == u.caller.UID {
		return true, nil
	} else if e.UID == u.caller.UID {
		if reached, err := u.reaches(ctx, path.Dir(e.Path), e); reached || err != nil {
			return reached, err
		}
	} else if readable, err := u.mayRead(ctx, e); !readable || err != nil {
		return false, err
	}
	dir, err := u.deletedWith(ctx, path.Dir(e.Path), e)
	if dir == nil || !accessOf(dir.note).permits(&u.caller, fop.ToRead|fop.ToExecute) {
		return false, err
	}
	return u.finds(ctx, dir)
}

// mayRead judges another user's entry by its own mode. A device, or a program that lends its owner's rights, may have
// been deleted to take it away from this user.
func (u *User) mayRead(ctx context.Context, e *Entry) (bool, error) {
	if e.Type == fop.TypeDir {
		return accessOf(e.note).permits(&u.caller, fop.ToRead|fop.ToExecute), nil
	}
	file := e.iatt.GFID
	if e.note != nil {
		file, _ = fop.ParseGFID(e.note.GFID) // parseNote has checked it
	}
	a, err := u.readAccess(ctx, file)
	if err != nil || e.Type == fop.TypeBlk || e.Type == fop.TypeChr {
		return false, unlessGone(err)
	}
	return a.mode&(syscall.S_ISUID|syscall.S_ISGID) == 0 && a.permits(&u.caller, fop.ToRead), nil
}

// reaches reports whether the user gets from the top into a directory above an entry. mu is held.
func (u *User) reaches(ctx context.Context, dir string, e *Entry) (bool, error) {
	for ; within(dir, u.top); dir = path.Dir(dir) {
		var a *access
		deleted, err := u.deletedWith(ctx, dir, e)
		if deleted != nil {
			a = accessOf(deleted.note)
		} else if err == nil {
			a, err = u.existing(ctx, dir)
		}
		if a == nil || !a.permits(&u.caller, fop.ToExecute) {
			return false, err
		} else if dir == u.top {
			return true, nil
		}
	}
	return false, nil
}

// deletedWith returns the directory with a path whose deletion included an entry, or nil. mu is held.
func (u *User) deletedWith(ctx context.Context, dir string, e *Entry) (*Entry, error) {
	if dir == u.top || !within(dir, u.top) {
		return nil, nil
	}
	parent := path.Dir(dir)
	if _, known := u.notes[parent]; !known {
		r := &restore{Trash: u.all}
		mirrors, err := r.descend(ctx, u.tops, parent)
		if err != nil {
			return nil, err
		}
		in, err := r.gather(ctx, &target{was: parent}, mirrors, func(string) bool { return true })
		if err != nil {
			return nil, syscall.ENOTCONN // the error names a path in another user's bin
		}
		u.notes[parent] = in.notes
	}
	for _, n := range u.notes[parent][dir] {
		if n.includes(e) {
			return n, nil
		}
	}
	return nil, nil
}

// includes reports whether an entry below the path of the directory e went during its deletion.
func (e *Entry) includes(below *Entry) bool {
	return !e.note.Began.IsZero() && !below.Deleted.Before(e.note.Began) && !below.Deleted.After(e.Deleted)
}

// existing returns the permissions of the directory that has a path now, or nil. mu is held.
func (u *User) existing(ctx context.Context, dir string) (*access, error) {
	if a, known := u.live[dir]; known {
		return a, nil
	}
	found, err := xlator.Resolve(ctx, u.all.Volume, asRoot(), dir)
	var a *access
	if err == nil && found.IsDir() {
		a, err = u.readAccess(ctx, found.GFID)
	}
	if unlessGone(err) != nil && fop.Errno(err) != syscall.ENOTDIR {
		return nil, err
	}
	u.live[dir] = a
	return a, nil
}

// mayPutBack returns an error unless the user could create a name in a directory that has been opened, or that is
// coming back and had the entry when it was deleted.
func (u *User) mayPutBack(ctx context.Context, e *Entry, dir *target) error {
	if u == nil || u.caller.UID == 0 && within(dir.path, u.top) {
		return nil
	}
	want := uint16(fop.ToWrite | fop.ToExecute)
	if dir.isRecreated() && dir.entry.includes(e) {
		want = fop.ToExecute
	}
	for d := dir; within(d.path, u.top); d, want = d.parent, fop.ToExecute {
		a, err := u.accessTo(ctx, d)
		if err != nil {
			return err
		} else if isOwnNote := d.isRecreated() && a.uid == u.caller.UID; !isOwnNote && !a.permits(&u.caller, want) {
			break
		} else if d.path == u.top {
			return nil
		}
	}
	return errDenied
}

// accessTo goes by GFID, or a rename could put another directory in the place of the one that was checked.
func (u *User) accessTo(ctx context.Context, dir *target) (*access, error) {
	if dir.isRecreated() {
		return accessOf(dir.entry.note), nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	var err error
	if dir.access == nil {
		dir.access, err = u.readAccess(ctx, dir.gfid)
	}
	return dir.access, err
}

// access is what the permissions of an inode depend on.
type access struct {
	uid, gid, mode uint32
	acl            []byte // or nil
}

func accessOf(n *note) *access {
	a := &access{uid: n.UID, gid: n.GID, mode: n.Mode}
	for _, x := range n.Xattrs {
		if string(x.Name) == fop.ACLAccess {
			a.acl = x.Value
		}
	}
	return a
}

func (u *User) readAccess(ctx context.Context, g fop.GFID) (*access, error) {
	r, err := u.all.Volume.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: g, Want: []string{fop.ACLAccess}})
	if err != nil {
		return nil, err
	}
	acl, _ := fop.XattrOf(r.Xattrs, fop.ACLAccess)
	return &access{r.Iatt.UID, r.Iatt.GID, r.Iatt.Mode, acl}, nil
}

func (a *access) permits(user *fop.Caller, want uint16) bool {
	if user.UID == a.uid {
		return uint16(a.mode>>6)&want == want
	}
	return fop.EffectiveACL(a.acl, a.mode).Permits(user, a.gid, want)
}
