package recovery

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// Most programs lock one file to protect others, as in "flock LOCK command". So a lock stands behind every change that
// its holder, or a descendant of the holder, makes to any file:
//
//	the lock is   a new change        a retained change
//	valid         goes ahead          is replayed
//	in doubt      is paused           waits
//	lost          fails with EBADFD   goes to a conflict file, or is skipped if it has no data
//
// The holder of a lost lock is evicted until it gives the lock up. A lock is in doubt while its bricks are unreachable.
// Other programs are not affected by either (TestEviction).
//
// An unlock waits for the holder's buffered changes, since the next holder has to see them, and so that the lock is
// still on record when they are replayed.

// A Program is whatever a front end can tell apart as the holder of a lock: a process, or a whole machine.
type Program uint32

// OneProgram is the Options.Lineage of a client whose requests all stand or fall together. The holder of its locks is
// Program 0.
func OneProgram(fop.Caller) []Program { return []Program{0} }

// holders are the programs that have locks.
type holders struct {
	some atomic.Bool // whether byProgram has any, for reading without mu

	mu        sync.Mutex // guards the fields below, and those of each holder
	byProgram map[Program]*holder
	byInode   map[fop.GFID][]lockedFile
}

// A lockedFile is an open file through which a program has locks.
type lockedFile struct {
	number uint64
	by     Program
}

// A holder is the state of one program that has locks.
type holder struct {
	inodes map[fop.GFID]bool
	// All of its locks were valid at validAt, when connectivity.changes was validIn.
	validAt time.Time
	validIn uint64
	logged  bool // the log has its eviction
}

// NoteLocks is called after each change of an inode's locks, which are now held. The PID of each is its Program.
func (c *Client) NoteLocks(g fop.GFID, table *fop.LockTable) {
	t := &c.holders
	t.mu.Lock()
	defer t.mu.Unlock()
	before, now := t.byInode[g], filesOf(table.Summary(g))
	for _, f := range before {
		delete(t.byProgram[f.by].inodes, g)
	}
	for _, f := range now {
		if t.byProgram[f.by] == nil {
			t.byProgram[f.by] = &holder{inodes: map[fop.GFID]bool{}}
		}
		t.byProgram[f.by].inodes[g] = true
	}
	for _, f := range before {
		if h := t.byProgram[f.by]; h != nil && len(h.inodes) == 0 {
			delete(t.byProgram, f.by)
		}
	}
	if t.byInode[g] = now; len(now) == 0 {
		delete(t.byInode, g)
	}
	t.some.Store(len(t.byProgram) > 0)
}

// filesOf returns the files through which these locks are held, each once for each holder.
func filesOf(locks []fop.HeldLock) (files []lockedFile) {
	for _, l := range locks {
		files = append(files, lockedFile{l.Handle, Program(l.PID)})
	}
	slices.SortFunc(files, func(a, b lockedFile) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.by, b.by))
	})
	return slices.Compact(files)
}

// behind returns the holders of the locks that stand behind a caller's changes.
func (c *Client) behind(caller *fop.Caller) (found []Program) {
	t := &c.holders
	if !t.some.Load() || c.opts.Lineage == nil || caller == nil || caller.Role != fop.Program {
		return nil
	}
	lineage := c.opts.Lineage(*caller)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range lineage {
		if t.byProgram[p] != nil {
			found = append(found, p)
		}
	}
	return found
}

// all returns every program that has a lock.
func (t *holders) all() []Program {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.byProgram))
}

// AdmitChange returns nil unless a lock that stands behind the caller is lost (EBADFD) or in doubt (ENOTCONN). The
// front end calls it before each attempt at a change or an fsync.
func (c *Client) AdmitChange(caller *fop.Caller) error { return c.checkHolders(c.behind(caller)) }

// checkHolders is AdmitChange for the locks of these programs.
func (c *Client) checkHolders(programs []Program) (first error) {
	for _, p := range programs {
		err := c.AdmitHolder(p)
		if isLost(err) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

func isLost(err error) bool { return fop.Errno(err) == syscall.EBADFD }

// AdmitHolder is AdmitChange for the locks of one program. It may have thousands, so they count as valid for a
// heartbeat, unless a brick connects or disconnects. The bricks keep them for much longer than that.
func (c *Client) AdmitHolder(p Program) (doubt error) {
	t, now, changes := &c.holders, time.Now(), c.opts.Connections.now().changes
	t.mu.Lock()
	h := t.byProgram[p]
	if h == nil || h.validIn == changes && now.Sub(h.validAt) < timeouts.Heartbeat {
		t.mu.Unlock()
		return nil
	}
	inodes := slices.SortedFunc(maps.Keys(h.inodes), fop.GFID.Compare)
	t.mu.Unlock()
	for _, g := range inodes {
		err := c.checkLocks(g, func(f lockedFile) bool { return f.by == p })
		if isLost(err) {
			c.logEviction(p, h, g)
			return err
		} else if IsTransient(err) { // another error says nothing about the lock, and is for I/O on that file to report
			doubt = err
		}
	}
	if doubt == nil {
		t.mu.Lock()
		h.validAt, h.validIn = now, changes
		t.mu.Unlock()
	}
	return doubt
}

// checkLocks is xlator.CheckLocks for the chosen files through which g is locked.
func (c *Client) checkLocks(g fop.GFID, chosen func(lockedFile) bool) error {
	c.holders.mu.Lock()
	files := c.holders.byInode[g]
	c.holders.mu.Unlock()
	for _, f := range files {
		if !chosen(f) {
			continue
		}
		if err := c.front.CheckLocks(g, f.number); err != nil {
			return err
		}
	}
	return nil
}

// logEviction explains, once, the errors that the program p is about to get for its lock on g.
func (c *Client) logEviction(p Program, h *holder, g fop.GFID) {
	c.holders.mu.Lock()
	logged := h.logged
	h.logged = true
	c.holders.mu.Unlock()
	if !logged {
		c.log.Error("a program is evicted: it has lost a lock, which another may have had since. Until it unlocks or "+
			"closes that file, its changes and its children's fail with EBADFD, and those that were buffered go to "+
			"conflict files. Run it again", "locked-file", newReplay(c).pathOf(g, nil), "holder", uint32(p))
	}
}

// AwaitHolders is called before these locks are given up. It waits for the buffered changes that they stand behind,
// and fails like Admit if one of those is retained. The locks have to stay then.
func (c *Client) AwaitHolders(locks []fop.HeldLock) error {
	if len(locks) == 0 {
		return nil
	}
	return c.awaitChanges(madeUnder(locks))
}

// madeUnder returns a function that picks the changes which the holders of these locks stand behind.
func madeUnder(locks []fop.HeldLock) func(*pending) bool {
	files := filesOf(locks)
	return func(p *pending) bool {
		return slices.ContainsFunc(files, func(f lockedFile) bool { return slices.Contains(p.holders, f.by) })
	}
}

// abandon is AwaitHolders for locks that end in any case. Nobody could tell later whether another program has had them,
// so the changes that cannot be sent now count as those of an evicted program.
func (c *Client) abandon(locks []fop.HeldLock) {
	retained := c.settle(madeUnder(locks))
	for _, p := range retained {
		c.replayLog.mu.Lock()
		if !p.removed {
			c.memory.addGuard(p, lockIsLost)
		}
		c.replayLog.mu.Unlock()
	}
	if len(retained) > 0 {
		c.log.Error("a program has closed a locked file before the changes that it made under the lock could be sent; "+
			"they will go to conflict files", "changes", len(retained))
	}
}

// isEvicted reports whether a lock that stood behind p is lost. It fails if that cannot be told yet.
func (r *replay) isEvicted(p *pending) (bool, error) {
	err := r.c.checkHolders(p.holders) // first, since abandon sets the guard before the locks are forgotten
	if isLost(err) || r.c.memory.guards(p)&lockIsLost != 0 {
		r.c.memory.addGuard(p, lockIsLost)
		return true, nil
	}
	return false, err
}

// staysAside reports whether an evicted program's change shows only under conflict names, so that it can be made as it
// is. That is so for a new name in a directory that was set aside, and for other changes of an inode that was.
func (r *replay) staysAside(p *pending) bool {
	switch p.Kind {
	case unsentCreate, unsentMkdir, unsentLink:
		return r.aside[p.Parent]
	case unsentRename:
		return r.aside[p.GFID] && r.aside[p.NewParent]
	}
	return r.aside[p.GFID]
}

// skipEvicted skips an evicted program's change that carries no data.
func (r *replay) skipEvicted(p *pending) {
	r.c.log.Error("a removal, rename or change of attributes was skipped, because it was made under a lock that is "+
		"lost", "path", r.path(p))
	r.lostLink[p.GFID] = r.lostLink[p.GFID] || p.Kind == unsentRename
	r.reportSkipped(p)
	if p.Kind == unsentSetattr {
		r.c.losses.add(p.GFID, syscall.EIO)
	}
}
