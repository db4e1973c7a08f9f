package posix

import (
	"context"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Find implements xlator.Inodes. The first two bytes of a GFID name the directory of its handle, so that only that one
// is listed.
func (b *brick) Find(_ context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	if b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	r := &fop.FindReply{}
	var rb [relLen]byte
	rel := string(appendRel(rb[:0], fop.GFIDOfHead(q.Head)))
	const dir, head = len("xx/yy"), len("xxxxxxxx-")
	fd, err := unix.Openat(b.dot, rel[:dir], dirFlags, 0)
	if err == syscall.ENOENT {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), rel[:dir])
	defer f.Close()
	names, err := f.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, rel[dir+1:][:head]) {
			continue
		}
		if g, err := fop.ParseGFID(name); err == nil && q.Matches(g) {
			r.GFIDs = append(r.GFIDs, g)
		}
	}
	return r, nil
}
