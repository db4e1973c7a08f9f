package nfs

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client reads a directory in pages, and asks for each with the cookie of the last entry that it got. The graph's
// offsets cannot be the cookies, since they hold only for one copy of the directory. So an entry's cookie is a hash of
// its name, and entries are sent in the order of their cookies. Any server can then carry on from any cookie, and a
// name that exists throughout is listed once, whatever is created, removed or migrated meanwhile.
//
// Sorting takes a pass through the whole directory. Its result is a window, which is kept for the following pages. The
// first page gets a random cookie verifier, by which those find it, so no client is served from a window that is older
// than its own first page. A window has at most windowSize entries, and a larger directory takes several passes.

const (
	// The cookies of "." and "..". The others are higher, and have 63 bits.
	dotCookie, dotDotCookie = 1, 2

	// maxListing bounds the bytes of a page.
	maxListing = 64 << 10
	// windowSize is the number of entries in a full window, each of which takes 40 bytes and its name.
	windowSize = 1 << 17
	// keptEntries bounds the entries in all windows of a volume.
	keptEntries = 4 * windowSize
	// passesAtOnce is how many large directories of a volume are read at a time, and largeDirectory their least size.
	passesAtOnce, largeDirectory = 2, 4096
	// windowIdleTime is how long a window waits for its client.
	windowIdleTime = 30 * time.Second
	// lookupsAtOnce is how many entries of a page are looked up in parallel.
	lookupsAtOnce = 16
)

type entry struct {
	cookie, fileID uint64
	name           string
}

func cookieOf(dir fop.GFID, name string) uint64 {
	return max(hashOf(string(dir[:])+name)>>1, dotDotCookie+1)
}

func byCookie(a, b entry) int { return cmp.Compare(a.cookie, b.cookie) }

// A window has the entries that follow the cookie after, sorted. It is never changed.
type window struct {
	after   uint64
	entries []entry
	last    bool // no entries follow these
}

// from returns the entries that follow a cookie, and false if the window cannot tell what comes next.
func (w window) from(cookie uint64) ([]entry, bool) {
	i, found := slices.BinarySearchFunc(w.entries, entry{cookie: cookie}, byCookie)
	if found {
		i++
	}
	return w.entries[i:], cookie >= w.after && (w.last || i < len(w.entries))
}

// A listingID names one client's way through a directory.
type listingID struct {
	dir      fop.GFID
	verifier uint64
}

// listings keeps windows between the pages. It is safe for concurrent use.
type listings struct {
	size   int           // windowSize, except in tests
	passes chan struct{} // has an element for each large directory that is being read

	mu   sync.Mutex
	kept map[listingID]keptWindow // guarded by mu
}

type keptWindow struct {
	window
	used time.Time
}

func newListings() *listings {
	return &listings{size: windowSize, passes: make(chan struct{}, passesAtOnce), kept: map[listingID]keptWindow{}}
}

// take removes a listing's window, and returns it. An unknown listing has the zero window.
func (l *listings) take(id listingID) window {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer delete(l.kept, id)
	return l.kept[id].window
}

// keep makes room by forgetting the windows that have been unused for longest.
func (l *listings) keep(id listingID, w window) {
	const mostWindows = 256
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kept[id] = keptWindow{w, time.Now()}
	for {
		total, oldest := 0, id
		for other, k := range l.kept {
			if total += len(k.entries); k.used.Before(l.kept[oldest].used) {
				oldest = other
			}
		}
		if total <= keptEntries && len(l.kept) <= mostWindows {
			return
		}
		delete(l.kept, oldest)
	}
}

func (l *listings) forgetIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.kept, func(_ listingID, k keptWindow) bool { return time.Since(k.used) > windowIdleTime })
}

// readWindow makes a pass through the request's directory. With plus it also fills the graph's cache of attributes.
func (q *request) readWindow(ctx context.Context, after uint64, plus bool) (window, error) {
	w, l := window{after: after, last: true}, q.volume.listings
	opened, err := q.view.Opendir(ctx, &fop.OpendirReq{Req: q.header, GFID: q.gfid})
	if err != nil {
		return w, err
	}
	defer opened.Dir.Close()
	if err := q.addDots(ctx, &w); err != nil {
		return w, err
	}
	for off, large := uint64(0), false; ; {
		r, err := opened.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: q.header, Off: off, Size: maxListing, Plus: plus})
		if err != nil {
			return w, err
		}
		for _, e := range r.Entries {
			if cookie := cookieOf(q.gfid, e.Name); cookie > after {
				w.entries = append(w.entries, entry{cookie, e.Iatt.GFID.Ino(), e.Name})
			}
			off = e.Off
		}
		if r.EOF || len(r.Entries) == 0 {
			w.trim(l.size)
			return w, nil
		} else if len(w.entries) >= 2*l.size {
			w.trim(l.size)
		}
		if len(w.entries) >= largeDirectory && !large {
			select {
			case l.passes <- struct{}{}:
				large = true
				defer func() { <-l.passes }()
			case <-ctx.Done():
				return w, ctx.Err()
			}
		}
	}
}

func (q *request) addDots(ctx context.Context, w *window) error {
	if w.after < dotCookie {
		w.entries = append(w.entries, entry{dotCookie, q.gfid.Ino(), "."})
	}
	if w.after < dotDotCookie {
		parent, err := q.parent(ctx)
		if fop.Errno(err) == syscall.ESTALE { // as under .snaps; only the number is wrong then
			parent = q.gfid
		} else if err != nil {
			return err
		}
		w.entries = append(w.entries, entry{dotDotCookie, parent.Ino(), ".."})
	}
	return nil
}

// trim sorts the entries, and keeps the first size of them.
func (w *window) trim(size int) {
	slices.SortFunc(w.entries, byCookie)
	if w.entries = slices.Compact(w.entries); len(w.entries) > size {
		w.entries, w.last = slices.Clone(w.entries[:size]), false
	}
}

func (q *request) readdir(ctx context.Context) ([]any, error) {
	var cookie, verifier uint64
	var size uint32
	if err := q.Decode(&cookie, &verifier, &size); err != nil {
		return nil, err
	}
	return q.page(ctx, cookie, verifier, size, false)
}

func (q *request) readdirplus(ctx context.Context) ([]any, error) {
	var cookie, verifier uint64
	var namesSize, size uint32 // the first is only a hint
	if err := q.Decode(&cookie, &verifier, &namesSize, &size); err != nil {
		return nil, err
	}
	return q.page(ctx, cookie, verifier, size, true)
}

// page returns the results with the entries that follow a cookie, in at most size bytes.
func (q *request) page(ctx context.Context, cookie, verifier uint64, size uint32, plus bool) ([]any, error) {
	dir, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	} else if !dir.IsDir() {
		return nil, syscall.ENOTDIR
	} else if err := q.view.Access(ctx, &q.header, q.gfid, fop.ToRead); err != nil {
		return nil, err
	}
	size = min(size, maxListing)
	grant, err := q.conn.outgoing.Acquire(ctx, int64(size), q.conn.account.Replies)
	if err != nil {
		return nil, err
	}
	if q.free = grant.Release; cookie == 0 {
		verifier = rand.Uint64()
	}
	id := listingID{q.gfid, verifier}
	w := q.volume.listings.take(id)
	rest, ok := w.from(cookie)
	if !ok {
		if w, err = q.readWindow(ctx, cookie, plus); err != nil {
			return nil, err
		}
		rest = w.entries
	}
	n := fitting(rest, int(size), plus)
	if n == 0 && len(rest) > 0 {
		return nil, errTooSmall
	}
	atEnd := w.last && n == len(rest)
	if !atEnd {
		q.volume.listings.keep(id, w)
	}
	return []any{q.volume.optionalOf(dir), verifier, q.encodeEntries(ctx, rest[:n], plus), false, atEnd}, nil
}

// fitting returns how many entries fit into a reply of size bytes.
func fitting(entries []entry, size int, plus bool) int {
	const perReply, perEntry, perPlus = 108, 24, 132
	size -= perReply
	for i, e := range entries {
		if size -= perEntry + (len(e.name)+3)&^3; plus {
			size -= perPlus
		}
		if size < 0 {
			return i
		}
	}
	return len(entries)
}

// encodeEntries returns a list of entry3, or of entryplus3. The attributes in the window could be out of date, so each
// name is looked up now. One that fails, because it is gone, for example, is sent without attributes.
func (q *request) encodeEntries(ctx context.Context, entries []entry, plus bool) (list []any) {
	if !plus {
		for _, e := range entries {
			list = append(list, true, e.fileID, e.name, e.cookie)
		}
		return list
	}
	for some := range slices.Chunk(entries, lookupsAtOnce) {
		for _, r := range xlator.Each(len(some), func(i int) ([]any, error) { return q.entryPlus(ctx, some[i]), nil }) {
			list = append(list, r.Reply)
		}
	}
	return list
}

func (q *request) entryPlus(ctx context.Context, e entry) []any {
	if e.cookie > dotDotCookie {
		if a, err := q.find(ctx, e.name); err == nil {
			return []any{true, a.GFID.Ino(), e.name, e.cookie, q.volume.optionalOf(a), true, q.volume.handleOf(a.GFID)}
		}
	}
	return []any{true, e.fileID, e.name, e.cookie, optional{}, false}
}
