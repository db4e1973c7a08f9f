package tuning

import "testing"

func TestPlain(t *testing.T) {
	for _, c := range []struct {
		plain           string
		sysmon, ballast bool
	}{
		{"", true, true}, {"0", true, true}, {"1", false, false}, {"ballast", true, false}, {"poller,sysmon", false,
			true},
	} {
		t.Setenv("GOFS_PLAIN", c.plain)
		if Sysmon.On() != c.sysmon || Ballast.On() != c.ballast {
			t.Errorf("GOFS_PLAIN=%q: sysmon %t, ballast %t", c.plain, Sysmon.On(), Ballast.On())
		}
	}
}
