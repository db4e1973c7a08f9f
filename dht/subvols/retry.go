package subvols

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// RaceTries is how often an operation on a name begins anew because another client changed the name meanwhile. Most
// creates and unlinks take no lock, so a busy name loses several races in a row. Example: a lock file. A lost race
// must not count against a small limit such as busyTries: programs would get errors from a healthy volume.
const RaceTries = 64

// Healing gives up after HealPatience if another client holds a directory's name or layout. A mover that has lost a
// brick holds them for longer, and programs would get errors from a healthy volume. So a step that needs the healing
// returns EAGAIN, and WhileBusy tries it again.

// busyTries is how often such a step is tried. A program waits for that many times HealPatience at most.
const busyTries = 4

// WhileBusy tries a step until it returns something else than EAGAIN. After busyTries the error is ENOTCONN: a program
// would take EIO for a failing disk, and EAGAIN is no answer to a call that blocks.
func WhileBusy[R any](step func() (R, error)) (r R, err error) {
	for range busyTries {
		if r, err = step(); fop.Errno(err) != syscall.EAGAIN {
			return r, err
		}
	}
	return r, syscall.ENOTCONN
}

// CopyTries is how often an operation is tried again after missing copies of its directory were made.
const CopyTries = 3

// What clients do while a volume is rebalanced. Two things change then that a client remembers: which subvolume has a
// file, and which names belong on which (dht/handover, dht/directory/relayout.go). Bricks refuse requests that rely
// on what is not so any more, with EREMCHG (package guard). Then the client forgets what it knew, and asks again.

// SettleTries bounds how often an operation begins anew because something moved. Each time a file or a range moved
// meanwhile, which takes milliseconds.
const SettleTries = 100
