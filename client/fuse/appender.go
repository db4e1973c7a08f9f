package fuse

import (
	"sync"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/xlator"
)

// An appender is an open file once more, with O_APPEND. It is for a program that sets this flag with fcntl(2), as
// fdopen(3) does. The kernel then writes at the end that it knows of, which may be over another machine's records.
type appender struct {
	mu     sync.Mutex
	handle *recovery.Handle // guarded by mu; nil until the first such write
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
