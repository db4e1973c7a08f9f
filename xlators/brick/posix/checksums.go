package posix

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// With option bitrot, all reads of file data go through readData and all changes through changeData.

// checksums is the brick's switch for them.
type checksums struct {
	// gate is held for reading during I/O, so that no change is in progress when store is replaced.
	gate  sync.RWMutex
	store atomic.Pointer[checksum.Store] // nil if they are off
	check chan fop.GFID                  // see checksum.Config
}

// SetChecksums changes the option bitrot of a running storage/posix. Turning it off discards all checksums.
func SetChecksums(x xlator.Xlator, on bool) error {
	if b, ok := x.(*brick); ok && on != (b.sums.store.Load() != nil) {
		return b.setChecksums(on)
	}
	return nil
}

// startChecksums applies the option at the start. A brick that is too full to begin an era must still serve.
func (b *brick) startChecksums(opts xlator.Options) error {
	on, err := opts.Bool("bitrot", false)
	if err != nil {
		return err
	}
	b.sums.check = make(chan fop.GFID, 1024)
	if err = b.setChecksums(on); fop.IsFull(err) {
		b.log.Error("serving without checksums; free some space and restart the brick", "error", err)
		return b.setChecksums(false)
	}
	return err
}

func (b *brick) setChecksums(on bool) (err error) {
	var next, previous *checksum.Store
	b.sums.gate.Lock()
	if on {
		next, err = checksum.Open(checksum.Config{Dir: b.dotPath, Sync: b.syncAll, Fsync: b.fsync,
			Check: b.sums.check, Log: b.log})
	} else {
		err = checksum.Discard(b.dotPath)
	}
	if err == nil {
		previous = b.sums.store.Swap(next)
	}
	b.sums.gate.Unlock()
	if err != nil {
		return fmt.Errorf("cannot apply option bitrot: %w", err)
	}
	if previous != nil {
		previous.Close()
	}
	for _, dir := range checksum.Obsolete(b.dotPath, next) {
		b.wg.Go(func() { b.removeTables(dir) })
	}
	return nil
}

// removeTables deletes a directory piece by piece, and leaves the rest to the next start if the brick stops.
func (b *brick) removeTables(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		select {
		case <-b.done:
			return
		default:
			_ = os.RemoveAll(dir + "/" + e.Name())
		}
	}
	_ = os.Remove(dir)
}

// sumsOf returns the checksums of a pinned regular file, or nil if they are off.
func (b *brick) sumsOf(in *inode) *checksum.File {
	for {
		f, s := in.sums.Load(), b.sums.store.Load()
		if s == nil {
			return nil
		}
		if f.In(s) {
			return f
		}
		in.sums.CompareAndSwap(f, s.File(summedInode{b, in}))
	}
}

// readData calls read, and verifies the result.
func (b *brick) readData(in *inode, buf []byte, off int64, read checksum.ReadFunc) (int, error) {
	if b.sums.store.Load() != nil {
		b.sums.gate.RLock()
		defer b.sums.gate.RUnlock()
		if sums := b.sumsOf(in); sums != nil {
			return sums.Read(buf, off, read)
		}
	}
	return read(buf, off)
}

// trueSize is checksum.File.Size. A caller may already hold the gate, and the checksums do not matter while somebody is
// waiting to turn them off.
func (b *brick) trueSize(in *inode, seen uint64) uint64 {
	if !b.KeepsChecksums() || in.typ != fop.TypeReg || in.gone.Load() || in.parked.Load() || !b.sums.gate.TryRLock() {
		return seen
	}
	defer b.sums.gate.RUnlock()
	if sums := b.sumsOf(in); sums != nil {
		return uint64(sums.Size(int64(seen)))
	}
	return seen
}

// seek is lseek(2) for data or a hole. Data that the brick's filesystem has lost does not count as a hole.
func (f *file) seek(off int64, whence int) (int64, error) {
	found, err := unix.Seek(f.fd, off, whence)
	f.b.sums.gate.RLock()
	defer f.b.sums.gate.RUnlock()
	sums := f.b.sumsOf(f.in)
	if sums == nil || off < 0 || err != nil && err != unix.ENXIO {
		return found, err
	}
	a, statErr := f.attrs()
	size, end := int64(a.Size), found
	if err != nil {
		end = size
	}
	if whence == unix.SEEK_DATA && off < end {
		if lost := sums.LostIn(off, end); lost < end {
			return lost, nil
		}
	} else if whence == unix.SEEK_HOLE && end < size && sums.LostIn(end, end+1) == end {
		return size, nil
	}
	return found, cmp.Or(statErr, err)
}

// changeData calls do, which makes the change c. See checksum.File.Change.
func (b *brick) changeData(in *inode, c checksum.Change, do func() error) error {
	b.sums.gate.RLock()
	defer b.sums.gate.RUnlock()
	if sums := b.sumsOf(in); sums != nil && in.typ == fop.TypeReg {
		return sums.Change(c, do)
	}
	return do()
}

// KeepsChecksums reports whether option bitrot is in effect.
func (b *brick) KeepsChecksums() bool { return b.sums.store.Load() != nil }

// Checksums is checksum.File.Export, and returns nil if they are off.
func (b *brick) Checksums(g fop.GFID, length int64, blocks fop.Span) (sums []uint32, err error) {
	err = b.withSums(g, func(f *checksum.File) (err error) { sums, err = f.Export(length, blocks); return err })
	return sums, err
}

// ImportChecksums is checksum.File.Import, and does nothing if they are off.
func (b *brick) ImportChecksums(g fop.GFID, block int64, sums []uint32) error {
	return b.withSums(g, func(f *checksum.File) error { return f.Import(block, sums) })
}

func (b *brick) withSums(g fop.GFID, do func(*checksum.File) error) error {
	in, err := b.get(g)
	if err != nil {
		return err
	}
	defer b.put(in)
	b.sums.gate.RLock()
	defer b.sums.gate.RUnlock()
	if sums := b.sumsOf(in); sums != nil && in.typ == fop.TypeReg {
		return do(sums)
	}
	return nil
}

// sumNew gives checksums to a new inode that is not in the table yet. c is its content, or nil.
func (b *brick) sumNew(in *inode, c *fop.Copy) {
	if s := b.sums.store.Load(); s != nil && in.typ == fop.TypeReg {
		f := s.NewFile(summedInode{b, in})
		if in.sums.Store(f); c != nil { // without a record, an error can only leave checksums unknown
			_ = f.Change(checksum.Write(0, c.Content), func() error { return nil })
		}
	}
}

// dropSums deletes the checksums of an inode that is gone. Its stripe is held.
func (b *brick) dropSums(in *inode) {
	if sums := b.sumsOf(in); sums != nil && in.typ == fop.TypeReg {
		sums.Removed()
	}
}

// lend describes the descriptors from which a local mount can read the file, and verify it if it has to.
func (f *file) lend() (data, table fop.Descriptor) {
	describe := func(fd int) fop.Descriptor {
		var st unix.Stat_t
		if unix.Fstat(fd, &st) != nil {
			return fop.Descriptor{}
		}
		return fop.Descriptor{Number: fd, Dev: st.Dev, Ino: st.Ino}
	}
	if sums := f.b.sumsOf(f.in); sums != nil {
		if sums.Lend(func(fd int) { table = describe(fd) }); table.Ino == 0 {
			return data, table
		}
	}
	return describe(f.fd), table
}

// partly returns an error that cannot be taken for a refusal if n bytes were written before it.
func partly(n int, err error) error {
	if err != nil && n > 0 && !fop.MayHaveChanged(err) {
		return syscall.EIO
	}
	return err
}

func (c control) Rot(_ context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	b, r := c.b, &fop.RotReply{}
	if q.Step == fop.RotKeep {
		return r, b.keepEvidence(q.GFID, q.Span)
	}
	b.sums.gate.RLock()
	defer b.sums.gate.RUnlock()
	s := b.sums.store.Load()
	if s == nil {
		return nil, syscall.ENODATA
	}
	in, err := b.get(q.GFID)
	if fop.IsGone(err) {
		s.Forget(q.GFID)
	}
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	switch {
	case q.Step == fop.RotQuery:
		r.Rotten = s.Rotten(q.GFID)
	case q.Step == fop.RotLost:
		s.MarkLost(q.GFID)
	case q.Step == fop.RotCondemn && in.typ == fop.TypeReg:
		err = b.sumsOf(in).Condemn(q.Span)
	case q.Step == fop.RotRepair && in.typ == fop.TypeReg:
		err = b.sumsOf(in).Repair(q, unnoticed)
		in.changed()
		b.recount(in, -1)
	default:
		err = syscall.EINVAL
	}
	return r, err
}

// keepEvidence performs fop.RotKeep.
func (b *brick) keepEvidence(g fop.GFID, s fop.Span) error {
	in, err := b.get(g)
	if err != nil {
		return err
	}
	defer b.put(in)
	if in.typ != fop.TypeReg || s.Off < 0 || s.End <= s.Off {
		return syscall.EINVAL
	}
	data, err := summedInode{b, in}.Open(syscall.O_RDONLY)
	if err != nil {
		return err
	}
	defer data.Close()
	return checksum.KeepEvidence(b.dotPath, g, data, s, true)
}

// unnoticed calls write, and then restores the file's mtime and the capabilities that writing takes away.
func unnoticed(fd int, write func() error) error {
	const capability = "security.capability"
	var st unix.Statx_t
	if err := statFd(fd, &st); err != nil {
		return err
	}
	value, absent := readx(nil, func(buf []byte) (int, error) { return unix.Fgetxattr(fd, capability, buf) })
	err := write()
	if absent == nil {
		err = cmp.Or(err, unix.Fsetxattr(fd, capability, value, 0))
	}
	return cmp.Or(err, utimensat(fd, "", &[2]timespec{keepTime, timespecOf(timeOf(st.Mtime))}, 0))
}

// summedInode implements checksum.Inode.
type summedInode struct {
	b  *brick
	in *inode
}

func (s summedInode) GFID() fop.GFID   { return s.in.gfid }
func (s summedInode) Identity() string { return s.in.id.String() }
func (s summedInode) InUse() bool      { return s.in.opens.Load() > 0 }
func (s summedInode) Pin()             { s.b.table.repin(s.in) }
func (s summedInode) Unpin()           { s.b.put(s.in) }

func (id ident) String() string { return fmt.Sprintf("%x-%x-%x", id.ino, id.btime.Sec, id.btime.Nsec) }

func (s summedInode) Size() (int64, error) {
	var st unix.Statx_t
	err := s.b.stat(s.in, &st)
	if err == nil && identOf(&st) != s.in.id {
		err = syscall.ESTALE
	}
	return int64(st.Size), err
}

// at calls do with the path of the handle, unless that may belong to another inode with the same GFID by now.
func (s summedInode) at(do func(path string) error) error {
	if s.in.gone.Load() || s.in.parked.Load() {
		if _, err := s.Size(); err != nil {
			return err
		}
	}
	return s.b.atPath(s.in, do)
}

func (s summedInode) Open(flags int) (f *os.File, err error) {
	err = s.at(func(path string) error {
		fd, err := unix.Open(path, flags|unix.O_NOFOLLOW|unix.O_NOATIME|unix.O_CLOEXEC, 0)
		if err == nil {
			f = os.NewFile(uintptr(fd), path)
		}
		return err
	})
	return f, err
}

func (s summedInode) Record() ([]byte, error) {
	value, err := s.b.getx(s.in, fop.ChecksumXattr, make([]byte, 512))
	if err == syscall.ENODATA {
		return nil, nil
	}
	return value, err
}

func (s summedInode) SetRecord(value []byte) error {
	return s.at(func(path string) error {
		if value != nil {
			return unix.Lsetxattr(path, fop.ChecksumXattr, value, 0)
		}
		if err := unix.Lremovexattr(path, fop.ChecksumXattr); err != syscall.ENODATA {
			return err
		}
		return nil
	})
}
