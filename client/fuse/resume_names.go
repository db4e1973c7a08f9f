package fuse

import (
	"encoding/binary"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// The kernel goes on using its cached names when the mount's process has died, so the next one has to check them too
// (recheck.go). Each name that the kernel gets, or that this mount removes, is therefore logged in the Memory.
//
// The log has two halves, and one of them is being written. When all names in the other have expired, that one is
// emptied and they change roles. So the log has at least the names that may be in use, and takes little more space.
//
//	the area   0 which half is being written     8 the halves
//	a half     0 bytes in use                    8 when its last name expires    16 entries
//	an entry   0 when it expires; 0: removed     8 the directory                 24 the inode
//	           40 flags                          41 the length of the name       43 the name
//
// Times are those of CLOCK_MONOTONIC, which all processes share.
const nameLogHead, halfHead, entryHead = 8, 16, 43

// The flags of an entry
const (
	loggedDir  = 1 << iota
	loggedKept // the kernel may use the name without asking
)

// A nameLog is that log. nameTable.mu guards it. Without an area it keeps nothing.
type nameLog struct {
	area  []byte
	began time.Duration // when nameTable.now was 0
}

// init is called when nameTable.now is now.
func (l *nameLog) init(area []byte, now time.Duration) {
	var ts unix.Timespec
	unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) // it cannot fail for this clock
	l.area, l.began = area, time.Duration(ts.Nano())-now
}

// half returns the half that is being written, or the other one.
func (l *nameLog) half(other bool) []byte {
	halves := l.area[nameLogHead:]
	if size := len(halves) / 2; other == (l.area[0] == 0) {
		return halves[size:]
	}
	return halves[:len(halves)/2]
}

// add logs a name that the kernel has got, or has removed. It returns false if there is no room.
func (l *nameLog) add(c *cachedName, removed bool, now time.Duration) bool {
	if l.area == nil {
		return true
	}
	order, expires := binary.NativeEndian, uint64(l.began+c.expires)
	if other := l.half(true); time.Duration(order.Uint64(other[8:]))+requestDelay < l.began+now {
		clear(other[:halfHead])
		l.area[0] ^= 1
	}
	half := l.half(false)
	used := order.Uint64(half)
	e := half[halfHead+used:]
	if len(e) < entryHead+len(c.at.name) {
		return false
	}
	order.PutUint64(half[8:], max(order.Uint64(half[8:]), expires))
	if removed {
		expires = 0
	}
	order.PutUint64(e, expires)
	copy(e[8:], c.at.dir.gfid[:])
	copy(e[24:], c.node.gfid[:])
	if e[40] = 0; c.isDir {
		e[40] |= loggedDir
	}
	if c.expires > c.told {
		e[40] |= loggedKept
	}
	order.PutUint16(e[41:], uint16(len(c.at.name)))
	copy(e[entryHead:], c.at.name)
	order.PutUint64(half, used+uint64(entryHead+len(c.at.name))) // last: now it is there
	return true
}

// inherit enters the names that earlier processes have logged. No delegation vouches for them. They count as in use
// even if they have expired, because requests that have come by them are waiting for this process.
func (t *nameTable) inherit(nodeOf func(fop.GFID) *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.log.area == nil {
		return
	}
	order := binary.NativeEndian
	var inherited []*cachedName
	for _, half := range [][]byte{t.log.half(true), t.log.half(false)} {
		for e := half[halfHead:][:order.Uint64(half)]; len(e) > 0; {
			end, expires := entryHead+int(order.Uint16(e[41:])), time.Duration(order.Uint64(e))
			c := &cachedName{at: entry{nodeOf(fop.GFID(e[8:24])), string(e[entryHead:end])},
				node: nodeOf(fop.GFID(e[24:40])), expires: expires - t.log.began, isDir: e[40]&loggedDir != 0}
			if e[40]&loggedKept == 0 {
				c.told = c.expires
			}
			if t.displace(c.at, c.node); expires != 0 {
				t.enter(c)
				inherited = append(inherited, c)
			}
			e = e[end:]
		}
	}
	now := t.now() // only now, since a long log takes a while
	for _, c := range inherited {
		if c.told == c.expires {
			c.told = max(c.told, now)
		}
		c.expires = max(c.expires, now)
	}
}
