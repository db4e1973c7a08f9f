package volume

import (
	"log/slog"
	"strings"
	"testing"
)

func TestAmend(t *testing.T) {
	const text = "volume a-client-0\n    type protocol/client\nend-volume\n\nvolume a\n    type debug/io-stats\n    " +
		"subvolumes a-client-0\nend-volume\n"
	v := newVolume(Config{Top: "a-client-0",
		XlatorOptions: []XlatorOption{{"*-client-*", "ping-timeout", "3"}, {"b", "x", "y"}}})
	got, err := v.amend(text)
	if err != nil || !strings.Contains(got, "option ping-timeout 3") || strings.Contains(got, "io-stats") {
		t.Errorf("%s %v", got, err)
	}
	v.cfg.Top = "nosuch"
	if _, err := v.amend(text); err == nil {
		t.Error("no error for an unknown volume-name")
	}
}

func TestClientCannotOutlastBricks(t *testing.T) {
	const text = "volume c\n type protocol/client\n option ping-timeout 20\nend-volume\n" +
		"volume r\n type cluster/replicate\n subvolumes c\nend-volume\n"
	for x, advice := range map[XlatorOption]string{
		{"*", "ping-timeout", "19"}:       "",
		{"*", "ping-timeout", "1min"}:     "gofs volume set v network.ping-timeout 1min",
		{"*", "post-op-delay-secs", "0"}:  "",
		{"*", "post-op-delay-secs", "60"}: "gofs volume set v cluster.post-op-delay-secs 60",
	} {
		var log strings.Builder
		v := newVolume(Config{Volume: "v", XlatorOptions: []XlatorOption{x},
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		got, err := v.amend(text)
		must(t, err)
		if applied := strings.Contains(got, x.Key+" "+x.Value); applied != (advice == "") ||
			!strings.Contains(log.String(), advice) {
			t.Errorf("%v gives\n%s\nand logs %q", x, got, &log)
		}
	}
}
