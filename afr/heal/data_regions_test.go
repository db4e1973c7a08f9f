package heal_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// Of a large file only what was changed without a brick is compared.
func TestMissedRanges(t *testing.T) {
	const size = 40 << 20
	for name, arbiter := range map[string]bool{"replica 3": false, "arbiter": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, arbiter, nil)
			g := create(t, r.client, fop.RootGFID, "f", "")
			write(t, r.client, g, 0, random(size, 1))
			r.remount()
			missed := func() {
				r.without(1, func() {
					for i := range int64(10) {
						write(t, r.client, g, i*(size/10)+777, random(3000, uint64(i)))
					}
					appendTo(t, r.client, g, random(5000, 7))
					ok[*fop.InodeReply](t)(r.client.Truncate(ctx,
						&fop.TruncateReq{Req: req(), GFID: g, Size: size + 1000}))
				})
			}
			missed()
			sum := r.healAll()
			r.wantEqual()
			if sum.BytesCompared > 10*3000+5000 {
				t.Errorf("%d bytes were compared", sum.BytesCompared)
			}
			// A brick that does not know what a counter stands for cannot tell what was missed.
			missed()
			one := changes.One(changes.Data)
			ok[*fop.XattropReply](t)(r.bricks[0].Xattrop(ctx,
				&fop.XattropReq{GFID: g, Op: fop.XattropAdd32,
					Deltas: []fop.Xattr{{Name: "trusted.afr.v-client-1", Value: one.Bytes()}}}))
			if sum := r.healAll(); sum.BytesCompared < size {
				t.Errorf("%d bytes were compared although nobody knows what was missed", sum.BytesCompared)
			}
			r.wantEqual()
			missed()
			if sum := r.healAll(); sum.BytesCompared > 10*3000+5000 {
				t.Errorf("%d bytes were compared", sum.BytesCompared)
			}
			r.wantEqual()
		})
	}
}

// Healing that comes by while the brick is offline leaves what is known of the bytes that it missed, and the
// marks as they are.
func TestMissedRangesWhileOffline(t *testing.T) {
	for name, arbiter := range map[string]bool{"replica 3": false, "arbiter": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, arbiter, nil)
			g := create(t, r.client, fop.RootGFID, "f", "")
			write(t, r.client, g, 0, random(4<<20, 1))
			r.without(1, func() { write(t, r.client, g, 777, random(3000, 2)) })
			r.remount()
			r.hlinks[1].SetDown(true)
			for range 3 {
				if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.Partly {
					t.Errorf("healing without the brick: %+v, %v", o, err)
				}
			}
			r.hlinks[1].SetDown(false)
			if sum := r.healAll(); sum.BytesCompared > 3000 {
				t.Errorf("%d bytes were compared", sum.BytesCompared)
			}
			r.wantEqual()
		})
	}
}

// A brick that drops out under a lease keeps that lease's dirty mark, whose regions the others know.
func TestMissedRangesOfDirtyBrick(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(4<<20, 1))
	r.remount()
	write(t, r.client, g, 777, random(1000, 2))
	r.links[1].SetDown(true)
	write(t, r.client, g, 9000, random(1000, 3))
	r.without(1, func() { write(t, r.client, g, 20000, random(1000, 4)) })
	if sum := r.healAll(); sum.BytesCompared > 3000 {
		t.Errorf("%d bytes were compared", sum.BytesCompared)
	}
	r.wantEqual()
}

// In a blackout only brick 1 has kept a write and its dirty mark. It returns after the others have served another
// write, whose region is not all that differs.
func TestLateBrickHasKeptWrite(t *testing.T) {
	const size = 4 << 20
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(size, 1))
	r.remount()
	r.mark(1, g, changelog.DirtyKey, changes.One(changes.Data))
	write(t, r.bricks[1], g, size/2, random(3000, 2))
	r.without(1, func() { write(t, r.client, g, 777, random(3000, 3)) })
	write(t, r.client, g, 9000, random(3000, 4)) // a lease that finds it dirty cannot vouch for it either
	r.remount()
	r.healAll()
	r.wantEqual()
}

func appendTo(t *testing.T, x xlator.Xlator, g fop.GFID, data []byte) {
	t.Helper()
	o, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_WRONLY | syscall.O_APPEND})
	if err != nil {
		t.Fatal(err)
	}
	defer o.File.Close()
	ok[*fop.WritevReply](t)(o.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: data}))
}

// A brick that came back appends at an end of its own until it is healed: then more than was
// missed may be wrong.
func TestStaleAppend(t *testing.T) {
	const size = 4 << 20
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(size, 1))
	r.without(1, func() { write(t, r.client, g, size+1<<20, random(100, 2)) })
	appendTo(t, r.client, g, random(200, 3))
	write(t, r.client, g, size+3<<20, random(100, 4))
	r.healAll()
	r.wantEqual()
}

// A page of a mapping goes to its own place, also through a file that appends. That place is what a brick has missed.
func TestMissedInPlace(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(4<<20, 1))
	r.remount()
	r.without(1, func() {
		o, err := r.client.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR | syscall.O_APPEND})
		if err != nil {
			t.Fatal(err)
		}
		defer o.File.Close()
		ok[*fop.WritevReply](t)(o.File.Writev(ctx,
			&fop.WritevReq{Req: req(), Data: random(4096, 2), Flags: fop.WriteInPlace}))
	})
	r.healAll()
	r.wantEqual()
}

// A client died while it wrote, and one brick cannot be healed at first. The others forget that a change was under way
// when they agree. So what is known of the bytes that this brick missed does not tell all that may be wrong there.
func TestMissedRangesOfFailingBrick(t *testing.T) {
	const size = 4 << 20
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(size, 1))
	r.without(1, func() { write(t, r.client, g, 777, random(3000, 2)) })
	r.remount()
	dirty := []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Data).Bytes()}}
	for i, b := range r.bricks {
		ok[*fop.XattropReply](t)(b.Xattrop(ctx, &fop.XattropReq{GFID: g, Op: fop.XattropAdd32, Deltas: dirty}))
		if i != 1 {
			write(t, b, g, size/2, random(3000, 3))
		}
	}

	r.hlinks[1].SetRule(cut(fop.OpWritev, syscall.EIO, false))
	if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.Failed {
		t.Errorf("healing a brick that cannot write: %+v, %v", o, err)
	}
	r.hlinks[1].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

// A copy that no brick blames is read while it is healed: at no time it has bytes that no program wrote.
func TestHealedWhileRead(t *testing.T) {
	const short, long = 3<<20 + 100, 6<<20 + 5
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	text := random(long, 1)
	write(t, r.client, g, 0, text[:short])
	r.remount()
	// A client died while it wrote the rest: only brick 0 has that.
	r.unmount()
	mark := fop.Xattr{Name: changelog.DirtyKey, Value: changes.Counters{1}.Bytes()}
	for _, b := range r.bricks {
		ok[*fop.XattropReply](t)(b.Xattrop(ctx, &fop.XattropReq{GFID: g, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{mark}}))
	}
	write(t, r.bricks[0], g, short, text[short:])
	var looked, wrong atomic.Int64
	for i := 1; i < 3; i++ {
		r.hlinks[i].SetRule(func(fop.Fop, any) faults.Action {
			if now, err := os.ReadFile(filepath.Join(r.dirs[i], "f")); err == nil {
				looked.Add(1)
				if !bytes.HasPrefix(text, now) {
					wrong.Add(1)
				}
			}
			return faults.Action{}
		})
	}
	if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.Healed {
		t.Fatalf("healing: %+v, %v", o, err)
	}
	if looked.Load() < 10 || wrong.Load() > 0 {
		t.Errorf("%d of %d times a copy had what nobody wrote", wrong.Load(), looked.Load())
	}
	r.mount()
	r.wantEqual()
}

// Brick 1 is stale, and blames brick 0 for a change that failed. Brick 2 has more than brick 0, and its disk breaks
// while it is the source. Without brick 1, nothing speaks against brick 0. So that must not end in zeros.
func TestSourceBreaksWhileHealed(t *testing.T) {
	const short, long = 3<<20 + 100, 6<<20 + 5
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	text := random(long, 1)
	write(t, r.client, g, 0, text[:short])
	r.without(1, func() { write(t, r.client, g, 777, text[777:3777]) })
	r.unmount()
	r.mark(1, g, "trusted.afr.v-client-0", changes.One(changes.Data))
	for i := range r.bricks {
		r.mark(i, g, changelog.DirtyKey, changes.One(changes.Data))
	}
	write(t, r.bricks[2], g, short, text[short:])

	r.hlinks[2].SetRule(cut(fop.OpReadv, syscall.EIO, false))
	if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.Failed {
		t.Errorf("healing from a broken disk: %+v, %v", o, err)
	}
	if now, err := os.ReadFile(filepath.Join(r.dirs[0], "f")); err != nil || !bytes.Equal(now, text[:short]) {
		t.Errorf("brick 0 has %d bytes that are not the %d that were written: %v", len(now), short, err)
	}
	r.hlinks[2].SetRule(nil)
	r.mount()
	r.healAll()
	r.wantEqual()
}

// A machine that loses power while its brick is healed loses what the brick was given: nothing but
// the connection tells.
func TestPowerLostWhileHealed(t *testing.T) {
	const size = 20 << 20
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	old := random(size, 1)
	write(t, r.client, g, 0, old)
	r.without(1, func() { write(t, r.client, g, 0, random(size, 2)) })
	r.remount()
	var stretches atomic.Int64
	r.hlinks[0].SetRule(func(op fop.Fop, q any) faults.Action {
		if k, ok := q.(*fop.InodelkReq); ok && k.Cmd == fop.LockUnlock && k.Len > 0 && stretches.Add(1) == 1 {
			r.hlinks[1].SetDown(true)
			f, err := os.OpenFile(filepath.Join(r.dirs[1], "f"), os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteAt(old[:4<<20], 0)
				f.Close()
			}
			if err != nil {
				t.Error(err)
			}
			r.hlinks[1].SetDown(false)
		}
		return faults.Action{}
	})
	if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.Partly {
		t.Errorf("healing: %+v, %v", o, err)
	}
	r.healAll()
	r.wantEqual()
}

// busyBrick says that programs are at work on it.
type busyBrick struct{ xlator.Xlator }

type busyBrickControl struct {
	xlator.Brick
	b busyBrick
}

func (b busyBrick) Brick() xlator.Brick { return busyBrickControl{b.Xlator.Brick(), b} }

func (c busyBrickControl) Busy(context.Context, *fop.BusyReq) (*fop.BusyReply, error) {
	return &fop.BusyReply{Yes: true, Booked: true}, nil
}

// A writer takes long to give up its lease, and the healer needs that for each stretch. So stretches become longer.
func TestLocksThatTakeLong(t *testing.T) {
	const size = 9 << 20
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "")
	write(t, r.client, g, 0, random(size, 1))
	r.without(1, func() { write(t, r.client, g, 0, random(size, 2)) })
	r.remount()
	r.bricks[0] = busyBrick{r.bricks[0]}
	r.connectHealer(heal.PolicyNone)
	var mebibytes []int64 // of each stretch; the healer takes one lock after the other
	r.hlinks[0].SetRule(func(_ fop.Fop, q any) faults.Action {
		if k, ok := q.(*fop.InodelkReq); ok && k.Cmd == fop.LockTry && k.Len > 0 {
			mebibytes = append(mebibytes, k.Len>>20)
			return faults.Action{Delay: 200 * time.Millisecond}
		}
		return faults.Action{}
	})
	r.healAll()
	r.wantEqual()
	if want := []int64{1, 4, 4}; !slices.Equal(mebibytes, want) {
		t.Errorf("stretches had %v MiB, want %v", mebibytes, want)
	}
}
