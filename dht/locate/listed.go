package locate

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// ListedAtOnce is the size of each of the two halves of listed.
const ListedAtOnce = 1 << 16

// listed remembers the subvolumes of recently listed files. They cannot go into the inode table until they are used,
// because the layer above sends Forget only for what it has looked up.
type listed struct {
	mu         sync.Mutex
	young, old listedFiles // guarded by mu
}

// listedFiles maps files to subvolumes. Most are never used, as with ls -l, so the map is built on demand.
type listedFiles struct {
	recent []listedFile
	byGFID map[fop.GFID]int
}

type listedFile struct {
	gfid fop.GFID
	sub  int
}

func (l *listed) Remember(g fop.GFID, sub int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.young.len() >= ListedAtOnce {
		l.old, l.young = l.young, listedFiles{recent: l.old.recent[:0]}
	}
	l.young.recent = append(l.young.recent, listedFile{g, sub})
}

// Take returns the subvolume of a file, and forgets it.
func (l *listed) Take(g fop.GFID) (sub int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sub, ok = l.old.take(g)
	if newer, is := l.young.take(g); is {
		return newer, true
	}
	return sub, ok
}

func (l *listed) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.young.len() + l.old.len()
}

func (fs *listedFiles) take(g fop.GFID) (sub int, ok bool) {
	if fs.byGFID == nil {
		fs.byGFID = make(map[fop.GFID]int, len(fs.recent))
	}
	for _, f := range fs.recent {
		fs.byGFID[f.gfid] = f.sub
	}
	fs.recent = nil
	sub, ok = fs.byGFID[g]
	delete(fs.byGFID, g)
	return sub, ok
}

func (fs *listedFiles) len() int { return len(fs.recent) + len(fs.byGFID) }
