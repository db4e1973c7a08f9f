package sim

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// onWidths runs f with two clients and an idle directory, on 4 and on 16 replica sets. asked returns how many sets have
// had a lookup or a lock request from the writer since it was last called.
func onWidths(t *testing.T, f func(writer, other *writeBackProgram, dir fop.GFID, asked func() int)) {
	for _, sets := range []int{4, 16} {
		script(t, config{name: "wide", bricks: 3 * sets, sets: sets}, func(s *sim) {
			s.buffered, s.keeps, s.latency = true, true, 100*time.Microsecond
			writer, other := &writeBackProgram{t: s.t, c: s.connect(0)}, &writeBackProgram{t: s.t, c: s.connect(1)}
			defer writer.c.Close()
			defer other.c.Close()
			plant(s.t, writer.c, 1, 0)
			writer.look(fop.RootGFID, "d0")
			dir := entriesOf(s.t, writer.c, fop.RootGFID)[0].Iatt.GFID
			var mu sync.Mutex
			asked := map[int]bool{} // guarded by mu
			for i, l := range writer.c.links {
				l.misbehave(func(_ fop.Fop, q any) faults.Action {
					switch q.(type) {
					case *fop.LookupReq, *fop.StatReq, *fop.EntrylkReq, *fop.InodelkReq:
						mu.Lock()
						defer mu.Unlock()
						asked[i/3] = true
					}
					return faults.Action{}
				})
			}
			f(writer, other, dir, func() int {
				mu.Lock()
				defer mu.Unlock()
				defer clear(asked)
				return len(asked)
			})
		})
	}
}

// Under a read delegation, a change of a file's name does not cost the cached attributes of its directory.
func TestDirectoryStaysCachedOnWideVolume(t *testing.T) {
	onWidths(t, func(p, other *writeBackProgram, dir fop.GFID, asked func() int) {
		done := func(r any, err error) {
			p.t.Helper()
			p.check(r, err)
			asked()
			if p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir})); asked() > 0 {
				p.t.Error("the directory's attributes were fetched again")
			}
		}
		g := fop.NewGFID()
		done(p.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "a", GFID: g, Type: fop.TypeReg}))
		done(p.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: "a", NewParent: dir, NewName: "b"}))
		done(p.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: "c"}))
		done(p.c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: "b"}))
		sameAttributes(p, other.c, dir)
	})
}

// Clients that share a directory do not keep asking all sets for a write delegation.
func TestSharedDirectoryOnWideVolume(t *testing.T) {
	onWidths(t, func(p, other *writeBackProgram, dir fop.GFID, asked func() int) {
		for i := range 40 {
			// Both use the same name, so that the writer always finds its set contended.
			name := fmt.Sprint("f", i)
			other.check(other.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID(),
				Type: fop.TypeReg}))
			p.check(p.c.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: dir, Name: name}))
			if n := asked(); n != 1 {
				p.t.Fatalf("unlink %d has involved %d sets", i, n)
			}
		}
	})
}
