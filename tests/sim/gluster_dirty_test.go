package sim

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// A GlusterFS client that is unmounted right after a synced write leaves only dirty marks, and no blame for the brick
// that was offline. The one clean copy is then the stale one.
func TestDirtyMajorityFromGlusterFS(t *testing.T) {
	for _, name := range []string{"replica 3", "arbiter"} {
		script(t, kind(name), func(s *sim) {
			c, g := s.connect(0), fop.NewGFID()
			if _, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g,
				Type: fop.TypeReg, Copy: &fop.Copy{Content: []byte("old")}}); err != nil {
				s.t.Fatal(err)
			}
			c.Close()
			for _, b := range s.bricks[1:] {
				b.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32,
					Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: changes.One(changes.Data).Bytes()}}})
				r, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
				if err != nil {
					s.t.Fatal(err)
				}
				r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("new")})
				r.File.Close()
			}
			if s.healSet(0); s.copyOf(0, g).data != "new" {
				s.t.Errorf("%s: the file was healed to %q", name, s.copyOf(0, g).data)
			}
		})
	}
}
