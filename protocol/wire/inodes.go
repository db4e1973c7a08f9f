package wire

import "github.com/gofs/gofs/xlators/fop"

func statReq(m *message, q *fop.StatReq)         { m.inode(&q.Req, &q.GFID) }
func readlinkReq(m *message, q *fop.ReadlinkReq) { m.inode(&q.Req, &q.GFID) }
func opendirReq(m *message, q *fop.OpendirReq)   { m.inode(&q.Req, &q.GFID) }
func statReply(m *message, a *fop.StatReply)     { m.iatts(&a.Iatt) }
func opendirReply(m *message, a *DirReply)       { m.iatts(&a.Iatt) }
func inodeReply(m *message, a *fop.InodeReply)   { m.iatts(&a.Pre, &a.Post) }

func setattrReq(m *message, q *fop.SetattrReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Valid)
	number(m, 4, &q.Mode)
	number(m, 5, &q.UID)
	number(m, 6, &q.GID)
	m.time(7, &q.Atime)
	m.time(8, &q.Mtime)
	m.time(9, &q.Ctime)
	number(m, 10, &q.Writer)
}

func truncateReq(m *message, q *fop.TruncateReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Size)
}

func readlinkReply(m *message, a *fop.ReadlinkReply) {
	m.text(1, &a.Target)
	m.iatt(2, &a.Iatt)
}

func statfsReq(m *message, q *fop.StatfsReq) {
	m.inode(&q.Req, &q.GFID)
	m.flag(3, &q.TakeTurn)
}

func statfsReply(m *message, a *fop.StatfsReply) {
	number(m, 1, &a.Bsize)
	number(m, 2, &a.Frsize)
	number(m, 3, &a.Blocks)
	number(m, 4, &a.Bfree)
	number(m, 5, &a.Bavail)
	number(m, 6, &a.Files)
	number(m, 7, &a.Ffree)
	number(m, 8, &a.Favail)
	number(m, 9, &a.Namemax)
	m.fixed64(10, &a.Disk)
	number(m, 11, &a.Load)
	number(m, 12, &a.Turn)
}

func findReq(m *message, q *fop.FindReq) {
	m.req(&q.Req)
	m.fixed64(2, &q.Head)
	m.flag(3, &q.Short)
}

func findReply(m *message, a *fop.FindReply) { m.gfids(1, &a.GFIDs) }

func getxattrReq(m *message, q *fop.GetxattrReq) {
	m.inode(&q.Req, &q.GFID)
	m.text(3, &q.Name)
	m.flag(4, &q.Internal)
}

func getxattrReply(m *message, a *fop.GetxattrReply) { m.xattrs(1, &a.Xattrs) }

func setxattrReq(m *message, q *fop.SetxattrReq) {
	m.inode(&q.Req, &q.GFID)
	m.xattrs(3, &q.Xattrs)
	number(m, 4, &q.Flags)
	m.flag(5, &q.Internal)
	m.flag(6, &q.Modifies)
}

func removexattrReq(m *message, q *fop.RemovexattrReq) {
	m.inode(&q.Req, &q.GFID)
	m.texts(3, &q.Names)
	m.flag(4, &q.Internal)
}

func openReq(m *message, q *fop.OpenReq) {
	m.inode(&q.Req, &q.GFID)
	number(m, 3, &q.Flags)
	m.texts(4, &q.Want)
	number(m, 5, &q.Content)
	m.flag(6, &q.WatchMarks)
}

// The payload is the content, if the reply has it, even if it is empty.
func openReply(m *message, a *OpenReply) {
	m.iatts(&a.Iatt)
	m.xattrs(2, &a.Xattrs)
	m.flag(3, &a.HasContent)
}
