package dht

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// The locks of a migration (migrate.go), in the order in which they are taken:
//
//  1. moverDomain, on the old subvolume;
//  2. the directories of the names (lockDirs);
//  3. moverDomain, on the new subvolume;
//  4. the names;
//  5. migrationDomain, on the old subvolume;
//  6. arrivalDomain, on the new subvolume.
//
// Small files that migrate together wait for none of them, need no lock 2, and take lock 3 after 5 (migrate_small.go).
//
// A mover that has lost lock 5 may live on. Another client takes it for dead, and lets programs use the old file again.
// If the mover then made the new inode the file, what these have written would be lost (rebalanced replica 3, seed
// 1000000853). So these rules hold:
//
//   - Each change of the old file or the new inode is bound to the locks on its subvolume (migration.on). Exception:
//     requests that only make, redirect or drop linkto files, as lookups do, too (makeName).
//   - A client that ends another's migration takes lock 6 before it looks at the new inode. So a decisive request
//     that is on its way comes first, or is refused.
//   - Between taking lock 6 and deciding, the mover changes the old file. That fails if lock 5 was lost before.

const (
	// moverDomain keeps other clients from moving a file while it is copied. Without the lock on the new subvolume,
	// data of a mover that has lost the old one would get into the file that the next mover has made there.
	moverDomain = "gofs.dht.mover"
	// migrationDomain is the lock domain of the short time in which a file changes its subvolume.
	migrationDomain = "dht.file.migrate"
	// arrivalDomain is the lock domain of the request that makes the new inode the file.
	arrivalDomain = "gofs.dht.arrival"
)

// on returns the header of a change on subvolume i. It is refused once one of the migration's locks there is lost.
func (m *migration) on(i int) fop.Req { return m.held.Bind(m.own, i) }

// keep notes a lock that was just taken, and how it is given up.
func (m *migration) keep(l *subvols.HeldLock, unlock func(context.Context)) {
	m.held, m.unlocks = append(m.held, l), append(m.unlocks, unlock)
}

// unlockAll gives up what keep has noted, the last lock first.
func (m *migration) unlockAll(ctx context.Context) {
	for _, unlock := range slices.Backward(m.unlocks) {
		unlock(ctx)
	}
}

// lockFile locks the file on subvolume i, until unlockAll.
func (m *migration) lockFile(ctx context.Context, i int, domain string, cmd fop.LockCmd) error {
	l, err := m.d.vol.LockInode(ctx, i, m.own.Caller, m.gfid, domain, cmd, fop.LkWrite)
	if err == nil {
		m.keep(&l.HeldLock, l.Unlock)
	}
	return err
}

// lockMover takes lock 1. A file that was outgrown waits for other movers: a program may need the room.
func (m *migration) lockMover(ctx context.Context) error {
	cmd := fop.LockTry
	if m.outgrown {
		cmd = fop.LockWait
	}
	return m.lockFile(ctx, m.from, moverDomain, cmd)
}

// lockArrival takes lock 6. Without it a mover could make the new inode the file after another client has undone the
// migration.
func (m *migration) lockArrival(ctx context.Context) error {
	return m.lockFile(ctx, m.to, arrivalDomain, fop.LockWait)
}

// lockDirs keeps clients from arranging the directories of the names. A name that does not belong on the new subvolume
// is needless there for them until the file has come. They would remove it, and the file would have no name (seed 4238
// of the rebalanced simulation). A mover has locked only the directory where it is at work.
func (m *migration) lockDirs(ctx context.Context) error {
	for i, l := range m.links { // sorted by directory
		if i > 0 && l.Parent == m.links[i-1].Parent {
			continue
		}
		lock, err := m.d.finder.LockArrange(ctx, l.Parent, fop.LockWait, fop.LkRead)
		if err != nil {
			return err
		}
		m.keep(&lock.HeldLock, lock.Unlock)
	}
	return nil
}

// lockOutPrograms takes locks 4 and 5, for the time in which programs wait.
func (m *migration) lockOutPrograms(ctx context.Context) error {
	if err := m.lockNames(ctx); err != nil {
		return err
	}
	return m.lockFile(ctx, m.from, migrationDomain, fop.LockWait)
}

// lockNames locks the names on their hashed subvolumes, in the order in which renames lock theirs. In another order
// a mover and a rename could wait for each other.
func (m *migration) lockNames(ctx context.Context) error {
	type place struct {
		sub int
		fop.Link
	}
	var places []place
	for _, l := range m.links {
		hashed, err := m.d.tree.HashedOf(ctx, &m.own, l.Parent, l.Name)
		if err != nil {
			return err
		}
		places = append(places, place{hashed, l})
	}
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare(m.d.vol.Names[a.sub], m.d.vol.Names[b.sub]), a.Compare(b.Link))
	})
	owner := m.d.vol.NewOwner()
	for _, p := range places {
		l, err := m.d.vol.LockNameAs(ctx, &m.own, owner, p.sub, p.Parent, p.Name)
		if err != nil {
			return err
		}
		m.keep(&l.HeldLock, l.Unlock)
	}
	m.locked = true
	return nil
}
