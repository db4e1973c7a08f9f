package recovery

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/gofs/gofs/xlators/fop"
)

// Programs use mkdir, an exclusive create, link and rename as locks, and rename and unlink to claim a job. If a client
// that has just been cut off answers one of those from memory, another client's succeeds too, once the bricks have
// revoked the delegation. But tar and cp make the same calls by the thousand, and cannot wait for each. So a call waits
// for the bricks, which let only one client succeed, if there is any sign that it is a lock (TestNamesAsLocks):
//
//   - Another client has changed the directory within contestedTime.
//   - It takes a name that this client has removed before, as a lock that is taken in a loop does.
//   - It takes a name that says so, such as "index.lock" or "LCK..ttyS0".
//   - It renames a file that this client has not created, or takes the file from a name that is known as a lock.
//
// The removal of such a name is an unlock. It waits for the changes that were made since, so the next holder sees them.

// contestedTime is how long a directory counts as one that clients compete for, after another has changed it.
const contestedTime = time.Hour

// nameLocks is what a Client remembers in order to recognize names that are used as locks. It is safe for concurrent
// use.
type nameLocks struct {
	mu        sync.Mutex // guards the fields below
	seed      maphash.Seed
	contested recent[fop.GFID, time.Time] // when another client last changed a directory
	created   recent[fop.GFID, struct{}]  // this client's files
	removed   recent[uint64, struct{}]    // names, by their hashes
	taken     recent[uint64, takenName]   // names that count as locks
}

// A takenName is a name that was last taken as a lock.
type takenName struct {
	seq     uint64 // replayLog.last then
	renamed bool   // a file was moved there, and whoever moves it away takes the lock
}

// mostRecent is how many of the latest entries a recent is sure to have.
const mostRecent = 1 << 14

// A recent is a map that forgets its oldest entries. The zero value is empty.
type recent[K comparable, V any] struct{ now, before map[K]V }

func (r *recent[K, V]) put(k K, v V) {
	if r.now == nil || len(r.now) >= mostRecent {
		r.before, r.now = r.now, map[K]V{}
	}
	r.now[k] = v
}

func (r *recent[K, V]) get(k K) (V, bool) {
	v, ok := r.now[k]
	if !ok {
		v, ok = r.before[k]
	}
	return v, ok
}

func (r *recent[K, V]) has(k K) bool {
	_, ok := r.get(k)
	return ok
}

// saysLock reports whether one of the words in a name is a usual one for a lock.
func saysLock(name string) bool {
	for word := range strings.FieldsFuncSeq(name, func(r rune) bool { return !unicode.IsLetter(r) }) {
		if slices.ContainsFunc([]string{"lock", "locked", "lockdir", "lockfile", "lck", "mutex", "pid"},
			func(usual string) bool { return strings.EqualFold(word, usual) }) {
			return true
		}
	}
	return false
}

// isContested is called with mu held.
func (t *nameLocks) isContested(dir fop.GFID) bool {
	at, ok := t.contested.get(dir)
	return ok && time.Since(at) < contestedTime
}

// noteRecall is called when another client changes the inode g.
func (c *Client) noteRecall(g fop.GFID) {
	if n := c.front.Inode(g); n != nil && n.attrs != nil {
		if a := n.attrs.Newest(); a.Known() && !a.IsDir() {
			return
		}
	}
	c.times.noteRecall(g)
	c.names.mu.Lock()
	defer c.names.mu.Unlock()
	c.names.contested.put(g, time.Now())
}

// noteCreated is called for each file that a program creates.
func (t *nameLocks) noteCreated(g fop.GFID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.created.put(g, struct{}{})
}

// ifOurs restricts later to the files that this client has created, which no other is likely to claim.
func (t *nameLocks) ifOurs(later fop.Later) fop.Later {
	if later == nil {
		return nil
	}
	return func(g fop.GFID) func(error) {
		t.mu.Lock()
		ours := t.created.has(g)
		t.mu.Unlock()
		if !ours {
			return nil
		}
		return later(g)
	}
}

// takesLock reports whether a call that needs the name to be free, or that renames a file to it, may be taking a lock.
func (c *Client) takesLock(at fop.Link, renames bool) bool {
	t, seq := &c.names, c.replayLog.newest()
	t.mu.Lock()
	defer t.mu.Unlock()
	key := maphash.Comparable(t.seed, at)
	known := t.taken.has(key) || t.removed.has(key) || saysLock(at.Name)
	if !known && !t.isContested(at.Parent) {
		return false
	}
	t.taken.put(key, takenName{seq, renames})
	return true
}

// givesUp is called for a name that is about to be removed or renamed. It reports whether another client may be doing
// the same to claim it. If the name may be a lock that this client has taken, it returns that too.
func (t *nameLocks) givesUp(at fop.Link) (claims bool, lock *takenName) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := maphash.Comparable(t.seed, at)
	t.removed.put(key, struct{}{})
	if taken, ok := t.taken.get(key); ok {
		lock = &taken
	}
	return t.isContested(at.Parent) || lock != nil && lock.renamed, lock
}

// beforeRemoval reports whether the unlink or rmdir of a name may be buffered. If that is an unlock, it first waits for
// the changes under the lock, and fails like AwaitHolders.
func (c *Client) beforeRemoval(at fop.Link) (mayBuffer bool, err error) {
	claims, lock := c.names.givesUp(at)
	if lock != nil {
		err = c.awaitChanges(func(p *pending) bool { return p.seq > lock.seq })
	}
	return !claims, err
}

// renameMayBeBuffered reports whether the names of a rename show no sign of a lock. The file has to be ours, too.
func (c *Client) renameMayBeBuffered(from, to fop.Link) bool {
	claims, _ := c.names.givesUp(from)
	return !c.takesLock(to, true) && !claims
}
