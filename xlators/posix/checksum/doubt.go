package checksum

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"

	"github.com/gofs/gofs/internal/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// After a crash, the blocks of an intent are unproven until a scrub has verified them, and stay in the intent for as
// long. One that contradicts its checksum is doubtful: it has either been written or rotted. Computing its checksum
// again could vouch for rot, and calling it corrupt would lose what all bricks had just written. So readers prefer
// other copies, and the healer has it replaced by an up-to-date one (TestCrashDoesNotLaunderRot).

// inherit takes over a range of a stored intent, in a file of size bytes. f.mu is held.
func (f *File) inherit(s fop.Span, size int64) error {
	end := max(s.Off, min(s.End, blocksum.Count(size)))
	f.unproven.Add(fop.Span{Off: s.Off, End: end})
	useless := []fop.Span{{Off: end, End: s.End}}
	if d := f.store.damage.of(f.inode.GFID()); d != nil { // these were to lose their checksums, which may match
		useless = slices.AppendSeq(useless, d.blocks.Within(s))
	}
	for _, part := range useless {
		if part.Off == part.End {
			continue
		}
		if err := f.forget(part); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) isUnproven(block fop.Span) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return covers(&f.unproven, block)
}

func (s *Store) doubtPath(g fop.GFID) string {
	return filepath.Join(s.cfg.Dir, fop.DoubtfulDir, g.String())
}

// ForgetDoubt takes a file off the heal daemon's list of those with doubtful blocks.
func (s *Store) ForgetDoubt(g fop.GFID) { _ = os.Remove(s.doubtPath(g)) }

// doubt notes a doubtful block, and tells the heal daemon. If that fails, the next read or scrub tries again.
func (f *File) doubt(block fop.Span) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.doubtful.Add(block)
	if path := f.store.doubtPath(f.inode.GFID()); !f.announced {
		f.announced = os.MkdirAll(filepath.Dir(path), 0o700) == nil && os.WriteFile(path, nil, 0o600) == nil
	}
}

// doubtfulIn returns the blocks in s that have been found doubtful. If the file has none, the healer is done with it.
func (f *File) doubtfulIn(s fop.Span) []fop.Span {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.doubtful.All()) == 0 {
		f.store.ForgetDoubt(f.inode.GFID())
		f.announced = false
	}
	return slices.Collect(f.doubtful.Within(s))
}

// AcceptDoubtful gives the doubtful blocks checksums of their own, because no other copy is up to date.
func (f *File) AcceptDoubtful() error {
	if f.doubtfulIn(onward(0)) == nil {
		return nil
	}
	l, size, err := f.lockAll()
	if err != nil {
		return err
	}
	defer f.unlock(l)
	return f.resolve(f.doubtfulIn(onward(0)), nil, size, nil)
}

// resolve ends the doubt about some blocks. offer, if not nil, has them as an up-to-date copy does. The whole file is
// locked. For unnoticed, see Repair.
func (f *File) resolve(blocks []fop.Span, offer *fop.RotReq, size int64,
	unnoticed func(fd int, write func() error) error) error {
	for _, s := range blocks {
		for block := s.Off; block < min(s.End, blocksum.Count(size)); block++ {
			var theirs []byte
			if offer != nil {
				theirs = blocksum.Block(offer.Data, int(block-offer.Span.Off/blockSize))
			}
			if err := f.resolveBlock(block, theirs, unnoticed); err != nil {
				return err
			}
		}
		f.mu.Lock()
		f.doubtful = without(&f.doubtful, s)
		if !f.incomplete { // otherwise a scrub has yet to reach some, and takes these off too
			f.unproven = f.doubtful.Clone()
		}
		f.store.enqueue(f)
		f.mu.Unlock()
	}
	return nil
}

// resolveBlock keeps the block if theirs is shorter. Nothing is counted as rot, since the copies also differ in the
// writes that a crash has interrupted.
func (f *File) resolveBlock(block int64, theirs []byte, unnoticed func(fd int, write func() error) error) error {
	data, err := f.descriptor()
	if err != nil {
		return err
	}
	ours := make([]byte, blockSize)
	n, err := readAt(data, ours, block*blockSize)
	if err != nil {
		return err
	}
	ours = ours[:n]
	if _, _, doubts, err := f.verify(one(block), ours); err != nil || !doubts {
		return err
	}
	if len(theirs) >= n && !bytes.Equal(ours, theirs[:n]) {
		f.store.cfg.Log.Info("replacing a block that differs from the other bricks' after a crash",
			"gfid", f.inode.GFID(), "offset", block*blockSize)
		ours = theirs[:n]
		err = unnoticed(int(data.Fd()), func() error { _, err := data.WriteAt(ours, block*blockSize); return err })
	}
	if err != nil {
		return err
	}
	return f.vouch(one(block), []uint32{blocksum.Of(ours)})
}
