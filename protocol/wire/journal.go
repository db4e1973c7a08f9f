package wire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gofs/gofs/xlators/fop"
)

// EpochState encodes an entry of a brick's journal, which is stored as it is sent.
var EpochState = Codec[fop.EpochState]{epochState}

func epoch(m *message, e *fop.Epoch) {
	m.gfid(1, &e.Writer)
	number(m, 2, &e.Number)
}

func stamp(m *message, s *fop.Stamp) {
	epoch(m, &s.Epoch)
	number(m, 3, &s.Seq)
	number(m, 4, &s.Done)
	number(m, 5, &s.Targets)
	m.flag(6, &s.Prepare)
	m.flag(7, &s.Final)
}

func (m *message) records(num protowire.Number, v *[]fop.Record) {
	list(m, num, v, func(r *fop.Record) {
		number(m, 1, &r.Seq)
		number(m, 2, &r.Targets)
		number(m, 3, &r.Progress)
		optional(m, 4, &r.Link, func(q *fop.LinkReq) { linkReq(m, q) })
		optional(m, 5, &r.Unlink, func(q *fop.UnlinkReq) { unlinkReq(m, q) })
		optional(m, 6, &r.Rmdir, func(q *fop.RmdirReq) { rmdirReq(m, q) })
		optional(m, 7, &r.Rename, func(q *fop.RenameReq) { renameReq(m, q) })
		m.gfid(8, &r.Source)
		if len(*v) > 2*fop.MaxRecords {
			m.fail("%d journal records", len(*v))
		}
	})
}

func (m *message) membership(num protowire.Number, s *fop.Membership) {
	m.nested(num, s.Members|s.Self|s.Bricks != 0 || s.Stale != nil || s.NoReplay, func() {
		number(m, 1, &s.Self)
		number(m, 2, &s.Bricks)
		number(m, 3, &s.Members)
		m.xattrs(4, &s.Stale)
		m.flag(5, &s.NoReplay)
	})
}

func (m *message) verdict(num protowire.Number, v **fop.Verdict) {
	optional(m, num, v, func(v *fop.Verdict) {
		number(m, 1, &v.Members)
		number(m, 2, &v.Done)
		m.records(3, &v.Commit)
		m.flag(4, &v.Complete)
	})
}

func epochState(m *message, s *fop.EpochState) {
	epoch(m, &s.Epoch)
	number(m, 3, &s.Phase)
	m.membership(4, &s.Membership)
	number(m, 5, &s.Done)
	m.records(6, &s.Records)
	number(m, 7, &s.Promised)
	number(m, 8, &s.Accepted)
	m.verdict(9, &s.Verdict)
	m.flag(10, &s.Connected)
	list(m, 11, &s.Histories, func(h *fop.History) {
		m.gfid(1, &h.Client)
		m.time(2, &h.Since)
		m.time(3, &h.Used)
		number(m, 4, &h.Floor)
		list(m, 5, &h.Requests, func(r *fop.RequestOutcome) {
			number(m, 1, &r.Number)
			number(m, 2, &r.Outcome)
		})
	})
}

func journalReq(m *message, q *fop.JournalReq) {
	m.req(&q.Req)
	number(m, 2, &q.Step)
	m.nested(3, true, func() { epoch(m, &q.Epoch) })
	m.membership(4, &q.Membership)
	number(m, 5, &q.Ballot)
	m.verdict(6, &q.Verdict)
	m.flag(7, &q.Own)
	m.gfid(8, &q.Except)
}

func journalReply(m *message, a *fop.JournalReply) {
	m.flag(1, &a.Granted)
	m.nested(2, true, func() { epochState(m, &a.State) })
	list(m, 3, &a.Epochs, func(e *fop.Epoch) { epoch(m, e) })
	number(m, 4, &a.Outcome)
	signed(m, 5, &a.Reach)
}
