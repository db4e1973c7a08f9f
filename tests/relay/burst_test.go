package relay

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

const away = 2900 * time.Microsecond

// copyIn writes data to a new file as a mount does for cp, and returns when the bricks have it. It calls each after
// every write, with how many bytes are acknowledged and not on the bricks yet.
func (v *volume) copyIn(data []byte, each func(buffered int64)) file {
	f := v.create(0)
	var buffered atomic.Int64
	for off := 0; off < len(data); off += mib {
		q := &fop.WritevReq{Req: program, Off: int64(off), Data: data[off : off+mib]}
		q.Later = func(fop.GFID) func(error) {
			buffered.Add(mib)
			return func(err error) {
				if buffered.Add(-mib); err != nil {
					v.Errorf("a buffered write: %v", err)
				}
			}
		}
		_, err := f.Writev(v.Context(), q)
		v.check(err)
		each(buffered.Load())
	}
	_, err := f.Flush(v.Context(), &fop.FlushReq{Req: program, NoLocks: true})
	v.check(err)
	return f
}

// The shares include the creation of the file and its first writes, which have no delegation. Those cost about 3 %.
func TestBurstsFillTheLink(t *testing.T) {
	data := random(64 * mib)
	for name, c := range map[string]struct {
		setup
		share float64 // of the client's link
		mibs  int64   // that are buffered at most
	}{
		"two copies and an arbiter": {setup{arbiter: true}, 0.88, 20},
		"three copies":              {setup{}, 0.88, 20},
		"sharded":                   {setup{arbiter: true, sharded: true}, 0.88, 20},
		"dispersed":                 {setup{dispersed: true}, 0.85 * 2 / 3, 20},
		"a narrow link":             {setup{arbiter: true, client: 100 * mbit}, 0.95, 12},
		"a far one":                 {setup{arbiter: true, roundTrip: 40 * time.Millisecond}, 0.45, 33},
		"relaying does not pay":     {setup{arbiter: true, server: 100 * mbit}, 0.75 / 2, 20},
		"level 1":                   {setup{arbiter: true, oldest: true}, 0.60, 5},
	} {
		t.Run(name, func(t *testing.T) {
			c.whole, c.client, c.server = true, cmp.Or(c.client, 1000*mbit), cmp.Or(c.server, 10000*mbit)
			c.roundTrip = max(c.roundTrip, away)
			run(t, c.setup, func(v *volume) {
				for _, b := range v.bricks {
					b.delayWrites(time.Millisecond)
				}
				began, most := time.Now(), int64(0)
				f := v.copyIn(data, func(buffered int64) { most = max(most, buffered) })
				share := float64(len(data)) / time.Since(began).Seconds() / c.client
				v.Logf("%s: %.0f %% of the link, with at most %d MiB buffered", name, 100*share, most/mib)
				if share < c.share || most > c.mibs*mib {
					v.Errorf("want %.0f %% with %d MiB", 100*c.share, c.mibs)
				}
				back := make([]byte, len(data))
				_, err := f.Readv(v.Context(), &fop.ReadvReq{Req: program, Buf: back})
				if v.check(err); !bytes.Equal(back, data) {
					v.Error("the file differs")
				}
			})
		})
	}
}

// inPieces returns a write of data in pieces of 1 MiB.
func inPieces(data []byte) *fop.WritevReq {
	q := &fop.WritevReq{Req: program, Data: data[:mib]}
	for off := mib; off < len(data); off += mib {
		q.More = append(q.More, fop.Piece{Off: int64(off), Data: data[off : off+mib]})
	}
	return q
}

// The first piece takes the disks longest. All the others leave the client meanwhile, and none overtakes it.
func TestBurstIsInFlightAndInOrder(t *testing.T) {
	for _, mode := range []string{"always", "never"} {
		run(t, setup{mode: mode, roundTrip: away}, func(v *volume) {
			f, data := v.create(0), random(8*mib)
			offsets := make([][]int64, len(v.bricks))
			for i, b := range v.bricks {
				b.disk.SetRule(func(_ fop.Fop, q any) (a faults.Action) {
					if w, ok := q.(*fop.WritevReq); ok {
						if offsets[i] = append(offsets[i], w.Off); w.Off == 0 {
							a.Delay = 2 * time.Second
						}
					}
					return a
				})
			}
			time.AfterFunc(1500*time.Millisecond, func() {
				for i, b := range v.bricks {
					if got := b.received.Load(); got < int64(len(data)) {
						v.Errorf("relaying %s, brick %d has only %d bytes during its first write", mode, i, got)
					}
				}
			})
			r, err := f.Writev(v.Context(), inPieces(data))
			if v.check(err); r.More != 7 || r.Post.Size != uint64(len(data)) {
				v.Errorf("the reply is %+v", r)
			}
			for i := range v.bricks {
				if v.expectCopy(i, f, data); len(offsets[i]) != 8 || !slices.IsSorted(offsets[i]) {
					v.Errorf("relaying %s, brick %d has written at %v", mode, i, offsets[i])
				}
			}
		})
	}
}

func TestBurstLeavesAPrefix(t *testing.T) {
	for _, mode := range []string{"always", "never"} {
		for _, failing := range []int64{0, 5 * mib} {
			run(t, setup{mode: mode, roundTrip: away}, func(v *volume) {
				f, data := v.create(0), random(8*mib)
				for _, b := range v.bricks {
					b.disk.SetRule(func(_ fop.Fop, q any) (a faults.Action) {
						if w, ok := q.(*fop.WritevReq); ok && w.Off == failing {
							a.Delay, a.Err = time.Second, syscall.ENOSPC
						}
						return a
					})
				}
				if _, err := f.Writev(v.Context(), inPieces(data)); fop.Errno(err) != syscall.ENOSPC {
					v.Errorf("relaying %s, the write returns %v", mode, err)
				}
				for i := range v.bricks {
					v.expectCopy(i, f, data[:failing])
				}
			})
		}
	}
}

// A piece that fails once is sent again with those after it. Later pieces overwrite earlier ones, so order matters.
func TestBurstGoesOnAfterAFailure(t *testing.T) {
	for victim := range 3 {
		run(t, setup{mode: "always", roundTrip: away}, func(v *volume) {
			f, data := v.create(0), random(6*mib)
			q, writes := inPieces(data), 0
			for k := range q.More {
				q.More[k].Off /= 2
			}
			q.More = slices.Insert(q.More, 2, fop.Piece{Off: 7, Data: []byte("a small piece")})
			want := slices.Clone(data[:7*mib/2])
			for _, p := range q.More {
				copy(want[p.Off:], p.Data)
			}
			v.bricks[victim].disk.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpWritev {
					if writes++; writes == 4 {
						a.Err = syscall.EIO
					}
				}
				return a
			})
			_, err := xlator.WriteAll(v.Context(), f, q)
			v.check(err)
			for i := range v.bricks {
				v.expectCopy(i, f, want)
			}
		})
	}
}

func TestBrickFailsDuringBurst(t *testing.T) {
	for victim := range 3 {
		for _, freezes := range []bool{false, true} {
			t.Run(fmt.Sprint("brick ", victim, ", freezes: ", freezes), func(t *testing.T) {
				run(t, setup{roundTrip: away}, func(v *volume) {
					f, data, began := v.create(0), random(8*mib), time.Now()
					time.AfterFunc(150*time.Millisecond, func() { // in the fourth piece
						if v.bricks[victim].frozen.Store(freezes); !freezes {
							v.bricks[victim].kill()
						}
					})
					_, err := f.Writev(v.Context(), inPieces(data))
					if v.check(err); time.Since(began) > timeouts.Ping+2*time.Second {
						v.Errorf("the write took %v of virtual time", time.Since(began))
					}
					for i := range v.bricks {
						if i != victim {
							v.expectCopy(i, f, data)
						} else if by := v.blaming(i, f); len(by) != 2 {
							v.Errorf("the failed brick is blamed by %v", by)
						}
					}
				})
			})
		}
	}
}

// A small request waits for one slice in each direction, however much data is queued.
func TestSmallRequestsOvertakeBulk(t *testing.T) {
	const rate = 200 * mbit
	run(t, setup{arbiter: true, client: rate, server: rate, roundTrip: away}, func(v *volume) {
		small, read, written, data := v.create(0), v.create(0), v.create(0), random(16*mib)
		v.write(small, data[:4096])
		v.write(read, data)
		var bulk sync.WaitGroup
		bulk.Go(func() { written.Writev(v.Context(), inPieces(data)) })
		for off := range int64(4) {
			bulk.Go(func() {
				buf := make([]byte, 4*mib)
				_, err := read.Readv(v.Context(), &fop.ReadvReq{Req: program, Off: off * 4 * mib, Buf: buf})
				if err != nil || !bytes.Equal(buf, data[off*4*mib:][:len(buf)]) {
					v.Errorf("a large read has other data, or %v", err)
				}
			})
		}
		// A brick that relays has only half of its link for the client.
		slice := wire.SliceSize * time.Second / rate
		for range 8 {
			began, buf := time.Now(), make([]byte, 4096)
			v.write(small, data[:4096])
			_, err := small.Readv(v.Context(), &fop.ReadvReq{Req: program, Buf: buf})
			if v.check(err); time.Since(began) > 2*(away+3*slice) || !bytes.Equal(buf, data[:4096]) {
				v.Errorf("a write and a read took %v, where a slice takes %v", time.Since(began), slice)
			}
		}
		bulk.Wait()
		v.expectCopy(0, written, data)
	})
}
