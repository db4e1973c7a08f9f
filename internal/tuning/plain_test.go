package tuning

import "testing"

func TestPlain(t *testing.T) {
	for _, c := range []struct {
		plain           string
		sysmon, sockets bool
	}{
		{"", true, true}, {"0", true, true}, {"1", false, false}, {"sockets", true, false}, {"gather,sysmon", false,
			true},
	} {
		t.Setenv("GOFS_PLAIN", c.plain)
		if Sysmon.On() != c.sysmon || Sockets.On() != c.sockets {
			t.Errorf("GOFS_PLAIN=%q: sysmon %t, sockets %t", c.plain, Sysmon.On(), Sockets.On())
		}
	}
}
