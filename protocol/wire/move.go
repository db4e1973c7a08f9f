package wire

import "github.com/gofs/gofs/xlators/fop"

// MoveBatches is the codec of what a brick that moves sends to its copy. That travels in a snap.Chunk, not in a frame.
var MoveBatches = Codec[fop.Batch]{moveBatch}

func moveBatch(m *message, b *fop.Batch) {
	numbers(m, 1, &b.Deleted)
	optional(m, 2, &b.Take, func(t *fop.Taken) {
		number(m, 1, &t.ID)
		m.gfids(2, &t.Blamed)
	})
	list(m, 3, &b.Updates, func(u *fop.Update) {
		m.nested(1, true, func() { inodeState(m, &u.State) })
		list(m, 2, &u.Extents, func(e *fop.Extent) { extent(m, e) })
		m.flag(3, &u.Last)
	})
	list(m, 4, &b.Entries, func(e *fop.Entry) {
		link(m, &e.Link)
		m.nested(3, true, func() { inodeState(m, &e.Inode) })
	})
	m.flag(5, &b.RoundEnds)
	m.flag(6, &b.Live)
	optional(m, 7, &b.Final, func(f *fop.Final) { final(m, f) })
}

func inodeState(m *message, s *fop.InodeState) {
	m.iatt(1, &s.Iatt)
	m.xattrs(2, &s.Xattrs)
	list(m, 3, &s.Links, func(l *fop.Link) { link(m, l) })
	m.text(4, &s.Target)
	signed(m, 5, &s.LogSize)
}

func extent(m *message, e *fop.Extent) {
	signed(m, 1, &e.Stream)
	signed(m, 2, &e.Off)
	signed(m, 3, &e.End)
	m.bytes(4, &e.Data)
	m.flag(5, &e.Allocated)
	m.fixed32(6, &e.Checksum)
}

func final(m *message, f *fop.Final) {
	list(m, 1, &f.Suspects, func(s *fop.Suspect) {
		number(m, 1, &s.Snapshot)
		m.gfid(2, &s.File)
	})
	list(m, 2, &f.Inherited, func(file *fop.InheritedFile) {
		m.text(1, &file.Path)
		m.bytes(2, &file.Content)
	})
}
