package afr

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestReadsElsewhere: the brick that is asked while all copies are alike cannot read its disk, or has no
// descriptor left. Others have the same copy.
func TestReadsElsewhere(t *testing.T) {
	for _, e := range []syscall.Errno{syscall.EIO, syscall.EUCLEAN, syscall.EMFILE} {
		synctest.Test(t, func(t *testing.T) {
			c := newBricks(t, 3).client(t, 1, xlator.Options{"read-subvolume-index": "0"})
			f, g := create(t, c, "f")
			f.Close()
			time.Sleep(3 * time.Second)
			c.Xlator.(*replicate).group.Clean.Believe(time.Now().Add(time.Hour)) // mem has no index to ask
			c.links[0].SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Err: e} })
			for what, do := range map[string]func() error{
				"Lookup": func() error {
					_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
					return err
				},
				"Stat": func() error { _, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); return err },
				"Getxattr": func() error {
					_, err := c.Getxattr(ctx,
						&fop.GetxattrReq{Req: req(), GFID: g})
					return err
				},
				"Open": func() error {
					r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
					if err == nil {
						r.File.Close()
					}
					return err
				},
				"Opendir": func() error {
					r, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
					if err == nil {
						r.Dir.Close()
					}
					return err
				},
			} {
				if err := do(); err != nil {
					t.Errorf("one brick says %v: %s: %v", e, what, err)
				}
			}
			c.Close()
		})
	}
}
