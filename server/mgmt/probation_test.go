package mgmt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestFirstHourGivesOnlyNewBricks(t *testing.T) {
	n := testNodes(t, 168, 2)
	prober, fresh := n[0], n[1]
	in := func(name string) string { return filepath.Join(fresh.dir, name) }
	hook := in("hooks/1/create/pre/S10note")
	if err := errors.Join(os.MkdirAll(in("old/files"), 0o755), os.MkdirAll(filepath.Dir(hook), 0o755),
		os.WriteFile(hook, fmt.Appendf(nil, "#!/bin/sh\ntouch %s\n", in("ran")), 0o755),
		os.Mkdir(in("home"), 0o755), os.Chown(in("home"), 1000, 1000), os.Mkdir(in("disk"), 0o755)); err != nil {
		t.Fatal(err)
	}
	if _, err := prober.probe(fresh.host); err != nil {
		t.Fatal(err)
	}
	addDevice := func(name string, wipe bool) error {
		_, err := callAt(prober, mgmt.DeviceAdd, &mgmt.DeviceAddReq{Device: fresh.brick(name), Force: true, Wipe: wipe})
		return err
	}
	hookHasRun := func() bool { _, err := os.Stat(in("ran")); return err == nil }

	if err := errors.Join(prober.create("new", 1, fresh.brick("new")), addDevice("disk", false)); err != nil {
		t.Fatal(err)
	}
	fresh.kill()
	fresh.start()
	eventually(t, func() string {
		if peers := mustCall(prober, mgmt.PoolList, nil); !peers[0].Connected {
			return "the node is not back"
		}
		return ""
	})
	if err := prober.create("next", 1, fresh.brick("next")); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, prober.create("v", 1, fresh.brick("old")), "is not empty")
	wantRefusal(t, prober.create("v", 1, fresh.brick("home/.config")), "belongs to a user")
	wantRefusal(t, addDevice("old", false), "gofs peer confirm")
	wantRefusal(t, addDevice("old", true), "does not wipe disks")
	if hookHasRun() || !slices.Contains(fresh.volumes(), "new") {
		t.Errorf("a hook has run: %v; the node has the volumes %q", hookHasRun(), fresh.volumes())
	}
	h := mustCall(prober, mgmt.PoolHealth, &mgmt.HealthReq{Fresh: true})
	if !strings.Contains(fmt.Sprint(h.Findings), "gofs peer confirm") {
		t.Errorf("doctor does not mention the hooks: %v", h.Findings)
	}

	mustCall(fresh, mgmt.PeerConfirm, nil)
	if err := prober.create("v", 1, fresh.brick("old")); err != nil || !hookHasRun() {
		t.Errorf("after the confirmation: %v; the hook has run: %v", err, hookHasRun())
	}
}
