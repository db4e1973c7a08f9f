package sim

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/gofs/gofs/xlators/fop"
)

// hashOf derives a number from a seed and from whatever identifies a decision.
func hashOf(parts ...any) uint64 { return xxhash.Sum64String(fmt.Sprintln(parts...)) }

// randomFor returns random numbers that depend only on the run's seed and on what they are for.
func (s *sim) randomFor(purpose ...any) *rand.Rand {
	return rand.New(rand.NewPCG(uint64(s.seed), hashOf(purpose...)))
}

// mix combines two numbers into one that looks random. It is the finalizer of SplitMix64.
func mix(a, b uint64) uint64 {
	x := a*0x9e3779b97f4a7c15 + b
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Dice decide what happens to requests: how long each takes, or whether it fails.
//
// With a stream of random numbers, one additional request would change the fate of all later ones, and so would two
// goroutines that run in the other order. A roll instead depends on what the request is about, on the current
// diceWindow, and on how often the same request was sent earlier in that window.
type dice struct {
	seed uint64

	mu     sync.Mutex
	window int64             // guarded by mu
	seen   map[uint64]uint64 // guarded by mu; counts the requests of this window, by key
}

const diceWindow = 250 * time.Millisecond

func (s *sim) newDice(purpose ...any) *dice {
	return &dice{seed: s.randomFor(purpose...).Uint64(), seen: map[uint64]uint64{}}
}

func (d *dice) roll(op fop.Fop, q any) uint64 {
	key, now := requestKey(op, q), time.Now().UnixNano()
	d.mu.Lock()
	defer d.mu.Unlock()
	if w := now / int64(diceWindow); w != d.window {
		d.window = w
		clear(d.seen)
	}
	d.seen[key]++
	return mix(mix(mix(d.seed, key), uint64(d.window)), d.seen[key])
}

// rolls is roll for a decision that needs several numbers.
func (d *dice) rolls(op fop.Fop, q any) *rand.Rand { return rand.New(rand.NewPCG(d.roll(op, q), 0)) }

// requestKey identifies a request by its fop, GFIDs, names and data. It ignores the details of the protocol, such as
// lock owners and xattrs.
func requestKey(op fop.Fop, q any) uint64 {
	var sum uint64
	switch q := q.(type) {
	case *fop.WritevReq:
		sum = xxhash.Sum64(q.Data) + uint64(q.Off)
	case *fop.ReleaseReq:
		for i := range q.Items {
			sum += xxhash.Sum64(q.Items[i].GFID[:])
		}
	}
	v := reflect.ValueOf(q).Elem()
	for _, f := range v.Fields() {
		if f.Kind() == reflect.String && !f.IsZero() {
			sum += xxhash.Sum64String(f.String())
		} else if f.Type() == reflect.TypeFor[fop.GFID]() && !f.IsZero() {
			sum += xxhash.Sum64(f.Bytes())
		}
	}
	return mix(uint64(op), sum)
}

// An additional request must not change what happens to the others, or saved scenarios would lose their meaning.
func TestDiceIgnoreOtherRequests(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		plain, busy, q := s.newDice(), s.newDice(), &fop.LookupReq{Name: "a"}
		first := plain.roll(fop.OpLookup, q)
		busy.roll(fop.OpLookup, &fop.LookupReq{Name: "b"})
		time.Sleep(time.Millisecond)
		if busy.roll(fop.OpLookup, q) != first {
			t.Error("another request changed the roll")
		}
		if plain.roll(fop.OpLookup, q) == first {
			t.Error("a retry got the same roll")
		}
	})
}
