package pool

import (
	"errors"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

// A configuration names directories without any command having asked for them.
func TestScreen(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.MkdirAll(dir+"/old/files", 0o755), os.Symlink("old", dir+"/link"),
		os.Mkdir(dir+"/brick", 0o755)); err != nil {
		t.Fatal(err)
	}
	at := func(node, path string) store.Brick { return store.Brick{Node: node, Path: path} }
	s := &store.State{Volumes: map[string]*store.Volume{},
		Devices:  map[string]*store.Device{"d": {Node: "self", Dir: dir + "/old"}},
		Discards: []store.Discard{{Brick: at("self", dir+"/old")}}}
	for name, b := range map[string]store.Brick{
		"new": at("self", dir+"/new"), "elsewhere": at("other", dir+"/old"), "placed": at("self", dir+"/device/b"),
		"old": at("self", dir+"/old"), "link": at("self", dir+"/link"), "inside": at("self", dir+"/brick/b"),
		"unclean": at("self", dir+"/device/.."), "../name": at("self", dir+"/free"),
	} {
		s.Volumes[name] = &store.Volume{Name: name, Bricks: []store.Brick{b}}
	}
	g := &grants{Bricks: []string{dir + "/brick"}, Devices: []string{dir + "/device"}}
	got, why := g.screen(s, "self")
	if names := slices.Sorted(maps.Keys(got.Volumes)); why == nil || len(got.Devices)+len(got.Discards) > 0 ||
		!slices.Equal(names, []string{"elsewhere", "new", "placed"}) {
		t.Errorf("%v, %v and %v are left; %v", names, got.Devices, got.Discards, why)
	}
}

func TestIsSystemPath(t *testing.T) {
	for path, want := range map[string]bool{"/etc/new": true, "/var/spool/new": true, "/root": true, "/lib/new": true,
		"/library/b": false, "/srv/b": false, "/var/tmp/b": false} {
		if IsSystemPath(path) != want {
			t.Errorf("%s: %v", path, !want)
		}
	}
}
