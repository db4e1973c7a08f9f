package mdcache

import (
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// contentWanted is the size of the largest file whose data is cached. It is also how much data we request with a
// deferred open that a read has triggered.
const contentWanted = 64 << 10

// contentAfter returns a file's data after the completed change ch, or nil if that is unknown.
func (ch *change) contentAfter(in *inode) []byte {
	size := int64(in.iatt.Size)
	switch {
	case !in.iatt.Known() || in.iatt.Type != fop.TypeReg || size > contentWanted:
		return nil
	case size == 0:
		return []byte{}
	case ch.write == nil:
		return nil
	}
	n := int64(len(ch.write.Data))
	off := ch.write.Off
	if ch.appends {
		off = size - n
	}
	switch {
	case off == 0 && n == size:
		return slices.Clone(ch.write.Data)
	case in.content == nil || off < 0 || off > int64(len(in.content)) || max(off+n, int64(len(in.content))) != size:
		return nil
	}
	content := slices.Grow(in.content, int(size)-len(in.content))[:size]
	copy(content[off:], ch.write.Data)
	return content
}

// setContent is called with mu held.
func (m *memory) setContent(in *inode, content []byte) {
	more := len(content)/weighed - len(in.content)/weighed
	if in.content = content; more > 0 {
		m.grow(more)
	} else {
		m.weight = max(m.weight+more, 0)
	}
}

// learnContent caches the data of the file with the attributes a, unless it was recalled or changed since t.
func (m *memory) learnContent(t question, a *fop.Iatt, content []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.peek(a.GFID); in.current(t) && in.covers(t) && in.changed <= t.at && in.iatt.Size == a.Size {
		m.setContent(in, slices.Clone(content)) // a copy, so that the reply can be freed
	}
}

// read serves a read from the cache, or returns nil on a miss.
func (m *memory) read(t question, g fop.GFID, q *fop.ReadvReq) *fop.ReadvReply {
	m.mu.Lock()
	defer m.mu.Unlock()
	in := m.peek(g)
	if !in.current(t) || in.content == nil || uint64(len(in.content)) != in.iatt.Size || q.Off < 0 {
		return nil
	}
	return readFrom(in.content, &in.iatt, q)
}

// readFrom reads a file that has this content.
func readFrom(content []byte, a *fop.Iatt, q *fop.ReadvReq) *fop.ReadvReply {
	from := min(q.Off, int64(len(content)))
	return &fop.ReadvReply{N: copy(q.Buf, content[from:]), Iatt: *a}
}
