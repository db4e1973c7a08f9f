package afr

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// noted is a brick that has noted a change of one byte.
type noted struct {
	xlator.Pass
	at     int64
	forgot bool // it has begun anew
}

type notedControl struct {
	xlator.Brick
	b *noted
}

func (b *noted) Brick() xlator.Brick { return notedControl{b.Child.Brick(), b} }

func (c notedControl) TrackWrites(_ context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	r := &fop.TrackReply{}
	if q.Do == fop.StartTracking {
		return r, nil
	}
	if c.b.forgot {
		return nil, syscall.ENODATA
	}
	r.Spans.Add(fop.Span{Off: c.b.at, End: c.b.at + 1})
	return r, nil
}

// TestChangedAnywhere: a write is on its way to the bricks when these are told to note changes. Only those note it that
// get it later. A client that copies the file may have read what they had before.
func TestChangedAnywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		for i := range bs {
			bs[i] = &noted{Pass: xlator.Pass{Child: bs[i]}, at: int64(i) << 30}
		}
		c := bs.client(t, 1, nil)
		defer c.Close()
		g := createIn(t, c, fop.RootGFID, "f")
		told, err := c.Xlator.(xlator.Subvolume).TrackWrites(ctx, &fop.TrackReq{Req: req(), GFID: g,
			Do: fop.StartTracking})
		if err != nil {
			t.Fatal(err)
		}
		ask := func() (*fop.TrackReply, error) {
			return c.Xlator.(xlator.Subvolume).TrackWrites(ctx, &fop.TrackReq{Req: req(), GFID: g, Token: told.Token,
				Do: fop.TakeWrites})
		}
		r, err := ask()
		if err != nil {
			t.Fatal(err)
		}
		for i := range bs {
			n := 0
			for range r.Spans.Within(fop.Span{Off: int64(i) << 30, End: int64(i)<<30 + 1}) {
				n++
			}
			if n == 0 {
				t.Errorf("what brick %d has noted is not told: %+v", i, r.Spans.All())
			}
		}

		// What is not known of one copy is not known at all: the client may have read from that one.
		bs[1].(*noted).forgot = true
		if _, err := ask(); fop.Errno(err) != syscall.ENODATA {
			t.Errorf("one brick has begun anew: %v, want ENODATA", err)
		}
		bs[1].(*noted).forgot = false
		c.links[2].SetDown(true)
		if _, err := ask(); fop.Errno(err) != syscall.ENODATA {
			t.Errorf("one brick has gone: %v, want ENODATA", err)
		}
		c.links[2].SetDown(false)
		if _, err := ask(); fop.Errno(err) != syscall.ENODATA {
			t.Errorf("one brick was away: %v, want ENODATA", err)
		}
	})
}
