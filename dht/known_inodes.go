package dht

import (
	"sync"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// knownInode is what this client knows about an inode; values are replaced, never
// changed.
type knownInode struct {
	cached int           // files: the subvolume with the data
	layout layout.Layout // directories; nil for files
	ups    uint64        // directories: distribute.ups when the layout was read
	mds    int           // directories: the subvolume whose attributes count
	// outdated: a brick has said that the directory's layout is another one now
	outdated bool
	why      error // directories: why it could not be healed, if so
	differ   error // directories: why its copies could not be made equal, if so
	// maybeBare: the copies that could be reached have no layout. They may lack the directory's attributes.
	maybeBare bool
	tried     time.Time // directories: when they were last arranged, or could not be
	parent    fop.GFID  // directories: to find the path
	name      string
}

func (c *knownInode) isDir() bool { return c.layout != nil }

// inodeTable holds what is known of the inodes that the layer above has not forgotten.
type inodeTable struct{ shards [64]inodeShard }

type inodeShard struct {
	mu sync.RWMutex
	m  map[fop.GFID]*knownInode // guarded by mu
}

func (t *inodeTable) init() {
	for i := range t.shards {
		t.shards[i].m = map[fop.GFID]*knownInode{}
	}
}

func (t *inodeTable) get(g fop.GFID) *knownInode {
	s := &t.shards[g[15]%64]
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.m[g]
}

func (t *inodeTable) set(g fop.GFID, c *knownInode) {
	s := &t.shards[g[15]%64]
	s.mu.Lock()
	s.m[g] = c
	s.mu.Unlock()
}

func (t *inodeTable) drop(g fop.GFID) {
	s := &t.shards[g[15]%64]
	s.mu.Lock()
	delete(s.m, g)
	s.mu.Unlock()
}

// path returns the absolute path of a directory's child as far as it is known: the
// layout of a new directory is rotated by it, as GlusterFS does. ok is false where the
// chain to the root is not known.
func (t *inodeTable) path(parent fop.GFID, name string) (string, bool) {
	p := "/" + name
	for range 4096 {
		if parent == fop.RootGFID {
			return p, true
		}
		c := t.get(parent)
		if c == nil || c.name == "" {
			return "", false
		}
		p, parent = "/"+c.name+p, c.parent
	}
	return "", false
}
