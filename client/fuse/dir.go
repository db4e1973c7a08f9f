package fuse

import (
	"sync"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// readdirSize is how much of a directory is asked for at once, in bytes.
const readdirSize = 128 << 10

// dirHandle is an open directory.
type dirHandle struct {
	node *node
	dir  xlator.Dir

	knownLoss recovery.KnownLoss

	mu         sync.Mutex
	entries    []fop.Dirent // fetched from offset from on, not yet given to the kernel
	from       uint64
	eof        bool // nothing follows entries
	plus       bool // entries have attributes
	fetched    time.Time
	asked      time.Time // when the answer was asked for
	clock      uint64    // nodeTable.clock then
	delegation uint64    // Options.Delegation then
	ahead      *part     // what follows entries, if it was asked for already; nil: it was not
	asking     sync.WaitGroup
	offsets    narrowOffsets // only with Options.Ino32
	progress   listingProgress
}

// A part of a listing is asked for while the kernel still takes the one before it. So bricks and this machine work at
// the same time.
type part struct {
	off        uint64 // it begins after this offset
	plus       bool
	asked      time.Time
	clock      uint64
	delegation uint64
	done       chan struct{} // closed when the answer, r or err, is there
	r          *fop.ReaddirpReply
	err        error
}

// newPart returns the part with the entries from off on, which is about to be asked for.
func (b *Bridge) newPart(dir *node, off uint64, plus bool) *part {
	return &part{off: off, plus: plus, asked: time.Now(), clock: b.nodes.clock.Load(),
		delegation: b.names.delegation(dir.gfid), done: make(chan struct{})}
}

// ask asks for a part, and returns when it has the answer.
func (h *dirHandle) ask(q fop.Req, p *part) {
	defer close(p.done)
	p.r, p.err = h.dir.Readdirp(background, &fop.ReaddirpReq{Req: q, Off: p.off, Size: readdirSize, Plus: p.plus})
}

// close closes the directory when nothing is asked for any more.
func (h *dirHandle) close() {
	h.asking.Wait()
	h.dir.Close()
}

// OpenDir opens a directory.
func (b *Bridge) OpenDir(_ <-chan struct{}, in *gofuse.OpenIn, out *gofuse.OpenOut) gofuse.Status {
	n, st := b.node(&in.InHeader)
	if !st.Ok() {
		return st
	}
	if st := b.refused(&in.InHeader, n, fop.ToRead); !st.Ok() {
		return st
	}
	if st := b.checkInode(&in.InHeader, n); !st.Ok() {
		return st
	}
	out.Fh = handleOf(&in.InHeader)
	if resent(&in.InHeader) {
		b.ReleaseDir(&gofuse.ReleaseIn{InHeader: in.InHeader, Fh: out.Fh})
	}
	r, err := b.top.Opendir(background, &fop.OpendirReq{Req: b.req(&in.InHeader), GFID: n.gfid})
	if err != nil {
		return status(err)
	}
	h := &dirHandle{node: n, dir: r.Dir}
	b.client.OpenedDir(n.gfid, &h.knownLoss)
	b.dirs.put(out.Fh, h)
	b.memory.NoteOpened(recovery.Opened{IsDir: true, Number: out.Fh, GFID: n.gfid})
	b.accessed(n, in.Flags)
	return gofuse.OK
}

// ReadDir lists names.
func (b *Bridge) ReadDir(_ <-chan struct{}, in *gofuse.ReadIn, out *gofuse.DirEntryList) gofuse.Status {
	return b.list(in, false, func(e *fop.Dirent) bool {
		return out.AddDirEntry(gofuse.DirEntry{Name: e.Name, Ino: b.ino(e.Iatt.GFID), Mode: e.Iatt.Type.ModeBits(),
			Off: e.Off})
	})
}

// ReadDirPlus lists names with what a lookup of them would have answered when they were asked for.
func (b *Bridge) ReadDirPlus(_ <-chan struct{}, in *gofuse.ReadIn, out *gofuse.DirEntryList) gofuse.Status {
	h := b.dir(in.Fh)
	shut := h != nil && b.mayHaveACL(h.node)
	return b.list(in, true, func(e *fop.Dirent) bool {
		told := out.AddDirLookupEntry(gofuse.DirEntry{Name: e.Name, Ino: b.ino(e.Iatt.GFID),
			Mode: e.Iatt.Type.ModeBits(), Off: e.Off})
		if told == nil {
			return false
		}
		// Node id 0 says nothing about the inode: for "." and "..", and where the
		// attributes are not known, or not any more.
		if e.Iatt.Nlink > 0 && e.Name != "." && e.Name != ".." && h.current(b, e) {
			b.nodes.noticeRollback(&e.Iatt, h.asked)
			b.entryOut(&e.Iatt, time.Since(h.asked), told)
			if shut {
				told.SetEntryTimeout(0) // see Lookup
			}
			b.noteEntry(told, entry{h.node, e.Name}, h.delegation)
		}
		return true
	})
}

// listFrom gives add the entries from the kernel's offset off on, until it has no more room. h.mu is held.
func (b *Bridge) listFrom(h *dirHandle, in *gofuse.ReadIn, off uint64, plus bool,
	add func(*fop.Dirent) bool) gofuse.Status {
	if b.opts.Ino32 {
		var known bool
		if off, known = h.offsets.widen(off); !known {
			return gofuse.EINVAL
		}
		add = h.offsets.narrowing(add)
	}
	dot := fop.Dirent{Name: ".", Off: fop.AfterDot, Iatt: fop.Iatt{GFID: h.node.gfid, Type: fop.TypeDir}}
	if off == 0 {
		if !h.progress.wasGiven(dot.Name) && !add(&dot) {
			return gofuse.OK
		}
		off = fop.AfterDot
	}
	if off == fop.AfterDot {
		dot.Name, dot.Off, dot.Iatt.GFID = "..", fop.AfterDotDot, b.dotDot(&in.InHeader, h.node)
		if !h.progress.wasGiven(dot.Name) && !add(&dot) {
			return gofuse.OK
		}
		off = fop.AfterDotDot
	}
	if off == fop.AfterDotDot {
		off = 0
	}
	// Too old is only what an earlier call left: whatever the timeout, and however slow
	// the bricks, what this call fetches is given. A program that begins anew gets what is there now.
	if in.Offset == 0 || off != h.from || plus && !h.plus || h.fetched.IsZero() ||
		time.Since(h.fetched) > b.opts.AttrTimeout {
		h.entries, h.eof = nil, false
	}
	for added := false; ; {
		if len(h.entries) == 0 {
			if h.eof {
				return gofuse.OK
			}
			if added {
				return gofuse.OK // rather a short answer now than a wait
			}
			if err := h.fetch(b, in, off, plus); err != nil {
				return status(err)
			}
			continue
		}
		e := &h.entries[0]
		if !h.progress.wasGiven(e.Name) {
			if !add(e) {
				return gofuse.OK
			}
			added = true
		}
		off = e.Off
		h.from, h.entries = off, h.entries[1:]
	}
}

// A knownParent is the directory in which the kernel was last shown a subdirectory, and renames.moves at that time.
type knownParent struct {
	gfid  fop.GFID
	moves uint64
}

// noteEntry remembers where the kernel is shown an inode: to check that name when it is used, for paths in the log and,
// if it is a directory, to save its listings a round trip. delegation is the directory's from before the question.
func (b *Bridge) noteEntry(out *gofuse.EntryOut, at entry, delegation uint64) {
	n := b.nodes.get(out.NodeId)
	if n == nil {
		return
	}
	if d := b.device.Load(); out.IsDir() && d != nil && !d.expiresNames() {
		out.SetEntryTimeout(0) // chdir would follow the name after another client's rename; see expireSubdirs
	}
	out.SetEntryTimeout(b.names.tell(at, n, out, delegation))
	if n.NoteName(&at.dir.Inode, at.name); out.IsDir() {
		n.parent.Store(&knownParent{at.dir.gfid, b.renamed.moves.Load()})
	}
}

// dotDot returns the GFID for a directory's ".." entry, or zero if it has no parent any more or the bricks cannot tell.
func (b *Bridge) dotDot(h *gofuse.InHeader, n *node) fop.GFID {
	if n.gfid == b.opts.Root {
		return n.gfid
	}
	moves := b.renamed.moves.Load()
	if p := n.parent.Load(); p != nil && p.moves == moves {
		return p.gfid
	}
	r, err := b.parent(h, n.gfid)
	if err != nil {
		return fop.GFID{}
	}
	n.parent.Store(&knownParent{r.Iatt.GFID, moves})
	return r.Iatt.GFID
}

// current reports whether what the listing said of e still holds: since it was asked for, this mount has changed
// neither names here nor e's inode. The kernel gets a listing bit by bit, and would otherwise take the mount's own
// changes for undone.
func (h *dirHandle) current(b *Bridge, e *fop.Dirent) bool {
	return h.node.changes.Load() <= h.clock && b.nodes.unchanged(e.Iatt.GFID, h.clock, h.asked) &&
		b.client.Admit(e.Iatt.GFID.Head()) == nil
}

// fetch gets the entries from off on, and asks for those that follow them.
func (h *dirHandle) fetch(b *Bridge, in *gofuse.ReadIn, off uint64, plus bool) error {
	q, p := b.req(&in.InHeader), h.ahead
	if p == nil || p.off != off || plus && !p.plus || time.Since(p.asked) > b.opts.AttrTimeout {
		p = b.newPart(h.node, off, plus)
		h.ask(q, p)
	}
	h.ahead = nil
	<-p.done
	if p.err != nil {
		return p.err
	}
	n := len(p.r.Entries)
	h.asked, h.clock, h.delegation = p.asked, p.clock, p.delegation
	h.entries, h.from, h.eof, h.plus, h.fetched = p.r.Entries, off, p.r.EOF || n == 0, p.plus, time.Now()
	if !h.eof {
		next := b.newPart(h.node, p.r.Entries[n-1].Off, plus)
		h.ahead = next
		h.asking.Go(func() { h.ask(q, next) })
	}
	return nil
}

// ReleaseDir closes a directory.
func (b *Bridge) ReleaseDir(in *gofuse.ReleaseIn) {
	b.unopened.drop(in.Fh)
	b.memory.NoteClosed(in.Fh)
	switch h, ok := b.dirs.remove(in.Fh); {
	case !ok:
	case h.ahead == nil:
		h.close()
	default: // the kernel need not wait for the answer
		b.lists.Go(h.close)
	}
}

// FsyncDir makes a directory durable.
func (b *Bridge) FsyncDir(_ <-chan struct{}, in *gofuse.FsyncIn) gofuse.Status {
	h := b.dir(in.Fh)
	if h == nil {
		return gofuse.EBADF
	}
	if b.removedDir(&in.InHeader, h.node) != nil {
		return gofuse.OK
	}
	q := &fop.FsyncReq{Req: b.req(&in.InHeader), Datasync: in.FsyncFlags&1 != 0}
	return status(b.client.FsyncDir(background, h.node.gfid, h.dir, &h.knownLoss, q))
}
