package afr

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// bricks are the shared half of a replica set; each client has its own links to them.
type bricks []xlator.Xlator

func newBricks(t *testing.T, n int) bricks { return newSizedBricks(t, make([]string, n)...) }

// newSizedBricks makes bricks that have so much space; "": enough.
func newSizedBricks(t *testing.T, sizes ...string) bricks {
	var bs bricks
	for i, size := range sizes {
		m, err := mem.New(xlator.Env{Name: fmt.Sprint("mem", i)}, xlator.Options{"size": size}, nil)
		if err != nil {
			t.Fatal(err)
		}
		l, err := locks.New(xlator.Env{}, nil, []xlator.Xlator{m})
		if err != nil {
			t.Fatal(err)
		}
		bs = append(bs, journal.Over(l, nil, nil))
	}
	return bs
}

type client struct {
	xlator.Xlator
	links []*faults.Faults
}

func (bs bricks) client(t *testing.T, id uint64, opts xlator.Options) *client {
	t.Helper()
	c := &client{}
	var subs []xlator.Xlator
	for _, b := range bs {
		f, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{b})
		if err != nil {
			t.Fatal(err)
		}
		f.(*faults.Faults).SetClient(id)
		c.links = append(c.links, f.(*faults.Faults))
		subs = append(subs, f)
	}
	o := xlator.Options{"afr-pending-xattr": "v-client-0,v-client-1,v-client-2"}
	maps.Copy(o, opts)
	if len(bs) == 2 {
		o["afr-pending-xattr"] = "v-client-0,v-client-1"
	}
	x, err := New(xlator.Env{Name: "v-replicate-0"}, o, subs)
	if err != nil {
		t.Fatal(err)
	}
	c.Xlator = x
	t.Cleanup(func() { x.Close() })
	return c
}

var ctx = context.Background()

func req() fop.Req { return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9}} }

func create(t *testing.T, x xlator.Xlator, name string) (xlator.File, fop.GFID) {
	t.Helper()
	g := fop.NewGFID()
	r, err := x.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatalf("Create(%s): %v", name, err)
	}
	return r.File, g
}

func write(t *testing.T, f xlator.File, off int64, s string) {
	t.Helper()
	if r, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: off, Data: []byte(s)}); err != nil || r.N != len(s) {
		t.Fatalf("Writev(%q) = %v, %v", s, r, err)
	}
}

func readText(t *testing.T, f xlator.File, n int) string {
	t.Helper()
	b := make([]byte, n)
	r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: b})
	if err != nil {
		t.Fatalf("Readv: %v", err)
	}
	return string(b[:r.N])
}

// marks returns the trusted.afr xattrs of an inode on a brick: "client-1=1,0,0 dirty=…",
// those that are zero left out.
func (bs bricks) marks(t *testing.T, i int, g fop.GFID) string {
	t.Helper()
	r, err := bs[i].Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Internal: true})
	if err != nil {
		return err.Error()
	}
	var out []string
	for _, x := range r.Xattrs {
		if n, ok := strings.CutPrefix(x.Name, changelog.KeyPrefix); ok {
			c, err := changes.Parse(x.Value)
			if err != nil {
				t.Fatal(err)
			}
			if !c.IsZero() {
				out = append(out, fmt.Sprintf("%s=%d,%d,%d", strings.TrimPrefix(n, "v-"), c[0], c[1], c[2]))
			}
		}
	}
	return strings.Join(out, " ")
}

func (bs bricks) content(t *testing.T, i int, g fop.GFID) string {
	t.Helper()
	r, err := bs[i].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		return err.Error()
	}
	defer r.File.Close()
	return readText(t, r.File, 1<<20)
}

func wantMarks(t *testing.T, bs bricks, g fop.GFID, want ...string) {
	t.Helper()
	for i, w := range want {
		if got := bs.marks(t, i, g); got != w {
			t.Errorf("marks of %v on brick %d = %q, want %q", g, i, got, w)
		}
	}
}

func TestWriteReplicatesAndUnmarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, xlator.Options{"arbiter-count": "1"})
		f, g := create(t, c, "f")
		write(t, f, 0, "GlusterFS ist cool\n")
		wantMarks(t, bs, g, "dirty=1,1,0", "dirty=1,1,0", "dirty=1,1,0")
		if got := readText(t, f, 100); got != "GlusterFS ist cool\n" {
			t.Errorf("read %q", got)
		}
		time.Sleep(3 * time.Second)
		wantMarks(t, bs, g, "", "", "")
		wantMarks(t, bs, fop.RootGFID, "", "", "")
		for i, want := range []string{"GlusterFS ist cool\n", "GlusterFS ist cool\n", ""} {
			if got := bs.content(t, i, g); got != want {
				t.Errorf("brick %d holds %q, want %q", i, got, want)
			}
		}
		f.Close()
		c.Close()
	})
}

func TestDownBrickIsBlamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, xlator.Options{"arbiter-count": "1"})
		w, gw := create(t, c, "w")
		d := fop.NewGFID()
		if _, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "dd", GFID: d,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		c.links[1].SetDown(true)
		write(t, w, 0, "x")
		g := fop.NewGFID()
		r, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: d, Name: "new", GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		write(t, r.File, 0, "y")
		time.Sleep(3 * time.Second)
		wantMarks(t, bs, gw, "client-1=1,0,0", "", "client-1=1,0,0")
		wantMarks(t, bs, d, "client-1=0,0,1", "", "client-1=0,0,1")
		wantMarks(t, bs, g, "client-1=1,1,0", syscall.ESTALE.Error(), "client-1=1,1,0")
		// It comes back without having been healed: it must not be read.
		c.links[1].SetDown(false)
		c.links[0].SetRule(func(op fop.Fop, q any) faults.Action { return faults.Action{} })
		if got := readText(t, w, 10); got != "x" {
			t.Errorf("read %q from a set with a stale brick, want x", got)
		}
		// The only good data brick goes: the arbiter knows that brick 1 is stale.
		c.links[0].SetDown(true)
		if _, err := w.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 10)}); !fop.IsDown(err) {
			t.Errorf("read with only a stale brick and the arbiter: %v, want ENOTCONN", err)
		}
		if _, err := w.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("z")}); !fop.IsDown(err) {
			t.Errorf("write with only a stale brick and the arbiter: %v, want ENOTCONN", err)
		}
		c.links[0].SetDown(false)
		w.Close()
		r.File.Close()
		c.Close()
	})
}

func TestFailureDuringWriteIsBlamedBeforeSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		f, g := create(t, c, "f")
		c.links[2].SetRule(func(op fop.Fop, q any) faults.Action {
			if op == fop.OpWritev {
				return faults.Action{Err: syscall.ENOSPC}
			}
			return faults.Action{}
		})
		write(t, f, 0, "abc")
		wantMarks(t, bs, g, "dirty=1,1,0 client-2=1,0,0", "dirty=1,1,0 client-2=1,0,0", "dirty=1,1,0")
		f.Close()
		c.Close()
	})
}

func TestNoQuorumNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		f, _ := create(t, c, "f")
		c.links[1].SetDown(true)
		c.links[2].SetDown(true)
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("z")}); !fop.IsDown(err) {
			t.Errorf("write with one of three bricks: %v, want ENOTCONN", err)
		}
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); !fop.IsDown(err) {
			t.Errorf("lookup with one of three bricks: %v, want ENOTCONN", err)
		}
		c.links[1].SetDown(false)
		c.links[2].SetDown(false)
		write(t, f, 0, "again")
		f.Close()
		c.Close()
	})
}

// TestTwoClients lets two clients append to one file and create in one directory at
// once; nothing may be lost, and all bricks must end up equal.
func TestTwoClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		a, b := bs.client(t, 1, nil), bs.client(t, 2, nil)
		f, g := create(t, a, "log")
		f.Close()
		var wg sync.WaitGroup
		for id, c := range []*client{a, b} {
			for w := range 2 {
				wg.Go(func() {
					r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_WRONLY | syscall.O_APPEND})
					if err != nil {
						t.Error(err)
						return
					}
					defer r.File.Close()
					for n := range 20 {
						write(t, r.File, 0, fmt.Sprintf("%d.%d.%02d\n", id, w, n))
						nf, _ := create(t, c, fmt.Sprintf("f%d.%d.%d", id, w, n))
						nf.Close()
					}
				})
			}
		}
		wg.Wait()
		time.Sleep(5 * time.Second)
		first := bs.content(t, 0, g)
		if len(first) != 80*7 {
			t.Errorf("the log has %d bytes, want %d", len(first), 80*7)
		}
		for i := range bs {
			if got := bs.content(t, i, g); !bytes.Equal([]byte(got), []byte(first)) {
				t.Errorf("brick %d holds another log than brick 0", i)
			}
			d, err := bs[i].Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
			if err != nil {
				t.Fatal(err)
			}
			l, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1 << 20})
			if err != nil || len(l.Entries) != 81 {
				t.Errorf("brick %d lists %d names (%v), want 81", i, len(l.Entries), err)
			}
		}
		wantMarks(t, bs, g, "", "", "")
		wantMarks(t, bs, fop.RootGFID, "", "", "")
		a.Close()
		b.Close()
	})
}

// TestStaleBrickDoesNotAccuse loses the good data brick in the middle of a write that
// the stale one still did: the good one must not be blamed for that.
func TestStaleBrickDoesNotAccuse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, xlator.Options{"arbiter-count": "1"})
		f, g := create(t, c, "f")
		c.links[1].SetDown(true)
		write(t, f, 0, "only on 0")
		c.links[1].SetDown(false)
		write(t, f, 0, "on 0 and, stale, on 1")
		c.links[0].SetRule(func(op fop.Fop, q any) faults.Action {
			if op == fop.OpWritev {
				return faults.Action{Err: syscall.ENOTCONN}
			}
			return faults.Action{}
		})
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("lost")}); !fop.IsDown(err) {
			t.Errorf("write that only a stale brick did: %v, want ENOTCONN", err)
		}
		c.links[0].SetDown(true)
		time.Sleep(3 * time.Second)
		for i := range bs {
			if m := bs.marks(t, i, g); strings.Contains(m, "client-0") {
				t.Errorf("brick %d blames the good brick: %s", i, m)
			}
		}
		c.links[0].SetRule(nil)
		c.links[0].SetDown(false)
		if got := readText(t, f, 4); got != "on 0" {
			t.Errorf("read %q, want what was acknowledged", got)
		}
		f.Close()
		c.Close()
	})
}
