package posix

import (
	"encoding/binary"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// mdataLen is the length of trusted.glusterfs.mdata: a version byte (1), the writer stamp (BE64; GlusterFS has unused
// flags there), then ctime, mtime and atime, each seconds and nanoseconds as BE64.
const mdataLen = 57

// mdata are the times of an inode as its clients gave them.
type mdata struct {
	ctime, mtime, atime fop.Time
	writer              fop.WriterStamp
}

// times says which times a fop changes.
type times uint8

const (
	timeC times = 1 << iota
	timeM
	timeA
)

func (m *mdata) encode() []byte {
	b := make([]byte, mdataLen)
	b[0] = 1
	binary.BigEndian.PutUint64(b[1:], uint64(m.writer))
	for i, t := range [3]fop.Time{m.ctime, m.mtime, m.atime} {
		binary.BigEndian.PutUint64(b[9+16*i:], uint64(t.Sec))
		binary.BigEndian.PutUint64(b[17+16*i:], uint64(t.Nsec))
	}
	return b
}

// decodeMdata reads what encode wrote, and GlusterFS.
func decodeMdata(b []byte) (m mdata, ok bool) {
	ts, ok := fop.ParseTimes(b)
	if !ok {
		return m, false
	}
	return mdata{ts[0], ts[1], ts[2], fop.WriterStamp(binary.BigEndian.Uint64(b[1:]))}, true
}

// merge moves the given times to t, but none back (see fop.MtimeAfter). It reports whether any moved.
func (m *mdata) merge(which times, t fop.Time) bool {
	old := *m
	if which&timeM != 0 {
		m.mtime = fop.MtimeAfter(m.ctime, m.mtime, t)
	}
	if which&timeC != 0 {
		m.ctime = m.ctime.Later(t)
	}
	if which&timeA != 0 {
		m.atime = m.atime.Later(t)
	}
	return *m != old
}

// now is the time of a fop: the client's, so that replicas agree.
func now(c *fop.Caller) fop.Time {
	if c == nil || c.Time.IsZero() {
		return fop.TimeOf(time.Now())
	}
	return c.Time
}
