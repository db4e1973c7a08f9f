package dht

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// raceTries is how often an operation on a name begins anew because another client changed the name meanwhile. Most
// creates and unlinks take no lock, so a busy name loses several races in a row. Example: a lock file. A lost race
// must not count against a small limit such as busyTries: programs would get errors from a healthy volume.
const raceTries = 64

// Healing gives up after healPatience if another client holds a directory's name or layout. A mover that has lost a
// brick holds them for longer, and programs would get errors from a healthy volume. So a step that needs the healing
// returns EAGAIN, and whileBusy tries it again.

// busyTries is how often such a step is tried. A program waits for that many times healPatience at most.
const busyTries = 4

// whileBusy tries a step until it returns something else than EAGAIN. After busyTries the error is ENOTCONN: a program
// would take EIO for a failing disk, and EAGAIN is no answer to a call that blocks.
func whileBusy[R any](step func() (R, error)) (r R, err error) {
	for range busyTries {
		if r, err = step(); fop.Errno(err) != syscall.EAGAIN {
			return r, err
		}
	}
	return r, syscall.ENOTCONN
}

// unhealed returns the error of a step that needs a copy or a range of directory g, which its last lookup could not
// make. ENOTCONN: a subvolume was away. EAGAIN: another client was at work on the directory. Else it is EIO.
func (d *distribute) unhealed(g fop.GFID) error {
	switch c := d.inodes.get(g); {
	case c != nil && fop.IsDown(c.why):
		return syscall.ENOTCONN
	case c != nil && fop.Errno(c.why) == syscall.EAGAIN:
		return syscall.EAGAIN
	}
	return syscall.EIO
}
