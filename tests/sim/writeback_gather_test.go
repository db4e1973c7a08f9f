package sim

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// tar is ahead of the bricks: a directory's files still wait for its mkdir when its times are set, which waits for
// them. They go together all the same, and not each in a message of its own.
func TestAwaitedFilesGoTogether(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // else the count would depend on the machine's load
	writeBackScriptOn(t, "replica 3", func(_ *sim, writer, _ *client) {
		w := &replacer{t: t, c: writer}
		const files = 60
		unpack := func(name string) (messages int) {
			before, dir := writer.links[0].sent(), fop.NewGFID()
			writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID})
			writer.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
			if _, err := writer.Mkdir(ctx, &fop.MkdirReq{Req: reqLater(w.later), Parent: fop.RootGFID, Name: name,
				GFID: dir, Mode: 0o755}); err != nil {
				t.Fatal(err)
			}
			for i := range files {
				w.createIn(dir, fmt.Sprint("f", i), "small")
			}
			if _, err := writer.Setattr(ctx, &fop.SetattrReq{Req: reqLater(w.later), GFID: dir, Valid: fop.SetMtime,
				Mtime: fop.Time{Sec: 1 << 20}}); err != nil {
				t.Fatal(err)
			}
			w.unsent.Wait()
			return writer.links[0].sent() - before
		}
		for _, name := range []string{"first", "second"} { // the bricks grant space, and show what new inodes are like
			unpack(name)
			time.Sleep(100 * time.Millisecond)
		}
		if n := unpack("third"); n > files/3 {
			t.Errorf("%d files were unpacked with %d messages to a brick", files, n)
		}
	})
}
