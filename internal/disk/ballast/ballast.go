// Package ballast sets disk space and inodes aside for writes that must succeed after another program has filled the
// disk. The space is released a piece at a time, because that program may take whatever is left over.
package ballast

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
)

const (
	// pieceSize is enough bytes to create a file on XFS, which reserves about 300 KiB for the transaction.
	pieceSize = 512 << 10
	// plenty is how many bytes must be free before released space is taken back.
	plenty = 32 << 20
)

// A Ballast is a directory of preallocated files of 512 KiB each. Its methods are safe for concurrent use.
type Ballast struct {
	dir    string
	pieces int

	mu       sync.Mutex // guards complete and the directory's contents
	complete bool       // Refill has nothing to do
}

// New returns the ballast in dir, which has that many pieces when it is complete. It does not touch the disk.
func New(dir string, pieces int) *Ballast { return &Ballast{dir: dir, pieces: pieces} }

func (b *Ballast) piece(i int) string { return filepath.Join(b.dir, strconv.Itoa(i)) }

// Refill allocates the missing pieces, unless the disk is nearly full. It makes no system call if none is missing.
// After a failure the ballast stays incomplete until the next call.
func (b *Ballast) Refill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.complete || b.pieces == 0 {
		return
	}
	var fs syscall.Statfs_t
	if syscall.Statfs(filepath.Dir(b.dir), &fs) != nil || fs.Bavail*uint64(fs.Bsize) < plenty ||
		fs.Files > 0 && fs.Ffree < 4*uint64(b.pieces) {
		return
	}
	err := os.MkdirAll(b.dir, 0o700)
	for i := 0; i < b.pieces && err == nil; i++ {
		err = allocate(b.piece(i))
	}
	b.complete = err == nil || errors.Is(err, errors.ErrUnsupported)
}

// Retry calls write, and for as long as that fails with ENOSPC, releases a piece and calls it again. It returns the
// result of the last call.
func (b *Ballast) Retry(write func() error) error {
	for {
		if err := write(); !errors.Is(err, syscall.ENOSPC) || !b.release() {
			return err
		}
	}
}

// MakeSpace releases pieces until a file of 512 KiB can be created, or none is left. It is for writes that cannot be
// retried. It tries to create such a file because statfs(2) does not say how much root can really allocate.
func (b *Ballast) MakeSpace() {
	probe := filepath.Join(b.dir, "probe")
	_ = b.Retry(func() error { return allocate(probe) }) // the caller's own writes report a disk that stays full
	discard(probe)
}

// release frees one piece, and reports whether there was one.
func (b *Ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.complete = false
	for i := range b.pieces {
		if discard(b.piece(i)) {
			return true
		}
	}
	return false
}

func allocate(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(syscall.Fallocate(int(f.Fd()), 0, 0, pieceSize), f.Close())
}

// discard removes a file, and reports whether it did.
func discard(path string) bool {
	_ = os.Truncate(path, 0) // XFS would free the blocks of an unlinked file only in the background
	return os.Remove(path) == nil
}
