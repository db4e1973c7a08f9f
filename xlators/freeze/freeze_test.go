package freeze

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		x, err := mem.New(xlator.Env{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		return Over(x, &Gate{})
	}, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, drained, began := &Gate{}, false, time.Now()
		g.Enter()
		g.Hold("pinned", time.Second, func() { drained = true })
		g.Hold("forgotten", time.Second, func() {})
		if drained || g.Pin("pinned") {
			t.Error("the gate has drained with a change in flight")
		}
		if g.Leave(); !drained || !g.Pin("pinned") {
			t.Error("the gate has not drained")
		}
		time.AfterFunc(time.Hour, func() { g.Thaw("pinned") })
		if g.Enter(); time.Since(began) != time.Hour || g.Pin("forgotten") {
			t.Errorf("a change has waited for %v", time.Since(began))
		}
	})
}
