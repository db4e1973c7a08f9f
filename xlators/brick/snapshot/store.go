package snapshot

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Disk is the translator below a Store, which must be the one that owns the brick's directory.
type Disk interface {
	xlator.Xlator
	// CheckSpace returns ENOSPC if the caller may not take so much of the disk.
	CheckSpace(*fop.Caller, fop.Space) error
	// Opens returns how many times a file is open.
	Opens(fop.GFID) int
	// Replace has fill give a file new contents of the given size, and updates what the Disk knows about them.
	Replace(g fop.GFID, size int64, fill func() error) error

	// KeepsChecksums reports whether the Disk verifies what it reads. If not, the next two do nothing.
	KeepsChecksums() bool
	// Checksums returns those that some blocks have in a copy of a file's first length bytes.
	Checksums(g fop.GFID, length int64, blocks fop.Span) ([]uint32, error)
	// ImportChecksums sets those of a file from a block on, after Replace.
	ImportChecksums(g fop.GFID, block int64, sums []uint32) error
}

// Store is the translator. Its methods are safe for concurrent use.
type Store struct {
	xlator.Pass
	disk   Disk
	log    *slog.Logger
	brick  string // the brick's directory
	dir    string // where the layers are
	logDir string // where the redo logs are; "" unless the brick is in a dispersed set

	// These two are set before the first layer is published.
	reflinks bool // the filesystem can share blocks between files
	ordered  bool // after a power failure, it has a prefix of its metadata changes

	chain  atomic.Pointer[chain]
	edit   sync.Mutex // held while chain is replaced
	upkeep sync.Mutex // held while values are moved between layers, or imported

	seed      maphash.Seed
	nameLocks [stripes]sync.Mutex
	inodes    [stripes]inodeStripe
	temporary atomic.Uint64 // numbers temporary files

	sender atomic.Pointer[Sender] // nil unless the brick is being copied

	// Large results are read in pages, and need not be computed again for each.
	listings *lru.Cache[listingKey, []fop.Binding]
	changes  *lru.Cache[listingKey, []fop.GFID]

	rotten   *lru.Cache[OldVersion, fop.Spans] // see Corrupt
	rottenMu sync.Mutex                        // held while one of its entries is updated
}

// stripes is the number of locks of each kind.
const stripes = 512

// An inodeStripe locks the attributes and the data of some inodes.
type inodeStripe struct {
	sync.RWMutex
	saved map[fop.GFID]*saved // a cache; guarded by the write lock
}

// Names below the brick's root.
const (
	layersDir   = "/" + fop.HiddenDir + "/gofs-snapshots"
	unlinkedDir = "/" + fop.HiddenDir + "/unlink/" // where the Disk keeps files that are deleted but open
	// witnessDir exists while there are layers. GlusterFS removes it when it starts a brick, and gofs does not.
	witnessDir = unlinkedDir + "gofs-snapshots"
)

// New creates the translator. The Disk must still hold the deleted files that the previous process had open.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	s := &Store{brick: opts.Str("directory", ""), logDir: opts.Str("log-directory", ""), seed: maphash.MakeSeed(),
		log: cmp.Or(env.Log, slog.New(slog.DiscardHandler))}
	if len(subvols) == 1 {
		s.disk, _ = subvols[0].(Disk)
	}
	if s.disk == nil || !filepath.IsAbs(s.brick) {
		return nil, fmt.Errorf("features/snapshot %s: needs storage/posix below it, and that one's directory", env.Name)
	}
	s.Child, s.dir = s.disk, s.brick+layersDir
	s.listings, _ = lru.New[listingKey, []fop.Binding](32) // fails only for a size below 1
	s.changes, _ = lru.New[listingKey, []fop.GFID](4)
	s.rotten, _ = lru.New[OldVersion, fop.Spans](1024)
	if err := s.load(); err != nil {
		return nil, fmt.Errorf("cannot read the snapshots in %s: %w", s.dir, err)
	}
	return s, nil
}

// load finds the layers, and finishes what the previous process left half done.
func (s *Store) load() error {
	var found chain
	s.chain.Store(&found)
	err := eachName(s.dir, func(name string) error {
		id, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			return nil
		}
		info, err := os.Stat(s.dir + "/" + name)
		if err == nil {
			found = append(found, layer{id: id, dir: s.dir + "/" + name, deleted: info.Mode()&deletedMode != 0})
		}
		return err
	})
	if err != nil || len(found) == 0 {
		return err
	}
	slices.SortFunc(found, func(a, b layer) int { return cmp.Compare(a.id, b.id) })
	if !exists(s.brick + witnessDir) {
		aside := fmt.Sprintf("%s-invalid-%d", s.dir, time.Now().Unix())
		s.log.Error("GlusterFS has served this brick, so its snapshots no longer match its files; they have been "+
			"set aside, and can be deleted", "directory", aside)
		found = nil
		return os.Rename(s.dir, aside)
	}
	if err := s.examineDisk(); err != nil {
		return err
	}
	return eachName(s.brick+unlinkedDir, func(name string) error {
		if g, err := fop.ParseGFID(name); err == nil && !exists(s.livePath(g, fop.DataStream)) {
			return s.adoptUnlinked(g)
		}
		return nil
	})
}

// examineDisk finds out what the filesystem can do, and removes temporary files. It needs no free space.
func (s *Store) examineDisk() error {
	s.ordered = durable.InOrder(s.dir)
	if probe, err := os.OpenFile(s.dir+"/probe", os.O_RDWR|os.O_CREATE, 0o600); err == nil {
		s.reflinks = unix.IoctlFileClone(int(probe.Fd()), int(probe.Fd())) == nil // it is empty
		probe.Close()
	}
	return eachName(s.dir+tempDir, func(name string) error { return os.RemoveAll(s.dir + tempDir + name) })
}

// Take makes the brick's current state a snapshot, whose ID must be higher than all others. The caller must keep all
// changes away from the Store meanwhile. The snapshot is durable only after a sync of the whole brick.
//
// Only bricks that have missed nothing take part in a snapshot, so its inodes blame nobody. The exceptions are listed
// in blamed: inodes in split-brain, whose copies must not pass for equal.
func (s *Store) Take(id fop.SnapshotID, blamed ...fop.GFID) error {
	return s.addLayer(id, fop.Present, blamed...)
}

// EveryInode stands for all inodes in a call of Take.
func EveryInode() fop.GFID { return fop.GFID{} }

// IDs returns the brick's snapshots, oldest first.
func (s *Store) IDs() (ids []fop.SnapshotID) {
	for _, l := range *s.chain.Load() {
		if !l.deleted {
			ids = append(ids, l.id)
		}
	}
	return ids
}

// Copies reports whether the brick has snapshots for which it must copy files, because it cannot share their blocks.
func (s *Store) Copies() bool { return s.active() && !s.reflinks }

// active reports whether changes have to save anything.
func (s *Store) active() bool { return len(s.chain.Load().newest()) > 0 }

// Usage returns how many inodes have changed between a snapshot and the next, and the disk space of the old data in
// bytes. That includes blocks that are shared with newer versions.
func (s *Store) Usage(id fop.SnapshotID) (inodes, bytes uint64, err error) {
	c, err := s.chain.Load().from(id)
	if err != nil || len(c) == 0 {
		return 0, 0, err
	}
	err = eachName(c[0].dir+inodesDir, func(string) error { inodes++; return nil })
	data := c[0].dir + streamDir(fop.DataStream)
	err = cmp.Or(err, eachName(data, func(name string) error {
		if st := new(unix.Stat_t); unix.Lstat(data+name, st) == nil {
			bytes += uint64(st.Blocks) * 512
		}
		return nil
	}))
	return inodes, bytes, err
}

func (s *Store) inodeLock(g fop.GFID) *inodeStripe {
	return &s.inodes[maphash.Comparable(s.seed, g)%stripes]
}

func (s *Store) lockInode(g fop.GFID) (unlock func()) {
	l := s.inodeLock(g)
	l.Lock()
	return l.Unlock
}

func (s *Store) readLockInode(g fop.GFID) (unlock func()) {
	l := s.inodeLock(g)
	l.RLock()
	return l.RUnlock
}

func (s *Store) lockNames(names ...fop.Link) (unlock func()) {
	held := make([]uint64, len(names))
	for i, at := range names {
		held[i] = maphash.Comparable(s.seed, at) % stripes
	}
	slices.Sort(held)
	held = slices.Compact(held)
	for _, i := range held {
		s.nameLocks[i].Lock()
	}
	return func() {
		for _, i := range held {
			s.nameLocks[i].Unlock()
		}
	}
}

// own returns the header of the Store's own requests, which see hidden names and leave times alone.
func own() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Healer, Time: fop.Unnoticed}} }
