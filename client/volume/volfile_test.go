package volume

import (
	"strings"
	"testing"
)

func TestAmend(t *testing.T) {
	const text = "volume a-client-0\n    type protocol/client\nend-volume\n\nvolume a\n    type debug/io-stats\n    " +
		"subvolumes a-client-0\nend-volume\n"
	v := newVolume(Config{Top: "a-client-0",
		XlatorOptions: []XlatorOption{{"*-client-*", "ping-timeout", "7"}, {"b", "x", "y"}}})
	got, err := v.amend(text)
	if err != nil || !strings.Contains(got, "option ping-timeout 7") || strings.Contains(got, "io-stats") {
		t.Errorf("%s %v", got, err)
	}
	v.cfg.Top = "nosuch"
	if _, err := v.amend(text); err == nil {
		t.Error("no error for an unknown volume-name")
	}
}
