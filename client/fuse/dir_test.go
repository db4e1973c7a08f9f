package fuse

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestListingGoesAhead: the bricks are asked for the next part of a directory while the kernel takes the one before it.
// The directory may be closed meanwhile.
func TestListingGoesAhead(t *testing.T) {
	a := newDirTest(t)
	var parts atomic.Int32
	a.top.size, a.top.listed = 1000, func() { parts.Add(1) }
	h := root()
	var out gofuse.OpenOut
	if st := a.b.OpenDir(nil, &gofuse.OpenIn{InHeader: h}, &out); !st.Ok() {
		t.Fatal(st)
	}
	entries := gofuse.NewDirEntryList(make([]byte, 300), 0)
	if st := a.b.ReadDir(nil, &gofuse.ReadIn{InHeader: h, Fh: out.Fh, Size: 300}, entries); !st.Ok() {
		t.Fatal(st)
	}
	for end := time.Now().Add(10 * time.Second); parts.Load() < 2; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d parts were asked for", parts.Load())
		}
	}
	a.b.ReleaseDir(&gofuse.ReleaseIn{InHeader: h, Fh: out.Fh})
}

// counting can do something while a directory is listed.
type counting struct {
	xlator.Xlator
	listed func()
	size   int // of the parts in which directories are listed; 0: as asked for
}

func (c *counting) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := c.Xlator.Opendir(ctx, q)
	if err == nil {
		r.Dir = &countedDir{r.Dir, c}
	}
	return r, err
}

type countedDir struct {
	xlator.Dir
	c *counting
}

func (d *countedDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	part := *q
	if d.c.size > 0 {
		part.Size = d.c.size
	}
	r, err := d.Dir.Readdirp(ctx, &part)
	if d.c.listed != nil {
		d.c.listed()
	}
	return r, err
}

// dirTest is a bridge, without a kernel, over a directory of files f0 to f49 that
// another client made.
type dirTest struct {
	b   *Bridge
	top *counting
}

func newDirTest(t *testing.T) *dirTest {
	brick, err := mem.New(xlator.Env{Name: "m"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &dirTest{top: &counting{Xlator: brick}}
	for i := range 50 {
		r, err := brick.Create(background,
			&fop.CreateReq{Req: anyone(), Parent: fop.RootGFID, Name: fmt.Sprintf("f%d", i),
				GFID: fop.GFID{15: byte(i + 2)}, Mode: 0o644, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		r.File.Close()
	}
	opts := DefaultOptions()
	opts.AttrTimeout, opts.EntryTimeout = time.Hour, time.Hour
	a.b = New(a.top, opts)
	t.Cleanup(func() { a.b.Close(); brick.Close() })
	return a
}

func anyone() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

func root() gofuse.InHeader { return gofuse.InHeader{NodeId: gofuse.FUSE_ROOT_ID} }
