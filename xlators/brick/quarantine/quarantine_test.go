package quarantine

import (
	"errors"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func over(t *testing.T, active bool, ended func() error) *Quarantine {
	t.Helper()
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return Over(m, active, ended)
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return over(t, false, nil) }, xlatortest.DirectIO,
		xlatortest.HiddenNames, xlatortest.ACL)
}

func TestConfirm(t *testing.T) {
	times, fails := 0, true
	x := over(t, true, func() error {
		times++
		if fails {
			return syscall.EIO
		}
		return nil
	})
	confirm := func() error {
		_, err := x.Brick().Quarantine(t.Context(), &fop.QuarantineReq{Do: fop.EndQuarantine})
		return err
	}
	quarantined := func() bool {
		r, err := x.Brick().Quarantine(t.Context(), &fop.QuarantineReq{})
		if err != nil {
			t.Fatal(err)
		}
		return r.Yes
	}
	if !quarantined() {
		t.Error("the brick does not say that it is in quarantine")
	}
	if err := confirm(); !errors.Is(err, syscall.EIO) || !x.Active() {
		t.Errorf("the end could not be recorded: %v, in quarantine %v", err, x.Active())
	}
	fails = false
	for range 2 {
		if err := confirm(); err != nil || x.Active() || quarantined() {
			t.Errorf("confirmed: %v, in quarantine %v", err, x.Active())
		}
	}
	if times != 2 {
		t.Errorf("recorded %d times, want 2", times)
	}
}
