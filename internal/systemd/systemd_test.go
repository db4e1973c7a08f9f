package systemd

import (
	"strings"
	"testing"
)

func TestMountUnit(t *testing.T) {
	for dir, want := range map[string]string{
		"/mnt":           "mnt.mount",
		"/srv/my data-1": `srv-my\x20data\x2d1.mount`,
		"/.a/.b_c:é":     `\x2ea-.b_c:\xc3\xa9.mount`,
	} {
		if got, ok := MountUnit(dir); got != want || !ok {
			t.Errorf("%s: got %s, %v; want %s", dir, got, ok, want)
		}
	}
	if name, ok := MountUnit("/" + strings.Repeat("x", 250)); ok {
		t.Errorf("a name of %d bytes was accepted", len(name))
	}
}
