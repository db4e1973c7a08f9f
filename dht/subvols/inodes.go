package subvols

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// Inode is what this client has cached about an inode. Values are immutable: an update replaces the whole entry.
type Inode struct {
	Cached int // the subvolume with a file's data; all other fields are for directories

	Layout         layout.Layout
	Ups            uint64 // the value of Volume.Ups when Layout was read
	Outdated       bool   // a brick has refused a request based on Layout
	Marked         bool   // it is sole, or its mark has only just ended and no second copy was seen
	MDS            int    // the subvolume with the primary copy or, if PrimaryOffline, the best other one
	PrimaryOffline bool
	Why            error     // why the last lookup could not complete the copies or the layout
	Differ         error     // why it could not reconcile the attributes
	Tried          time.Time // when arranging was last attempted
	Parent         fop.GFID
	Name           string
}

func (c *Inode) IsDir() bool { return c.Layout != nil }

// inodeTable caches inodes until the layer above forgets them.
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

// Path returns the absolute path of a name, if all its ancestors are cached. GlusterFS derives a new layout from it.
func (t *inodeTable) Path(parent fop.GFID, name string) (string, bool) {
	names := []string{name}
	for range 4096 {
		if parent == fop.RootGFID {
			slices.Reverse(names)
			return "/" + strings.Join(names, "/"), true
		}
		c := t.Get(parent)
		if c == nil || c.Name == "" {
			return "", false
		}
		names, parent = append(names, c.Name), c.Parent
	}
	return "", false
}
