package afr

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// newFiles are requests for small files in the root.
func newFiles(from, n int) (qs []*fop.MknodReq) {
	for i := range n {
		name := fmt.Sprint("f", from+i)
		qs = append(qs, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name,
			GFID: fop.GFID{0: 1, 15: byte(from + i)}, Type: fop.TypeReg, Mode: 0o644,
			Copy: &fop.Copy{Content: []byte("in " + name)}})
	}
	return qs
}

// Files that are made together are on all bricks. One brick that fails to make one of them is blamed, and no more is
// lost; and of two that fail all hear.
func TestMakeFiles(t *testing.T) {
	bs := newBricks(t, 3)
	c := bs.client(t, 1, nil)
	m := c.Xlator.(xlator.FileMaker)
	makeAll := func(from int) (errs []error) {
		c.Xlator.(*replicate).group.Clean.Believe(time.Now().Add(time.Hour)) // these bricks cannot tell
		for _, r := range m.MakeFiles(ctx, newFiles(from, 10)) {
			errs = append(errs, r.Err)
		}
		return errs
	}
	onBricks := func(from int, want string) {
		t.Helper()
		for k := range 10 {
			q := newFiles(from, 10)[k]
			for i, b := range bs {
				has := "-"
				if l, err := b.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: q.Parent, Name: q.Name}); err == nil {
					if has = "+"; bs.content(t, i, l.Iatt.GFID) != string(q.Copy.Content) {
						t.Errorf("brick %d has something else in %s", i, q.Name)
					}
				}
				if want[i] != '?' && has != want[i:i+1] {
					t.Errorf("%s on brick %d: %s, want %s", q.Name, i, has, want)
				}
			}
		}
	}
	if _, err := c.Xlator.(*replicate).makeTogether(ctx, newFiles(0, 10)); err != nil {
		t.Error(err)
	}
	onBricks(0, "+++")

	fail := func(op fop.Fop, q any) faults.Action {
		if m, ok := q.(*fop.MknodReq); ok && m.Name[len(m.Name)-1] == '5' {
			return faults.Action{Err: syscall.EIO}
		}
		return faults.Action{}
	}
	c.links[2].SetRule(fail)
	for k, err := range makeAll(10) {
		if err != nil {
			t.Errorf("file %d, with one bad disk: %v", 10+k, err)
		}
	}
	onBricks(10, "++?")
	wantBlamed := bs.marks(t, 0, fop.RootGFID)
	if wantBlamed == "" {
		t.Error("no brick knows that another one has missed a name")
	}

	c.links[1].SetRule(fail)
	for k, err := range makeAll(20) {
		if k == 5 && err == nil {
			t.Errorf("file %d is made, but two bricks of three refused it", 20+k)
		}
	}
}

// A batch fails as a whole, since each brick refuses some file. A file that it has left on two bricks must outlast
// the loss of either of them.
func TestFileOfFailedBatchIsOnAllGoodCopies(t *testing.T) {
	bs := newBricks(t, 3)
	c := bs.client(t, 1, nil)
	for i, refused := range []string{"f1", "f1 f2", "f0 f1 f2"} {
		c.links[i].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
			if k, ok := q.(*fop.MknodReq); ok && strings.Contains(refused, k.Name) {
				a.Err = syscall.ENOSPC
			}
			return a
		})
	}
	c.Xlator.(*replicate).group.Clean.Believe(time.Now().Add(time.Hour))
	if err := c.Xlator.(xlator.FileMaker).MakeFiles(ctx, newFiles(0, 3))[0].Err; err != nil {
		t.Fatal(err)
	}
	other := bs.client(t, 2, nil)
	other.links[1].SetDown(true)
	if _, err := other.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f0"}); fop.IsGone(err) {
		t.Errorf("an acknowledged file does not exist: %v", err)
	}
}

// Files that are removed together are gone from all bricks, though one brick refuses, or two: then one by one.
func TestRemoveFiles(t *testing.T) {
	for refuse := range 3 {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		m := c.Xlator.(xlator.FileMaker)
		believe := func() { c.Xlator.(*replicate).group.Clean.Believe(time.Now().Add(time.Hour)) }
		believe()
		var qs []*fop.UnlinkReq
		for _, r := range m.MakeFiles(ctx, newFiles(0, 10)) {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
		}
		for k := range 10 {
			qs = append(qs, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint("f", k)})
		}
		for i := range refuse {
			once := true
			c.links[i].SetRule(func(op fop.Fop, q any) (a faults.Action) {
				if u, ok := q.(*fop.UnlinkReq); ok && u.Name == "f5" && once {
					once, a.Err = false, syscall.EIO
				}
				return a
			})
		}
		believe()
		for k, r := range m.RemoveFiles(ctx, qs) {
			if r.Err != nil {
				t.Errorf("file %d, refused by %d bricks: %v", k, refuse, r.Err)
			}
		}
		for k, q := range qs {
			if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: q.Parent, Name: q.Name}); !fop.IsGone(err) {
				t.Errorf("file %d, refused by %d bricks, is there: %v", k, refuse, err)
			}
		}
		c.Close()
	}
}

// A brick that goes offline before it has synced a file that was sent whole is blamed for the file's data, however the
// file was sent. Without a failure no mark stays.
func TestWholeFileIsMarkedUntilDurable(t *testing.T) {
	for _, how := range []string{"alone", "in a batch", "by a migration"} {
		for _, want := range []string{"", "client-2=1,1,0"} {
			synctest.Test(t, func(t *testing.T) {
				bs, qs := newBricks(t, 3), newFiles(0, 2)
				c := bs.client(t, 1, nil)
				defer c.Close()
				c.links[2].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpRelease && want != "" {
						a.Err = syscall.ENOTCONN
					}
					return a
				})
				if how == "by a migration" {
					qs[0].Caller.Role = fop.Translator
				}
				var err error
				if how == "in a batch" {
					_, err = c.Xlator.(*replicate).makeTogether(ctx, qs)
				} else {
					_, err = c.Mknod(ctx, qs[0])
				}
				time.Sleep(time.Minute)
				if got := bs.marks(t, 0, qs[0].GFID); err != nil || got != want {
					t.Errorf("%s: %v, marks %q, want %q", how, err, got, want)
				}
			})
		}
	}
}
