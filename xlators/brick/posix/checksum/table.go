package checksum

import (
	"cmp"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
)

// The methods here present the record's checksums and the table's as one array. All but Lend need f.mu.

func (f *File) tablePath() string {
	g := f.inode.GFID()
	return f.store.tableDir(g[0]) + "/" + g.String() + "." + f.inode.Identity()
}

// openTable opens the table if there is one.
func (f *File) openTable() error {
	if f.table != nil || !f.hasTable {
		return nil
	}
	err := f.openTableWith(0)
	if err == unix.ENOENT {
		f.hasTable = false
		f.tableDamaged()
		return nil
	}
	return err
}

func (f *File) openTableWith(flags int) error {
	path := f.tablePath()
	fd, err := unix.Open(path, flags|unix.O_RDWR|unix.O_NOFOLLOW|unix.O_NOATIME|unix.O_CLOEXEC, 0o600)
	if err == nil {
		f.table, f.hasTable = os.NewFile(uintptr(fd), path), true
	}
	return err
}

// createTable opens the table, and creates it if necessary. One that no record refers to is left over from a crash.
func (f *File) createTable() error {
	if err := f.openTable(); err != nil || f.hasTable {
		return err
	}
	err := f.openTableWith(unix.O_CREAT | unix.O_TRUNC)
	if err == unix.ENOENT {
		if err = os.MkdirAll(filepath.Dir(f.tablePath()), 0o700); err == nil {
			err = f.openTableWith(unix.O_CREAT)
		}
	}
	return err
}

func (f *File) dropTable() {
	_, _ = f.table.Close(), unix.Unlink(f.tablePath()) // see createTable and Store.Sweep
	f.table, f.hasTable = nil, false
}

func (f *File) tableDamaged() {
	if !f.reported {
		f.store.cfg.Log.Warn("some checksums of a file are damaged or missing, and will be computed again",
			"gfid", f.inode.GFID(), "table", f.tablePath())
	}
	f.wantCheck()
	f.reported = true
}

// get returns the checksums of some blocks.
func (f *File) get(s fop.Span) ([]uint32, error) {
	sums := make([]uint32, s.End-s.Off)
	copy(sums, f.head[min(s.Off, int64(len(f.head))):])
	first := max(s.Off, headBlocks)
	if first >= s.End {
		return sums, nil
	}
	if err := f.openTable(); err != nil || !f.hasTable {
		return sums, err
	}
	damaged, err := blocksum.Read(f.table, first, sums[first-s.Off:])
	if damaged {
		f.tableDamaged()
	}
	return sums, err
}

// set stores checksums from a block on, which are within the intent.
func (f *File) set(block int64, sums []uint32) error {
	for ; block < headBlocks && len(sums) > 0; block, sums = block+1, sums[1:] {
		for int64(len(f.head)) <= block {
			f.head = append(f.head, blocksum.Unknown)
		}
		f.head[block] = sums[0]
	}
	if len(sums) == 0 || f.removed {
		return nil
	}
	err := f.createTable()
	if err == nil {
		err = blocksum.Write(f.table, block, sums)
	}
	if err != nil {
		return f.abandon(err)
	}
	return nil
}

// forget makes the checksums of some blocks unknown, which are within the intent.
func (f *File) forget(s fop.Span) error {
	if n := int64(len(f.head)); s.End >= n {
		f.head = f.head[:min(s.Off, n)]
	} else {
		clear(f.head[s.Off:s.End])
	}
	if s.End <= headBlocks {
		return nil
	}
	err := f.openTable()
	if err == nil && f.hasTable {
		err = clearTable(f.table, s)
	}
	if err != nil {
		return f.abandon(err)
	}
	return nil
}

// clearTable punches out the pages that are within s, and rewrites those at its ends.
func clearTable(table *os.File, s fop.Span) error {
	const per, size = blocksum.PerPage, blocksum.PageSize
	info, err := table.Stat()
	if err != nil {
		return err
	}
	pages := (info.Size() + size - 1) / size
	s.End = min(s.End, pages*per)
	first, end := (s.Off+per-1)/per, s.End/per
	rewrite := func(from, to int64) error { return blocksum.Write(table, from, make([]uint32, max(to-from, 0))) }
	switch {
	case first >= end:
		return rewrite(s.Off, s.End)
	case end == pages:
		err = table.Truncate(first * size)
	default:
		err = unix.Fallocate(int(table.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, first*size,
			(end-first)*size)
	}
	return cmp.Or(err, rewrite(s.Off, first*per), rewrite(end*per, s.End))
}

// Lend calls lend with the descriptor of the table, if the file has one. The inode must be in use.
func (f *File) Lend(lend func(fd int)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.openTable() == nil && f.hasTable {
		lend(int(f.table.Fd()))
	}
}
