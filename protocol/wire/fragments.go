package wire

import "github.com/gofs/gofs/xlators/fop"

func (m *message) version(v *fop.Version) {
	m.fixed64(1, &v.Number)
	signed(m, 2, &v.Size)
}

func (m *message) change(c *fop.Change) {
	m.version(&c.Next)
	m.fixed64(3, &c.Prev)
	m.flag(4, &c.Rewind)
	signed(m, 5, &c.Zero.Off)
	signed(m, 6, &c.Zero.End)
	signed(m, 7, &c.Allocate.Off)
	signed(m, 8, &c.Allocate.End)
	m.spans(9, &c.Writes)
	signed(m, 10, &c.PrevSize)
}

func fragmentReq(m *message, q *fop.FragmentReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Step)
	m.nested(4, q.Version != fop.Version{}, func() { m.version(&q.Version) })
	number(m, 5, &q.Adopted.Data)
	number(m, 6, &q.Adopted.Metadata)
}

func fragmentState(m *message, a *fop.FragmentState) {
	list(m, 1, &a.Versions, m.version)
	m.flag(2, &a.Damaged)
	optional(m, 3, &a.Following, m.version)
	m.flag(4, &a.Fresh)
	m.flag(5, &a.Suspect)
	m.spanSet(6, &a.Changed)
}
