package volume

import (
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// checkAssembled keeps applications from taking the first shard of a file for all of it, if the graph has no shard
// translator. That happens when features.shard has just been turned on and another client got its new graph first, so
// the error is one that makes the application wait. It also happens if GlusterFS has sharded files on these bricks
// without gofs knowing.
func (s *graphSwitch) checkAssembled(a *fop.Iatt) error {
	if !a.IsFirstShard() {
		return nil
	}
	if time.Since(s.saidSharded.Get()) > time.Minute {
		s.saidSharded.Set(time.Now())
		s.log.Warn("a file is sharded, but this mount's configuration does not allow for that; if it stays "+
			"inaccessible, run: gofs volume set VOLUME features.shard on", "gfid", a.GFID)
	}
	return syscall.ENOTCONN
}
