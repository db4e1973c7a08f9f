package bucket

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/gofs/gofs/client/gofs"
)

// To find the keys after a given one, a page has to read and sort each directory on its way. It would cost the square
// of its size to list a large one like that, so its names are remembered for the later pages of the same listing. A new
// listing reads them again. So it has every object that was there when it began, and may lack those that came later.
// Attributes are never remembered, and a name whose object has gone is left out.

const (
	// manyNames is from how many on a directory's are remembered.
	manyNames = 2000
	// rememberedBytes bounds all remembered names, except the newest directory's.
	rememberedBytes = 64 << 20
	// rememberedFor is how long a listing may pause between two pages.
	rememberedFor = 5 * time.Minute
)

// A Memory is what a server keeps between requests, for all its buckets. It is safe for concurrent use.
type Memory struct {
	durable   *lru.Cache[inode, struct{}] // directories whose names have been synced
	occupants *lru.Cache[string, string]  // a name that was in the directory with this path

	mu    sync.Mutex // guards the rest
	names *simplelru.LRU[listed, *sortedNames]
	bytes int // of names
}

type inode struct{ device, number uint64 }

func inodeOf(info fs.FileInfo) inode { return inode{uint64(statOf(info).Dev), statOf(info).Ino} }

// listed is a directory in one listing.
type listed struct{ listing, dir string }

type sortedNames struct {
	names []string
	bytes int
	used  time.Time
}

// NewMemory returns an empty Memory.
func NewMemory() *Memory {
	m := &Memory{}
	m.durable, _ = lru.New[inode, struct{}](1 << 16) // these fail only for a size of 0
	m.occupants, _ = lru.New[string, string](1 << 12)
	m.names, _ = simplelru.NewLRU(1<<12, func(_ listed, n *sortedNames) { m.bytes -= n.bytes })
	return m
}

func (m *Memory) recall(at listed) ([]string, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, ok := m.names.Get(at)
	if !ok || time.Since(n.used) > rememberedFor {
		return nil, false
	}
	n.used = time.Now()
	return n.names, true
}

func (m *Memory) remember(at listed, names []string) {
	n := &sortedNames{names: names, used: time.Now()}
	for _, name := range names {
		n.bytes += len(name) + 24
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.names.Remove(at)
	for m.bytes += n.bytes; m.bytes > rememberedBytes && m.names.Len() > 0; {
		m.names.RemoveOldest()
	}
	m.names.Add(at, n)
}

// Trim forgets the names of listings that have ended or paused for too long.
func (m *Memory) Trim() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n, ok := m.names.GetOldest(); ok && time.Since(n.used) > rememberedFor; _, n, ok = m.names.GetOldest() {
		m.names.RemoveOldest()
	}
}

// names returns those in a directory that can lead to keys of the listing, sorted as their keys are: a directory's has
// a slash at its end.
func (w *walk) names(dir string) ([]string, error) {
	at := listed{w.listing, dir}
	if names, ok := w.memory.recall(at); ok {
		w.remembers = true
		return names, nil
	}
	var names []string
	add := func(name, suffix string) {
		key := dir + name + suffix
		if strings.HasPrefix(key, w.Prefix) && len(key) <= maxKey && utf8.ValidString(name) && !w.hides(dir, name) {
			names = append(names, name+suffix)
		}
	}
	err := w.tree.Access("/"+dir, toRead|toSearch)
	if err == nil {
		err = scan(w.tree, dir, func(e fs.DirEntry) {
			if e.IsDir() {
				add(e.Name(), "/")
			} else if e.Type().IsRegular() || e.Type() == fs.ModeIrregular { // the brick may not know the type
				add(e.Name(), "")
			}
		})
	}
	if isNoObject(err) {
		err = nil
	}
	if err == nil && w.history != nil {
		err = errors.Join(
			unlessGone(scan(w.history, dir, func(e fs.DirEntry) { add(e.Name(), "/") })),
			unlessGone(scan(w.history, dir+historiesDir, func(e fs.DirEntry) { add(e.Name(), "") })))
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) >= manyNames {
		w.memory.remember(at, names)
		w.remembers = true
	}
	return names, nil
}

// scan calls each for the entries of a directory, in no order.
func scan(v *gofs.Volume, dir string, each func(fs.DirEntry)) error {
	d, err := v.OpenFile("/"+dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	for {
		entries, err := d.ScanDir(1024)
		for _, e := range entries {
			each(e)
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}
