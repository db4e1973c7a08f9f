package heal_test

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// dyingAfter cuts the healer off from all bricks when it has made so many fops; left is what remains of them.
func (r *rig) dyingAfter(fops int64) (left *atomic.Int64) {
	left = new(atomic.Int64)
	left.Store(fops)
	for _, l := range r.hlinks {
		l.SetRule(func(fop.Fop, any) faults.Action {
			if left.Add(-1) < 0 {
				return faults.Action{Err: syscall.ENOTCONN}
			}
			return faults.Action{}
		})
	}
	return left
}

// TestHealerDies: wherever healing ends, with any brick unreachable for the healer, and whichever brick is lost after
// that: what is read is what was acknowledged, or nothing.
func TestHealerDies(t *testing.T) {
	tier.Root(t)
	for _, isArbiter := range []bool{false, true} {
		for away := -1; away < 3; away++ {
			t.Run(fmt.Sprintf("arbiter=%v/away=%d", isArbiter, away), func(t *testing.T) {
				t.Parallel()
				// Each takes up to 250; the first differs, so that together they end nearly everywhere.
				for fops := int64(2 + away); ; fops += 6 {
					if healerDies(t, isArbiter, away, fops) || t.Failed() {
						break
					}
				}
			})
		}
	}
}

// healerDies reports whether healing ended before the healer did.
func healerDies(t *testing.T, isArbiter bool, away int, fops int64) bool {
	const stale = 1
	r := newRig(t, 3, isArbiter, nil)
	old := create(t, r.client, fop.RootGFID, "old", "old content")
	var made fop.GFID
	r.without(stale, func() {
		write(t, r.client, old, 0, []byte("new"))
		write(t, r.client, old, 4, []byte("CONTENT"))
		made = create(t, r.client, fop.RootGFID, "made", "made")
	})
	r.unmount()
	gs := r.pending()
	if away >= 0 {
		r.hlinks[away].SetDown(true)
	}
	left := r.dyingAfter(fops)
	for range 2 {
		for _, g := range append(gs, made) {
			r.healer.Inode(ctx, g)
		}
	}
	for _, l := range r.hlinks {
		l.SetDown(true)
	}
	for lost := -1; lost < 3; lost++ {
		r.mount()
		if lost >= 0 {
			r.links[lost].SetDown(true)
		}
		for g, want := range map[fop.GFID]string{old: "new CONTENT", made: "made"} {
			if got, err := content(r, g); err == nil && got != want {
				t.Errorf("after %d fops, without brick %d: %q, want %q", fops, lost, got, want)
			} else if err != nil && lost < 0 {
				t.Errorf("after %d fops, with all bricks: %v", fops, err)
			}
		}
		r.unmount()
	}
	return left.Load() >= 0
}

func content(r *rig, g fop.GFID) (string, error) {
	o, err := r.client.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		return "", err
	}
	defer o.File.Close()
	got := make([]byte, 100)
	d, err := o.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: got})
	if err != nil {
		return "", err
	}
	return string(got[:d.N]), nil
}
