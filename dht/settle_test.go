package dht

import (
	"fmt"
	"maps"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A mover dies before each of its requests in turn. The next client ends its work, and each of that client's requests
// fails in turn. A third client finds the file under both of its names, on one subvolume.
func TestEachRequestOfSettlingFails(t *testing.T) {
	for _, typ := range []fop.FileType{fop.TypeReg, fop.TypeFifo} {
		for left, died := 0, true; died && !t.Failed(); left++ {
			for nth, failed := 1, true; failed && !t.Failed(); nth++ {
				synctest.Test(t, func(t *testing.T) {
					f := newLinkedFile(t, typ)
					mover := newMortal(t, f.subs, 7, left)
					mover.Migrate(ctx, f.dir, f.names[0], nil)
					died = mover.die()
					request := f.lookupFailing(t, nth)
					failed = request != ""
					if f.check(t); t.Failed() {
						t.Fatalf("type %v: the mover died after %d requests; then number %d failed: %s", typ, left, nth,
							request)
					}
				})
			}
		}
	}
}

// A linkedFile has two names, and neither belongs on its subvolume.
type linkedFile struct {
	subs      []xlator.Xlator
	dir, gfid fop.GFID
	names     [2]string
}

const linkedFileMode = 0o640

func newLinkedFile(t *testing.T, typ fop.FileType) *linkedFile {
	f := &linkedFile{subs: newSubs(t, 3), gfid: fop.NewGFID()}
	user := newDHT(t, f.subs)
	f.dir = dirs(t, user, fop.RootGFID, "dir")
	if _, err := user.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: f.dir, Name: "old", GFID: f.gfid, Type: typ,
		Mode: linkedFileMode}); err != nil {
		t.Fatal(err)
	}
	from := holder(t, f.subs, f.gfid)[0]
	f.names = [2]string{elsewhere(user, f.dir, from, "a"), elsewhere(user, f.dir, from, "b")}
	if err := move1(user, f.dir, "old", f.names[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := user.Link(ctx, &fop.LinkReq{Req: req(), GFID: f.gfid, Parent: f.dir, Name: f.names[1]}); err != nil {
		t.Fatal(err)
	}
	return f
}

// lookupFailing has a new client look the file up, whose nth request to a subvolume fails. It describes that request;
// "": there were fewer.
func (f *linkedFile) lookupFailing(t *testing.T, nth int) (request string) {
	c := newMortal(t, f.subs, 8, 0)
	var sent atomic.Int64
	for _, l := range c.links {
		l.SetRule(func(op fop.Fop, q any) (a faults.Action) {
			if sent.Add(1) == int64(nth) {
				a.Err, request = syscall.EIO, fmt.Sprintf("%v %+v", op, q)
			}
			return a
		})
	}
	c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: f.dir, Name: f.names[0]})
	c.die()
	return request
}

// check has a new client look at the file, and remove it with its directory.
func (f *linkedFile) check(t *testing.T) {
	c, want := newDHT(t, f.subs), tree{}
	for _, name := range f.names {
		want[name] = f.gfid
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: f.dir, Name: name})
		if err != nil || r.Iatt.Mode&0o7777 != linkedFileMode || r.Iatt.Nlink != 2 {
			t.Errorf("looking up %s: %+v, %v", name, r, err)
		}
	}
	if at := holder(t, f.subs, f.gfid); len(at) != 1 {
		t.Errorf("the file is on subvolumes %v", at)
	}
	if listed := list(t, c, f.dir); !maps.Equal(listed, want) {
		t.Errorf("%v is listed, want %v", listed, want)
	}
	empty(t, c, f.dir, want)
}
