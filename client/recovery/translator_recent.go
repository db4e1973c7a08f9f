package recovery

import "github.com/gofs/gofs/xlators/fop"

// touch notes that a request uses the inode g, and returns it; nil if g is zero.
func (t *translator) touch(g fop.GFID) *heldInode {
	if g.IsZero() {
		return nil
	}
	n, evicted := t.table.touch(g)
	if evicted != nil {
		t.drop(evicted)
	}
	return n
}

// noteName records the name in dir that a successful request has found or created, for the log and for conflict files.
// Client.Rename keeps it up to date.
func (t *translator) noteName(dir *heldInode, request, reply any) {
	var g fop.GFID
	var name string
	switch q := request.(type) {
	case *fop.LookupReq:
		g, name = reply.(*fop.LookupReply).Iatt.GFID, q.Name
	case *fop.CreateReq:
		g, name, dir = q.GFID, q.Name, t.touch(q.Parent) // the request of openCreated is about the file itself
	case *fop.MkdirReq:
		g, name = q.GFID, q.Name
	case *fop.MknodReq:
		g, name = q.GFID, q.Name
	case *fop.SymlinkReq:
		g, name = q.GFID, q.Name
	}
	if n := t.touch(g); n != nil && dir != nil && name != "" {
		n.NoteName(&dir.Inode, name)
	}
}

// changesData reports whether the request q changes the contents of a file.
func changesData(q any) bool {
	switch q.(type) {
	case *fop.WritevReq, *fop.TruncateReq, *fop.FallocateReq, *fop.CopyRangeReq:
		return true
	}
	return false
}

// noticeable returns c, or a copy with the TimeForData if that is later. Only the changes of processes are adjusted.
func noticeable(c *fop.Caller, known fop.Iatt) *fop.Caller {
	if c == nil || c.PID == 0 || c.Time.IsZero() || c.Time == fop.Unnoticed || TimeForData(c.Time, known) == c.Time {
		return c
	}
	later := *c
	later.Time = TimeForData(c.Time, known)
	return &later
}
