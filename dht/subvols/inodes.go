package subvols

import (
	"sync"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// Inode is what this client knows about an inode; values are replaced, never
// changed.
type Inode struct {
	Cached int           // files: the subvolume with the data
	Layout layout.Layout // directories; nil for files
	Ups    uint64        // directories: distribute.ups when the layout was read
	MDS    int           // directories: the subvolume whose attributes count
	// Outdated: a brick has said that the directory's layout is another one now
	Outdated bool
	Why      error // directories: why it could not be healed, if so
	Differ   error // directories: why its copies could not be made equal, if so
	// MaybeBare: the copies that could be reached have no layout. They may lack the directory's attributes.
	MaybeBare bool
	Tried     time.Time // directories: when they were last arranged, or could not be
	Parent    fop.GFID  // directories: to find the path
	Name      string
}

func (c *Inode) IsDir() bool { return c.Layout != nil }

// inodeTable holds what is known of the inodes that the layer above has not forgotten.
type inodeTable struct{ shards [64]inodeShard }

type inodeShard struct {
	mu sync.RWMutex
	m  map[fop.GFID]*Inode // guarded by mu
}

func (t *inodeTable) init() {
	for i := range t.shards {
		t.shards[i].m = map[fop.GFID]*Inode{}
	}
}

func (t *inodeTable) Get(g fop.GFID) *Inode {
	s := &t.shards[g[15]%64]
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m[g]
}

func (t *inodeTable) Set(g fop.GFID, c *Inode) {
	s := &t.shards[g[15]%64]
	s.mu.Lock()
	s.m[g] = c
	s.mu.Unlock()
}

func (t *inodeTable) Drop(g fop.GFID) {
	s := &t.shards[g[15]%64]
	s.mu.Lock()
	delete(s.m, g)
	s.mu.Unlock()
}

// Path returns the absolute path of a directory's child as far as it is known: the
// layout of a new directory is rotated by it, as GlusterFS does. ok is false where the
// chain to the root is not known.
func (t *inodeTable) Path(parent fop.GFID, name string) (string, bool) {
	p := "/" + name
	for range 4096 {
		if parent == fop.RootGFID {
			return p, true
		}
		c := t.Get(parent)
		if c == nil || c.Name == "" {
			return "", false
		}
		p, parent = "/"+c.Name+p, c.Parent
	}
	return "", false
}
