package writebehind

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// mostWhole is the size of the largest new file that is sent in one request.
const mostWhole = 64 << 10

// whole returns a single request that replaces the first n changes in the queue: a small file's creation, writes,
// attribute changes and close, and the attribute changes that rsync adds after that. It saves round trips, and no
// client can find the file half written. It returns nil if the queue does not have that form. mu is held.
func (in *inode) whole() (q *fop.MknodReq, n int) {
	first := in.queue[0]
	if first.create == nil {
		return nil, 0
	}
	var content []byte
	appended := &fop.AppendID{}
	appends := first.file.flags&syscall.O_APPEND != 0
	for i, c := range in.queue[1:] {
		switch {
		case c.closes == first.file:
			for n = i + 2; n < len(in.queue) && in.queue[n].attrs != nil; {
				n++
			}
			if q = asNode(first.create, &in.queue[n-1].iatt, content); len(content) > 0 {
				q.Append = appended
			}
			return q, n
		case c.write != nil && c.write.file == first.file:
			appended = appended.Then(c.write.q.Append)
			for _, p := range c.write.pieces() {
				if appends {
					p.Off = int64(len(content))
				}
				end := p.Off + int64(len(p.Data))
				if end > mostWhole || p.Off > int64(len(content)) { // a hole stays one
					return nil, 0
				}
				over := copy(content[p.Off:], p.Data)
				content = append(content, p.Data[over:]...)
			}
		case c.attrs == nil:
			return nil, 0
		}
	}
	return nil, 0
}

// asNode turns q into a request that creates the file with the attributes a and the given content.
func asNode(q *fop.CreateReq, a *fop.Iatt, content []byte) *fop.MknodReq {
	by := *q.Caller
	by.UID, by.GID = a.UID, a.GID // the time stays, since we have reported it as the directory's mtime
	n := &fop.MknodReq{Req: q.Req, Parent: q.Parent, Name: q.Name, GFID: q.GFID, Type: fop.TypeReg, Mode: a.Mode,
		Copy: &fop.Copy{Content: content, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime,
			Writer: a.Writer.After(q.Caller)}}
	n.Caller = &by
	return n
}
