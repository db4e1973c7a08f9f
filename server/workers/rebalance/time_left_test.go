package rebalance

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// sharedDisk is a subvolume whose disk holds a million other files, in a terabyte.
type sharedDisk struct{ xlator.Pass }

func (x *sharedDisk) Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error) {
	return &fop.StatfsReply{Bsize: 1 << 20, Frsize: 1 << 20, Blocks: 2 << 20, Bfree: 1 << 20, Bavail: 1 << 20,
		Files: 2 << 20, Ffree: 1 << 20, Favail: 1 << 20}, nil
}

// A drain of one image of 32 MiB at 1 MiB a second tells its time left while that file is copied. The clock is
// synctest's.
func TestTimeLeftOfLargeFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 2)
		subs[0] = &sharedDisk{xlator.Pass{Child: subs[0]}}
		x := volume(t, subs[:1], nil)
		fill(t, x, fop.RootGFID, 0)
		image, err := x.Create(t.Context(), &fop.CreateReq{Req: program, Parent: fop.RootGFID, Name: "image",
			GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_WRONLY})
		if err != nil {
			t.Fatal(err)
		}
		for i := range int64(32) {
			if _, err := image.File.Writev(t.Context(), &fop.WritevReq{Req: program, Off: i << 20,
				Data: make([]byte, 1<<20)}); err != nil {
				t.Fatal(err)
			}
		}
		image.File.Close()
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-0")
		p.throttle(mgmt.Throttle{Mode: "aggressive", BytesPerSecond: 1 << 20})
		x, ended := volume(t, subs, xlator.Options{"decommissioned-bricks": "v-dht-client-0"}), make(chan error, 1)
		go func() { ended <- walk(t, t.Context(), p, x) }()
		time.Sleep(8*time.Second + time.Millisecond)
		if left := p.state.progress().Left.Round(time.Second); left != 24*time.Second {
			t.Errorf("after 8 of 32 seconds %v are left", left)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// A drain's second process finds fewer files than the first one did. It keeps the first one's total, of which the files
// that were looked at are a part.
func TestTotalOutlivesProcess(t *testing.T) {
	subs, state := subvolumes(t, 2), filepath.Join(t.TempDir(), "state")
	files := fill(t, volume(t, subs[:1], nil), fop.RootGFID, 2)
	draining := xlator.Options{"decommissioned-bricks": "v-dht-client-0"}
	ctx, cancel := context.WithCancel(t.Context())
	stops := []xlator.Xlator{subs[0], &stopping{Pass: xlator.Pass{Child: subs[1]}, after: files / 2, stop: cancel}}
	first := newProcess(t, state, jobkind.Drain, "v-dht-client-0")
	if err := walk(t, ctx, first, volume(t, stops, draining)); !errors.Is(err, context.Canceled) {
		t.Fatalf("the first process was not stopped: %v", err)
	}
	if err := first.state.save(); err != nil {
		t.Fatal(err)
	}
	second := newProcess(t, state, jobkind.Drain, "v-dht-client-0")
	if err := walk(t, t.Context(), second, volume(t, subs, draining)); err != nil {
		t.Fatal(err)
	}
	if got := second.state.progress().Total; got != uint64(files) {
		t.Errorf("the total is %d, want %d", got, files)
	}
}

// A tree that is too large to count has the extent of its disk. One directory of it has none.
func TestExtentOfManyFiles(t *testing.T) {
	subs := subvolumes(t, 2)
	subs[0] = &sharedDisk{xlator.Pass{Child: subs[0]}}
	fill(t, volume(t, subs[:1], nil), fop.RootGFID, 4)
	w := newWalker(t, newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-0"),
		volume(t, subs, nil))
	if got, want := w.measure(t.Context(), fop.RootGFID, nil), (extent{1 << 20, 1 << 40}); got != want {
		t.Errorf("the volume has %+v, want %+v", got, want)
	}
	if got := w.measure(t.Context(), fop.RootGFID, []string{"d0"}); got != (extent{}) {
		t.Errorf("a directory has %+v", got)
	}
}

// sizedDisk is a subvolume with a size limit, which holds 2,000 files of 1 MiB.
type sizedDisk struct{ xlator.Pass }

func (x *sizedDisk) Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error) {
	const all, free = 1 << 20, 1<<20 - 2000*257
	return &fop.StatfsReply{Bsize: 4096, Frsize: 4096, Blocks: all, Bfree: free, Files: all, Ffree: free}, nil
}

func (x *sizedDisk) Opendir(context.Context, *fop.OpendirReq) (*xlator.OpendirReply, error) {
	return nil, syscall.EIO // as good as too many to count
}

func TestTimeLeftOfVolumeBySize(t *testing.T) {
	subs := subvolumes(t, 2)
	subs[0] = &sizedDisk{xlator.Pass{Child: subs[0]}}
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, "v-dht-client-0")
	p.cfg.Sized = true
	p.state.setExtent(newWalker(t, p, volume(t, subs, nil)).measure(t.Context(), fop.RootGFID, nil))
	p.state.saved.Took, p.state.saved.SpaceSeen = time.Minute, 500<<20
	if left := p.state.timeLeftLocked(500).Round(time.Second); left != 3*time.Minute {
		t.Errorf("a quarter has taken a minute, and %v are left", left)
	}
}
