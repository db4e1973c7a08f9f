package afr

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// TestFinalizeUnderALease: a client that has a file's lease ends its split-brain. The healer that does it works
// over the same connections, and is another one to the bricks.
func TestFinalizeUnderALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 2)
		c := bs.client(t, 1, nil)
		f, g := create(t, c, "f")
		f.Close()
		time.Sleep(3 * time.Second)
		for i, key := range []string{"trusted.afr.v-client-1", "trusted.afr.v-client-0"} {
			q := &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{{Name: key, Value: changes.One(changes.Data).Bytes()}}}
			if _, err := bs[i].Xattrop(ctx, q); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}); err != nil {
			t.Fatal(err)
		}
		q := &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: []fop.Xattr{{Name: splitBrainFinalize,
			Value: []byte(c.Xlator.(*replicate).group.Names[0])}}}
		if _, err := c.Setxattr(ctx, q); err != nil {
			t.Error(err)
		}
		c.Close()
		wantMarks(t, bs, g, "", "")
	})
}
