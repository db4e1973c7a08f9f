package fuse

import (
	"encoding/binary"
	"strings"
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// Changes may be answered before the bricks have them (fop.Req.Later). If this process dies
// then, programs go on, and believe that they are done. So such a change is in Memory until the bricks have it, and the
// next process brings it to them before it answers the kernel.
//
// The changes are in a ring behind the records. It begins with two numbers of 8 bytes: how many bytes were ever taken
// away from the ring, and how many were ever put into it. An entry is a multiple of 64 bytes:
//
//	0  entryUnsent or entrySent    8  unsentChange
//	4  length of the entry      8+unsentSize  data of a write, or a name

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
// changes: what needs other fields gets a kind, and a layout, of its own.
type unsentChange struct {
	Kind unsentKind
	GFID fop.GFID
	Time fop.Time
	Off  int64 // of a write

	Valid          fop.SetattrValid
	Mode, UID, GID uint32
	Atime, Mtime   fop.Time

	Parent    fop.GFID // of a name
	NewParent fop.GFID // of a rename
	Length    uint32   // of the data; set by noteUnsent
}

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
)

// always reports whether such a change is made although an earlier one of the inode was lost. Others would damage what
// is there.
func (k unsentKind) always() bool { return k == unsentUnlink || k == unsentRmdir || k == unsentRename }

var unsentSize = binary.Size(unsentChange{})

// noteUnsent records a change, and returns its place. false: there is no room.
func (m *Memory) noteUnsent(c *unsentChange, data []byte) (at int, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.data) < unsentRing+ringSize {
		return 0, false // an earlier version made it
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
	n := uint64(8+unsentSize+len(data)+unsentAlign-1) / unsentAlign * unsentAlign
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
	binary.Encode(ring[at+8:], order, &entry)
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

// unsent calls f for each change that the last process did not bring to the bricks, in their order, and takes it back.
// false: it stopped at what cannot be an entry.
func (m *Memory) unsent(f func(c *unsentChange, data []byte)) (ok bool) {
	if len(m.data) < unsentRing+ringSize {
		return true
	}
	ring, order := m.data[unsentRing:unsentRing+ringSize], binary.NativeEndian
	taken, put := order.Uint64(m.data[unsentAt:]), order.Uint64(m.data[unsentAt+8:])
	defer clear(m.data[unsentAt : unsentAt+16]) // the ring is empty
	if taken%unsentAlign != 0 {
		return false
	}
	for taken < put {
		at := taken % ringSize
		n := uint64(order.Uint32(ring[at+4:]))
		if n == 0 || n%unsentAlign != 0 || n > ringSize-at {
			return false
		}
		taken += n
		if order.Uint32(ring[at:]) != entryUnsent {
			continue
		}
		var c unsentChange
		entry := ring[at+8 : at+n]
		if _, err := binary.Decode(entry, order, &c); err != nil || int(c.Length) > len(entry)-unsentSize {
			return false
		}
		f(&c, entry[unsentSize:unsentSize+int(c.Length)])
		m.noteSent(int(at))
	}
	return true
}

// later lets a change be answered before the bricks have it. If they never get it, the next write, fsync, close or
// rename of the file says so, once.
func (b *Bridge) later(c *unsentChange, data []byte) fop.Later {
	if b.opts.Sync || b.opts.DirSync && !c.Parent.IsZero() {
		return nil
	}
	return func(g fop.GFID) func(error) {
		c.GFID = g
		at := 0
		if b.memory != nil {
			var ok bool
			if at, ok = b.memory.noteUnsent(c, data); !ok {
				return nil
			}
		}
		return func(err error) {
			if b.memory != nil {
				b.memory.noteSent(at)
			}
			if err != nil {
				b.lose(c, err)
			}
		}
	}
}

// lose notes that a change, which a program believes to be done, will never come to the bricks. The next call that
// relies on it fails: of a name, that is fsync of the directory.
func (b *Bridge) lose(c *unsentChange, err error) {
	b.log.Error("a change that was answered did not come to the bricks", "gfid", c.GFID.String(), "reason", err)
	b.lostSome.Store(true)
	for _, g := range []fop.GFID{c.GFID, c.Parent, c.NewParent} {
		if !g.IsZero() {
			b.nodes.ensure(g).lost.Store(int32(fop.Errno(err)))
		}
	}
}

// lostSource is the error of a change that was lost, of the file with this name. With it, the file must not take
// another one's place.
func (b *Bridge) lostSource(h *gofuse.InHeader, at entry) syscall.Errno {
	if !b.lostSome.Load() {
		return 0
	}
	a, err := b.lookup(h, at)
	if err != nil {
		return 0 // the rename says why
	}
	if n := b.nodes.find(a.GFID); n != nil && !a.IsDir() { // of a directory, a name was lost
		return n.lostBefore()
	}
	return 0
}

// lostBefore is the error of a change that was answered, and lost; 0: there is none.
func (n *node) lostBefore() syscall.Errno {
	if n.lost.Load() == 0 {
		return 0
	}
	return syscall.Errno(n.lost.Swap(0))
}

// sendPatience is how long the changes of the last process wait for bricks. Programs wait meanwhile.
const sendPatience = 20 * time.Second

// sendUnsent brings to the bricks what the last process had answered and not brought there.
func (b *Bridge) sendUnsent() {
	until := time.Now().Add(sendPatience)
	failed, decided := map[fop.GFID]error{}, map[fop.GFID]bool{}
	readable := b.memory.unsent(func(c *unsentChange, data []byte) {
		for _, dir := range []fop.GFID{c.Parent, c.NewParent} {
			if !dir.IsZero() && !decided[dir] {
				decided[dir] = true
				b.decideNames(dir)
			}
		}
		before := failed[c.GFID]
		if before != nil && !c.Kind.always() {
			b.lose(c, before)
			return
		}
		err := b.send(c, data, before != nil)
		for fop.IsDown(err) && time.Now().Before(until) {
			time.Sleep(reopenPause)
			err = b.send(c, data, before != nil)
		}
		if err != nil && !fop.IsGone(err) {
			failed[c.GFID] = err
			b.lose(c, err)
		}
	})
	if !readable {
		b.log.Error("changes that the last process had answered may be lost: its memory cannot be read")
	}
}

// unlessMade is the error of making what c makes; nil: the last process has made it.
func (b *Bridge) unlessMade(q fop.Req, c *unsentChange, name string, err error) error {
	if mayBeMade(err) {
		l, e := b.top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.Parent, Name: name})
		if e == nil && l.Iatt.GFID == c.GFID {
			return nil
		}
	}
	return err
}

// send makes one such change. The last process may have made it already. damaged: the file lacks an earlier change, and
// must not replace another one.
func (b *Bridge) send(c *unsentChange, data []byte, damaged bool) error {
	// The program was allowed to. Bricks would not tell one of gofs's own callers that the file has migrated.
	q := fop.Req{Caller: &fop.Caller{Time: c.Time}}
	flags := uint32(syscall.O_WRONLY)
	switch c.Kind {
	case unsentSetattr:
		_, err := b.top.Setattr(background, &fop.SetattrReq{Req: q, GFID: c.GFID, Valid: c.Valid, Mode: c.Mode,
			UID: c.UID, GID: c.GID, Atime: c.Atime, Mtime: c.Mtime})
		return err
	case unsentCreate:
		q.Caller.UID, q.Caller.GID = c.UID, c.GID
		r, err := b.top.Create(background, &fop.CreateReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID,
			Mode: c.Mode, Flags: syscall.O_RDWR})
		if err != nil {
			return b.unlessMade(q, c, string(data), err)
		}
		return r.File.Close()
	case unsentMkdir:
		q.Caller.UID, q.Caller.GID = c.UID, c.GID
		_, err := b.top.Mkdir(background, &fop.MkdirReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID,
			Mode: c.Mode})
		return b.unlessMade(q, c, string(data), err)
	case unsentUnlink:
		_, err := b.top.Unlink(background, &fop.UnlinkReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID})
		return err
	case unsentRmdir:
		_, err := b.top.Rmdir(background, &fop.RmdirReq{Req: q, Parent: c.Parent, Name: string(data), GFID: c.GFID})
		return err
	case unsentRename:
		from, to, _ := strings.Cut(string(data), "/")
		l, err := b.top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.Parent, Name: from})
		if err != nil || l.Iatt.GFID != c.GFID {
			return err // it was renamed before
		}
		l, err = b.top.Lookup(background, &fop.LookupReq{Req: q, Parent: c.NewParent, Name: to})
		if err == nil && l.Iatt.GFID == c.GFID { // distribution has left both names, and so would a rename
			_, err = b.top.Unlink(background, &fop.UnlinkReq{Req: q, Parent: c.Parent, Name: from, GFID: c.GFID})
			return err
		}
		r := &fop.RenameReq{Req: q, OldParent: c.Parent, OldName: from, NewParent: c.NewParent, NewName: to}
		if damaged {
			r.Flags = fop.RenameNoReplace
		}
		_, err = b.top.Rename(background, r)
		return err
	case unsentAppend:
		if b.appendedBefore(b.nodes.ensure(c.GFID), uint64(c.Off), data) {
			return nil
		}
		flags |= syscall.O_APPEND
	}
	r, err := b.top.Open(background, &fop.OpenReq{Req: q, GFID: c.GFID, Flags: flags})
	if err != nil {
		return err
	}
	defer r.File.Close()
	w, err := r.File.Writev(background, &fop.WritevReq{Req: q, Off: c.Off, Data: data})
	if err == nil && w.N < len(data) {
		return syscall.ENOSPC
	}
	return err
}
