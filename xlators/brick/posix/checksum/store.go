// Package checksum keeps a checksum for every block of a brick's files, and verifies reads against them. It is the part
// of storage/posix that detects bit rot; afr/heal/rot.go has the repair, and docs/manual/bitrot.md is for
// administrators.
//
// Each file has a record in an xattr, with its length and the checksums of its first blocks. The others are in a table
// (internal/disk/blocksum). Data and checksum cannot reach the disk in one step, so the record also has a write intent,
// like the bitmap of a software RAID:
//
//  1. Before a change, its range is added to the intent, durably if the change could overtake it.
//  2. The change updates the data and the checksums, without syncing either.
//  3. Every few seconds the store syncs the filesystem, and removes the ranges that have been idle from the intents.
//  4. Whoever finds an intent when loading a record forgets the checksums in it, and has them computed again.
//
// A new file gets its first record in step 3, so it costs nothing in step 1.
//
// A read that includes a bad block is refused. The client then tries another copy or fragment, and splits the read if
// all of them refuse. The checksums have checksums of their own: damaged or missing ones are logged and computed again,
// and never condemn the data.
//
// # Invariants
//
//   - Outside its intent, a record of the present era describes the data that is on the disk
//     (TestCrashIsNotRot).
//   - A process that changes data without updating the checksums ends the era first
//     (TestForeignChangesAreNotRot).
//   - A block is corrupt if it contradicts its checksum, or if it has none and is on the damage list. So a corrupt
//     block is listed durably before it loses its checksum (TestRotIsNotLaundered).
//   - A repair that the checksums do not confirm saves the old bytes first (TestRepair).
//
// # Locks
//
//	a range of a File, held across the I/O
//	  File.mu
//	    Store.mu | damageList.saving, then damageList.mu
package checksum

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// tablesDir has the tables, as ERA/XX/GFID.IDENTITY.
	tablesDir = "gofs-checksums"
	// settleEvery is how often changes are synced and their records written.
	settleEvery = 10 * time.Second
	// maxUnsettled is how many changed files make that happen sooner, since they are pinned in memory.
	maxUnsettled = 32768
)

// Config says where a Store is, and how it reaches its brick.
type Config struct {
	Dir   string             // the brick's .glusterfs
	Sync  func() error       // makes the whole filesystem durable
	Fsync func(fd int) error // makes one of the brick's files durable
	// Check receives files that should be scrubbed soon. They are dropped if it is full.
	Check chan<- fop.GFID
	Log   *slog.Logger
}

// A Store has the checksums of one brick. It is safe for concurrent use.
type Store struct {
	cfg     Config
	era     uint32
	damage  *damageList
	buffers xlator.Pool

	found, repaired atomic.Uint64 // blocks

	stop  context.CancelFunc
	wg    sync.WaitGroup
	hurry chan struct{}

	settling  sync.Mutex // held by Settle
	mu        sync.Mutex // guards unsettled
	unsettled []*File    // pinned; their records are out of date or have an intent
}

// Open continues the era that it finds on the disk, or begins one in which no file has checksums yet.
func Open(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, hurry: make(chan struct{}, 1)}
	path := filepath.Join(cfg.Dir, fop.ChecksumEraFile)
	text, err := readSmall(path, 16)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	era, err := strconv.ParseUint(string(text), 10, 32)
	if s.era = uint32(era); err != nil {
		cfg.Log.Info("starting without checksums; existing files get theirs when they are read or scrubbed")
		s.era = rand.Uint32()
		if err := Discard(cfg.Dir); err != nil {
			return nil, err
		}
		if err := durable.WriteFile(path, fmt.Append(nil, s.era), 0o600); err != nil {
			return nil, err
		}
	}
	if s.damage, err = openDamageList(filepath.Join(cfg.Dir, fop.RottenDir), cfg.Log); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.wg.Go(func() { s.run(ctx) })
	return s, nil
}

// Discard ends the era of the brick with this .glusterfs, which invalidates all its checksums. It must succeed
// before data is changed without a Store. Evidence is kept.
func Discard(dir string) error {
	path := filepath.Join(dir, fop.ChecksumEraFile)
	err := os.Remove(path)
	if err == nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(filepath.Join(dir, fop.RottenDir))
}

// Obsolete lists the directories with tables of past eras, which may be deleted at any time. s may be nil.
func Obsolete(dir string, s *Store) (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(dir, tablesDir)) // the next start tries again
	for _, e := range entries {
		if s == nil || e.Name() != fmt.Sprint(s.era) {
			paths = append(paths, filepath.Join(dir, tablesDir, e.Name()))
		}
	}
	return paths
}

// Close writes all records, so that the next process can trust every checksum.
func (s *Store) Close() {
	s.stop()
	s.wg.Wait()
	s.Settle()
	s.Settle() // an intent outlasts one round
}

func (s *Store) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(settleEvery):
		case <-s.hurry:
		}
		s.Settle()
	}
}

// Settle syncs the changes made so far, and then updates the records of their files. After an error the files stay
// unsettled.
func (s *Store) Settle() {
	s.settling.Lock()
	defer s.settling.Unlock()
	s.mu.Lock()
	files := s.unsettled
	s.unsettled = nil
	s.mu.Unlock()
	if len(files) == 0 {
		return
	}
	for _, f := range files {
		f.beginRound()
	}
	synced := s.cfg.Sync() == nil
	var left []*File
	for _, f := range files {
		if synced && f.endRound() {
			f.inode.Unpin()
		} else {
			left = append(left, f)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsettled = append(s.unsettled, left...)
}

// enqueue has a file settled in the next round. f.mu is held.
func (s *Store) enqueue(f *File) {
	if f.queued {
		return
	}
	f.queued = true
	f.inode.Pin()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsettled = append(s.unsettled, f); len(s.unsettled)%maxUnsettled == 0 {
		select {
		case s.hurry <- struct{}{}:
		default:
		}
	}
}

// tableDir returns the directory with the tables of the GFIDs that begin with this byte.
func (s *Store) tableDir(first byte) string {
	return fmt.Sprintf("%s/%s/%d/%02x", s.cfg.Dir, tablesDir, s.era, first)
}

// Sweep deletes the tables that crashes have orphaned, among the GFIDs that begin with this byte. exists reports
// whether the brick may have an inode with a GFID and an Inode.Identity.
func (s *Store) Sweep(first byte, exists func(g fop.GFID, identity string) bool) {
	entries, _ := os.ReadDir(s.tableDir(first)) // an orphan only wastes space
	for _, e := range entries {
		name, identity, _ := strings.Cut(e.Name(), ".")
		if g, err := fop.ParseGFID(name); err == nil && !exists(g, identity) {
			_ = os.Remove(filepath.Join(s.tableDir(first), e.Name()))
		}
	}
}
