package writebehind

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// mostWhole is up to which size a new file is sent in one request.
const mostWhole = 64 << 10

// whole returns a request that makes a new file with all that was done to it, in place of the first n changes in its
// queue: its creation, writes, changes of attributes, and its closing. So the bricks are asked once for a small file,
// and no client finds it half written. nil: the queue is otherwise. mu is held.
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
			if q = asNode(first.create, &c.iatt, content); len(content) > 0 {
				q.Append = appended
			}
			return q, i + 2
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

// asNode returns the request that makes the file which q makes, with the attributes a and this content.
func asNode(q *fop.CreateReq, a *fop.Iatt, content []byte) *fop.MknodReq {
	by := *q.Caller
	by.UID, by.GID = a.UID, a.GID // its time stays: programs were told it as that of the directory
	n := &fop.MknodReq{Req: q.Req, Parent: q.Parent, Name: q.Name, GFID: q.GFID, Type: fop.TypeReg, Mode: a.Mode,
		Copy: &fop.Copy{Content: content, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime}}
	n.Caller = &by
	return n
}
