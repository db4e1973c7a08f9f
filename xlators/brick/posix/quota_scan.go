package posix

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// totalsFile, in .glusterfs, has a savedTotal for each limit. It only serves as an estimate until the next process
	// has counted, so it is never synced.
	totalsFile = "gofs-quota"
	// scanRetry is the pause after a scan has failed.
	scanRetry = time.Minute
)

// savedTotal is a record of totalsFile, in big-endian byte order.
type savedTotal struct {
	Dir                fop.GFID
	Bytes, Files, Dirs int64
}

// accounting is the state of a brick on which quotas are on.
type accounting struct {
	b          *brick
	book       *tally.Book
	dataBricks uint64 // of a dispersed set
	// inherited is the suffix of the xattrs in which the scan looks for GlusterFS's limits, or "" if it does not.
	inherited string
	// scanned says, by the first two bytes of a GFID, whether the latest scan has passed it. Reading takes the stripe
	// of such a GFID, and writing takes them all.
	scanned  [256][256]bool
	progress atomic.Int32  // how many first bytes that scan has finished
	wake     chan struct{} // tells the scanner that wanted has risen
	stop     func()        // ends the scanner and waits for it

	mu           sync.Mutex // guards the fields below
	wanted, done int        // how many scans have been asked for, and how many of those requests are fulfilled
	failure      error      // of the latest scan
	found        []InheritedLimit
	saved        map[fop.GFID]fop.Usage // what totalsFile has
}

// An InheritedLimit is a limit that GlusterFS has stored on a directory.
type InheritedLimit struct {
	Dir     fop.GFID
	Path    string
	Objects bool  // it limits inodes rather than bytes
	Hard    int64 // positive
	Soft    int64 // a percentage, or 0 for the volume's default
}

// SetQuota applies the quota options to a running translator that New made:
//
//	quota              the version of the limits; 0 or absent turns quotas off
//	quota-limits       GFID:BYTES:INODES, separated by spaces
//	quota-defaults     likewise, for each directory in those; they must be in quota-limits too
//	quota-data-bricks  how many fragments make up a dispersed file
//	quota-inherit      GlusterFS's quota version, if its limits are to be collected
func SetQuota(x xlator.Xlator, opts xlator.Options) error {
	b, ok := x.(*brick)
	if !ok {
		return nil
	}
	version, err1 := opts.Int("quota", 0)
	data, err2 := opts.Int("quota-data-bricks", 1)
	limits, err3 := parseLimits(opts, "quota-limits")
	defaults, err4 := parseLimits(opts, "quota-defaults")
	if err := cmp.Or(err1, err2, err3, err4); err != nil {
		return err
	}
	b.quota.config.Lock()
	defer b.quota.config.Unlock()
	switch a := b.quota.on.Load(); {
	case version == 0 && a != nil:
		b.quota.on.Store(nil)
		a.stop()
		_ = unix.Unlinkat(b.dot, totalsFile, 0)
	case version == 0:
	case a != nil:
		a.book.SetLimits(uint64(version), limits, defaults)
	default:
		a = &accounting{b: b, dataBricks: uint64(data), inherited: opts.Str("quota-inherit", ""), wanted: 1,
			wake: make(chan struct{}, 1), saved: readTotals(b.dotPath + "/" + totalsFile)}
		a.book = tally.New(a.saved, a.parentOnDisk)
		a.book.SetLimits(uint64(version), limits, defaults)
		ctx, cancel := context.WithCancel(context.Background())
		var scanner sync.WaitGroup
		a.stop = func() { cancel(); scanner.Wait() }
		b.quota.on.Store(a)
		scanner.Go(func() { a.keepScanning(ctx) })
	}
	return nil
}

func parseLimits(opts xlator.Options, key string) (map[fop.GFID]fop.Space, error) {
	limits := map[fop.GFID]fop.Space{}
	for word := range strings.FieldsSeq(opts.Str(key, "")) {
		var limit fop.Space
		id, amounts, _ := strings.Cut(word, ":")
		dir, err := fop.ParseGFID(id)
		if _, e := fmt.Sscanf(amounts, "%d:%d", &limit.Bytes, &limit.Inodes); err != nil || e != nil {
			return nil, fmt.Errorf("option %s: %q is not GFID:BYTES:INODES", key, word)
		}
		limits[dir] = limit
	}
	return limits, nil
}

// QuotaStatus is what a brick knows about its quotas.
type QuotaStatus struct {
	Version   uint64 // of the limits; 0 if quotas are off
	Obeyed    bool   // no client relies on earlier limits any more
	Estimated bool   // the first scan has not ended
	Scanning  bool
	Progress  float64 // of that scan, from 0 to 1
	Failure   error   // why the last scan failed; it will be repeated
	tally.Totals
	Paths     map[fop.GFID]string // of the directories in Totals that exist on this brick
	Inherited []InheritedLimit    // complete once Estimated is false
}

// Quota returns the status of a translator that New made. With recount, it first starts a new scan.
func Quota(x xlator.Xlator, recount bool, chosen tally.Choice) QuotaStatus {
	var a *accounting
	if b, ok := x.(*brick); ok {
		a = b.quota.on.Load()
	}
	if a == nil {
		return QuotaStatus{Estimated: true}
	}
	state := a.book.State()
	a.mu.Lock()
	if recount {
		a.wanted++
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
	s := QuotaStatus{Version: state.Version, Estimated: state.Estimated, Scanning: a.done < a.wanted,
		Progress: float64(a.progress.Load()) / 256, Failure: a.failure, Inherited: a.found}
	a.mu.Unlock()
	s.Obeyed, s.Totals, s.Paths = a.book.Obeyed(), a.book.Totals(chosen), map[fop.GFID]string{}
	for dir := range s.Used {
		if path, err := a.b.dirPath(dir); err == nil {
			s.Paths[dir] = path
		}
	}
	return s
}

// keepScanning counts the brick now, and again whenever that is asked for.
func (a *accounting) keepScanning(ctx context.Context) {
	for {
		a.mu.Lock()
		wanted := a.wanted
		a.mu.Unlock()
		err := a.scan(ctx)
		a.mu.Lock()
		if a.failure = err; err == nil {
			a.done = wanted
		}
		a.mu.Unlock()
		var retry <-chan time.Time
		if err != nil && ctx.Err() == nil {
			a.b.log.Error("cannot count the brick's usage for quotas; will retry", "brick", a.b.dir, "error", err)
			retry = time.After(scanRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-a.wake:
		case <-retry:
		}
	}
}

// scan counts every inode. It goes by handle rather than by path, because no rename moves a handle: the scan can
// neither miss an inode nor see one twice. Changes wait only while one of the 65,536 handle directories is counted.
func (a *accounting) scan(ctx context.Context) error {
	defer a.progress.Store(0)
	for first := range a.scanned {
		unlock := a.lockPart(byte(first))
		clear(a.scanned[first][:])
		unlock()
	}
	a.book.BeginScan()
	if err := a.scanUnlinked(); err != nil {
		return err
	}
	var found []InheritedLimit
	for first := range a.scanned {
		seconds, err := a.beginPart(byte(first))
		if err != nil {
			return err
		}
		for _, second := range seconds {
			dirs, err := a.scanHandles(byte(first), second)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			if a.inherited != "" {
				found = append(found, a.inheritedLimits(dirs)...)
			}
		}
		a.progress.Add(1)
	}
	a.mu.Lock()
	a.found = found
	a.mu.Unlock()
	a.book.EndScan()
	return nil
}

func (a *accounting) lockPart(first byte) (unlock func()) {
	return a.b.gfids.lock(a.b.gfids.ofPart(first)...)
}

// beginPart lists the handle directories for GFIDs with this first byte. Those that do not exist count as scanned.
func (a *accounting) beginPart(first byte) (seconds []byte, err error) {
	defer a.lockPart(first)()
	entries, err := os.ReadDir(fmt.Sprintf("%s/%02x", a.b.dotPath, first))
	for _, e := range entries {
		if second, err := strconv.ParseUint(e.Name(), 16, 8); err == nil && fmt.Sprintf("%02x", second) == e.Name() {
			seconds = append(seconds, byte(second))
		}
	}
	for second := range a.scanned[first] {
		a.scanned[first][second] = !slices.Contains(seconds, byte(second))
	}
	return seconds, unlessGone(err)
}

// scanHandles counts the inodes of one handle directory, and returns the directories among them.
func (a *accounting) scanHandles(first, second byte) (dirs []fop.GFID, err error) {
	path := fmt.Sprintf("%s/%02x/%02x/", a.b.dotPath, first, second)
	entries, _ := os.ReadDir(path)
	for _, e := range entries { // brings the inodes into memory, so that nobody waits for the disk on our account
		_, _ = unix.Llistxattr(path+e.Name(), nil)
	}
	defer a.lockPart(first)()
	if entries, err = os.ReadDir(path); unlessGone(err) != nil {
		return nil, err
	}
	for _, e := range entries {
		g, err := fop.ParseGFID(e.Name())
		if err != nil || g[0] != first || g[1] != second {
			continue
		}
		c, _, err := a.current(g)
		if err != nil {
			return nil, fmt.Errorf("%s%s: %w", path, e.Name(), err)
		}
		if a.book.Found(g, c); c.Usage.Dirs > 0 {
			dirs = append(dirs, g)
		}
	}
	a.scanned[first][second] = true
	return dirs, nil
}

// inheritedLimits reads GlusterFS's limits on the directories. Each has two big-endian numbers of 8 bytes: the hard
// limit, and the soft one as a percentage or -1.
func (a *accounting) inheritedLimits(dirs []fop.GFID) (found []InheritedLimit) {
	for _, g := range dirs {
		in, err := a.b.getDir(g)
		if err != nil {
			continue
		}
		for i, kind := range []string{"limit-set.", "limit-objects."} {
			v, _ := a.b.getx(in, strings.TrimSuffix(fop.QuotaPrefix+kind+a.inherited, ".0"), nil)
			if len(v) != 16 {
				continue
			}
			if hard, soft := int64(binary.BigEndian.Uint64(v)), int64(binary.BigEndian.Uint64(v[8:])); hard > 0 {
				found = append(found, InheritedLimit{g, a.b.somePath(in), i == 1, hard, min(max(soft, 0), 100)})
			}
		}
		a.b.put(in)
	}
	return found
}

func readTotals(path string) map[fop.GFID]fop.Usage {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	totals, r := map[fop.GFID]fop.Usage{}, bufio.NewReader(f)
	for range 2 * fop.MaxQuotas { // those with limits of their own, and those with a default
		var t savedTotal
		if binary.Read(r, binary.BigEndian, &t) != nil {
			break
		}
		totals[t.Dir] = fop.Usage{Bytes: t.Bytes, Files: t.Files, Dirs: t.Dirs}
	}
	return totals
}

// saveTotals writes totalsFile if it is out of date. It overwrites the file in place, which works on a full disk.
func (a *accounting) saveTotals() {
	a.mu.Lock()
	defer a.mu.Unlock()
	totals := a.book.Totals(tally.Choice{}).Used
	if maps.Equal(totals, a.saved) {
		return
	}
	f, err := os.OpenFile(a.b.dotPath+"/"+totalsFile, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	var records []savedTotal
	for dir, u := range totals {
		records = append(records, savedTotal{dir, u.Bytes, u.Files, u.Dirs})
	}
	if binary.Write(f, binary.BigEndian, records) == nil && f.Truncate(int64(binary.Size(records))) == nil {
		a.saved = totals
	}
}
