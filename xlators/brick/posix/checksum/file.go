package checksum

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Inode is how a File reaches the regular file that it protects. The methods return ESTALE once that is gone.
type Inode interface {
	GFID() fop.GFID
	// Identity tells apart the inodes that have had this GFID, and is usable in a file name.
	Identity() string
	Size() (int64, error)
	// Open returns a new descriptor with these flags of open(2).
	Open(flags int) (*os.File, error)
	// Record returns fop.ChecksumXattr, or nil. SetRecord replaces it, or removes it if the value is nil.
	Record() ([]byte, error)
	SetRecord([]byte) error
	// InUse reports whether the file is open. The caller then promises to call File.Idle later.
	InUse() bool
	// Pin keeps the inode and its File in memory until Unpin.
	Pin()
	Unpin()
}

// A File has the checksums of one inode, which must have no other File. It is safe for concurrent use.
type File struct {
	store *Store
	inode Inode

	mu       sync.Mutex // guards what follows, and the contents of the table
	released sync.Cond  // signals that a range was unlocked
	ranges   []*rangeLock

	record
	loaded   bool
	stored   bool // the inode has a record, with this intent
	unsynced bool // the stored intent may not be durable
	removed  bool
	queued   bool // it is in Store.unsettled
	reported bool // it has been sent to Config.Check

	touched, earlier fop.Spans // what was changed in this round of Store.Settle, and in the one before
	widenings        int       // how often the intent has grown in this round
	changes          uint64    // counts the changes that have begun

	data, table *os.File // opened on demand, and closed only while no range is locked
}

// File returns the checksums of an existing inode, which are loaded on first use.
func (s *Store) File(inode Inode) *File {
	f := &File{store: s, inode: inode}
	f.released.L = &f.mu
	return f
}

// NewFile is File for an inode that has just been created empty.
func (s *Store) NewFile(inode Inode) *File {
	f := s.File(inode)
	f.loaded = true
	return f
}

// In reports whether f, which may be nil, belongs to s.
func (f *File) In(s *Store) bool { return f != nil && f.store == s }

// A rangeLock keeps readers from seeing data and checksums out of step. Locks that conflict are granted in order.
type rangeLock struct {
	fop.Span
	exclusive bool
}

// lock locks some blocks, and loads the record if necessary. It also returns the file's size.
func (f *File) lock(s fop.Span, exclusive bool) (l *rangeLock, size int64, err error) {
	l = &rangeLock{s, exclusive}
	conflicts := func(o *rangeLock) bool { return (o.exclusive || exclusive) && o.Off < s.End && s.Off < o.End }
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.load(); err != nil {
		f.closeIfIdle()
		return nil, 0, err
	}
	f.ranges = append(f.ranges, l)
	for slices.ContainsFunc(f.ranges[:slices.Index(f.ranges, l)], conflicts) {
		f.released.Wait()
	}
	return l, f.size, nil
}

func (f *File) unlock(l *rangeLock) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ranges = slices.DeleteFunc(f.ranges, func(o *rangeLock) bool { return o == l })
	f.released.Broadcast()
	f.closeIfIdle()
}

// lockAll locks the whole file exclusively, and checks its length.
func (f *File) lockAll() (l *rangeLock, size int64, err error) {
	if l, _, err = f.lock(onward(0), true); err != nil {
		return nil, 0, err
	}
	f.mu.Lock()
	if size, err = f.inode.Size(); err == nil {
		err = f.checkLength(size)
	}
	f.mu.Unlock()
	if err != nil {
		f.unlock(l)
	}
	return l, size, err
}

// Idle closes the descriptors unless they are still needed.
func (f *File) Idle() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeIfIdle()
}

func (f *File) closeIfIdle() {
	if len(f.ranges) == 0 && !f.inode.InUse() {
		_, _ = f.data.Close(), f.table.Close() // either may be nil, and Store.Settle syncs them
		f.data, f.table = nil, nil
	}
}

// Removed deletes what belongs to an inode that no longer exists.
func (f *File) Removed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.removed = true; f.hasTable || !f.loaded {
		f.dropTable()
	}
	f.store.Forget(f.inode.GFID())
}

// load reads the record, and recovers from a crash. f.mu is held.
func (f *File) load() error {
	if f.loaded {
		return nil
	}
	size, err := f.inode.Size()
	if err != nil {
		return err
	}
	value, err := f.inode.Record()
	if err != nil {
		return err
	}
	f.record, f.stored = decodeRecord(value, f.store.era)
	if !f.stored || covers(&f.intent, one(endless-1)) {
		f.size = size
	}
	for _, s := range f.intent.All() {
		if err := f.forget(s); err != nil {
			return err
		}
		f.unsynced = true
		f.store.enqueue(f)
	}
	if size > 0 && (!f.stored || f.unsynced) || f.incomplete {
		f.incomplete = true
		f.wantCheck()
	}
	err = f.checkLength(size)
	f.loaded = err == nil
	return err
}

// checkLength lists the difference as corrupt if the file has been cut or extended behind our back. f.mu is held, and
// no change is in progress.
//
// A file that was cut gets its length back at once, as a hole that cannot be read until it is repaired. Otherwise a
// reader, a heal or a rebalance would stop at its end, and never meet the damage (TestLostDataIsNoHole).
//
// An empty file has no record, so it may be filled directly, as restoring a snapshot does.
func (f *File) checkLength(actual int64) error {
	if actual == f.size || f.size == 0 && !f.stored {
		f.size, f.incomplete = actual, f.incomplete || actual != f.size
		return nil
	}
	if err := f.condemn(actual > f.size, blocksOf(min(actual, f.size), max(actual, f.size))); err != nil {
		return err
	} else if actual > f.size {
		f.size = actual
		return nil
	} else if err := f.openData(); err != nil {
		return err
	}
	info, err := f.data.Stat()
	if err != nil {
		return err
	}
	return cmp.Or(f.data.Truncate(f.size), os.Chtimes(f.data.Name(), time.Time{}, info.ModTime()))
}

// Size returns the size to report for a file that stat(2) has just found to have seen bytes.
func (f *File) Size(seen int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.loaded && (seen >= f.size || slices.ContainsFunc(f.ranges, func(l *rangeLock) bool { return l.exclusive })) {
		return seen
	}
	defer f.closeIfIdle()
	if !f.loaded {
		_ = f.load() // a read fails for the same reason
	} else if actual, err := f.inode.Size(); err == nil {
		_ = f.checkLength(actual) // likewise
	}
	if f.store.damage.of(f.inode.GFID()) != nil {
		return max(seen, f.size)
	}
	return seen
}

// wantCheck asks for the file to be scrubbed soon. f.mu is held.
func (f *File) wantCheck() {
	if !f.reported {
		select {
		case f.store.cfg.Check <- f.inode.GFID():
			f.reported = true
		default:
		}
	}
}

func (f *File) setReported(reported bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reported = reported
}

// descriptor returns the file, open for reading and writing. A range is locked.
func (f *File) descriptor() (*os.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.openData()
	return f.data, err
}

func (f *File) openData() (err error) {
	if f.data == nil {
		f.data, err = f.inode.Open(syscall.O_RDWR)
	}
	return err
}

// sync makes the data and the record durable. f.mu is held.
func (f *File) sync() error {
	err := f.openData()
	if err == nil {
		err = f.store.cfg.Fsync(int(f.data.Fd()))
	}
	f.unsynced = f.unsynced && err != nil
	return err
}

// readAt is ReadAt without an error at the end of the file.
func readAt(from *os.File, buf []byte, off int64) (int, error) {
	n, err := from.ReadAt(buf, off)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// readSmall returns at most limit bytes of a file.
func readSmall(path string, limit int64) ([]byte, error) {
	f, err := os.OpenFile(path, syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
