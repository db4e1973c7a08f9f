package names

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

const staleXattr = "trusted.afr.self"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A rig is three bricks with some directories, in each of which an application moves one file between the names "0"
// and "1". Repeating or losing any of these renames shows in the result.
type rig struct {
	t      *testing.T
	bricks []xlator.Xlator
	dirs   []fop.GFID
}

func newRig(t *testing.T) *rig {
	r, h := &rig{t: t, dirs: []fop.GFID{{1}, {2}, {3}}}, fop.Req{Caller: &fop.Caller{}}
	for range 3 {
		b := must(mem.New(xlator.Env{}, nil, nil))
		for _, d := range r.dirs {
			must(b.Mkdir(t.Context(), &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: d.String(), GFID: d}))
			must(b.Mknod(t.Context(), &fop.MknodReq{Req: h, Parent: d, Name: "0", GFID: fop.GFID{d[0], 1},
				Type: fop.TypeReg}))
		}
		r.bricks = append(r.bricks, journal.Over(b, nil, nil))
	}
	return r
}

func (r *rig) connect(id uint64, rule faults.Rule) (*Writer, []*faults.Faults) {
	var links []*faults.Faults
	var children []xlator.Xlator
	for _, b := range r.bricks {
		l := must(faults.New(xlator.Env{}, nil, []xlator.Xlator{b})).(*faults.Faults)
		l.SetClient(id)
		l.SetRule(rule)
		links, children = append(links, l), append(children, l)
	}
	recovery := NewRecovery(children, quorum.Rule{N: 3, Type: quorum.Auto}, slog.New(slog.DiscardHandler))
	return NewWriter(recovery, slices.Repeat([][]fop.Xattr{{{Name: staleXattr, Value: []byte{0, 0, 0, 1}}}}, 3)), links
}

// rename performs rename number n in a directory.
func (r *rig) rename(w *Writer, dir fop.GFID, n int, prepare bool) Result {
	send := func(to quorum.Set, stamp fop.Stamp) (errs []error) {
		for _, a := range xlator.EachOf(3, to.Each, func(i int) (*fop.RenameReply, error) {
			return w.bricks[i].Rename(r.t.Context(), &fop.RenameReq{Req: fop.Req{Caller: &fop.Caller{}, Stamp: &stamp},
				OldParent: dir, OldName: fmt.Sprint(n % 2), NewParent: dir, NewName: fmt.Sprint(1 - n%2)})
		}) {
			errs = append(errs, a.Err)
		}
		return errs
	}
	return w.Apply(r.t.Context(), Op{Targets: 7, Online: 7, Prepare: prepare, Send: send})
}

// names returns the file's name on each brick that has not marked the directory stale.
func (r *rig) names(dir fop.GFID) (names []int) {
	for _, b := range r.bricks {
		h := fop.Req{Caller: &fop.Caller{}, Recovers: true}
		found := must(b.Lookup(r.t.Context(), &fop.LookupReq{Req: h, GFID: dir, Want: []string{staleXattr}}))
		if len(found.Xattrs) > 0 {
			continue
		}
		if _, err := b.Lookup(r.t.Context(), &fop.LookupReq{Req: h, Parent: dir, Name: "0"}); err == nil {
			names = append(names, 0)
		} else {
			names = append(names, 1)
		}
	}
	return names
}

// The writer loses its connections one by one while it renames, and two other clients with unreliable links try to
// recover. In the end the good copies agree with each other and with what the writer was told, and no record is left.
func TestRandomInterruptions(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex // guards rng
			rng := rand.New(rand.NewPCG(seed, 0))
			roll := func(n time.Duration) time.Duration {
				mu.Lock()
				defer mu.Unlock()
				return time.Duration(rng.Int64N(int64(n)))
			}
			r := newRig(t)
			w, links := r.connect(1, func(fop.Fop, any) faults.Action { return faults.Action{Delay: roll(1e6)} })
			var wg sync.WaitGroup
			for i, l := range links {
				wg.Go(func() {
					time.Sleep(2e6 + roll(2e6<<(seed%4)))
					l.SetDown(true)
					other, _ := r.connect(uint64(2+i), func(fop.Fop, any) (a faults.Action) {
						if a.Delay = roll(1e6); roll(4) == 0 {
							a.Err, a.After = syscall.ENOTCONN, roll(2) == 0
						}
						return a
					})
					other.Sweep(t.Context(), i)
				})
			}
			want := make([]int, len(r.dirs))
			for k, dir := range r.dirs {
				wg.Go(func() {
					for n := 0; ; n++ {
						res := r.rename(w, dir, n, k == 0)
						switch failed := failing(res.Errs, 7, isError).Len(); {
						case failed == 0:
							continue
						case failed == 1:
							want[k] = (n + 1) % 2
						case res.Aborted:
							want[k] = n % 2
						default:
							want[k] = -1
						}
						return
					}
				})
			}
			wg.Wait()
			last, _ := r.connect(9, nil)
			for i := range r.bricks {
				must(0, last.Sweep(t.Context(), i))
				left := must(last.send(t.Context(), i, fop.JournalReq{Step: fop.JournalEnded})).Epochs
				if len(left) > 0 {
					t.Errorf("seed %d: brick %d still has %v", seed, i, left)
				}
			}
			for k, dir := range r.dirs {
				got := r.names(dir)
				slices.Sort(got)
				if len(got) < 2 || got[0] != got[len(got)-1] || want[k] >= 0 && got[0] != want[k] {
					t.Errorf("seed %d, directory %d: the good copies have %v, want %d", seed, k, got, want[k])
				}
			}
		})
	}
}

func TestHealthyOperationIsOneMessage(t *testing.T) {
	var mu sync.Mutex // guards sent
	r, sent := newRig(t), map[fop.Fop]int{}
	w, _ := r.connect(1, func(op fop.Fop, _ any) (a faults.Action) {
		mu.Lock()
		defer mu.Unlock()
		sent[op]++
		return a
	})
	const renames = fop.MaxRecords + 10
	for n := range renames {
		r.rename(w, r.dirs[0], n, false)
	}
	if w.EndEpoch(); sent[fop.OpRename] != 3*renames || sent[fop.OpJournal] != 3*2 {
		t.Errorf("%d renames took %v; want only the epoch's beginning and end in addition", renames, sent)
	}
}

// A writer recovers its epoch without one brick. The others forget it once that brick knows, although the writer stays.
func TestEpochOfLivingWriterIsForgotten(t *testing.T) {
	r := newRig(t)
	w, links := r.connect(1, nil)
	r.rename(w, r.dirs[0], 0, false)
	links[2].SetDown(true)
	r.rename(w, r.dirs[0], 1, false)
	other, _ := r.connect(2, nil)
	must(0, other.Recover(t.Context(), 2))
	if left := must(other.send(t.Context(), 0, fop.JournalReq{Step: fop.JournalEnded})).Epochs; len(left) > 0 {
		t.Errorf("brick 0 still has %v", left)
	}
}

func TestSlowOperationFencesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRig(t), make(chan struct{})
		w, _ := r.connect(1, func(_ fop.Fop, q any) (a faults.Action) {
			if rename, is := q.(*fop.RenameReq); is && rename.OldParent == r.dirs[0] {
				a.Wait = release
			}
			return a
		})
		go r.rename(w, r.dirs[0], 0, false)
		defer close(release)
		synctest.Wait()
		for n := range fop.MaxRecords + 10 {
			if res := r.rename(w, r.dirs[1], n, false); failing(res.Errs, 7, isError) != 0 {
				t.Fatalf("rename %d: %+v", n, res)
			}
		}
	})
}
