package posix

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ErrNoChecksums ends a scrub of a brick whose option bitrot is off.
const ErrNoChecksums = brickErr("the brick keeps no checksums")

// scrubPiece is how many bytes a scrub reads at once. Writes to them wait meanwhile.
const scrubPiece = 8 << 20

// A Scrubber verifies the files of a brick. It is safe for concurrent use.
type Scrubber struct{ b *brick }

// ScrubberOf returns the Scrubber of a storage/posix.
func ScrubberOf(x xlator.Xlator) Scrubber { return Scrubber{x.(*brick)} }

// Report returns what reads and scrubs have found, or nil if checksums are off.
func (s Scrubber) Report() *checksum.Report {
	if store := s.b.sums.store.Load(); store != nil {
		return store.Report()
	}
	return nil
}

// Urgent delivers files that should not wait for the next scrub: they lack checksums, or the disk has failed a read.
func (s Scrubber) Urgent() <-chan fop.GFID { return s.b.sums.check }

// Files calls visit with the regular files whose GFID begins with this byte, in ascending order, and with the bytes
// that each occupies. Going by handles, it meets each file once, however it is linked or renamed.
func (s Scrubber) Files(first byte, visit func(g fop.GFID, bytes uint64) error) error {
	top := fmt.Sprintf("%s/%02x/", s.b.dotPath, first)
	dirs, err := os.ReadDir(top)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, dir := range dirs {
		handles, err := os.ReadDir(top + dir.Name())
		if err != nil && dir.IsDir() {
			return err
		}
		for _, h := range handles {
			g, err := fop.ParseGFID(h.Name())
			if err != nil || !h.Type().IsRegular() {
				continue
			}
			var st unix.Statx_t
			_ = statAt(s.b.dot, string(appendRel(nil, g)), &st) // scrubbing the file reports the error
			if err := visit(g, min(st.Size, st.Blocks*512)); err != nil {
				return err
			}
		}
	}
	return nil
}

// Sweep deletes orphaned checksums among the GFIDs that begin with this byte.
func (s Scrubber) Sweep(first byte) {
	store := s.b.sums.store.Load()
	if store == nil {
		return
	}
	store.Sweep(first, func(g fop.GFID, identity string) bool {
		defer s.b.gfids.lock(s.b.gfids.of(g))()
		for _, rel := range []string{string(appendRel(nil, g)), "unlink/" + g.String()} {
			var st unix.Statx_t
			err := statAt(s.b.dot, rel, &st)
			if err != syscall.ENOENT && (err != nil || identOf(&st).String() == identity) {
				return true
			}
		}
		return false
	})
}

// File scrubs a file from an offset on, as checksum.File.Scrub does.
func (s Scrubber) File(g fop.GFID, off int64, step func(off int64, n int) error) (rotten bool, _ error) {
	in, err := s.b.get(g)
	if err != nil {
		return false, err
	}
	defer s.b.put(in)
	if in.typ != fop.TypeReg || s.b.unfitToServe(in) {
		return false, syscall.EIO
	}
	gate := &s.b.sums.gate
	gate.RLock()
	defer gate.RUnlock()
	sums := s.b.sumsOf(in)
	if sums == nil {
		return false, ErrNoChecksums
	}
	buf := s.b.pool.Get(scrubPiece)
	defer buf.Free()
	if !aligned(buf.B, 0) {
		buf.B = alignedBuf(scrubPiece)
	}
	return sums.Scrub(off, buf.B, func(off int64, n int) error {
		gate.RUnlock() // step may rest for a long time
		err := step(off, n)
		if gate.RLock(); err == nil && s.b.sumsOf(in) != sums {
			return ErrNoChecksums
		}
		return err
	})
}
