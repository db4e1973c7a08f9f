package posix

import (
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file without a name lives only while it is open, and no healer can bring it to a brick again. If each restart
// removed it, a rolling restart would take a database's temporary files from under it. So with option keep-unlinked
// such files outlast the process, and the next one holds them until their clients have opened them again.

// BeginStop is called before a process that ends closes its clients' files. Those without a name stay on the disk then.
// x is a storage/posix; anything else is ignored.
func BeginStop(x xlator.Xlator) {
	if b, ok := x.(*brick); ok {
		b.ended.Store(true)
	}
}

// retained are the unlinked files whose last user has gone since BeginStop. They count as open until Close, so
// that a brick which is moving can still send them.
type retained struct {
	mu     sync.Mutex // guards the rest
	inodes []*inode   // pinned
	over   bool
}

// retain reports whether it has kept a parked inode open, after its last File was closed.
func (b *brick) retain(in *inode) bool {
	if !b.ended.Load() {
		return false
	}
	r := &b.retained
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.over {
		b.table.repin(in)
		in.opens.Add(1)
		r.inodes = append(r.inodes, in)
	}
	return !r.over
}

func (b *brick) releaseRetained() {
	r := &b.retained
	r.mu.Lock()
	r.over = true // so inodes no longer changes
	r.mu.Unlock()
	for _, in := range r.inodes {
		b.closed(in)
		b.put(in)
	}
}

// InheritedUnlinked returns the files without a name that the last process has left. x is as for BeginStop.
func InheritedUnlinked(x xlator.Xlator) (gs []fop.GFID) {
	if b, ok := x.(*brick); ok {
		for _, in := range b.inherited {
			gs = append(gs, in.gfid)
		}
	}
	return gs
}

// ReleaseUnlinked lets go of those files. It returns the ones that have gone by that; clients have opened the others.
// Only the first call does anything. x is as for BeginStop.
func ReleaseUnlinked(x xlator.Xlator) (gone []fop.GFID) {
	b, ok := x.(*brick)
	if !ok {
		return nil
	}
	b.release.Do(func() {
		for _, in := range b.inherited {
			if b.closed(in); in.gone.Load() {
				gone = append(gone, in.gfid)
			}
			b.put(in)
		}
	})
	return gone
}

// inheritParked goes through the files that were unlinked while open in an earlier process. It holds them as if they
// were open, or else removes them. One that still has a name gets its handle back.
func (b *brick) inheritParked() error {
	return eachName(b.parkDir, func(name string) error {
		if "unlink/"+name == fop.ChecksumEraFile ||
			b.restoreParked(name) || b.keepUnlinked && b.holdParked(name) {
			return nil
		}
		if err := unix.Unlinkat(b.parkDir, name, 0); err != syscall.EISDIR {
			return err
		}
		return nil
	})
}

// restoreParked makes what has that name in unlink/ a handle again, if its removal was interrupted. Without one, a
// healer would take the file for gone. It reports whether it has.
func (b *brick) restoreParked(name string) bool {
	var st unix.Statx_t
	g, err := b.gfidAt(b.parkDir, name)
	return err == nil && statAt(b.parkDir, name, &st) == nil && typeOf(&st) != fop.TypeDir && st.Nlink > 1 &&
		unix.Renameat2(b.parkDir, name, b.dot, string(appendRel(nil, g)), unix.RENAME_NOREPLACE) == nil
}

// holdParked holds what has that name in unlink/, and reports whether it does. A file that still has a name is not
// held: its removal was interrupted. Nor is one whose GFID another inode has: it has migrated away and back.
func (b *brick) holdParked(name string) bool {
	var st, other unix.Statx_t
	g, err := b.gfidAt(b.parkDir, name)
	if err != nil || g.String() != name || statAt(b.parkDir, name, &st) != nil || typeOf(&st) != fop.TypeReg ||
		st.Nlink != 1 || statAt(b.dot, string(appendRel(nil, g)), &other) != syscall.ENOENT {
		return false
	}
	in := b.newInode(g, &st, -1)
	in.parked.Store(true)
	in.opens.Store(1)
	b.table.add(in)
	b.inherited = append(b.inherited, in)
	return true
}

// Opens returns how many times a file is open, and so whether it would outlive its last name.
func (b *brick) Opens(g fop.GFID) int {
	in := b.table.pin(g)
	if in == nil {
		return 0
	}
	defer b.put(in)
	return int(in.opens.Load())
}
