package mdcache

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// TestNamesAreBounded: in a spool directory files with ever new names come and go.
func TestNamesAreBounded(t *testing.T) {
	c, _ := connect(t, newBrick(t), 1)
	c.most = 1000
	ctx := t.Context()
	c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	for i := range 2000 {
		name := fmt.Sprint("job", i)
		if _, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(c.peek(fop.RootGFID).names); n > c.most {
		t.Errorf("%d names are remembered of an empty directory; the bound for everything is %d", n, c.most)
	}
}
