package recovery

import (
	"encoding/binary"

	"github.com/gofs/gofs/xlators/fop"
)

// The changes in the replay log (replay_log.go) are stored in Memory, so that the next process can replay them if this
// one dies.
//
// The changes are in a ring behind the records. It begins with two numbers of 8 bytes: how many bytes were ever taken
// away from the ring, and how many were ever put into it. An entry is a multiple of 64 bytes:
//
//	0  entryUnsent or entrySent    8  unsentChange
//	4  length of the entry      8+unsentSize  data of a write, or a name
//
// Its last 64 bytes are a trailer, with the fields of unsentChange that come after Length.

const (
	unsentAt    = memoryHead + memoryRecords*recordSize
	unsentRing  = unsentAt + 64
	ringSize    = 64 << 20
	unsentAlign = 64
	// ringWarm is from where an empty ring begins anew. Pages that are never touched cost neither memory nor faults.
	ringWarm = 1 << 20

	entryUnsent = 1
	entrySent   = 2
)

// unsentChange is a change as it is in the ring. The next process may be another version of gofs, so its layout never
// changes: new fields go at the end, into the trailer.
type unsentChange struct {
	Kind unsentKind
	GFID fop.GFID
	Time fop.Time
	Off  int64 // of a write

	Valid          fop.SetattrValid
	Mode, UID, GID uint32
	Atime, Mtime   fop.Time // but for unsentSetattr, Mtime is the latest that earlier changes may have left

	Parent    fop.GFID // of a name
	NewParent fop.GFID // of a rename
	Length    uint32   // of the data; set by noteUnsent

	Request uint64 // Attempt.Request of an append, link, unlink, rmdir or rename
	Victim  victim // of an unlink or rename
	Guards  guards
}

// guards say what an unlink or rename must not destroy. The replay adds to them when an earlier change goes wrong,
// because that one then leaves the ring, and the next process would know nothing of it.
type guards uint8

const (
	notLastName    guards = 1 << iota // the file had other names when the unlink was buffered
	sourceIsTheirs                    // if the file has the old name, another client has given it that
	targetIsTheirs                    // the same for a rename's victim and the new name
	copyIsLost                        // an earlier change has lost data, which may have been the victim's copy
	underLock                         // a lock stands behind the change, which may be of any kind (eviction.go)
	lockIsLost                        // and is lost, or has been given up too early
)

// guardsAt is the place of Guards in the trailer.
const guardsAt = 44

type unsentKind uint8

const (
	unsentWrite unsentKind = iota + 1
	unsentAppend
	unsentSetattr
	unsentCreate
	unsentUnlink
	unsentMkdir
	unsentRename // data is both names, with a slash between
	unsentRmdir
	unsentLink
)

// removesName reports whether such a change takes a name away from its inode.
func (k unsentKind) removesName() bool {
	return k == unsentUnlink || k == unsentRmdir || k == unsentRename
}

func (k unsentKind) createsInode() bool { return k == unsentCreate || k == unsentMkdir }

func (k unsentKind) writes() bool { return k == unsentWrite || k == unsentAppend }

// hasContent reports whether data is missing from some name without such a change.
func (k unsentKind) hasContent() bool { return k.writes() || k == unsentCreate || k == unsentLink }

// unsentSize is the size of an unsentChange up to and including Length, and trailerSize the space for the rest.
const unsentSize, trailerSize = 113, unsentAlign

// appendTo appends what binary.Append would, in the machine's byte order. binary.Append would make each write
// of a program pay for reflection.
func (c *unsentChange) appendTo(b []byte) []byte {
	order := binary.NativeEndian
	appendTime := func(b []byte, t fop.Time) []byte {
		return order.AppendUint32(order.AppendUint64(b, uint64(t.Sec)), t.Nsec)
	}
	b = append(append(b, byte(c.Kind)), c.GFID[:]...)
	b = order.AppendUint64(appendTime(b, c.Time), uint64(c.Off))
	for _, n := range [...]uint32{uint32(c.Valid), c.Mode, c.UID, c.GID} {
		b = order.AppendUint32(b, n)
	}
	b = appendTime(appendTime(b, c.Atime), c.Mtime)
	b = append(append(b, c.Parent[:]...), c.NewParent[:]...)
	b = order.AppendUint64(order.AppendUint32(b, c.Length), c.Request)
	b = appendTime(order.AppendUint64(append(b, c.Victim.GFID[:]...), uint64(c.Victim.Writer)), c.Victim.Ctime)
	return append(b, byte(c.Guards))
}

// noteUnsent records a change, and returns its place. false: there is no room.
func (m *Memory) noteUnsent(c *unsentChange, data []byte) (at int, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil {
		return 0, false
	}
	ring, order := m.data[unsentRing:unsentRing+ringSize], binary.NativeEndian
	taken, put := order.Uint64(m.data[unsentAt:]), order.Uint64(m.data[unsentAt+8:])
	for taken < put && order.Uint32(ring[taken%ringSize:]) == entrySent {
		taken += uint64(order.Uint32(ring[taken%ringSize+4:]))
	}
	order.PutUint64(m.data[unsentAt:], taken)
	if taken == put && put%ringSize > ringWarm { // in this order, a crash between the two leaves it empty
		taken, put = 0, 0
		order.PutUint64(m.data[unsentAt+8:], 0)
		order.PutUint64(m.data[unsentAt:], 0)
	}
	n := uint64(8+unsentSize+len(data)+trailerSize+unsentAlign-1) / unsentAlign * unsentAlign
	if rest := ringSize - put%ringSize; rest < n { // it goes to the beginning
		if put+rest+n > taken+ringSize {
			return 0, false
		}
		order.PutUint32(ring[put%ringSize:], entrySent)
		order.PutUint32(ring[put%ringSize+4:], uint32(rest))
		put += rest
	}
	if put+n > taken+ringSize {
		return 0, false
	}
	at = int(put % ringSize)
	order.PutUint32(ring[at:], entryUnsent)
	order.PutUint32(ring[at+4:], uint32(n))
	entry := *c
	entry.Length = uint32(len(data))
	var fields [unsentSize + trailerSize]byte
	entry.appendTo(fields[:0])
	copy(ring[at+8:], fields[:unsentSize])
	copy(ring[at+int(n)-trailerSize:], fields[unsentSize:])
	copy(ring[at+8+unsentSize:], data)
	order.PutUint64(m.data[unsentAt+8:], put+n) // last: now it is there
	return at, true
}

// noteSent takes back what noteUnsent recorded.
func (m *Memory) noteSent(at int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data != nil {
		binary.NativeEndian.PutUint32(m.data[unsentRing+at:], entrySent)
	}
}

// addGuard adds g to the Guards of p, and of its entry.
func (m *Memory) addGuard(p *pending, g guards) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p.Guards |= g; m.data == nil {
		return
	}
	entry := m.data[unsentRing+p.at:]
	entry[binary.NativeEndian.Uint32(entry[4:])-trailerSize+guardsAt] = byte(p.Guards)
}

// guards returns the Guards of p, to which a close may be adding.
func (m *Memory) guards(p *pending) guards {
	m.mu.Lock()
	defer m.mu.Unlock()
	return p.Guards
}

// unsentData returns the data of the change at a place. It is valid until noteSent.
func (m *Memory) unsentData(at int, length uint32) []byte {
	return m.data[unsentRing+at+8+unsentSize:][:length]
}

// lend is unsentData for write-behind, which may still be sending when m is closed. takeBack must follow.
func (m *Memory) lend(p *pending) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.users++; m.data == nil {
		return nil
	}
	return m.unsentData(p.at, p.Length)
}

func (m *Memory) takeBack() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users--
	m.unmapIfUnused()
}

// unsent calls f for each change that the previous process has left, in order, with its place. If it finds something
// that cannot be an entry, it cuts the ring off there and returns false.
func (m *Memory) unsent(f func(c *unsentChange, data []byte, at int)) (ok bool) {
	if m.data == nil {
		return true
	}
	ring, order := m.data[unsentRing:unsentRing+ringSize], binary.NativeEndian
	taken, put := order.Uint64(m.data[unsentAt:]), order.Uint64(m.data[unsentAt+8:])
	if taken%unsentAlign != 0 || put-taken > ringSize {
		clear(m.data[unsentAt : unsentAt+16])
		return put == 0 // noteUnsent was resetting an empty ring
	}
	defer func() { order.PutUint64(m.data[unsentAt+8:], taken) }()
	for n := uint64(0); taken < put; taken += n {
		at := taken % ringSize
		n = uint64(order.Uint32(ring[at+4:]))
		if n == 0 || n%unsentAlign != 0 || n > ringSize-at {
			return false
		}
		if order.Uint32(ring[at:]) != entryUnsent {
			continue
		}
		entry := ring[at+8 : at+n]
		c, ok := parseUnsent(entry)
		if !ok {
			return false
		}
		f(&c, entry[unsentSize:unsentSize+int(c.Length)], int(at))
	}
	return true
}

// parseUnsent decodes an entry from its ninth byte on, and reports whether it is well-formed.
func parseUnsent(entry []byte) (c unsentChange, ok bool) {
	var fields [unsentSize + trailerSize]byte
	if len(entry) < len(fields) {
		return c, false
	}
	copy(fields[:unsentSize], entry)
	copy(fields[unsentSize:], entry[len(entry)-trailerSize:])
	_, err := binary.Decode(fields[:], binary.NativeEndian, &c)
	return c, err == nil && int64(c.Length) <= int64(len(entry)-len(fields))
}

// HasUnsent reports whether the previous process has left changes to send. No Client may be using m yet.
func (m *Memory) HasUnsent() (found bool) {
	m.unsent(func(*unsentChange, []byte, int) { found = true })
	return found
}
