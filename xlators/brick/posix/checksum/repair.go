package checksum

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
)

// maxEvidence is how many files of evidence there may be before bytes that are proven wrong are no longer kept.
const maxEvidence = 1000

// Repair performs fop.RotRepair. It changes only blocks that are on the damage list. unnoticed calls write, and undoes
// the side effects that this has on the open file's attributes.
func (f *File) Repair(q *fop.RotReq, unnoticed func(fd int, write func() error) error) error {
	off, n := q.Span.Off, q.Span.End-q.Span.Off
	if off < 0 || q.Span.End <= off || n > fop.MaxRepair || (off|n)%blockSize != 0 || int64(len(q.Data)) > n {
		return syscall.EINVAL
	}
	l, size, err := f.lockAll()
	if err != nil {
		return err
	}
	defer f.unlock(l)
	s, d := blocksOf(off, q.Span.End), f.store.damage.of(f.inode.GFID())
	if d == nil || hull(&d.blocks, s).End == 0 {
		return nil // it has been overwritten in the meantime
	}
	data, err := f.descriptor()
	if err != nil {
		return err
	}
	sums, _, err := f.verify(s, q.Data)
	if err != nil {
		return err
	}
	end := off + int64(len(q.Data))
	proven := !d.wrongLength && end == min(q.Span.End, size) && blocksum.Match(sums, q.Data)
	cuts := end < min(q.Span.End, size)
	if !covers(&d.blocks, s) || !proven && !q.Current || cuts && !covers(&d.blocks, blocksOf(off, size)) {
		return fop.ErrRotten
	}
	err = unnoticed(int(data.Fd()), func() error {
		if proven {
			return f.restore(data, q)
		}
		return f.replace(data, q, size)
	})
	if err == nil {
		f.store.repaired.Add(uint64(s.End - s.Off))
	}
	return err
}

// Condemn performs fop.RotCondemn. The bytes stay as they are, but lose their checksums, which may be those of stale
// data.
func (f *File) Condemn(bytes fop.Span) error {
	if bytes.Off < 0 || bytes.End <= bytes.Off || bytes.End-bytes.Off > fop.MaxRepair {
		return syscall.EINVAL
	}
	s := blocksOf(bytes.Off, bytes.End)
	l, size, err := f.lock(s, true)
	if err != nil {
		return err
	}
	defer f.unlock(l)
	err = f.store.damage.update(f.inode.GFID(), true, func(d *damage) { d.blocks.Add(s) })
	if s.End = min(s.End, blocksum.Count(size)); err != nil || s.End <= s.Off {
		return err
	}
	return f.vouch(s, make([]uint32, s.End-s.Off))
}

// restore writes data that matches the checksums. It needs no intent and no sync, since the checksums stay as they are.
func (f *File) restore(data *os.File, q *fop.RotReq) error {
	KeepSample(f.store.cfg.Dir, f.inode.GFID(), data, q.Span)
	if _, err := data.WriteAt(q.Data, q.Span.Off); err != nil {
		return err
	}
	return f.store.damage.remove(f.inode.GFID(), blocksOf(q.Span.Off, q.Span.End), false)
}

// replace writes data on the word of the other copies, and ends the file where they do.
func (f *File) replace(data *os.File, q *fop.RotReq, size int64) error {
	old, end := q.Span, q.Span.Off+int64(len(q.Data))
	if end < old.End {
		old.End = max(old.End, size)
	}
	if old.Off < size {
		if err := KeepEvidence(f.store.cfg.Dir, f.inode.GFID(), data, old, true); err != nil {
			return fmt.Errorf("cannot keep the corrupt bytes as evidence: %w", err)
		}
	}
	if end < old.End { // the block at the new end stays listed until the write below
		rest, cut := onward(blocksum.Count(end)), min(end, size)
		p := &plan{Change: Truncate(cut), before: size, blocks: rest, whole: rest}
		if err := f.perform(p, func() error { return data.Truncate(cut) }); err != nil || len(q.Data) == 0 {
			return err
		}
		size = cut
	}
	s := blocksOf(old.Off, end)
	return f.perform(&plan{Change: Write(old.Off, q.Data), before: size, blocks: s, whole: s}, func() error {
		_, err := data.WriteAt(q.Data, old.Off)
		return err
	})
}

// KeepSample is KeepEvidence for bytes that are certainly wrong, and only help to find the cause. It may do nothing.
func KeepSample(hidden string, g fop.GFID, data *os.File, bytes fop.Span) {
	if countEvidence(hidden) < maxEvidence {
		_ = KeepEvidence(hidden, g, data, bytes, false)
	}
}

// KeepEvidence copies a range of file g to GFID.OFFSET.TIME in fop.EvidenceDir, as far as the disk can still read it.
// hidden is the brick's .glusterfs.
func KeepEvidence(hidden string, g fop.GFID, data *os.File, bytes fop.Span, sync bool) error {
	dir := filepath.Join(hidden, fop.EvidenceDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	path := fmt.Sprintf("%s/%v.%d.%s", dir, g, bytes.Off, time.Now().UTC().Format("20060102T150405.000000"))
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, io.NewSectionReader(salvaged{data}, bytes.Off, bytes.End-bytes.Off))
	if err == nil && sync {
		err = cmp.Or(durable.Sync(to), durable.SyncDir(dir))
	}
	if err = cmp.Or(err, to.Close()); err != nil {
		_ = os.Remove(path)
	}
	return err
}

// salvaged reads a file with zeros in place of its bad sectors.
type salvaged struct{ *os.File }

func (s salvaged) ReadAt(buf []byte, off int64) (n int, err error) {
	for n < len(buf) && err == nil {
		block, got := blocksum.Block(buf[n:], 0), 0
		if got, err = s.File.ReadAt(block, off+int64(n)); errors.Is(err, syscall.EIO) {
			clear(block)
			got, err = len(block), nil
		}
		n += got
	}
	return n, err
}

// countEvidence counts up to maxEvidence files. Administrators delete them, so the number cannot be kept in memory.
func countEvidence(hidden string) int {
	dir, err := os.Open(filepath.Join(hidden, fop.EvidenceDir))
	if err != nil {
		return 0
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(maxEvidence)
	return len(names)
}
