package devices

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

const ours, theirs = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"

func newBrick(t *testing.T, volumeID, script string) string {
	tier.Root(t)
	dir := t.TempDir() + "/brick"
	if err := makeRoot(dir, volumeID, 0); err != nil {
		t.Fatal(err)
	}
	sh(t, dir, script)
	return dir
}

func sh(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("bash", "-exc", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestRemoveNeedsProof(t *testing.T) {
	const served, unmarked = "mkdir -p .glusterfs/staging; touch f", "setfattr -x " + fop.VolumeIDXattr + " ."
	for name, c := range map[string]struct {
		id, script   string
		unused, kept bool
	}{
		"deleted volume":           {ours, served, false, false},
		"half a clone":             {ours, "touch f", true, false},
		"made and not marked":      {ours, unmarked, true, false},
		"another volume's":         {theirs, served, false, true},
		"no brick":                 {ours, unmarked + "; touch f", false, true},
		"in use, the state is old": {ours, served, true, true},
	} {
		dir := newBrick(t, c.id, c.script)
		err := remove(&store.Discard{Brick: store.Brick{Path: dir}, VolumeID: ours, Unused: c.unused})
		if _, missing := os.Stat(dir); (missing == nil) != c.kept || errors.Is(err, errForeign) != c.kept {
			t.Errorf("%s: %v, %v", name, err, missing)
		}
	}
}

func TestCloning(t *testing.T) {
	const deep = `d=$(printf %0200d 0); for i in $(seq 25); do mkdir -p $d; cd $d; done; `
	c := &cloning{source: "v", name: "w", progress: &progress{},
		to: newBrick(t, theirs, ""), from: newBrick(t, ours, `
		mkdir -p .glusterfs/{aa/bb,staging}; echo v-client-0 >.glusterfs/gofs-brick
		for f in rests changes goes; do echo old >$f; ln $f .glusterfs/aa/bb; done
		setfattr -n trusted.afr.v-client-1 -v 1 rests
		setfattr -n trusted.glusterfs.dht.linkto -v v-replicate-1 rests
		`+deep+"touch deep")}
	time.Sleep(resting + resting/10)
	if err := c.draft(t.Context()); err != nil {
		t.Fatal(err)
	}
	sh(t, c.to, "[ $(grep -rl old . | wc -l) = 3 ]")
	if r := c.report(time.Now()); r.Files != r.Total || r.Bytes != uint64(len("v-client-0\n")+3*len("old\n")) {
		t.Errorf("progress after the draft: %+v", r)
	}
	sh(t, c.from, "echo new >changes; rm goes .glusterfs/aa/bb/goes")
	if err := errors.Join(c.copy(t.Context()), c.finish()); err != nil {
		t.Fatal(err)
	}
	sh(t, c.to, `grep old rests; grep new changes; [ ! -e goes ]; [ "$(ls .glusterfs)" = aa ]
		[ rests -ef .glusterfs/aa/bb/rests ]; [ $(stat -c %h rests) = 2 ]
		getfattr -n trusted.afr.w-client-1 rests; getfattr -d -m linkto rests | grep w-replicate-1
		getfattr -e hex -n `+fop.VolumeIDXattr+" . | grep 2222; "+deep+"[ -e deep ]")
}

// A brick that runs has the crash marker too. Only that of a stopped one tells that something may be forgotten.
func TestCloneKeepsCrashMarker(t *testing.T) {
	const marker = ".glusterfs/gofs-brick-serves"
	for stopped, check := range map[bool]string{true: "grep boot " + marker, false: "[ ! -e " + marker + " ]"} {
		c := &cloning{source: "v", name: "w", progress: &progress{}, stopped: stopped,
			to: newBrick(t, theirs, ""), from: newBrick(t, ours, "mkdir .glusterfs; echo boot 1 >"+marker)}
		if err := errors.Join(c.draft(t.Context()), c.copy(t.Context()), c.finish()); err != nil {
			t.Fatal(err)
		}
		sh(t, c.to, check)
	}
}

// A brick that was killed may have handles in staging and unlink. Its next start puts them in place, and so must the
// first start of its clone.
func TestCloneKeepsUnplacedHandles(t *testing.T) {
	const dirs = "mkdir -p .glusterfs/{staging,unlink}; "
	for script, check := range map[string]string{
		"ln -s ../../00/00/root/renamed .glusterfs/staging/h": "[ -L .glusterfs/staging/h ]",
		"touch f; ln f .glusterfs/unlink/h":                   "[ f -ef .glusterfs/unlink/h ]",
		"touch f":                                             "[ ! -e .glusterfs/staging ]", // it has not served
	} {
		c := &cloning{source: "v", name: "w", progress: &progress{}, stopped: true,
			to: newBrick(t, theirs, ""), from: newBrick(t, ours, dirs+script)}
		if err := errors.Join(c.draft(t.Context()), c.copy(t.Context()), c.finish()); err != nil {
			t.Fatal(err)
		}
		t.Run(script, func(t *testing.T) { sh(t, c.to, check) })
	}
}
