package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A replay sends the replay log's retained changes to the bricks. It goes through them in order, again and again, and
// skips those that depend on one that is still waiting. The bricks may have any of them already, since only the reply
// may have been lost, so each step can safely be repeated.
//
// The bricks have revoked this client's delegations in the meantime, and other clients may have changed the same files.
// Their changes stay, and ours are kept beside them (conflicts.go).
//
// A replay lasts until the replay log is empty, and is used by one goroutine.
type replay struct {
	c           *Client
	failed      map[fop.GFID]error    // inodes that have lost a change
	lostContent map[fop.GFID]bool     // files with data that has not even reached a conflict file
	lostLink    map[fop.GFID]bool     // files that have not got a name which programs believe them to have
	newest      map[fop.GFID]fop.Time // the latest time that this client has seen on an inode, or given it
	diverted    map[fop.GFID]fop.GFID // for a file with a conflict, the conflict file that gets our writes
	displaced   map[named]fop.Link    // where a conflict has put an inode, by where programs believe it to be
	aside       map[fop.GFID]bool     // new inodes of an evicted program, which are only under conflict names
	logged      map[fop.GFID]bool     // inodes of which the log says that they are waiting
	ours        map[timeOf]bool       // the ctimes that its changes give inodes
	unmerged    []*pending            // see awaitsMerge

	// What follows is valid for one pass.

	decided map[fop.GFID]bool       // directories on whose names the replicas have agreed
	found   map[fop.GFID]*fop.Iatt  // inodes as they were before the pass changed them
	appends map[fop.GFID][]*pending // each file's retained appends, in order
	gained  map[fop.GFID]int        // each file's retained links, less its retained unlinks

	removals []*pending // the retained changes that take a name away
}

// named is an inode under one of its names.
type named struct {
	fop.Link
	gfid fop.GFID
}

var errContentLost = fmt.Errorf("an earlier write did not reach its file: %w", syscall.EIO)

// replayPause is the longest time between two passes.
const replayPause = time.Second

// keepReplaying replays whatever is retained, until the Client is closed.
func (c *Client) keepReplaying() {
	for {
		select {
		case <-c.closed:
			return
		case <-c.replayLog.wake:
		}
		for r, backoff := newReplay(c), sleep.Doubling(shortestPause, replayPause); !r.pass(); {
			select {
			case <-c.closed:
				return
			case <-time.After(backoff.NextBackOff()):
				c.opts.Connections.awaitStragglers()
			}
		}
	}
}

func newReplay(c *Client) *replay {
	return &replay{c: c, failed: map[fop.GFID]error{}, lostContent: map[fop.GFID]bool{},
		newest: map[fop.GFID]fop.Time{}, lostLink: map[fop.GFID]bool{}, diverted: map[fop.GFID]fop.GFID{},
		displaced: map[named]fop.Link{}, aside: map[fop.GFID]bool{}, logged: map[fop.GFID]bool{},
		ours: map[timeOf]bool{}}
}

// pass tries each retained change once, and reports whether none is left.
func (r *replay) pass() bool {
	changes, left := r.c.replayLog.beginPass(), newHolds()
	if len(changes) == 0 {
		return true
	}
	r.decided, r.found = map[fop.GFID]bool{}, map[fop.GFID]*fop.Iatt{}
	r.appends, r.gained = map[fop.GFID][]*pending{}, map[fop.GFID]int{}
	r.removals = slices.DeleteFunc(slices.Clone(changes), func(p *pending) bool { return !p.Kind.removesName() })
	for _, p := range changes {
		switch p.Kind {
		case unsentAppend:
			r.appends[p.GFID] = append(r.appends[p.GFID], p)
		case unsentLink:
			r.gained[p.GFID]++
		case unsentUnlink:
			r.gained[p.GFID]--
		}
		r.noteTimes(p)
	}
	for _, batch := range batches(slices.DeleteFunc(changes, r.awaitsMerge)) {
		p := batch[0]
		err := left.onChange(p)
		if err == nil {
			err = r.try(batch)
		}
		if err == nil {
			continue
		}
		left.add(p, err)
		if !r.logged[p.GFID] {
			r.logged[p.GFID] = true
			if fop.IsHeldBack(err) {
				err = errors.New("it follows another change that is waiting")
			}
			r.c.log.Warn("a change cannot be sent yet; it is kept in memory until it can", "path", r.path(p),
				"reason", err)
		}
	}
	r.mergeAll(left)
	done := r.c.replayLog.endPass(left)
	if done && len(r.logged) > 0 {
		r.c.log.Info("no change is waiting for the bricks any more")
	}
	return done
}

// batches groups the changes into requests. Adjacent writes to one file go together, because a program that logs line
// by line can leave tens of thousands of them. No write is moved across a change of another kind.
func batches(changes []*pending) (all [][]*pending) {
	open := map[fop.GFID]int{} // the index of the batch that a file's next write may join
	for _, p := range changes {
		if !p.Kind.writes() {
			clear(open)
			all = append(all, []*pending{p})
			continue
		}
		if i, ok := open[p.GFID]; ok {
			first, last := all[i][0], all[i][len(all[i])-1]
			if p.Kind == last.Kind && p.Off == last.Off+int64(last.Length) && slices.Equal(p.holders, last.holders) &&
				p.Off+int64(p.Length)-first.Off <= maxIO {
				all[i] = append(all[i], p)
				continue
			}
		}
		open[p.GFID] = len(all)
		all = append(all, []*pending{p})
	}
	return all
}

// try sends a batch. If it returns nil, the batch has left the replay log, possibly as a loss, or awaitsMerge.
// Otherwise it returns what the batch is waiting for.
func (r *replay) try(batch []*pending) error {
	p, change := batch[0], r.c.beginChange()
	err := r.failed[p.GFID] // after a gap, further changes would damage the file
	if err == nil || p.Kind.removesName() {
		if err = r.sendChecked(batch); err != nil && r.isWorthWaiting(p, err) {
			return err
		}
	}
	if err != nil {
		if r.failed[p.GFID] == nil || p.Kind.removesName() {
			r.c.log.Error("write-back failed: an acknowledged change did not reach the bricks", "path", r.path(p),
				"gfid", p.GFID.String(), "reason", err)
		}
		r.failed[p.GFID] = err
		if p.Kind.hasContent() && !r.lostContent[p.GFID] {
			r.guardOriginals(p)
			r.lostContent[p.GFID] = true
		}
		if p.Kind == unsentLink {
			r.lostLink[p.GFID] = true
		}
		r.c.lose(&p.unsentChange, err) // first, so that a crash leaves either the change or its loss
	}
	for _, g := range []fop.GFID{p.GFID, p.Parent, p.NewParent} {
		if !g.IsZero() {
			r.c.front.Stale(g) // a listing from before the change may still be around
			change.attrsChanged(g)
		}
	}
	for _, p := range slices.DeleteFunc(batch, r.awaitsMerge) {
		r.c.finished(p)
	}
	return nil
}

// isWorthWaiting decides whether a change that has failed with err stays in the replay log. An outage is always waited
// out. Another error goes to the program if it is still there to hear it. If not, we wait for free space as long as it
// takes, and give anything else the time of an outage to go away.
func (r *replay) isWorthWaiting(p *pending, err error) bool {
	switch {
	case fop.IsDown(err):
		p.refusedSince = time.Time{}
		return true
	case p.reportable, err == errContentLost:
		return false
	case fop.IsFull(err):
		return true
	case p.refusedSince.IsZero():
		p.refusedSince = time.Now()
	}
	return time.Since(p.refusedSince) < r.c.opts.OutageTimeout
}

// req returns the header for a change's requests. They are made as root, since the front end has checked the
// program's permissions, but not as an internal caller, whom the bricks would not tell that a file has migrated.
func (p *pending) req() fop.Req {
	return fop.Req{Caller: &fop.Caller{Time: p.Time}, Acknowledged: true}
}

func (r *replay) send(batch []*pending) error {
	p := batch[0]
	for _, l := range p.links() {
		if !r.decided[l.Parent] {
			r.decided[l.Parent] = r.c.decideNames(l.Parent, l.Name)
		}
	}
	evicted, err := r.isEvicted(p)
	if err != nil {
		return err
	}
	if p.evicted = evicted && !r.staysAside(p); evicted && !p.evicted && p.Kind.createsInode() {
		r.aside[p.GFID] = true
	}
	if r.c.memory.guards(p)&sourceIsTheirs != 0 {
		r.lostLink[p.GFID] = r.lostLink[p.GFID] || p.Kind == unsentRename
		r.superseded(p)
		return nil
	}
	switch p.Kind {
	case unsentSetattr:
		return r.setattr(p)
	case unsentCreate, unsentMkdir:
		return r.create(p)
	case unsentLink:
		return r.link(p)
	case unsentUnlink, unsentRmdir:
		return r.remove(p)
	case unsentRename:
		return r.rename(p)
	}
	return r.write(batch)
}

// lookup returns what a name refers to; the GFID is zero if it does not exist.
func (r *replay) lookup(p *pending, l fop.Link) (fop.Iatt, error) {
	reply, err := r.c.top.Lookup(background, &fop.LookupReq{Req: p.req(), Parent: l.Parent, Name: l.Name})
	if err != nil {
		return fop.Iatt{}, unlessGone(err)
	}
	return reply.Iatt, nil
}

func unlessGone(err error) error {
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// before returns the attributes that p's inode had before this pass changed it, or nil if it does not exist.
func (r *replay) before(p *pending) (*fop.Iatt, error) {
	if a, ok := r.found[p.GFID]; ok {
		return a, nil
	}
	reply, err := r.c.top.Stat(background, &fop.StatReq{Req: p.req(), GFID: p.GFID})
	if err != nil {
		return nil, unlessGone(err)
	}
	r.found[p.GFID] = &reply.Iatt
	return &reply.Iatt, nil
}

func (r *replay) setattr(p *pending) error {
	if p.evicted && !r.isDiverted(p.GFID) {
		r.skipEvicted(p)
		return nil
	}
	q := &fop.SetattrReq{GFID: cmp.Or(r.diverted[p.GFID], p.GFID), Valid: p.Valid, Mode: p.Mode,
		UID: p.UID, GID: p.GID, Atime: p.Atime, Mtime: p.Mtime}
	if q.GFID == p.GFID {
		switch a, err := r.before(p); {
		case a == nil:
			return err
		case !r.hasOtherWriter(p, a):
		case a.Mtime == a.Ctime: // another client has changed the content, which only supersedes our mtime
			q.Valid &^= fop.SetMtime
		default:
			r.superseded(p)
			return nil
		}
	}
	q.Req = r.signed(p, q.GFID)
	_, err := r.c.top.Setattr(background, q)
	return unlessGone(err)
}

// create replays the creation of a file or directory.
func (r *replay) create(p *pending) error {
	want := p.links()[0]
	there, err := r.lookup(p, want)
	if err != nil || there.GFID == p.GFID {
		return err
	}
	// If it has been created and removed, our writes to it go to a conflict file, like those to any removed file.
	if !p.untried {
		if created, at, err := r.c.traceOf(background, p.req(), p.GFID); created || err != nil {
			if fop.IsConflictName(at.Name) {
				r.noteDisplaced(p, want, at)
			}
			return err
		}
	}
	p.untried = false
	at, err := r.placeFor(p, want, !there.GFID.IsZero())
	if err == nil {
		err = r.createAt(p, at)
	}
	if err == nil && at != want {
		r.noteDisplaced(p, want, at)
	}
	return err
}

func (r *replay) createAt(p *pending, at fop.Link) error {
	q := p.req()
	q.Caller.UID, q.Caller.GID = p.UID, p.GID
	if p.Kind == unsentMkdir {
		_, err := r.c.top.Mkdir(background,
			&fop.MkdirReq{Req: q, Parent: at.Parent, Name: at.Name, GFID: p.GFID, Mode: p.Mode})
		return err
	}
	made, err := r.c.top.Create(background,
		&fop.CreateReq{Req: q, Parent: at.Parent, Name: at.Name, GFID: p.GFID, Mode: p.Mode, Flags: syscall.O_RDWR})
	if err != nil {
		return err
	}
	return made.File.Close()
}

// link replays a hard link.
func (r *replay) link(p *pending) error {
	want := p.links()[0]
	there, err := r.lookup(p, want)
	switch {
	case err != nil:
		return err
	case there.GFID == p.GFID:
		return r.sourceGone(p, nil)
	case r.earlier(p).isDone():
		r.findDisplaced(p, want)
		return nil
	}
	at, err := r.placeFor(p, want, !there.GFID.IsZero())
	if err != nil {
		return err
	}
	_, err = r.c.top.Link(background, &fop.LinkReq{Req: r.identified(p), GFID: p.GFID, Parent: at.Parent,
		Name: at.Name})
	if fop.Errno(err) == syscall.EEXIST && at != want { // an earlier link of ours may have got that conflict name
		if there, _ = r.lookup(p, at); there.GFID == p.GFID {
			err = nil
		}
	}
	if err == nil && at != want {
		r.noteDisplaced(p, want, at)
	}
	if !fop.IsGone(err) {
		return err
	}
	// It may be the directory that has just gone. A link that was skipped then would not stop the unlink behind it.
	file, why := r.c.top.Stat(background, &fop.StatReq{Req: p.req(), GFID: p.GFID})
	if fop.IsGone(why) || why == nil && file.Iatt.Nlink == 0 {
		return r.sourceGone(p, syscall.ENOENT)
	}
	return cmp.Or(why, err)
}

// source returns the name that p removes or renames, and what it refers to now.
func (r *replay) source(p *pending) (fop.Link, fop.Iatt, error) {
	l := p.links()[0]
	l = cmp.Or(r.displaced[named{l, p.GFID}], l)
	a, err := r.lookup(p, l)
	return l, a, err
}

// remove replays an unlink or rmdir. It asks before either, so that a single brick expects it on this connection.
func (r *replay) remove(p *pending) error {
	l, a, err := r.source(p)
	switch {
	case err != nil:
		return err
	case a.GFID != p.GFID:
		return r.sourceGone(p, nil)
	case r.earlier(p).isDone() && p.Kind == unsentUnlink: // another client has given the file this name again
		return nil
	case p.evicted:
		r.skipEvicted(p)
		return nil
	case p.Kind == unsentRmdir:
		_, err = r.c.top.Rmdir(background,
			&fop.RmdirReq{Req: r.identified(p), Parent: l.Parent, Name: l.Name, GFID: p.GFID})
		if fop.Errno(err) == syscall.ENOTEMPTY {
			r.superseded(p)
			return nil
		} else if fop.IsGone(err) {
			return r.sourceGone(p, nil)
		}
		return err
	case r.mustSpare(p, &a):
		r.superseded(p)
		return nil
	case r.c.memory.guards(p)&copyIsLost != 0:
		return errContentLost
	case r.lostLink[p.GFID]: // this may be its last name
		return errContentLost
	case r.c.memory.guards(p)&notLastName != 0 && a.Nlink == 1: // the program did not mean to delete the file
		r.superseded(p)
		return nil
	}
	r.c.front.KeepOpen(p.GFID)
	return r.unlink(p, l, r.unchanged(l, &a))
}

func (r *replay) unlink(p *pending, l fop.Link, u *fop.Unchanged) error {
	_, err := r.c.top.Unlink(background,
		&fop.UnlinkReq{Req: r.identified(p), Parent: l.Parent, Name: l.Name, GFID: p.GFID, IfUnchanged: u})
	if fop.IsGone(err) {
		return r.sourceGone(p, nil)
	}
	return err
}

func (r *replay) rename(p *pending) error {
	from, a, err := r.source(p)
	if err != nil {
		return err
	}
	want := p.links()[1]
	over, err := r.lookup(p, want)
	taken := false
	switch {
	case err != nil:
		return err
	case r.earlier(p).isDone():
		if over.GFID != p.GFID {
			r.findDisplaced(p, want)
		}
		return nil
	case a.GFID != p.GFID && over.GFID == p.GFID:
		return r.sourceGone(p, nil)
	case a.GFID != p.GFID:
		return r.sourceGone(p, syscall.ENOENT)
	case p.evicted && !r.aside[p.GFID]:
		r.skipEvicted(p)
		return nil
	case over.GFID.IsZero(), p.evicted:
	case over.GFID == p.GFID:
		// An interrupted rename across subvolumes has left both names, or another client has linked the file. It had
		// only one link when the rename was buffered.
		if over.Nlink > 1 {
			r.guardTheirName(p)
		}
		return r.unlink(p, from, nil)
	case r.lostContent[p.GFID] || r.isDiverted(p.GFID) || r.c.losses.isUntold(p.GFID):
		return errContentLost
	default:
		// If an earlier change has failed, it may have been the one that saved the file which this one replaces.
		taken = over.GFID != p.Victim.GFID || r.c.memory.guards(p)&(targetIsTheirs|copyIsLost) != 0 ||
			r.mustSpare(p, &over) || r.failed[over.GFID] != nil || r.isDiverted(over.GFID)
		r.c.front.KeepOpen(over.GFID)
	}
	to, err := r.placeFor(p, want, taken)
	if err != nil {
		return err
	}
	q := &fop.RenameReq{Req: r.identified(p), OldParent: from.Parent, OldName: from.Name, NewParent: to.Parent,
		NewName: to.Name}
	if to == want {
		return r.replace(q, &over)
	}
	if _, err = r.c.top.Rename(background, q); err == nil {
		r.noteDisplaced(p, want, to)
	}
	return err
}

// findDisplaced reports the conflict if an earlier pass has given p's file a conflict name instead of want.
func (r *replay) findDisplaced(p *pending, want fop.Link) {
	for _, l := range xlator.LinksOn(background, r.c.top, p.req().Caller, p.GFID) {
		if l.Name == fop.ConflictName(want.Name, p.GFID) {
			r.noteDisplaced(p, want, l)
		}
	}
}

// write replays a batch of writes or appends. Appends never conflict with other clients' changes to the content.
func (r *replay) write(batch []*pending) error {
	p := batch[0]
	a, err := r.before(p)
	if a != nil && a.Nlink == 0 && !r.c.front.IsOpen(p.GFID) { // it only lingers, and would take our data along
		a = nil
	}
	lostLock := false
	if err == nil && a != nil {
		lostLock, err = r.hasLostLock(p)
	}
	switch {
	case err != nil:
		return err
	case a == nil && (r.gained[p.GFID] < 0 || p.inode != nil && p.inode.IsUnlinked()):
		return nil
	case a == nil || lostLock || p.evicted || r.isDiverted(p.GFID), p.Kind == unsentWrite && r.hasOtherWriter(p, a):
		return r.divert(batch, a)
	case p.Kind == unsentWrite:
		return r.writeTo(p.GFID, batch)
	}
	return r.appendRest(batch, a)
}

// hasLostLock reports whether p may have been made under a lock that another program has had since, or has now. It must
// not be written then, even if the file is unchanged. An unlock waits for p, so the lock is still on record.
func (r *replay) hasLostLock(p *pending) (bool, error) {
	if err := r.c.checkLocks(p.GFID, func(lockedFile) bool { return true }); isLost(err) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	r.c.replayLog.mu.Lock()
	defer r.c.replayLog.mu.Unlock()
	return p.unlocked, nil
}

// records returns the data of each write, which stays valid until that is finished.
func (r *replay) records(batch []*pending) (all [][]byte) {
	for _, p := range batch {
		all = append(all, r.c.memory.unsentData(p.at, p.Length))
	}
	return all
}

// writeTo writes a batch to the file g, at its offset.
func (r *replay) writeTo(g fop.GFID, batch []*pending) error {
	q := r.signed(batch[len(batch)-1], g)
	return r.writeFile(g, 0, &fop.WritevReq{Req: q, Off: batch[0].Off, Data: slices.Concat(r.records(batch)...)})
}

// writeFile opens the file g with the given flags for one write.
func (r *replay) writeFile(g fop.GFID, flags uint32, q *fop.WritevReq) error {
	o, err := r.c.top.Open(background, &fop.OpenReq{Req: q.Req, GFID: g, Flags: syscall.O_WRONLY | flags})
	if err != nil {
		return err
	}
	defer o.File.Close()
	_, err = xlator.WriteAll(background, o.File, q)
	return err
}
