package posix

import (
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// checkEntry is fop.CheckName, and EPERM for a hidden name.
func checkEntry(g fop.GFID, name string, c *fop.Caller) error {
	if err := fop.CheckName(name); err != nil {
		return err
	}
	if fop.IsBricksOwn(g, name, c) {
		return syscall.EPERM
	}
	return nil
}
