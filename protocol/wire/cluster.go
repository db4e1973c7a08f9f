package wire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gofs/gofs/xlators/fop"
)

func xattropReq(m *message, q *fop.XattropReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Op)
	m.xattrs(4, &q.Deltas)
	m.texts(5, &q.EntryCreate)
	m.texts(6, &q.EntryDelete)
	m.flag(7, &q.WriteDelegation)
}

func xattropReply(m *message, a *fop.XattropReply) {
	m.xattrs(1, &a.Values)
	m.flag(2, &a.WriteDelegation)
}

func inodelkReq(m *message, q *fop.InodelkReq) {
	m.inode(&q.Req, &q.GFID)
	m.text(3, &q.Domain)
	number(m, 4, &q.Owner)
	number(m, 5, &q.Cmd)
	number(m, 6, &q.Type)
	signed(m, 7, &q.Start)
	signed(m, 8, &q.Len)
	m.xattrs(9, &q.Mark)
	m.texts(10, &q.Want)
	m.flag(11, &q.WriteDelegation)
	m.share(12, &q.Share)
	m.flag(13, &q.IfBlameless)
}

func entrylkReq(m *message, q *fop.EntrylkReq) {
	m.inode(&q.Req, &q.GFID)
	m.text(3, &q.Domain)
	number(m, 4, &q.Owner)
	number(m, 5, &q.Cmd)
	m.text(6, &q.Name)
	m.xattrs(7, &q.Mark)
	m.texts(8, &q.Want)
	m.flag(9, &q.WriteDelegation)
	m.share(10, &q.Share)
	m.flag(11, &q.IfBlameless)
}

func lockReply(m *message, a *fop.LockReply) {
	m.iatt(2, &a.Iatt)
	m.xattrs(3, &a.Xattrs)
	m.flag(4, &a.WriteDelegation)
	m.sharing(5, &a.Sharing)
	m.flag(6, &a.Alone)
}

func (m *message) share(num protowire.Number, s *fop.Share) {
	m.nested(num, *s != fop.Share{}, func() {
		m.flag(1, &s.Join)
		m.flag(2, &s.Turn)
		m.sharing(3, &s.Sharing)
	})
}

func (m *message) sharing(num protowire.Number, s *fop.Sharing) {
	m.nested(num, *s != fop.Sharing{}, func() {
		m.fixed64(1, &s.ID)
		number(m, 2, &s.Members)
		m.flag(3, &s.Identical)
		m.flag(4, &s.Interrupted)
	})
}

func releaseReq(m *message, q *fop.ReleaseReq) {
	m.req(&q.Req)
	m.flag(2, &q.Sync)
	list(m, 3, &q.Items, func(e *fop.ReleaseItem) {
		m.gfid(1, &e.GFID)
		m.text(2, &e.Domain)
		number(m, 3, &e.Owner)
		m.flag(4, &e.Entry)
		m.text(5, &e.Name)
		m.flag(6, &e.NoUnlock)
		m.xattrs(7, &e.Undo)
		m.texts(8, &e.EntryDelete)
		m.xattrs(9, &e.Covers)
		m.spans(10, &e.Missed)
		number(m, 11, &e.MarksLeft)
		m.flag(12, &e.Break)
		m.texts(13, &e.FoundClean)
	})
	m.flag(4, &q.Alone)
	m.flag(5, &q.Fsyncdir)
}

func releaseReply(m *message, a *fop.ReleaseReply) { numbers(m, 1, &a.Errnos) }

func forgetReq(m *message, q *fop.ForgetReq) {
	m.req(&q.Req)
	m.gfids(2, &q.GFIDs)
}

func empty(*message, *fop.Empty) {}
