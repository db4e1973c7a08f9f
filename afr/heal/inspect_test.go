package heal_test

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/fop"
)

// TestInspectAtWork looks at files and their directory while a client makes and writes them: nothing of it needs
// healing, at no moment.
func TestInspectAtWork(t *testing.T) {
	r := newRig(t, 3, true, nil)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				g := create(t, r.client, fop.RootGFID, fmt.Sprint("f", i), "x")
				write(t, r.client, g, 0, []byte("y"))
			}
		}
	}()
	seen := 0
	for range 100 {
		for _, g := range r.pending() {
			st, err := r.healer.Inspect(ctx, g)
			if err != nil || st.Worst() > heal.Changing {
				t.Fatalf("%v, which is only being written: %+v, %v", g, st, err)
			}
			seen++
		}
	}
	close(stop)
	<-done
	if seen == 0 {
		t.Error("nothing was at work")
	}
}

// A name that both sides have created is a split-brain, even before a heal. One that a single side has replaced is not.
func TestInspectNameConflict(t *testing.T) {
	r := newRig(t, 2, false, nil)
	split, merged := mkdir(t, r.client, fop.RootGFID, "split"), mkdir(t, r.client, fop.RootGFID, "merged")
	create(t, r.client, merged, "0", "old")
	create(t, r.client, merged, "1", "old")
	var waiting []fop.GFID
	for i := range 2 {
		r.without(i, func() {
			sub := mkdir(t, r.client, split, "sub")
			waiting = append(waiting, sub, create(t, r.client, sub, "f", "x"), create(t, r.client, split, "f", "x"))
			unlink(t, r.client, merged, fmt.Sprint(i))
			create(t, r.client, merged, fmt.Sprint(i), "new")
		})
	}
	for g, want := range map[fop.GFID]heal.Condition{split: heal.SplitBrain, merged: heal.Needs} {
		if s, err := r.healer.Inspect(ctx, g); err != nil || s.Entry != want {
			t.Errorf("Inspect = %+v, %v; want Entry %v", s, err, want)
		}
	}
	for _, g := range waiting {
		if s, err := r.healer.Inspect(ctx, g); err != nil || s.WaitsFor != split {
			t.Errorf("Inspect = %+v, %v; want it to wait for %v", s, err, split)
		}
	}
	if err := r.healer.Resolve(ctx, split, heal.Resolution{How: heal.SourceChild, Child: 1}); err != nil {
		t.Fatal(err)
	}
	r.healAll()
	r.wantEqual()
}
