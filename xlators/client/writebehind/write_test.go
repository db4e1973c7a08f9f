package writebehind

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// lend gives a write the caller's own copy of its data, and spoils that as soon as the caller may.
func lend(q *fop.WritevReq) {
	later := q.Later
	q.Kept = new([]byte)
	q.Later = func(g fop.GFID) func(error) {
		*q.Kept = bytes.Clone(q.Data)
		done := later(g)
		return func(err error) { clear(*q.Kept); done(err) }
	}
}

// A buffer that is freed too early, or twice, would bring one file's data into another one. Here writes of all sizes
// wait for a slow brick, join each other, and come from memory that their caller uses again.
func TestBuffersStayWithTheirWrites(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		b, r := over(t, brick)
		r.delay = time.Millisecond
		u, source := &user{t: t, b: b}, rand.NewChaCha8([32]byte{})
		rng, memory := rand.New(source), make([]byte, 1<<17)
		var files [3]xlator.File
		var want [len(files)][]byte
		for k := range files {
			_, files[k] = u.create(0)
			defer files[k].Close()
		}
		const writes = 3000
		for range writes {
			k, data := rng.IntN(len(files)), memory[:1+rng.IntN(1<<rng.IntN(18))]
			source.Read(data)
			off := len(want[k])
			if rng.IntN(4) == 0 {
				off = rng.IntN(off + 1)
			}
			q := &fop.WritevReq{Req: u.req(), Off: int64(off), Data: data}
			if rng.IntN(2) == 0 {
				lend(q)
			}
			if _, err := files[k].Writev(ctx, q); err != nil {
				t.Fatal(err)
			}
			want[k] = append(want[k], data[copy(want[k][off:], data):]...)
		}
		for k, f := range files {
			got := make([]byte, len(want[k]))
			if _, err := f.Readv(ctx, &fop.ReadvReq{Req: u.req(), Buf: got}); err != nil || !bytes.Equal(got, want[k]) {
				t.Errorf("file %d does not have what was written to it: %v", k, err)
			}
		}
		if u.buffered != writes {
			t.Errorf("%d of %d writes were buffered", u.buffered, writes)
		}
	})
}
