package recovery

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Bricks that lose power forget unsynced changes that have already left the replay log. If no other brick has them, a
// program that was only paused meanwhile would carry on, and get success from close and fsync for a file with a hole in
// it. So after such a rollback each inode on the unsyncedList counts as having lost a change (losses.go). We know
// neither which changes had reached the disks nor which set a file is on, so some of them are in fact intact.
//
// Age proves nothing, since this machine may have slept through the power failure. So the mount keeps the list short by
// syncing.
//
// The replica sets do not know which bricks have the changes of the mount's previous process. Until these inherited
// changes are synced, any brick's crash therefore counts as their rollback.

// syncPeriod is how often the mount looks for inodes that have stayed unsynced. Linux starts to write after 30 s, so
// the bricks have little left to do for them.
const syncPeriod = time.Minute

// syncsAtOnce is how many inodes are synced in parallel.
const syncsAtOnce = 32

// event is told by the graph, and does not block.
func (c *Client) event(e xlator.Event) {
	if e.Kind == xlator.Rollback {
		c.rollbacks.Add(1)
		c.rolledBack(anyInode)
	} else if e.Kind == xlator.Recall && e.KeepNames && !e.GFID.IsZero() { // it comes from a brick
		c.noteRecall(e.GFID)
	}
}

// A change is a request under way whose inodes become unsynced when it ends. A rollback may be reported between its
// reply and that moment, and must not miss them (TestRollbackOvertakesChange).
type change struct {
	c           *Client
	rollbacks   uint64 // Client.rollbacks before the request
	disconnects uint64 // Connections.disconnects then
}

// beginChange precedes the request.
func (c *Client) beginChange() change {
	return change{c, c.rollbacks.Load(), c.opts.Connections.disconnects()}
}

// endData follows a request that has ended with *err. A refusal leaves nothing to lose (TestRollbackSparesRefusal).
func (ch change) endData(g fop.GFID, err *error) {
	if *err == nil || fop.MayHaveChanged(*err) {
		ch.dataChanged(g)
	}
}

// endAttrs is endData for a change that fdatasync need not cover.
func (ch change) endAttrs(g fop.GFID, err *error) {
	if *err == nil || fop.MayHaveChanged(*err) {
		ch.attrsChanged(g)
	}
}

// dataChanged lists a file's data or a directory's names as unsynced.
func (ch change) dataChanged(g fop.GFID) {
	ch.c.unsynced.add(g, ch.disconnects)
	ch.reportIfOvertaken(g)
}

// attrsChanged is dataChanged for a change that fdatasync need not cover.
func (ch change) attrsChanged(g fop.GFID) {
	ch.c.unsynced.addAttrs(g, ch.disconnects)
	ch.reportIfOvertaken(g)
}

func (ch change) reportIfOvertaken(g fop.GFID) {
	if ch.c.rollbacks.Load() != ch.rollbacks {
		ch.c.reportRollback(g)
	}
}

// rolledBack reports the unsynced inodes that match as having lost a change. It does not block.
func (c *Client) rolledBack(matches func(unsyncedInode) bool) {
	if affected, last := c.unsynced.find(matches); len(affected) > 0 {
		c.reportRollback(affected...)
		c.unsynced.remove(last, affected...)
	}
}

// reportRollback logs unsynced inodes, and records a loss for each.
func (c *Client) reportRollback(affected ...fop.GFID) {
	c.losses.add(fop.GFID{}, syscall.EIO) // for syncfs
	for _, g := range affected {
		if g.IsZero() {
			c.log.Error("the servers lost power, and may have lost unsynced changes of more files than can be named")
			c.losses.addDropped()
			continue
		}
		u, _ := c.unsynced.get(g)
		c.log.Error("the servers lost power, and may have lost unsynced changes",
			"path", lastPath(cmp.Or(c.front.Inode(g).lastName(), u.name)), "gfid", g.String())
		c.lose(&unsentChange{GFID: g}, syscall.EIO)
	}
}

// lastPath returns the path that a name and the lastName of its ancestors make up.
func lastPath(at *entry) (p string) {
	for ; at != nil && len(p) < syscall.PathMax; at = at.dir.lastName() {
		p = path.Join("/", at.name, p)
	}
	return p
}

// keepSyncing syncs the bricks whenever an inode has been left unsynced for a whole syncPeriod, or many are unsynced.
// It returns when the Client is no longer in use.
func (c *Client) keepSyncing() {
	var before uint64 // the number of the latest change one period ago
	for {
		select {
		case <-c.inUse.Done():
			return
		case <-c.unsynced.crowded:
		case <-time.After(syncPeriod):
			old, last := c.unsynced.find(func(u unsyncedInode) bool { return u.change <= before })
			if before = last; len(old) == 0 {
				continue
			}
		}
		c.syncBricks() // what it fails to sync stays listed
	}
}

// isDiskFailure reports whether a sync may have failed for lost data. A later one would not say so again.
func isDiskFailure(err error) bool { return fop.Errno(err) == syscall.EIO || fop.IsFull(err) }

// checkSync takes the result of each sync that the Client makes by itself, and returns it. It records a disk failure as
// a loss of the file g, or for SyncFS alone if g is zero. Its callers are therefore free to drop the error.
func (c *Client) checkSync(g fop.GFID, err error) error {
	if isDiskFailure(err) {
		c.log.Error("some changes could not be synced, and may be lost", "reason", err)
		c.losses.add(g, fop.Errno(err))
		c.front.Discard(g)
	}
	return err
}

// syncDisks has the bricks flush their whole disks: every one, or else those that may have this process's changes.
func (c *Client) syncDisks(q fop.Req, everyBrick bool) error {
	_, err := c.top.Release(c.inUse, &fop.ReleaseReq{Req: q, Sync: true, EveryBrick: everyBrick,
		OnlyChanged: !everyBrick})
	return c.checkSync(fop.GFID{}, err)
}

// syncBricks has the bricks flush their disks, unless this mount has changed nothing since the last time. It does not
// wait for retained changes, whose inodes the replay lists again.
func (c *Client) syncBricks() error {
	inherited := c.syncInherited() // one file that fails must not keep all others unsynced
	return cmp.Or(c.syncOwn(), inherited)
}

// syncOwn is syncBricks for the changes of this process.
func (c *Client) syncOwn() error {
	changes := c.front.Changes()
	inodes, last := c.unsynced.find(func(u unsyncedInode) bool { return !u.inherited })
	if len(inodes) == 0 && changes == c.synced.Load() {
		return nil
	}
	if err := c.syncDisks(fop.Req{Caller: &fop.Caller{}}, false); err != nil {
		return err
	}
	c.synced.Store(changes)
	c.unsynced.remove(last, inodes...)
	return nil
}

// retrySyncInherited calls syncInherited ever more rarely, until that succeeds or keepSyncing is just as quick. The
// first pause lets the remaining bricks connect.
func (c *Client) retrySyncInherited() {
	backoff := sleep.Doubling(reconnectTime, syncPeriod)
	for pause := backoff.NextBackOff(); pause < syncPeriod; pause = backoff.NextBackOff() {
		if sleep.For(c.inUse, pause) != nil || c.syncInherited() == nil {
			return
		}
	}
}

// syncInherited makes the inherited changes durable. One sync does that if it reaches every brick. While it does not,
// we sync the inodes themselves, since that fails for those whose good copies are offline.
func (c *Client) syncInherited() error {
	inodes, last := c.unsynced.find(isInherited)
	for some := range slices.Chunk(inodes, syncsAtOnce) {
		if c.syncDisks(fop.OwnRequest(), true) == nil {
			c.unsynced.remove(last, inodes...)
			return nil
		}
		if err := cmp.Or(c.inUse.Err(), c.syncEach(some, last)); err != nil {
			return err
		}
	}
	return nil
}

// syncEach syncs inodes in parallel, whose changes are numbered up to last. It fails if one of them stays unsynced.
func (c *Client) syncEach(inodes []fop.GFID, last uint64) (err error) {
	for i, r := range xlator.Each(len(inodes), func(i int) (struct{}, error) {
		return struct{}{}, unlessGone(c.syncInode(inodes[i], true))
	}) {
		if err = cmp.Or(err, r.Err); r.Err == nil {
			c.unsynced.remove(last, inodes[i])
		}
	}
	return err
}

// Commit makes an inode durable that no program need have open. It succeeds if that is gone.
func (c *Client) Commit(g fop.GFID) error {
	before := c.losses.last(g).number
	if err := unlessGone(c.syncInode(g, false)); err != nil {
		return err
	} else if l := c.losses.last(g); l.number != before {
		return l.errno
	}
	return nil
}

// syncInode makes an inode of any type durable. everySet is that of fop.FsyncReq.
func (c *Client) syncInode(g fop.GFID, everySet bool) error {
	if g.IsZero() { // see unsyncedList.shorten
		return c.syncDisks(fop.OwnRequest(), false)
	}
	r, err := c.top.Stat(background, &fop.StatReq{Req: fop.OwnRequest(), GFID: g}) // it needs a good copy
	switch {
	case err != nil:
		return err
	case r.Iatt.Type == fop.TypeReg:
		return c.syncFile(g)
	case r.Iatt.IsDir():
		return c.checkSync(fop.GFID{}, syncDir(background, c.top, fop.OwnRequest(), g, everySet))
	}
	_, err = c.top.Release(c.inUse, fop.SyncOf(fop.OwnRequest(), g)) // it cannot be opened
	return c.checkSync(fop.GFID{}, err)
}

// syncFile returns nil if it has made a regular file durable, or has noted for programs that the disks failed to.
func (c *Client) syncFile(g fop.GFID) error {
	r, err := c.top.Open(background, &fop.OpenReq{Req: fop.OwnRequest(), GFID: g})
	if err != nil {
		return err
	}
	defer r.File.Close()
	if _, err = r.File.Fsync(background, &fop.FsyncReq{Req: fop.OwnRequest()}); isDiskFailure(c.checkSync(g, err)) {
		return nil
	}
	return err
}

// brickKey returns the GFID of a brick's record.
func brickKey(brick string) fop.GFID {
	hash := sha256.Sum256([]byte(brick))
	return fop.GFID(hash[:])
}

// CrashNumber implements xlator.CrashStore.
func (m *Memory) CrashNumber(brick string) (number uint64, known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, known := m.bricks[brickKey(brick)]; known && m.data != nil {
		return m.read(i).number, true
	}
	return 0, false
}

// SetCrashNumber implements xlator.CrashStore. By that number, the mount's next process recognizes a power failure that
// this one did not live to see.
func (m *Memory) SetCrashNumber(brick string, number uint64, crashed bool) {
	if crashed {
		m.setCrashed(1)
		m.handleCrash()
	}
	key := brickKey(brick)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch i, known := m.bricks[key]; {
	case m.data == nil:
	case known:
		binary.NativeEndian.PutUint64(m.at(i)[8:], number)
	default:
		if i := m.add(&record{kind: recordBrick, number: number, gfid: key}); i >= 0 {
			m.bricks[key] = i
		}
	}
}

// watchCrashes has f called when a brick turns out to have crashed. If that has happened already, it calls f now: a
// process connects before it has a Client, and may die in between.
func (m *Memory) watchCrashes(f func()) {
	m.mu.Lock()
	m.onCrash = f
	m.mu.Unlock()
	m.handleCrash()
}

// handleCrash calls the function of watchCrashes, if there is one and a crash is noted.
func (m *Memory) handleCrash() {
	m.mu.Lock()
	f, noted := m.onCrash, m.data != nil && m.data[memoryCrashed] != 0
	m.mu.Unlock()
	if f != nil && noted {
		f()
		m.setCrashed(0)
	}
}

// setCrashed writes the byte at memoryCrashed.
func (m *Memory) setCrashed(to byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil {
		m.data[memoryCrashed] = to
	}
}
