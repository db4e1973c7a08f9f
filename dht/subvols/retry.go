package subvols

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// RaceTries limits how often an operation restarts because another client changed its name. It is generous because most
// creates and unlinks take no lock, so a busy name such as a lock file can lose many races in a row.
const RaceTries = 64

// busyTries limits the attempts of WhileBusy, each of which may wait for HealPatience.
const busyTries = 4

// WhileBusy repeats a step while it returns EAGAIN, which means that a repair it needs could not get a lock. In the end
// it returns ENOTCONN, because EIO would suggest a failing disk, and a blocking call must not return EAGAIN.
func WhileBusy[R any](step func() (R, error)) (r R, err error) {
	for range busyTries {
		if r, err = step(); fop.Errno(err) != syscall.EAGAIN {
			return r, err
		}
	}
	return r, syscall.ENOTCONN
}

// CopyTries limits how often an operation is retried after creating missing copies of its directory.
const CopyTries = 3

// SettleTries limits how often an operation restarts because a brick says that a file or a range has moved (EREMCHG).
const SettleTries = 100
