package wire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gofs/gofs/xlators/fop"
)

func quotaReq(m *message, q *fop.QuotaReq) {
	m.inode(&q.Req, &q.Of)
	m.flag(3, &q.Measure)
	list(m, 4, &q.Reservations, func(r *fop.Reservation) {
		m.gfid(1, &r.Dir)
		m.space(2, &r.Space)
	})
	m.flag(5, &q.Exact)
}

func quotaReply(m *message, a *fop.QuotaReply) {
	number(m, 1, &a.Version)
	number(m, 2, &a.ScopeVersion)
	m.flag(3, &a.Estimated)
	m.flag(4, &a.Found)
	list(m, 5, &a.Scope, func(dir *fop.GFID) { m.gfid(1, dir) })
	m.usage(6, &a.Usage)
	list(m, 7, &a.Accounts, func(a *fop.QuotaAccount) {
		m.space(1, &a.Limit)
		m.usage(2, &a.Used)
		m.space(3, &a.Others)
	})
	m.space(8, &a.Limit)
	m.space(9, &a.Default)
}

func (m *message) usage(num protowire.Number, u *fop.Usage) {
	m.nested(num, *u != fop.Usage{}, func() {
		signed(m, 1, &u.Bytes)
		signed(m, 2, &u.Files)
		signed(m, 3, &u.Dirs)
		signed(m, 4, &u.Migrating)
		signed(m, 5, &u.Unlinked)
		signed(m, 6, &u.Size)
		signed(m, 7, &u.Allocated)
		signed(m, 8, &u.Sole)
	})
}
