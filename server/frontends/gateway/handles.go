package gateway

import (
	"context"
	"sync"
	"syscall"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A handle is an open file or directory.
type handle struct {
	gfid  fop.GFID
	flags uint32 // as on the wire
	file  xlator.File
	dir   xlator.Dir
	users sync.WaitGroup // is added to under session.mu

	// These are guarded by session.mu.
	locks    bool // it counts in session.locking
	reopened bool // it may stand for a descriptor of an earlier session
	suspect  bool // and that may have had unsynced writes when the session crashed
}

// A use is a set of things that can be done with a handle.
type use uint8

const (
	reading use = 1 << iota
	writing
	listing
)

func (h *handle) uses() use {
	if h.dir != nil {
		return listing
	}
	return [...]use{reading, writing, reading | writing, 0}[h.flags&gluster.AccessMode]
}

// openFlags returns the flags that matter to the graph.
func openFlags(wire uint32) uint32 {
	flags := wire & gluster.AccessMode
	if wire&gluster.Appending != 0 {
		flags |= syscall.O_APPEND
	}
	if wire&gluster.Syncing != 0 {
		flags |= syscall.O_SYNC
	}
	return flags
}

// opensRecords reports whether a mount opens a file for appending. Through its cache, its kernel would cut each write
// at a page, and other machines' records could come between the parts.
func (q *request) opensRecords() bool {
	return q.fuse && (q.Procedure == gluster.Open || q.Procedure == gluster.Create) &&
		q.Flags&gluster.Appending != 0 && q.Flags&gluster.AccessMode != syscall.O_RDONLY
}

// checkHandleLimit comes before opening, so the requests in progress can exceed the limit a little.
func (s *session) checkHandleLimit() error {
	if s.account.Handles.Full() {
		return syscall.ENFILE
	}
	return nil
}

// add returns the descriptor for a new handle.
func (s *session) add(h *handle) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.account.Handles.Add(1)
	s.lastFD++
	s.handles[s.lastFD] = h
	if h.reopened {
		s.addHeir(h)
	}
	return s.lastFD
}

func (q *request) open(ctx context.Context) error {
	h, done, err := q.openOrReopen(ctx, q.Flags)
	if err != nil {
		return err
	}
	defer done()
	if q.Flags&gluster.Truncating != 0 {
		if err := q.truncate(ctx); err != nil {
			h.close()
			return err
		}
	}
	q.out.FD = q.add(h)
	return nil
}

// openHandle opens the request's inode, within the machine's limit if it counts. Samba also uses Open for directories.
func (q *request) openHandle(ctx context.Context, header fop.Req, flags uint32, counts bool) (*handle, error) {
	if err := q.checkHandleLimit(); err != nil && counts {
		return nil, err
	}
	if err := q.stat(ctx); err != nil {
		return nil, err
	}
	switch typ := q.out.Attr.Type; {
	case typ == fop.TypeDir && flags&gluster.AccessMode != syscall.O_RDONLY:
		return nil, syscall.EISDIR
	case typ == fop.TypeDir:
		r, err := q.view.Opendir(ctx, &fop.OpendirReq{Req: header, GFID: q.GFID})
		if err != nil {
			return nil, err
		}
		return &handle{gfid: q.GFID, dir: r.Dir}, nil
	case q.Procedure == gluster.Opendir:
		return nil, syscall.ENOTDIR
	case typ != fop.TypeReg:
		return nil, syscall.EINVAL
	}
	r, err := q.view.Open(ctx, &fop.OpenReq{Req: header, GFID: q.GFID, Flags: openFlags(flags)})
	if err != nil {
		return nil, err
	}
	return &handle{gfid: q.GFID, file: r.File, flags: flags}, nil
}

// onHandle returns a handler that calls do with the request's handle, which must allow one of the uses.
func (q *request) onHandle(uses use, do func(context.Context, *handle) error) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		q.mu.Lock()
		h := q.handles[q.FD]
		if h != nil {
			h.users.Add(1)
			defer h.users.Done()
		}
		q.mu.Unlock()
		if q.FD == gluster.Anonymous && q.Procedure != gluster.Lk {
			var flags uint32
			if uses == writing { // no later sync could report that this write was lost
				flags = syscall.O_WRONLY | gluster.Syncing | q.Flags&gluster.Appending
			}
			var done func()
			if h, done, err = q.openOrReopen(ctx, flags); err != nil {
				return err
			}
			defer done()
			defer h.close()
		}
		if h == nil || h.gfid != q.GFID || h.uses()&uses == 0 {
			return syscall.EBADF
		}
		q.unflag(h.gfid)
		under, done, err := q.underInheritedLocks(ctx, h)
		if err != nil {
			return err
		} else if q.Procedure == gluster.Lk || q.Procedure == gluster.Flush { // they wait, or have to unlock regardless
			done()
			return do(ctx, h)
		}
		defer done()
		return do(under, h)
	}
}

func (q *request) release(ctx context.Context) error {
	q.mu.Lock()
	h := q.handles[q.FD]
	delete(q.handles, q.FD)
	q.mu.Unlock()
	if h == nil {
		return syscall.EBADF
	}
	q.unflag(h.gfid)
	q.closeHandle(q.FD, h)
	q.removeHeir(ctx, h)
	q.mu.Lock()
	defer q.mu.Unlock()
	if h.locks {
		if q.locking[h.gfid]--; q.locking[h.gfid] == 0 {
			delete(q.locking, h.gfid)
			q.indexes.Delete(h.gfid)
		}
	}
	return nil
}

// closeHandle closes a handle that has a descriptor, and takes it and its locks off the machine's account.
func (s *session) closeHandle(fd int64, h *handle) {
	h.close()
	s.countLocks(h.gfid, func() { s.held.Close(h.gfid, uint64(fd)) })
	s.account.Handles.Return()
}

// close waits for the requests that use the handle, and closes it. That releases the locks that were taken through it.
func (h *handle) close() {
	if h.users.Wait(); h.dir != nil {
		h.dir.Close()
	} else {
		h.file.Close()
	}
}

// closeAll closes the files and the graph of a session that has stopped serving, once nothing is working with them.
func (s *session) closeAll() {
	s.working.Wait()
	for fd, h := range s.handles {
		s.closeHandle(fd, h)
	}
	for _, f := range s.inherited {
		if f.holder != nil {
			s.closeHandle(inheritedFD, f.holder)
		}
	}
	for g := range s.flags.Range {
		s.unflag(g.(fop.GFID))
	}
	s.graph.Close()
}
