package trash

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// tries is how often a removal starts again because a directory or the file has changed under it.
	tries = 5
	// bufferedWait is how long keeping a file may take if its removal has been acknowledged. It may wait for another
	// client, which may in turn be waiting for that removal.
	bufferedWait = 3 * time.Second
	// maxLag is how far a client's clock may be behind that of the last purge before we distrust it.
	maxLag = time.Minute
	// emptyingTime is for how long we remember the mtime that a directory had before we removed a name from it.
	emptyingTime = time.Hour
)

// A removal is a name that is about to go, with what has been put into the trash for it.
type removal struct {
	*translator
	by   *fop.Caller
	at   fop.Link
	file fop.Iatt // zero if the name is free, or after refused
	// refused says that the name could not be looked up.
	refused bool

	mirror   fop.GFID
	deleted  time.Time
	link     string   // the file's name in mirror, or ""
	note     fop.Link // its note, or zero
	hasOther bool     // the file has a third name
}

// prepare keeps what a name refers to, unless that is excluded. known is the file if the caches have it. Unless it
// fails, finish must follow the removal.
func (t *translator) prepare(ctx context.Context, q *fop.Req, at fop.Link, known fop.Iatt,
	wanted func(*fop.Iatt) bool) (*removal, error) {
	return t.prepareAfter(ctx, q, at, known, wanted, time.Time{})
}

// prepareAfter is prepare with a later time of deletion than that of an earlier try, whose name may still be taken.
func (t *translator) prepareAfter(ctx context.Context, q *fop.Req, at fop.Link, known fop.Iatt,
	wanted func(*fop.Iatt) bool, after time.Time) (r *removal, err error) {
	if xlator.IsAnswered(ctx) {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, bufferedWait)
		defer cancel()
		defer func() {
			if err != nil && ctx.Err() != nil {
				err = syscall.ENOTCONN // which makes the mount retain the removal, and replay it
			}
		}()
	}
	for range tries {
		r = &removal{translator: t, by: q.Caller, at: at, file: known, deleted: after}
		if !known.Known() {
			if r.file, err = lookup(ctx, t.Child, at.Parent, at.Name); !fop.MayHaveChanged(err) && err != nil {
				r.refused = !fop.IsGone(err)
				return r, nil // the removal will report it
			}
		}
		if err == nil && wanted(&r.file) {
			err = r.keep(ctx)
		}
		switch {
		case fop.IsFull(err), fop.Errno(err) == syscall.EMLINK:
			t.complain("deleting files for good, since the trash cannot take them", "name", at.Name, "reason", err)
			return r, nil
		case err == nil:
			return r, nil
		}
		if r.undo(ctx, nil); !fop.IsGone(err) && fop.Errno(err) != syscall.EEXIST { // a note's name can be taken
			return nil, err
		}
		t.forgetDirectories()
		known, err, after = fop.Iatt{}, nil, r.deleted
	}
	return nil, syscall.EAGAIN
}

// keep puts the file, or a note for a directory, into the trash.
func (r *removal) keep(ctx context.Context) error {
	if r.at.Parent.IsTrash() || r.file.GFID.IsTrash() || !r.file.IsDir() && r.isTooLarge(&r.file) {
		return nil
	}
	lineage, err := r.lineage(ctx, r.at)
	inCan := func(l fop.Link) bool { return l.Parent.IsCan() } // GlusterFS's directories there have ordinary GFIDs
	if err != nil || slices.ContainsFunc(lineage, inCan) || r.excludes(namesOf(lineage)) {
		return err
	}
	uid, err := r.binFor(ctx, r.by.UID, r.file.UID, lineage)
	if err != nil {
		return err
	}
	var can fop.Iatt
	if r.mirror, can, err = r.mirrorFor(ctx, uid, lineage); err != nil {
		return err
	}
	defer r.recall(r.mirror)
	if now := r.stamp(r.by.Time, &can); now.After(r.deleted) {
		r.deleted = now
	} else { // the last try has met another removal's name
		r.deleted = r.deleted.Add(rand.N(time.Millisecond).Truncate(time.Microsecond))
	}
	r.deletions.add(r.by, lineage, r.deleted)
	if _, err := r.mtimeBefore(ctx, r.at.Parent); err != nil {
		return err
	}
	if r.file.IsDir() {
		return r.noteDirectory(ctx)
	}
	if err := r.linkFile(ctx); err != nil || len(r.at.Name) < longestName {
		return err
	}
	n := noteOf(r.at.Name, &r.file)
	n.Shortened = true
	return r.writeNote(ctx, n)
}

// stamp returns the time of a deletion. A client whose clock is behind would have its files purged early, so it goes
// by the can's mtime, which each purge sets.
func (t *translator) stamp(now fop.Time, can *fop.Iatt) time.Time {
	if now.IsZero() {
		now = fop.TimeOf(time.Now())
	}
	purged := timeOf(can.Mtime)
	if own := timeOf(now); purged.Sub(own) < maxLag {
		return own.Truncate(time.Microsecond)
	}
	return purged.Add(time.Duration(t.lateDeletions.Add(1)) * time.Millisecond).Truncate(time.Microsecond)
}

// nextName moves the time of the deletion on, and returns the name for that.
func (r *removal) nextName(name string) string {
	r.deleted = r.deleted.Add(time.Microsecond)
	return entryName(name, r.deleted)
}

func (r *removal) linkFile(ctx context.Context) error {
	h := fop.Req{Caller: &fop.Caller{Time: r.by.Time, Writer: r.by.Writer}, Delegate: true}
	for range tries {
		q := &fop.LinkReq{Req: h, GFID: r.file.GFID, Was: r.file, Parent: r.mirror, Name: r.nextName(r.at.Name),
			Alternative: func() string { return r.nextName(r.at.Name) }}
		linked, err := r.Child.Link(ctx, q)
		name := entryName(r.at.Name, r.deleted)
		if err == nil {
			r.link, r.hasOther = name, linked.Iatt.Nlink > 2
			return nil
		} else if fop.Errno(err) != syscall.EEXIST {
			return err
		}
		if there, err := lookup(ctx, r.Child, r.mirror, name); err != nil {
			return err
		} else if there.GFID == r.file.GFID { // an earlier attempt has made it
			r.link, r.hasOther = name, there.Nlink > 2
			return nil
		}
	}
	return syscall.EAGAIN
}

// mtimeBefore returns the mtime that a directory had before this client began to remove names from it, and
// did nothing else there.
func (t *translator) mtimeBefore(ctx context.Context, dir fop.GFID) (fop.Time, error) {
	return t.mtimes.get(ctx, dir, func() (fop.Time, error) {
		a, err := lookup(ctx, t.Child, dir, "")
		return a.Mtime, err
	})
}

func (r *removal) noteDirectory(ctx context.Context) error {
	mtime, err := r.mtimes.get(ctx, r.file.GFID, func() (fop.Time, error) { return r.file.Mtime, nil })
	if err != nil {
		return err
	}
	n := noteOf(r.at.Name, &r.file)
	n.Mode, n.Atime, n.Mtime = r.file.Mode, noteTime(r.file.Atime), noteTime(mtime)
	n.Began = r.deletions.began(r.by, r.file.GFID, r.deleted).UTC()
	if r.file.Flags&fop.IattNoXattrs == 0 {
		all, err := r.Child.Getxattr(ctx, &fop.GetxattrReq{Req: asRoot(), GFID: r.file.GFID})
		if err != nil {
			return err
		}
		for _, x := range all.Xattrs {
			n.Xattrs = append(n.Xattrs, noteXattr{[]byte(x.Name), x.Value})
		}
	}
	return r.writeNote(ctx, n)
}

// writeNote creates a note. It belongs to root, since it may have xattrs that users cannot read.
func (r *removal) writeNote(ctx context.Context, n *note) error {
	n.By = r.deleter()
	content, err := json.Marshal(n)
	if err != nil {
		return err
	}
	now := fop.TimeOf(r.deleted)
	q := &fop.MknodReq{Req: r.header(0), Parent: r.mirror, Name: entryName(noteName, r.deleted), Type: fop.TypeReg,
		GFID: fop.NewTrashGFID(), Mode: 0o400, Copy: &fop.Copy{Content: content, Atime: now, Mtime: now, Ctime: now}}
	q.Caller.Time, q.Delegate = now, true
	defer r.Child.Forget(ctx, &fop.ForgetReq{Req: fop.OwnRequest(), GFIDs: []fop.GFID{q.GFID}})
	for range tries {
		if err = r.volume.MakeFiles(ctx, []*fop.MknodReq{q})[0].Err; fop.Errno(err) != syscall.EEXIST || n.Shortened {
			break
		}
		q.Name = r.nextName(noteName)
	}
	if err == nil {
		r.note = fop.Link{Parent: r.mirror, Name: q.Name}
	}
	return err
}

// finish follows the removal, whose result is err. after is what its reply says of the file, or nil. Whatever fails
// here leaves more in the trash than is needed.
func (r *removal) finish(ctx context.Context, err error, after *fop.Iatt) {
	switch {
	case r.mirror.IsZero() || fop.MayHaveChanged(err):
	case err != nil:
		r.undo(ctx, after)
	case r.hasOther:
		r.replaceLinkByNote(ctx, after)
	case r.file.IsDir():
		r.mtimes.forget(r.file.GFID)
	case r.link != "":
		r.recordDeleter(ctx)
	}
}

// undo takes back what was put into the trash for a name that stays.
func (r *removal) undo(ctx context.Context, after *fop.Iatt) {
	if r.mirror.IsZero() {
		return
	}
	defer r.recall(r.mirror)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bufferedWait)
	defer cancel()
	if r.link == "" || r.dropLink(ctx, after) {
		r.dropNote(ctx)
	}
}

// replaceLinkByNote lets go of a file that still has another name. If that goes meanwhile, the link stays.
func (r *removal) replaceLinkByNote(ctx context.Context, after *fop.Iatt) {
	defer r.recall(r.mirror)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bufferedWait)
	defer cancel()
	shortened := r.note
	r.nextName(noteName)
	if r.writeNote(ctx, noteOf(r.at.Name, &r.file)) != nil {
		return
	}
	if r.dropLink(ctx, after) {
		r.note = shortened
	}
	r.dropNote(ctx)
}

// dropLink removes the file from the trash if it has a name outside, and reports whether it has. Another name in the
// trash does not count, since that may expire first. Without the lock, two removals could each rely on the other.
func (r *removal) dropLink(ctx context.Context, after *fop.Iatt) bool {
	unlock, err := lock(ctx, r.Child, r.file.GFID)
	if err != nil {
		return false
	}
	defer unlock()
	names := xlator.LinksOn(ctx, r.Child, &fop.Caller{}, r.file.GFID)
	if !slices.ContainsFunc(names, func(l fop.Link) bool { return !l.Parent.IsTrash() }) {
		return false
	}
	h := fop.Req{Caller: &fop.Caller{Time: r.by.Time, Writer: r.by.Writer}, Delegate: true}
	left, err := r.Child.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: r.mirror, Name: r.link, GFID: r.file.GFID,
		NotLast: true})
	if r.recall(r.file.GFID); err == nil && after != nil {
		*after = left.Iatt
	}
	return err == nil
}

func (r *removal) dropNote(ctx context.Context) {
	if r.note.Name != "" {
		r.Child.Unlink(ctx, &fop.UnlinkReq{Req: asRoot(), Parent: r.note.Parent, Name: r.note.Name})
	}
}
