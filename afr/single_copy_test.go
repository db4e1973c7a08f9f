package afr

import (
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRemovedFileIsOpenedAgain: a file without a name is opened for reading, and its older descriptor is closed.
// A mount does that when its graph changes. The file has to stay on all bricks, or it cannot be locked.
func TestRemovedFileIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		for i := range bs {
			bs[i] = &nothingPending{xlator.Pass{Child: bs[i]}}
		}
		c := bs.client(t, 1, nil)
		defer c.Close()
		old, g := create(t, c, "f")
		if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for range 20 { // a busy client learns that the set is clean
			c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g})
			time.Sleep(100 * time.Millisecond)
		}
		r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})
		if err != nil {
			t.Fatal(err)
		}
		defer r.File.Close()
		old.Close()
		time.Sleep(time.Minute)
		for i, b := range bs {
			if _, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil {
				t.Errorf("brick %d: %v", i, err)
			}
		}
	})
}

// TestStaleCopyOutlastsItsBlame: a reader has a removed file open on brick 0, which is offline while another client
// writes. The reader looks at the file, and then the writer closes the good copies. The set is clean after that.
func TestStaleCopyOutlastsItsBlame(t *testing.T) {
	for name, look := range map[string]func(xlator.Xlator, fop.GFID) error{
		"stat": func(x xlator.Xlator, g fop.GFID) error {
			_, err := x.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			return err
		},
		"second open": func(x xlator.Xlator, g fop.GFID) error {
			r, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})
			if err != nil {
				return err
			}
			return r.File.Close()
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { outlastBlame(t, look) }) })
	}
}

func outlastBlame(t *testing.T, look func(xlator.Xlator, fop.GFID) error) {
	bs := newBricks(t, 3)
	seen := slices.Clone(bs)
	for i := range seen {
		seen[i] = &nothingPending{xlator.Pass{Child: bs[i]}}
	}
	writer, reader := bs.client(t, 1, nil), seen.client(t, 2, xlator.Options{"read-subvolume-index": "0"})
	defer writer.Close()
	defer reader.Close()
	learnClean := func() {
		for range 20 {
			reader.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
			time.Sleep(100 * time.Millisecond)
		}
	}
	w, g := create(t, writer, "f")
	write(t, w, 0, "old")
	time.Sleep(time.Minute)
	learnClean()
	r, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})
	if err != nil {
		t.Fatal(err)
	}
	defer r.File.Close()
	if _, err := writer.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	kept, err := bs[0].Open(ctx, &fop.OpenReq{Req: req(), GFID: g}) // as by the brick's next process
	if err != nil {
		t.Fatal(err)
	}
	defer kept.File.Close()
	writer.links[0].SetDown(true)
	reader.links[0].SetDown(true)
	write(t, w, 0, "new")
	reader.links[0].SetDown(false)
	if err := look(reader, g); err != nil {
		t.Fatal(err)
	}
	w.Close()
	time.Sleep(time.Minute)
	learnClean()
	text := make([]byte, 3)
	if _, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: text}); err == nil && string(text) != "new" {
		t.Errorf("the program reads %q", text)
	}
}
