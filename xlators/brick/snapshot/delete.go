package snapshot

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// Delete ends a snapshot, if the brick has it. Its space comes back with the next Sweep.
func (s *Store) Delete(id fop.SnapshotID) error {
	s.lockToDelete(id)
	defer s.edit.Unlock()
	c := slices.Clone(*s.chain.Load())
	own, _ := c.from(id)
	if len(own) == 0 {
		return nil
	}
	if err := cmp.Or(os.Chmod(own[0].dir, 0o700|deletedMode), durable.SyncDir(own[0].dir)); err != nil {
		return err
	}
	own[0].deleted = true
	s.chain.Store(&c)
	s.listings.Purge()
	s.changes.Purge()
	return nil
}

// lockToDelete locks edit once the Sender, if there is one, no longer needs a snapshot. The Sender's lock comes first.
func (s *Store) lockToDelete(id fop.SnapshotID) {
	for {
		x := s.sender.Load()
		if x != nil {
			x.beforeDelete(id)
		}
		if s.edit.Lock(); s.sender.Load() == x {
			return
		}
		s.edit.Unlock()
	}
}

// Sweep removes the layers of deleted snapshots, while the brick serves. It can be interrupted and repeated.
func (s *Store) Sweep(ctx context.Context) error {
	s.upkeep.Lock()
	defer s.upkeep.Unlock()
	for {
		c := *s.chain.Load()
		i := slices.IndexFunc(c, func(l layer) bool { return l.deleted })
		if i < 0 {
			return nil
		}
		// Whoever still uses an earlier chain holds one of these locks.
		for k := range stripes {
			awaitUnlock(&s.nameLocks[k])
			awaitUnlock(&s.inodes[k])
		}
		m := &merge{s: s, from: c[i], heir: c[max(i-1, 0):i]}
		if err := m.run(ctx); err != nil {
			return err
		}
		s.edit.Lock()
		s.chain.Store(new(slices.DeleteFunc(slices.Clone(*s.chain.Load()), func(l layer) bool { return l == m.from })))
		s.edit.Unlock()
	}
}

func awaitUnlock(l sync.Locker) {
	l.Lock()
	defer l.Unlock()
}

// A merge empties a deleted layer.
type merge struct {
	s      *Store
	from   layer
	heir   chain // the next older layer, if there is one
	failed error // the first error; we go on, since a full disk gets space from the other keys
}

func (m *merge) run(ctx context.Context) error {
	eachInode := func(dir string, f func(fop.GFID) error) {
		m.note(eachName(m.from.dir+dir, func(name string) error {
			if g, err := fop.ParseGFID(name); err == nil {
				m.note(f(g))
			}
			return ctx.Err()
		}))
	}
	for of := range fop.Streams {
		eachInode(streamDir(of), func(g fop.GFID) error {
			defer m.s.lockInode(g)()
			value, _ := m.heir.get(inodeKey(g))
			in, err := decodeInode(g, value)
			return m.pass(streamKey(g, of), err != nil || in.Length(of) > 0)
		})
	}
	eachInode(inodesDir, func(g fop.GFID) error {
		defer m.s.lockInode(g)()
		return m.pass(inodeKey(g), true)
	})
	eachInode(namesDir, func(dir fop.GFID) error {
		return eachName(m.from.dir+namesDir+dir.String(), func(name string) error {
			at := fop.Link{Parent: dir, Name: name}
			defer m.s.lockNames(at)()
			m.note(m.pass(nameKey(at), true))
			return ctx.Err()
		})
	})
	if m.failed != nil {
		return m.failed
	}
	return os.RemoveAll(m.from.dir)
}

func (m *merge) note(err error) { m.failed = cmp.Or(m.failed, err) }

// pass gives a value to the heir if that needs one and has none, and removes it otherwise. The key's lock is held.
func (m *merge) pass(key string, needed bool) error {
	has, err := m.heir.find(key)
	if err != nil {
		return err
	} else if len(m.heir) == 0 || !needed || has != "" {
		return os.Remove(m.from.dir + key)
	}
	to := m.heir[0].dir + key
	return cmp.Or(m.s.inDirectory(to, func() error { return unix.Rename(m.from.dir+key, to) }), m.s.order(to))
}
