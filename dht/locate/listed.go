package locate

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
)

// ListedAtOnce is how many files of listings are remembered at least, and half of how many at most.
const ListedAtOnce = 1 << 16

// listed remembers which subvolume has the data of files that were listed, and not looked up. The layer above sends
// Forget only for what it has looked up, so that a context for each would stay for ever. So only the latest files are
// kept here. A file gets its context when it is used.
type listed struct {
	mu         sync.Mutex
	young, old listedFiles // guarded by mu
}

// listedFiles are files with their subvolumes. Most are never used, as with ls -l. So they come into a map only when
// one is looked for.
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
