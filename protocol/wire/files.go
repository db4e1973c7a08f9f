package wire

import "github.com/gofs/gofs/xlators/fop"

func readvReq(m *message, q *ReadvArgs) {
	m.req(&q.Req)
	signed(m, 2, &q.Off)
	number(m, 3, &q.Size)
	m.flag(4, &q.Lend)
	optional(m, 5, &q.Version, m.version)
	m.flag(6, &q.Ahead)
	m.flag(7, &q.Timed)
}

// The payload is what was read.
func readvReply(m *message, a *fop.ReadvReply) {
	m.iatt(1, &a.Iatt)
	signed(m, 2, &a.Lent.Number)
	number(m, 3, &a.Lent.Dev)
	number(m, 4, &a.Lent.Ino)
	m.fixed64(5, &a.Version)
	signed(m, 6, &a.LentSums.Number)
	number(m, 7, &a.LentSums.Dev)
	number(m, 8, &a.LentSums.Ino)
	signed(m, 9, &a.Waited)
}

// The payload is what to write.
func writevReq(m *message, q *fop.WritevReq) {
	m.req(&q.Req)
	signed(m, 2, &q.Off)
	number(m, 3, &q.Flags)
	list(m, 4, &q.More, func(p *fop.Piece) {
		signed(m, 1, &p.Off)
		m.bytes(2, &p.Data)
	})
	optional(m, 5, &q.Change, m.change)
}

func writevReply(m *message, a *fop.WritevReply) {
	signed(m, 1, &a.N)
	m.iatt(2, &a.Pre)
	m.iatt(3, &a.Post)
	signed(m, 4, &a.More)
	m.flag(5, &a.Commit)
}

func fsyncReq(m *message, q *fop.FsyncReq) {
	m.req(&q.Req)
	m.flag(2, &q.Datasync)
}

func flushReq(m *message, q *fop.FlushReq) {
	m.req(&q.Req)
	number(m, 2, &q.Owner)
}

func fallocateReq(m *message, q *fop.FallocateReq) {
	m.req(&q.Req)
	number(m, 2, &q.Mode)
	signed(m, 3, &q.Off)
	signed(m, 4, &q.Len)
}

func seekReq(m *message, q *fop.SeekReq) {
	m.req(&q.Req)
	signed(m, 2, &q.Off)
	signed(m, 3, &q.Whence)
}

func seekReply(m *message, a *fop.SeekReply) { signed(m, 1, &a.Off) }

func copyRangeReq(m *message, q *CopyRangeArgs) {
	m.req(&q.Req)
	signed(m, 2, &q.Off)
	signed(m, 3, &q.DstOff)
	signed(m, 4, &q.Len)
	number(m, 5, &q.Dst)
}

func copyRangeReply(m *message, a *fop.CopyRangeReply) {
	signed(m, 1, &a.N)
	m.iatt(2, &a.Pre)
	m.iatt(3, &a.Post)
	signed(m, 4, &a.Shared)
}

func rchecksumReq(m *message, q *fop.RchecksumReq) {
	m.req(&q.Req)
	signed(m, 2, &q.Off)
	signed(m, 3, &q.Len)
	signed(m, 4, &q.Block)
}

func rchecksumReply(m *message, a *fop.RchecksumReply) {
	signed(m, 1, &a.N)
	m.flag(2, &a.Zero)
	m.exactly(3, a.SHA256[:])
	m.bytes(4, &a.Blocks)
}

func lkReq(m *message, q *fop.LkReq) {
	m.req(&q.Req)
	number(m, 2, &q.Cmd)
	number(m, 3, &q.Type)
	number(m, 4, &q.Owner)
	number(m, 5, &q.PID)
	number(m, 6, &q.Start)
	number(m, 7, &q.End)
	m.flag(8, &q.Flock)
	m.flag(9, &q.Reclaim)
	m.fixed64(10, &q.Listing)
}

func lkReply(m *message, a *fop.LkReply) {
	number(m, 1, &a.Type)
	number(m, 2, &a.PID)
	number(m, 3, &a.Start)
	number(m, 4, &a.End)
	list(m, 5, &a.Was, func(w *fop.LkRange) {
		number(m, 1, &w.Type)
		number(m, 2, &w.Start)
		number(m, 3, &w.End)
	})
	m.fixed64(6, &a.Listing)
}

func readdirpReq(m *message, q *fop.ReaddirpReq) {
	m.req(&q.Req)
	m.fixed64(2, &q.Off)
	signed(m, 3, &q.Size)
	m.flag(4, &q.Plus)
	m.texts(5, &q.Want)
}

func readdirpReply(m *message, a *fop.ReaddirpReply) {
	list(m, 1, &a.Entries, func(e *fop.Dirent) {
		m.text(1, &e.Name)
		m.fixed64(2, &e.Off)
		m.iatt(3, &e.Iatt)
		m.xattrs(4, &e.Xattrs)
	})
	m.flag(2, &a.EOF)
}
