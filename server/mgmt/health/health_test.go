package health

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestTimeLeft(t *testing.T) {
	var p paces
	for _, step := range []struct{ second, pending, missing, left int }{
		{0, 50, 1, 0}, {60, 100, 1, 0}, {120, 100, 1, 0}, // the time without the brick does not count
		{130, 80, 0, 40}, {170, 50, 0, 50},
		{9000, 10, 0, 0}, // perhaps another healing
	} {
		jobs := p.healing(&mgmt.Health{Time: time.Unix(int64(step.second), 0), Volumes: []mgmt.VolumeHealth{
			{SelfHeal: true, Pending: step.pending, Sets: []mgmt.SetHealth{{Missing: step.missing}}}}})
		if got := jobs[0].Total.Left; got != time.Duration(step.left)*time.Second {
			t.Errorf("%+v: %v are left", step, got)
		}
	}
}

func TestReportsAreUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, looks := recent{turn: make(chan struct{}, 1)}, 0
		for _, step := range []struct {
			after time.Duration
			fresh bool
			looks int
		}{{0, false, 1}, {time.Second, false, 1}, {0, true, 2}, {reuse * time.Second, false, 3}} {
			time.Sleep(step.after)
			r.get(t.Context(), step.fresh, func() *mgmt.NodeReport {
				looks++
				time.Sleep(time.Second)
				return nil
			})
			if looks != step.looks {
				t.Errorf("%+v: %d looks", step, looks)
			}
		}
	})
}

// The leader asks its own node without a connection that could time out.
func TestLookThatHangsIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := recent{turn: make(chan struct{}, 1)}
		hangs := func() *mgmt.NodeReport { time.Sleep(time.Hour); return nil }
		if _, err := r.get(t.Context(), true, hangs); err == nil {
			t.Error("the caller has waited for an hour")
		}
		time.Sleep(time.Hour)
		want := &mgmt.NodeReport{}
		if got, err := r.get(t.Context(), false, func() *mgmt.NodeReport { return want }); got != want {
			t.Errorf("the next look has returned %v, %v", got, err)
		}
	})
}
