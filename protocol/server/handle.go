package server

import (
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// handle is an open file or directory of a client. The counts are guarded by conn.mu.
type handle struct {
	file xlator.File // nil while it is being opened, and for a directory
	dir  xlator.Dir

	gfid  fop.GFID
	flags uint32 // it was opened with
	pid   uint32 // of the process that opened it

	account *machines.Account // that it counts in until it is closed

	bursts bursts

	refs    int
	closing bool // close when refs is 0
	locked  bool // a lock was asked for through it
}

func (h *handle) close() {
	defer h.account.Handles.Return()
	if h.file != nil {
		h.file.Close()
	}
	if h.dir != nil {
		h.dir.Close()
	}
}

// reserve takes a handle number that the client chose; its opening holds a reference.
func (c *conn) reserve(id uint64) (*handle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id == 0 || c.handles[id] != nil {
		return nil, syscall.EINVAL
	}
	if !c.account.Handles.Take() {
		return nil, syscall.EMFILE
	}
	h := &handle{refs: 1, account: c.account}
	c.handles[id] = h
	return h, nil
}

// unreserve takes a number back whose opening failed. The client may have closed and reused it in the meantime.
func (c *conn) unreserve(id uint64, h *handle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.closing = true; c.handles[id] == h {
		delete(c.handles, id)
	}
}

// use returns the handle with a reference held; put gives it back.
func (c *conn) use(id uint64) (*handle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.handles[id]
	if h == nil || h.file == nil && h.dir == nil {
		return nil, syscall.EBADF
	}
	h.refs++
	return h, nil
}

func (c *conn) put(h *handle) {
	c.mu.Lock()
	h.refs--
	last := h.refs == 0 && h.closing
	c.mu.Unlock()
	if last {
		h.close()
	}
}

// closeHandle is called by the reader. Freeing the blocks of a removed file takes long, so files are closed in the
// background. One with locks is waited for, so that a later request on the connection finds them released.
func (c *conn) closeHandle(id uint64) {
	c.mu.Lock()
	h := c.handles[id]
	if h == nil {
		c.mu.Unlock()
		return
	}
	delete(c.handles, id)
	h.closing = true
	last := h.refs == 0
	locked := h.locked
	c.mu.Unlock()
	switch {
	case last && locked:
		c.closeAndWait(h)
	case last:
		c.calls.Go(h.close)
	}
}

// closeAndWait closes h, and waits for that for a while. A client that is not read for long would be dropped as silent.
// The locks go first, before the blocks are freed.
func (c *conn) closeAndWait(h *handle) {
	closed := make(chan struct{})
	c.calls.Go(func() {
		defer close(closed)
		h.close()
	})
	select {
	case <-closed:
	case <-time.After(c.s.cfg.IdleTimeout / 10):
	}
}
