package wire

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gofs/gofs/xlators/fop"
)

func plainReq(m *message, q *fop.Req)            { m.req(q) }
func inodeReq(m *message, q *fop.InodeReq)       { m.inode(&q.Req, &q.GFID) }
func linksReq(m *message, q *fop.LinksReq)       { m.inode(&q.Req, &q.GFID) }
func answer(m *message, a *fop.Answer)           { m.flag(1, &a.Yes) }
func grantReply(m *message, a *fop.Space)        { m.space(1, a) }
func regionsReply(m *message, a *fop.Regions)    { m.regions(1, a) }
func blamedReply(m *message, a *fop.BlamedReply) { m.texts(1, &a.Blamed) }

func linksReply(m *message, a *fop.LinksReply) {
	list(m, 1, &a.Links, func(l *fop.Link) { link(m, l) })
}

func link(m *message, l *fop.Link) {
	m.gfid(1, &l.Parent)
	m.text(2, &l.Name)
}

func busyReq(m *message, q *fop.BusyReq) {
	m.req(&q.Req)
	signed(m, 2, &q.Took)
	number(m, 3, &q.Parts)
}

func busyReply(m *message, a *fop.BusyReply) {
	m.flag(1, &a.Yes)
	m.flag(2, &a.Booked)
	signed(m, 3, &a.Rest)
}

func grantReq(m *message, q *fop.GrantReq) {
	m.req(&q.Req)
	m.space(2, &q.Want)
	m.space(3, &q.Committed)
}

func programLocksReq(m *message, q *fop.ProgramLocksReq) {
	m.inode(&q.Req, &q.GFID)
	m.flag(3, &q.Migrate)
}

func programLocksReply(m *message, a *fop.ProgramLocksReply) {
	m.flag(1, &a.Any)
	list(m, 2, &a.Locks, func(l *fop.ProgramLock) {
		number(m, 1, &l.Owner)
		m.flag(2, &l.Flock)
		number(m, 3, &l.Type)
		number(m, 4, &l.Start)
		number(m, 5, &l.End)
		number(m, 6, &l.Mount)
	})
}

func trackReq(m *message, q *fop.TrackReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Do)
	number(m, 4, &q.Token)
}

func trackReply(m *message, a *fop.TrackReply) {
	number(m, 1, &a.Token)
	m.spanSet(2, &a.Spans)
}

func pendingReq(m *message, q *fop.PendingReq) {
	m.req(&q.Req)
	m.flag(2, &q.WatchMarks)
	m.texts(3, &q.Excused)
	m.flag(4, &q.Stale)
}

func pendingReply(m *message, a *fop.PendingReply) {
	number(m, 1, &a.Count)
	number(m, 2, &a.Breaks)
	m.texts(3, &a.Blamed)
}

func quarantineReq(m *message, q *fop.QuarantineReq) {
	m.req(&q.Req)
	number(m, 2, &q.Do)
}

func witnessReq(m *message, q *fop.WitnessReq) {
	m.req(&q.Req)
	number(m, 2, &q.Do)
	m.flag(3, &q.Holds)
}

func ackReq(m *message, q *fop.AckReq) {
	m.req(&q.Req)
	number(m, 2, &q.Callback)
}

func lockedReq(m *message, q *fop.LockedReq) {
	m.inode(&q.Req, &q.GFID)
	m.text(3, &q.Domain)
}

func delegatedReq(m *message, q *fop.DelegatedReq) {
	m.inode(&q.Req, &q.GFID)
	m.flag(3, &q.Recall)
}

func (m *message) space(num protowire.Number, s *fop.Space) {
	m.nested(num, *s != fop.Space{}, func() {
		signed(m, 1, &s.Bytes)
		signed(m, 2, &s.Inodes)
	})
}

// regions are three fields from num on: how many changes are covered by pending key, the spans, and the keys that were
// found clean.
func (m *message) regions(num protowire.Number, a *fop.Regions) {
	keys := slices.Sorted(maps.Keys(a.Covered))
	list(m, num, &keys, func(key *string) {
		var count uint32
		if !m.reading {
			count = a.Covered[*key]
		}
		m.text(1, key)
		if number(m, 2, &count); m.reading {
			if a.Covered == nil {
				a.Covered = map[string]uint32{}
			}
			a.Covered[*key] = count
		}
	})
	m.spanSet(num+1, &a.Spans)
	m.texts(num+2, &a.FoundClean)
}

func (m *message) spanSet(num protowire.Number, set *fop.Spans) {
	spans := set.All()
	if m.spans(num, &spans); m.reading {
		for _, s := range spans {
			set.Add(s)
		}
	}
}

func rotReq(m *message, q *fop.RotReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Step)
	signed(m, 4, &q.Span.Off)
	signed(m, 5, &q.Span.End)
	m.bytes(6, &q.Data)
	m.flag(7, &q.Current)
	m.fixed64(8, &q.Version)
}

func rotReply(m *message, a *fop.RotReply) { m.spanSet(1, &a.Rotten) }
