package fuse

import (
	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
)

// A mount works in one of two modes (Options.CloseWaits, docs/durability.md).
//
// When close waits, the only changes that are acknowledged from memory are writes to a file that is still open. Close
// returns once a quorum has them, and reports the error if it never will. So when a program has closed its files and
// exited successfully, nothing that happens to this machine or its network can lose its work, as on NFS.
//
// With write-back, close, changes of attributes and namespace operations are acknowledged from memory too. The journal
// and the barriers make that as safe as a local disk.

// closeWaits reports which of the two modes is in force.
func (b *Bridge) closeWaits() bool { return b.opts.CloseWaits != nil && b.opts.CloseWaits.Load() }

// mayBuffer reports whether the mount's options allow a change to be acknowledged before the bricks have it.
func (b *Bridge) mayBuffer(c *unsentChange) bool {
	if b.opts.Sync || b.opts.DirSync && !c.Parent.IsZero() {
		return false
	}
	return c.Kind == unsentWrite || c.Kind == unsentAppend || !b.closeWaits()
}

// laterWrite is later for a write to n, which awaitWrites can then wait for.
func (b *Bridge) laterWrite(n *node, c *unsentChange, data []byte) fop.Later {
	later := b.later(c, data)
	if later == nil {
		return nil
	}
	return func(g fop.GFID) func(error) {
		if !n.buffered.TryRLock() { // a close is waiting, and more buffered writes could starve it
			return nil
		}
		done := later(g)
		if done == nil {
			n.buffered.RUnlock()
			return nil
		}
		return func(err error) {
			done(err) // first, so that the close finds the write retained
			n.buffered.RUnlock()
		}
	}
}

// awaitWrites returns when every write to the file that was acknowledged so far is on the bricks or retained.
func (b *Bridge) awaitWrites(h *fileHandle, in *gofuse.InHeader) {
	if !h.node.buffered.TryLock() {
		// The request has the writes sent now. Its answer proves nothing, because after a change of the volume they may
		// be queued in the previous graph.
		h.file.Flush(background, &fop.FlushReq{Req: b.req(in), NoLocks: true}) // owner 0 has none
		h.node.buffered.Lock()
	}
	h.node.buffered.Unlock()
}
