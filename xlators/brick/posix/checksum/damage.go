package checksum

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// damage is what is known to be corrupt in one file. It is immutable once it is on the list.
type damage struct {
	blocks      fop.Spans
	wrongLength bool // the file has been extended, so its end means nothing

	lost    bool // see fop.RotLost; not stored
	unsaved bool // the disk has an older state
}

// encode returns a CRC-32C, a byte for wrongLength, and the blocks in the format of a record's intent.
func (d *damage) encode() []byte {
	b := make([]byte, 5)
	if d.wrongLength {
		b[4] = 1
	}
	return putCRC(appendSpans(b, &d.blocks), 0)
}

func decodeDamage(b []byte) (*damage, bool) {
	d := checkCRC(b, 0)
	out := &damage{wrongLength: d.number(1) == 1, blocks: d.spans(fop.MostSpans)}
	return out, d.ok
}

// A damageList has the files that await repair, in memory and as one file each in a directory.
type damageList struct {
	dir    string
	saving sync.Mutex   // serialises updates, so that readers need not wait for the disk
	mu     sync.RWMutex // guards files
	files  map[fop.GFID]*damage
}

func openDamageList(dir string, log *slog.Logger) (*damageList, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	l := &damageList{dir: dir, files: map[fop.GFID]*damage{}}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		b, _ := readSmall(path, 32*fop.MostSpans) // its CRC shows whether that has worked
		d, ok := decodeDamage(b)
		if g, err := fop.ParseGFID(e.Name()); err == nil && ok {
			l.files[g] = d
		} else {
			log.Warn("dropping an unreadable list of corrupt blocks; run a scrub to find them again", "path", path)
			_ = os.Remove(path)
		}
	}
	return l, err
}

// of returns the damage of a file, or nil.
func (l *damageList) of(g fop.GFID) *damage {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.files[g]
}

// update changes the damage of a file in memory, whatever the result. The disk gets it if save is set, or if nothing is
// left.
func (l *damageList) update(g fop.GFID, save bool, change func(*damage)) (err error) {
	l.saving.Lock()
	defer l.saving.Unlock()
	var d damage
	if old := l.of(g); old != nil {
		d = *old
		d.blocks = old.blocks.Clone()
	}
	before := d.encode()
	change(&d)
	path, empty := filepath.Join(l.dir, g.String()), len(d.blocks.All()) == 0
	d.unsaved = d.unsaved || !slices.Equal(before, d.encode())
	if empty {
		if err = os.Remove(path); err == nil && save {
			err = durable.SyncDir(l.dir)
		}
	} else if save && d.unsaved {
		err = durable.WriteFile(path, d.encode(), 0o600)
		d.unsaved = err != nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files[g] = &d; empty {
		delete(l.files, g)
	}
	if errors.Is(err, fs.ErrNotExist) && !empty {
		return errors.New(err.Error()) // a client would take ENOENT to be about its file
	} else if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (l *damageList) remove(g fop.GFID, s fop.Span, save bool) error {
	return l.update(g, save, func(d *damage) { d.blocks = without(&d.blocks, s) })
}

// condemn puts blocks on the damage list, durably unless it returns an error.
func (f *File) condemn(wrongLength bool, blocks ...fop.Span) error {
	return f.store.damage.update(f.inode.GFID(), true, func(d *damage) {
		before := count(&d.blocks)
		for _, s := range blocks {
			d.blocks.Add(s)
		}
		d.wrongLength = d.wrongLength || wrongLength
		if f.store.found.Add(uint64(count(&d.blocks) - before)); before == 0 {
			f.store.cfg.Log.Error("not serving corrupt blocks until they are repaired; check this disk",
				"gfid", f.inode.GFID(), "offset", blocks[0].Off*blockSize, "wrong-length", wrongLength)
		}
	})
}

// acquit takes the blocks that a scrub has just found intact off the list, as after a transient error of the disk.
func (f *File) acquit(scrubbed fop.Span, bad []fop.Span) error {
	if f.store.damage.of(f.inode.GFID()) == nil {
		return nil
	}
	return f.store.damage.update(f.inode.GFID(), true, func(d *damage) {
		d.blocks = without(&d.blocks, scrubbed)
		for _, s := range bad {
			d.blocks.Add(s)
		}
	})
}

// Rotten returns the byte ranges of a file that await repair.
func (s *Store) Rotten(g fop.GFID) (bytes fop.Spans) {
	if d := s.damage.of(g); d != nil {
		for _, b := range d.blocks.All() {
			bytes.Add(fop.Span{Off: b.Off * blockSize, End: min(b.End, endless-1) * blockSize})
		}
	}
	return bytes
}

// MarkLost notes, for Report, that a file cannot be repaired.
func (s *Store) MarkLost(g fop.GFID) {
	_ = s.damage.update(g, false, func(d *damage) { d.lost = true })
}

// Forget takes a file that no longer exists off the damage list.
func (s *Store) Forget(g fop.GFID) {
	if s.damage.of(g) != nil {
		_ = s.damage.remove(g, onward(0), false) // the next process finds out again that it is gone
	}
}

// A Report says what a Store has found.
type Report struct {
	Files           []RottenFile // those that await repair, by GFID
	Found, Repaired uint64       // blocks, since the Store was opened
	Evidence        int          // files in fop.EvidenceDir
}

// A RottenFile has corrupt blocks.
type RottenFile struct {
	GFID   fop.GFID
	Blocks int64
	Lost   bool
}

// Report returns the present state.
func (s *Store) Report() *Report {
	r := &Report{Found: s.found.Load(), Repaired: s.repaired.Load(), Evidence: countEvidence(s.cfg.Dir)}
	s.damage.mu.RLock()
	defer s.damage.mu.RUnlock()
	for _, g := range slices.SortedFunc(maps.Keys(s.damage.files), fop.GFID.Compare) {
		d := s.damage.files[g]
		r.Files = append(r.Files, RottenFile{g, count(&d.blocks), d.lost})
	}
	return r
}
