package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// An Importer rebuilds a snapshot that the brick lacks, from its differences to the next newer one.
//
// It inserts a layer into the chain. Older snapshots read through that layer too, so each imported value is a change
// from their point of view, and we first save what they saw in the next older layer. A half-built layer therefore
// harms no other snapshot, and can be deleted like any other. The caller must know which layers are complete.
type Importer struct {
	Store    *Store
	ID, Next fop.SnapshotID
}

// Begin discards whatever the brick has under the ID, and creates the empty layer. blamed is as for Store.Take.
func (m Importer) Begin(ctx context.Context, blamed ...fop.GFID) error {
	if err := cmp.Or(m.Store.Delete(m.ID), m.Store.Sweep(ctx)); err != nil {
		return err
	}
	m.Store.upkeep.Lock()
	defer m.Store.upkeep.Unlock()
	return m.Store.addLayer(m.ID, m.Next, blamed...)
}

// Add imports inodes, each of them once. They are durable only after a sync of the whole brick. After an error, which
// includes the deletion of either snapshot, the caller has to begin again.
func (m Importer) Add(ctx context.Context, imports []fop.Import) error {
	s := m.Store
	s.upkeep.Lock()
	defer s.upkeep.Unlock()
	all := *s.chain.Load()
	c, err := all.from(m.ID)
	if err != nil || len(c) < 2 || c[1].id != m.Next || c[1].deleted {
		return errNoSnapshot
	}
	w := &importing{Importer: m, dir: c[0].dir}
	if older := all.before(m.ID).newest(); len(older) > 0 {
		w.older = older[0].id
	}
	for i := range imports {
		if err := w.add(ctx, &imports[i]); err != nil {
			return fmt.Errorf("inode %s: %w", imports[i].State.GFID, err)
		}
	}
	_, err = s.chain.Load().from(m.Next)
	return err
}

// importing is one call of Add.
type importing struct {
	Importer
	dir   string
	older fop.SnapshotID // the next older snapshot, or 0
}

func (w *importing) add(ctx context.Context, q *fop.Import) error {
	s, g, need := w.Store, q.State.GFID, fop.Space{Inodes: int64(1 + len(q.Names))}
	for _, p := range q.Pieces {
		need.Bytes += int64(len(p.Data))
	}
	if err := s.disk.CheckSpace(&fop.Caller{}, need); err != nil {
		return err
	}
	for _, b := range q.Names {
		if err := w.addName(ctx, fop.Link{Parent: g, Name: b.Name}, b.GFID); err != nil {
			return err
		}
	}
	draft := w.dir + "/draft"
	if q.Rewritten {
		if err := w.write(ctx, draft, q); err != nil {
			return err
		}
	}
	if !q.Last {
		return nil
	}
	defer s.lockInode(g)()
	delete(s.inodeLock(g).saved, g)
	err := w.protectOlder(ctx, q)
	if err == nil && q.Rewritten {
		err = os.Rename(draft, w.dir+streamKey(g, fop.DataStream))
	}
	if err != nil {
		return err
	}
	return s.put(w.dir+inodeKey(g), encodeInode(&q.State))
}

// olderLacking returns the layers of the next older snapshot if that reads a key through the new layer, or else none.
func (w *importing) olderLacking(key string) (chain, error) {
	if w.older == 0 {
		return nil, nil
	}
	c, err := w.Store.chain.Load().from(w.older)
	if has, e := c.before(w.ID).find(key); err != nil || has != "" {
		return nil, cmp.Or(err, e)
	}
	return c, nil
}

func (w *importing) addName(ctx context.Context, at fop.Link, g fop.GFID) error {
	if err := fop.CheckName(at.Name); err != nil {
		return err
	}
	s := w.Store
	defer s.lockNames(at)()
	older, err := w.olderLacking(nameKey(at))
	if older != nil {
		var seen fop.GFID
		if seen, err = s.nameIn(ctx, older, at); err == nil {
			err = s.put(older[0].dir+nameKey(at), encodeName(seen))
		}
	}
	if err != nil {
		return err
	}
	return s.put(w.dir+nameKey(at), encodeName(g))
}

// protectOlder saves what the next older snapshot sees of an inode, whose lock is held.
func (w *importing) protectOlder(ctx context.Context, q *fop.Import) error {
	if w.older == 0 {
		return nil
	}
	s, g := w.Store, q.State.GFID
	c, err := s.chain.Load().from(w.older)
	if err != nil {
		return err
	}
	seen, _, err := s.inodeIn(ctx, c, g)
	if err != nil {
		return err
	}
	lacking, err := w.olderLacking(inodeKey(g))
	if lacking != nil {
		err = s.put(c[0].dir+inodeKey(g), encodeInode(seen))
	}
	for of := range fop.Streams {
		if n := seen.Length(of); err == nil && n > 0 && (q.Rewritten || n > q.State.Length(of)) {
			err = w.protectStream(ctx, g, of, n)
		}
	}
	return err
}

func (w *importing) protectStream(ctx context.Context, g fop.GFID, of fop.Stream, length int64) error {
	s, key := w.Store, streamKey(g, of)
	c, err := w.olderLacking(key)
	if c == nil {
		return err
	}
	switch saved, err := c.find(key); {
	case err != nil:
		return err
	case saved != "":
		return cmp.Or(os.Link(saved, c[0].dir+key), s.order(c[0].dir+key))
	}
	return s.putCopy(ctx, &fop.Caller{}, c[0], g, of, length)
}

// write applies the pieces to a draft that begins as a copy of the newer version, and so shares blocks with it.
func (w *importing) write(ctx context.Context, draft string, q *fop.Import) error {
	f, err := os.OpenFile(draft, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if q.First {
		if err := w.beginDraft(ctx, f, &q.State); err != nil {
			return err
		}
	}
	sums := sumsOf(f)
	for _, p := range q.Pieces {
		const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		if !isZero(p.Data) || unix.Fallocate(int(f.Fd()), punch, p.Off, int64(len(p.Data))) != nil {
			_, err = f.WriteAt(p.Data, p.Off)
		}
		if err == nil && sums != nil && len(p.Data) > 0 {
			err = sums.recompute(p.Off, len(p.Data))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// beginDraft gives a new file the data and checksums of an inode's newer version, and the length of its older one.
func (w *importing) beginDraft(ctx context.Context, f *os.File, older *fop.InodeState) error {
	s, length := w.Store, older.Length(fop.DataStream)
	newer, err := s.Inode(ctx, w.Next, older.GFID)
	if err == nil && !s.reflinks {
		err = s.disk.CheckSpace(&fop.Caller{}, fop.Space{Bytes: int64(newer.Blocks) * 512})
	}
	if err == nil {
		err = fill(ctx, f, s, w.Next, newer, fop.DataStream)
	}
	if err = cmp.Or(err, f.Truncate(length)); err != nil || !s.disk.KeepsChecksums() {
		return err
	}
	shared := min(length, newer.Length(fop.DataStream))
	return attachSums(f, length, shared, func(blocks fop.Span) ([]uint32, error) {
		return s.Checksums(ctx, w.Next, older.GFID, shared, blocks)
	})
}
