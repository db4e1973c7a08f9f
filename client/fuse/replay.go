package fuse

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A replay brings the changes that the last process has left in Memory to the bricks (unsent.go).
//
// The bricks have dropped that process's leases, so other clients may have gone on meanwhile. What these have written
// may be synced, and must stay. So a change that would overwrite it is lost instead, and programs are told.
type replay struct {
	b           *Bridge
	until       time.Time             // when it ceases to wait for bricks
	failed      map[fop.GFID]error    // inodes that lack a change
	lostContent map[fop.GFID]bool     // those of them that lack data, or were not made
	decided     map[fop.GFID]bool     // directories on whose names the replicas have agreed
	newest      map[fop.GFID]fop.Time // the latest mtime that the last process knew of an inode, or has given it
	looked      map[fop.GFID]error    // what checkAlone has found out about files
}

var (
	errOvertaken   = fmt.Errorf("another client has written to the file in the meantime: %w", syscall.EIO)
	errContentLost = fmt.Errorf("an earlier write to another file was lost: %w", syscall.EIO)
	errNoDirectory = fmt.Errorf("the parent directory was removed or never created: %w", syscall.EIO)
)

// sendPatience is how long the changes of the last process wait for bricks. Programs wait meanwhile.
const sendPatience = 20 * time.Second

// sendUnsent brings to the bricks what the last process had answered and not brought there.
func (b *Bridge) sendUnsent() {
	r := newReplay(b)
	b.memory.eachUnsent(func(c *unsentChange, _ []byte, _ int) {
		r.newest[c.GFID] = r.newest[c.GFID].Later(c.Time).Later(c.Mtime)
	})
	if !b.memory.unsent(r.next) {
		b.log.Error(
			"cannot read the saved state of the previous mount process; changes in its write-back cache may be lost")
	}
}

func newReplay(b *Bridge) *replay {
	return &replay{b: b, until: time.Now().Add(sendPatience), failed: map[fop.GFID]error{},
		lostContent: map[fop.GFID]bool{}, decided: map[fop.GFID]bool{}, newest: map[fop.GFID]fop.Time{},
		looked: map[fop.GFID]error{}}
}

// next makes the next change, or loses it.
func (r *replay) next(c *unsentChange, data []byte) {
	for _, dir := range []fop.GFID{c.Parent, c.NewParent} {
		if !dir.IsZero() && !r.decided[dir] {
			r.decided[dir] = true
			r.b.decideNames(dir, "")
		}
	}
	err := r.failed[c.GFID]
	if err == nil || c.Kind.always() {
		err = r.send(c, data)
		for fop.IsDown(err) && time.Now().Before(r.until) {
			time.Sleep(reopenPause)
			err = r.send(c, data)
		}
	}
	if fop.IsGone(err) && r.lacksDirectory(c) {
		err = errNoDirectory
	}
	if err == nil || fop.IsGone(err) {
		return
	}
	r.failed[c.GFID] = err
	if c.Kind == unsentWrite || c.Kind == unsentAppend || c.Kind == unsentCreate {
		r.lostContent[c.GFID] = true
	}
	r.b.lose(c, err)
}

// lacksDirectory reports whether c makes a name in a directory that does not exist. Its error would pass for that of a
// file which was removed since, and needs no change any more.
func (r *replay) lacksDirectory(c *unsentChange) bool {
	dir := c.NewParent
	if c.Kind == unsentCreate || c.Kind == unsentMkdir {
		dir = c.Parent
	}
	if dir.IsZero() {
		return false
	}
	_, err := r.b.top.Lookup(background, &fop.LookupReq{Req: fop.Req{Caller: &fop.Caller{Time: c.Time}}, GFID: dir})
	return err != nil
}

// isWrittenAfter reports whether a file was written after a time. Its mtime alone may have been set so.
func isWrittenAfter(a *fop.Iatt, t fop.Time) bool { return t.Before(a.Mtime) && t.Before(a.Ctime) }

// checkAlone returns errOvertaken if another client has written a file since the last process did. It goes by times,
// and misses a client whose clock is behind.
func (r *replay) checkAlone(q fop.Req, g fop.GFID) error {
	if err, ok := r.looked[g]; ok {
		return err
	}
	s, err := r.b.top.Stat(background, &fop.StatReq{Req: q, GFID: g})
	if err != nil {
		return err
	}
	if r.looked[g] = nil; isWrittenAfter(&s.Iatt, r.newest[g]) {
		r.looked[g] = errOvertaken
	}
	return r.looked[g]
}

// unlessMade is the error of making what c makes; nil: the last process has made it.
func (b *Bridge) unlessMade(q fop.Req, c *unsentChange, name string, err error) error {
	if mayBeMade(err) {
		l, e := b.top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.Parent, Name: name})
		if e == nil && l.Iatt.GFID == c.GFID {
			return nil
		}
	}
	return err
}

// send makes one such change. The last process may have made it already.
func (r *replay) send(c *unsentChange, data []byte) error {
	b := r.b
	// The program was allowed to. Bricks would not tell one of gofs's own callers that the file has migrated.
	q := fop.Req{Caller: &fop.Caller{Time: c.Time}}
	switch c.Kind {
	case unsentSetattr:
		if c.Valid&fop.SetMtime != 0 { // afterwards another client's write would not show
			r.checkAlone(q, c.GFID)
		}
		_, err := b.top.Setattr(background, &fop.SetattrReq{Req: q, GFID: c.GFID, Valid: c.Valid, Mode: c.Mode,
			UID: c.UID, GID: c.GID, Atime: c.Atime, Mtime: c.Mtime})
		return err
	case unsentCreate:
		q.Caller.UID, q.Caller.GID = c.UID, c.GID
		made, err := b.top.Create(background, &fop.CreateReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID,
			Mode: c.Mode, Flags: syscall.O_RDWR})
		if err != nil {
			return b.unlessMade(q, c, string(data), err)
		}
		return made.File.Close()
	case unsentMkdir:
		q.Caller.UID, q.Caller.GID = c.UID, c.GID
		_, err := b.top.Mkdir(background, &fop.MkdirReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID,
			Mode: c.Mode})
		return b.unlessMade(q, c, string(data), err)
	case unsentUnlink:
		if len(r.lostContent) > 1 || len(r.lostContent) == 1 && !r.lostContent[c.GFID] { // it may have been the copy
			return errContentLost
		}
		b.reopenOf(c.GFID)
		_, err := b.top.Unlink(background, &fop.UnlinkReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID})
		return err
	case unsentRmdir:
		_, err := b.top.Rmdir(background, &fop.RmdirReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID})
		return err
	case unsentRename:
		return r.rename(q, c, data)
	case unsentAppend:
		if b.appendedBefore(b.nodes.ensure(c.GFID), uint64(c.Off), data) {
			return nil
		}
		return r.write(q, c, data, syscall.O_APPEND)
	}
	if err := r.checkAlone(q, c.GFID); err != nil {
		return err
	}
	return r.write(q, c, data, 0)
}

// rename is send for a rename.
func (r *replay) rename(q fop.Req, c *unsentChange, data []byte) error {
	top := r.b.top
	from, to, _ := strings.Cut(string(data), "/")
	l, err := top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.Parent, Name: from})
	if err != nil || l.Iatt.GFID != c.GFID {
		return err // it was renamed before
	}
	over, err := top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.NewParent, Name: to})
	switch {
	case fop.IsGone(err):
	case err != nil:
		return err
	case over.Iatt.GFID == c.GFID: // distribution has left both names, and so would a rename
		_, err = top.Unlink(background, &fop.UnlinkReq{Req: q, Parent: c.Parent, Name: from, GFID: c.GFID})
		return err
	case r.looked[over.Iatt.GFID] != nil, r.newest[c.GFID].Later(r.newest[over.Iatt.GFID]).Before(over.Iatt.Ctime):
		return errOvertaken // by ctime alone: a file that another client has put there may have any mtime
	case r.failed[c.GFID] != nil || r.failed[over.Iatt.GFID] != nil || len(r.lostContent) > 0:
		return errContentLost // the file may lack data, or the other one may not have been saved
	default:
		r.b.reopenOf(over.Iatt.GFID)
	}
	_, err = top.Rename(background, &fop.RenameReq{Req: q, OldParent: c.Parent, OldName: from, NewParent: c.NewParent,
		NewName: to})
	return err
}

// write is send for a write through a file that is opened with these flags.
func (r *replay) write(q fop.Req, c *unsentChange, data []byte, flags uint32) error {
	o, err := r.b.top.Open(background, &fop.OpenReq{Req: q, GFID: c.GFID, Flags: syscall.O_WRONLY | flags})
	if err != nil {
		return err
	}
	defer o.File.Close()
	w, err := o.File.Writev(background, &fop.WritevReq{Req: q, Off: c.Off, Data: data})
	if err == nil && w.N < len(data) {
		return syscall.ENOSPC
	}
	return err
}
