package xlator

import (
	"strings"
	"testing"
	"time"
)

func TestInstant(t *testing.T) {
	var i Instant
	if !i.Get().IsZero() {
		t.Errorf("a new one is %v", i.Get())
	}
	now := time.Now()
	for _, want := range []time.Time{now, now.Add(time.Hour), now.Add(-time.Hour)} {
		i.Set(want)
		if got := i.Get(); !got.Equal(want) || !strings.Contains(got.String(), " m=") { // the monotonic reading
			t.Errorf("it is %v, want %v", got, want)
		}
		if i.Clear(); !i.Get().IsZero() {
			t.Errorf("after Clear it is %v", i.Get())
		}
	}
	if n := testing.AllocsPerRun(10, func() { i.Set(time.Now()) }); n != 0 {
		t.Errorf("Set allocates %v times", n)
	}
}
