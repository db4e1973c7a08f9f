package wire

import "github.com/gofs/gofs/xlators/fop"

func lookupReq(m *message, q *fop.LookupReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	m.texts(5, &q.Want)
	number(m, 6, &q.Content)
	m.flag(7, &q.WatchMarks)
}

func lookupReply(m *message, a *fop.LookupReply) {
	m.iatts(&a.Iatt, &a.Parent)
	m.xattrs(3, &a.Xattrs)
	m.flag(4, &a.HasContent)
	m.bytes(5, &a.Content)
	m.flag(6, &a.NameCacheable)
}

func createReq(m *message, q *fop.CreateReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	number(m, 5, &q.Mode)
	number(m, 6, &q.Umask)
	number(m, 7, &q.Flags)
	m.xattrs(8, &q.Xattrs)
	optional(m, 9, &q.Lock, m.creatorLock)
	m.xattrs(10, &q.Mark)
}

func (m *message) creatorLock(l *fop.Lock) {
	m.text(1, &l.Domain)
	number(m, 2, &l.Owner)
	m.flag(3, &l.WriteDelegation)
}

func mkdirReq(m *message, q *fop.MkdirReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	number(m, 5, &q.Mode)
	number(m, 6, &q.Umask)
	m.xattrs(7, &q.Xattrs)
	m.xattrs(8, &q.Mark)
	m.flag(9, &q.SpaceElsewhere)
}

func mknodReq(m *message, q *fop.MknodReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	number(m, 5, &q.Type)
	number(m, 6, &q.Mode)
	number(m, 7, &q.Umask)
	number(m, 8, &q.Rdev)
	m.xattrs(9, &q.Xattrs)
	m.xattrs(10, &q.Mark)
	optional(m, 11, &q.Copy, func(c *fop.Copy) {
		m.bytes(1, &c.Content)
		m.time(2, &c.Atime)
		m.time(3, &c.Mtime)
		m.time(4, &c.Ctime)
		number(m, 5, &c.Writer)
	})
	optional(m, 12, &q.Lock, m.creatorLock)
	m.flag(13, &q.Existing)
}

func symlinkReq(m *message, q *fop.SymlinkReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	m.text(5, &q.Target)
	m.xattrs(6, &q.Xattrs)
	m.xattrs(7, &q.Mark)
}

func linkReq(m *message, q *fop.LinkReq) {
	m.inode(&q.Req, &q.GFID)
	m.gfid(3, &q.Parent)
	m.text(4, &q.Name)
}

func unlinkReq(m *message, q *fop.UnlinkReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
	m.flag(5, &q.OnlyLinkto)
	m.flag(6, &q.NotLast)
}

func rmdirReq(m *message, q *fop.RmdirReq) {
	m.req(&q.Req)
	m.gfid(2, &q.Parent)
	m.text(3, &q.Name)
	m.gfid(4, &q.GFID)
}

func renameReq(m *message, q *fop.RenameReq) {
	m.req(&q.Req)
	m.gfid(2, &q.OldParent)
	m.text(3, &q.OldName)
	m.gfid(4, &q.NewParent)
	m.text(5, &q.NewName)
	number(m, 6, &q.Flags)
	m.gfid(7, &q.Replaces)
	m.flag(8, &q.OnlyFile)
}

func entryReply(m *message, a *fop.EntryReply)   { m.iatts(&a.Iatt, &a.PreDir, &a.PostDir) }
func removeReply(m *message, a *fop.RemoveReply) { m.iatts(&a.Iatt, &a.PreDir, &a.PostDir) }

func renameReply(m *message, a *fop.RenameReply) {
	m.iatts(&a.Iatt, &a.PreOldDir, &a.PostOldDir, &a.PreNewDir, &a.PostNewDir, &a.Replaced)
}
