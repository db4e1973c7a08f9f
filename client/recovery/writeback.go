package recovery

import (
	"cmp"
	"errors"
	"syscall"
	"time"
)

// A mount works in one of two modes (Options.CloseWaits, docs/reference/durability.md).
//
// When close waits, the only changes that are acknowledged from memory are writes to a file that is still open. Close
// returns once a quorum has them, and reports the error if it never will. So when a program has closed its files and
// exited successfully, nothing that happens to this machine or its network can lose its work, as on NFS.
//
// With write-back, close, changes of attributes and namespace operations are acknowledged from memory too. The replay
// log and full syncs make that as safe as a local disk.

// closeWaits reports which of the two modes is in force.
func (c *Client) closeWaits() bool { return c.opts.CloseWaits != nil && c.opts.CloseWaits.Load() }

// mayBuffer reports whether the mount's options allow a change to be acknowledged before the bricks have it.
func (c *Client) mayBuffer(u *unsentChange) bool {
	if c.opts.WriteThrough || c.opts.Sync || c.opts.DirSync && !u.Parent.IsZero() {
		return false
	}
	return u.Kind == unsentWrite || u.Kind == unsentAppend || !c.closeWaits()
}

// SyncFS makes everything durable that was acknowledged before, as syncfs(2) does. It fails with fop.ErrHeldBack while
// such a change is retained, and with EIO if any change has been lost since the last call.
func (c *Client) SyncFS() error {
	if err := c.replayLog.await(); err != nil {
		return err
	}
	err := c.syncBricks()
	if err != nil && !isDiskFailure(err) { // any loss is left for the next call
		return err
	}
	if c.losses.tellSyncFS() {
		return cmp.Or(err, error(syscall.EIO))
	}
	return err
}

// Drain returns when the bricks have every change that was acknowledged, however long that takes. It is for the time
// after an unmount that has not waited for them. Meanwhile it keeps a copy of them in Options.Spool.
func (c *Client) Drain() {
	spool := c.newSpoolFile()
	if c.opts.Spool != "" {
		defer spool.remove()
	}
	for logged := false; c.replayLog.await() != nil; time.Sleep(replayPause) {
		err := errors.New("this client has no directory for them")
		if c.opts.Spool != "" {
			err = spool.update(c)
		}
		switch {
		case logged:
		case err == nil:
			c.log.Warn("unmounted, but staying until the remaining changes are sent; if this process is killed, the "+
				"volume's next mount on this machine sends them, unless you delete their file", "file", spool.path)
		default:
			c.log.Error("unmounted, but staying until the remaining changes are sent; they cannot be saved to the "+
				"local disk, and are lost if this process and its supervisor are killed", "reason", err)
		}
		logged = true
	}
}
