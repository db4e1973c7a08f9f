package fuse

import (
	"os"
	"sync"
	"syscall"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An appender is an open file once more, with O_APPEND. It is for a program that sets this flag with fcntl(2), as
// fdopen(3) does. The kernel then writes at the end that it knows of, which may be over another machine's records.
type appender struct {
	mu     sync.Mutex
	handle *recovery.Handle // guarded by mu; nil until the first such write
	begun  recordPart       // guarded by mu; zero unless more of the last append's record may follow
}

// A recordPart is the beginning of an appended record, up to where the kernel's cache may have cut it.
type recordPart struct {
	thread uint32
	length uint64
	next   uint64 // where it ends for the kernel
	end    uint64 // and in the file
}

// checkUntorn follows an append through the kernel's cache, which has left the attributes post. The kernel cuts such a
// record at the end of a page, and sends each part only when it has the answer to the one before. If another machine's
// append has come in between, the program has to hear of it.
func (b *Bridge) checkUntorn(h *fileHandle, in *gofuse.WriteIn, post *fop.Iatt) {
	a, size := &h.appender, uint64(in.Size)
	a.mu.Lock()
	defer a.mu.Unlock()
	before, part := a.begun, recordPart{in.Pid, size, in.Offset + size, post.Size}
	continues := before.length > 0 && before.thread == in.Pid && before.next == in.Offset
	if continues {
		part.length += before.length
	}
	cut := part.next%uint64(os.Getpagesize()) == 0 && !callOf(in.Pid).writesJust(part.length)
	if (cut || continues) && !post.Known() {
		if r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(&in.InHeader), GFID: h.node.gfid}); err == nil {
			part.end = r.Iatt.Size
		}
	}
	if continues && before.end+size != part.end && part.length < maxRequest { // no append keeps a longer one whole
		b.client.ReportDamage(&h.Handle, "another client's append may have torn a record, because O_APPEND was set "+
			"with fcntl; give it to open instead")
	}
	if a.begun = (recordPart{}); cut {
		a.begun = part
	}
}

// appenderOf returns the handle through which the open file fh, which is h, appends.
func (b *Bridge) appenderOf(h *fileHandle, fh uint64) (*recovery.Handle, error) {
	if h.Flags&syscall.O_APPEND != 0 {
		return &h.Handle, nil
	}
	if err := b.checkLocks(h.node.gfid, fh); err != nil { // the appender has none of them
		return nil, err
	}
	a, flags := &h.appender, h.Flags&^flagMade|syscall.O_APPEND
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.handle == nil {
		f, err := xlator.Reopen(background, b.top.Open, h.node.gfid, b.openFlags(flags), nil)
		if err != nil {
			return nil, err
		}
		a.handle = &recovery.Handle{Inode: h.Inode, File: f, Flags: flags}
	}
	return a.handle, nil
}

// close closes an open file in the graph. No request uses it any more.
func (h *fileHandle) close() {
	if a := h.appender.handle; a != nil {
		a.File.Close()
	}
	h.File.Close()
}
