package posix

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
)

// The kernel limits dirty data in bytes, as a share of memory. On a hard disk, that many scattered blocks take minutes
// to write, and every syncfs(2) waits for them: that of another client, of a snapshot, of a brick that is stopping.
//
// So a brick has a limit of its own, in regions. A hard disk needs about as long to transfer a region as to seek to
// one, so their number stands for seconds of its work, whether the writes are scattered or not. The brick hands regions
// to the disk in the background, and a write waits only if the disk does not keep up.
const (
	regionSize = 256 << 10
	// A write-out begins at writeOutFrom dirty regions. Rewrites of a smaller part of the files stay in memory.
	writeOutFrom = 512
	// Writers wait at mostRegions, which includes those of the write-out that the disk has not accepted yet.
	mostRegions = 2 * writeOutFrom
	// longestRun is how many regions of a file are handed over in one call, so that writers get room in small steps.
	longestRun = 32
	// longestWait for a region lets a write through during a long sync. Its client may have a delegation to return, and
	// one of 0.10 would eject the brick.
	longestWait = timeouts.Frame / 4
)

type region struct {
	file  fop.GFID
	index int64
}

func (a region) compare(b region) int {
	return cmp.Or(bytes.Compare(a.file[:], b.file[:]), cmp.Compare(a.index, b.index))
}

// dirtyRegions are those that have been written to since they were last handed to the disk. Some will be clean after a
// sync, which costs only a needless call.
type dirtyRegions struct {
	places chan struct{} // holds a token for each region in set or in the write-out
	due    chan struct{} // holds a token if set may have writeOutFrom regions

	mu  sync.Mutex
	set map[region]struct{} // guarded by mu
}

func newDirtyRegions() *dirtyRegions {
	return &dirtyRegions{places: make(chan struct{}, mostRegions), due: make(chan struct{}, 1),
		set: map[region]struct{}{}}
}

// add notes that n bytes were written at off, and waits until there is room for their regions, or until ctx or done
// ends. A file's first region is free, so that a program that saves small files never waits behind one that fills an
// image.
func (d *dirtyRegions) add(ctx context.Context, done <-chan struct{}, file fop.GFID, off, n int64) {
	for i := max(off/regionSize, 1); n > 0 && i <= (off+n-1)/regionSize; i++ {
		if d.has(region{file, i}) {
			continue
		}
		select {
		case d.places <- struct{}{}:
			d.insert(region{file, i})
		case <-time.After(longestWait):
			return
		case <-ctx.Done():
			return
		case <-done:
			return
		}
	}
}

func (d *dirtyRegions) has(r region) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, has := d.set[r]
	return has
}

// insert adds a region for which the caller has taken a place.
func (d *dirtyRegions) insert(r region) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, has := d.set[r]; has { // another writer was faster
		<-d.places
	}
	if d.set[r] = struct{}{}; len(d.set) == writeOutFrom {
		select {
		case d.due <- struct{}{}:
		default:
		}
	}
}

// take empties the set, and returns its regions in order. They keep their places.
func (d *dirtyRegions) take() []region {
	d.mu.Lock()
	set := d.set
	d.set = map[region]struct{}{}
	d.mu.Unlock()
	return slices.SortedFunc(maps.Keys(set), region.compare)
}

// writeOut calls submit for the dirty regions whenever there are enough, until done is closed.
//
// Each write-out begins with awaitSyncs. A syncfs(2) passes over the dirty data twice and then flushes several times,
// and at each step it would wait behind a new write-out. Without those, the writers soon run out of room.
func (d *dirtyRegions) writeOut(done <-chan struct{}, awaitSyncs func(), submit func(file fop.GFID, off, n int64)) {
	for {
		select {
		case <-done:
			return
		case <-d.due:
		}
		awaitSyncs()
		for rest := d.take(); len(rest) > 0; {
			first, n := rest[0], 1
			for n < min(len(rest), longestRun) && rest[n].file == first.file {
				n++
			}
			submit(first.file, first.index*regionSize, (rest[n-1].index+1-first.index)*regionSize)
			for range n {
				<-d.places
			}
			rest = rest[n:]
		}
	}
}

// submit has the kernel begin to write a range of a file. That blocks while the disk's queue is full, which paces the
// writers. It must not wait for the result: the kernel would report a failure here, and no longer to a later fsync.
func (b *brick) submit(file fop.GFID, off, n int64) {
	in, err := b.get(file)
	if err != nil {
		return // it has been deleted
	}
	defer b.put(in)
	_ = b.withReadFd(in, func(fd int) error { return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE) })
}

// dirtied follows a write of n bytes at off that has left them in the page cache. It may wait for the disk.
func (f *file) dirtied(ctx context.Context, off, n int64) {
	f.b.regions.add(ctx, f.b.done, f.in.gfid, off, n)
}
