package dht

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A watched mover moves a file, while a program changes it before each of the mover's requests.
type watched struct {
	*distribute
	program func(op fop.Fop, q any) faults.Action

	mu     sync.Mutex
	marked atomic.Bool  // programs have to wait
	copied atomic.Int64 // bytes that were read from then on
}

func newWatched(t *testing.T, subs []xlator.Xlator, opts xlator.Options) *watched {
	w := &watched{program: func(fop.Fop, any) (a faults.Action) { return a }}
	var above []xlator.Xlator
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		if err != nil {
			t.Fatal(err)
		}
		x.(*faults.Faults).SetRule(func(op fop.Fop, q any) faults.Action {
			w.mu.Lock()
			defer w.mu.Unlock()
			if x, ok := q.(*fop.SetxattrReq); ok {
				if _, begins := fop.XattrOf(x.Xattrs, layout.MigratingXattr); begins {
					w.marked.Store(true)
				}
			}
			if r, ok := q.(*fop.ReadvReq); ok && w.marked.Load() {
				w.copied.Add(int64(len(r.Buf)))
			}
			if w.marked.Load() {
				return faults.Action{}
			}
			return w.program(op, q)
		})
		above = append(above, x)
	}
	x, err := New(xlator.Env{Name: "v-dht"}, opts, above)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	w.distribute = x.(*distribute)
	return w
}

// misplacedFile makes a file that belongs on another subvolume than it is on, and opens it.
func misplacedFile(t *testing.T, user *distribute, subs []xlator.Xlator) (dir fop.GFID, name string, f xlator.File) {
	t.Helper()
	dir = dirs(t, user, fop.RootGFID, "dir")
	g := fop.NewGFID()
	make1(t, user, dir, "a", g, false)
	name = elsewhere(user, dir, holder(t, subs, g)[0], "b")
	if err := move1(user, dir, "a", name); err != nil {
		t.Fatal(err)
	}
	f = open(t, user, g)
	t.Cleanup(func() { f.Close() })
	return dir, name, f
}

// TestProgramsWaitForLittle: while a large file is copied, a program writes half as much as was copied. It has to wait
// for the last bit of that only.
func TestProgramsWaitForLittle(t *testing.T) {
	subs := newSubs(t, 2)
	user := newDHT(t, subs)
	dir, name, f := misplacedFile(t, user, subs)
	want := make([]byte, 40<<20)
	write := func(off int64, data []byte) {
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: off, Data: data}); err != nil {
			t.Error(err)
		}
		copy(want[off:], data)
	}
	write(0, want)
	rng := rand.New(rand.NewPCG(1, 2))
	piece := make([]byte, 128<<10)
	owed := 0
	w := newWatched(t, subs, nil)
	w.program = func(_ fop.Fop, q any) (a faults.Action) {
		if r, ok := q.(*fop.ReadvReq); ok {
			for owed += len(r.Buf) / 2; owed >= len(piece); owed -= len(piece) {
				piece[rng.IntN(len(piece))]++
				write(rng.Int64N(int64(len(want)/len(piece)))*int64(len(piece)), piece)
			}
		}
		return a
	}
	if moved, _, err := w.Migrate(ctx, dir, name, nil); !moved || err != nil {
		t.Errorf("moved %v, %v", moved, err)
	}
	if got := make([]byte, len(want)); true {
		r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: got})
		if err != nil || string(got[:r.N]) != string(want) {
			t.Errorf("the content is another one: %v", err)
		}
	}
	if n := w.copied.Load(); n > (4 << 20) {
		t.Errorf("programs wait while %d bytes are copied", n)
	}
}

// A forgetful brick does not know now and then what has changed in a file. Rules of package faults are not asked about
// that request.
type forgetful struct {
	xlator.Pass
	rng *rand.Rand
}

type forgetfulControl struct {
	xlator.Brick
	b *forgetful
}

func (b *forgetful) Brick() xlator.Brick { return forgetfulControl{b.Child.Brick(), b} }

func (c forgetfulControl) TrackWrites(ctx context.Context, q *fop.TrackReq) (*fop.TrackReply, error) {
	r, err := c.Brick.TrackWrites(ctx, q)
	if q.Do != fop.StartTracking && c.b.rng.IntN(3) == 0 {
		return nil, syscall.ENODATA
	}
	return r, err
}

// TestMigrateWhileChanged: whatever a program does to a file while it is copied, the new one has the same content. Now
// and then a brick does not know any more what has changed.
func TestMigrateWhileChanged(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		subs := newSubs(t, 2)
		user := newDHT(t, subs)
		dir, name, f := misplacedFile(t, user, subs)
		var model []byte
		grow := func(size int) {
			model = append(model, make([]byte, max(0, size-len(model)))...)
		}
		most := 1 << (10 + rng.IntN(13)) // up to 4 MiB
		change := func() {
			off, n := rng.IntN(most), 1+rng.IntN(most/4)
			var err error
			switch rng.IntN(5) {
			case 0:
				_, err = user.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: f.(*openFile).gfid, Size: uint64(off)})
				grow(off)
				model = model[:off]
			case 1:
				_, err = f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Off: int64(off), Len: int64(n),
					Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE})
				if off < len(model) {
					clear(model[off:min(off+n, len(model))])
				}
			default:
				data := []byte(strings.Repeat(string(rune('a'+rng.IntN(26))), n))
				_, err = f.Writev(ctx, &fop.WritevReq{Req: req(), Off: int64(off), Data: data})
				grow(off + n)
				copy(model[off:], data)
			}
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		for range 5 {
			change()
		}
		w := newWatched(t, []xlator.Xlator{&forgetful{xlator.Pass{Child: subs[0]}, rng},
			&forgetful{xlator.Pass{Child: subs[1]}, rng}}, xlator.Options{"copied-ahead-size": "0"})
		w.program = func(op fop.Fop, q any) (a faults.Action) {
			if rng.IntN(4) == 0 {
				change()
			}
			return a
		}
		if moved, size, err := w.Migrate(ctx, dir, name, nil); !moved || err != nil || size != uint64(len(model)) {
			t.Errorf("seed %d: moved %v, %d bytes of %d, %v", seed, moved, size, len(model), err)
		}
		got := make([]byte, len(model)+1)
		r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: got})
		if err != nil || string(got[:r.N]) != string(model) {
			t.Errorf("seed %d: the content is another one: %d bytes of %d, %v", seed, r.N, len(model), err)
		}
		if t.Failed() {
			return
		}
	}
}
