package writebehind

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// rsync sets a file's times and mode after it has closed it. Each of its calls may take a while.
func TestAttributesAfterCloseJoinTheFile(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, r := newNamer(t, brick, 1)
		must := func(err error) {
			t.Helper()
			if time.Sleep(gatherTime / 2); err != nil {
				t.Fatal(err)
			}
		}
		must(p.create("first")) // which is not buffered
		defer p.has["first"].file.Close()
		must(p.create("new"))
		f := p.has["new"]
		p.write(f.file, 0, "content")
		must(f.file.Close())
		var told fop.Iatt
		for _, q := range []fop.SetattrReq{{Valid: fop.SetMtime, Mtime: fop.Time{Sec: 7}},
			{Valid: fop.SetMode, Mode: 0o604}} {
			q.Req, q.GFID = p.req(), f.iatt.GFID
			reply, err := p.b.Setattr(ctx, &q)
			must(err)
			told = reply.Post
		}
		r.delay = time.Hour // for each request
		began := time.Now()
		p.b.finish()
		got, err := brick.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: "new"})
		must(err)
		if a := got.Iatt; a.Mode != 0o604 || a.Mtime.Sec != 7 || a.Ctime != told.Ctime || a.Size != 7 {
			t.Errorf("the brick has %+v, and the program was told %+v", a, told)
		}
		if requests := time.Since(began) / time.Hour; requests != 1 || len(r.writes) != 0 {
			t.Errorf("it took %d requests, with the writes %q", requests, r.writes)
		}
	})
}
