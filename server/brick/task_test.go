package brick

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// The clone of a stopped brick has whatever awaits healing there, under the new volume's name. The source was killed in
// the middle of an unlink, after it had lost power.
func TestCloneOfStoppedBrick(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	sh := func(script string) {
		t.Helper()
		cmd := exec.Command("bash", "-exc", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	describe := func(name string) string {
		id := fop.NewGFID()
		sh(fmt.Sprintf("mkdir %s; setfattr -n %s -v 0x%x %[1]s", name, fop.VolumeIDXattr, id[:]))
		v := &volgen.Volume{Name: name, Level: feature.Oldest, ID: id.String(),
			Bricks: []volgen.Brick{{ID: name + "-client-0", Path: dir + "/" + name}}}
		return volgen.BrickGraph(v, 0).String()
	}
	task := &snap.Task{Kind: snap.Clone, ID: fop.Present, SourceVolfile: describe("v"), Volfile: describe("w")}
	const g = "11111111-1111-4111-8111-111111111111"
	sh(`cd v; g=` + g + `; mkdir -p .glusterfs/{unlink,11/11}; echo boot 1 >.glusterfs/gofs-brick-serves
		echo data >f; setfattr -n trusted.gfid -v 0x${g//-/} f; ln f .glusterfs/unlink/$g
		setfattr -n trusted.afr.v-client-1 -v 0x000000010000000000000000 f
		setfattr -n trusted.glusterfs.dht.linkto -v v-replicate-1 f
		d=$(printf %0200d 0)
		for i in $(seq 25); do mkdir $d; cd $d; setfattr -n trusted.gfid -v $((10**15 + i)) .; done`)
	var files uint64
	if err := RunTask(t.Context(), task, func(p snap.Progress) { files += p.Files }); err != nil || files != 27 {
		t.Fatal(files, err)
	}
	sh(`cd w; g=` + g + `; grep data f; [ f -ef .glusterfs/11/11/$g ]; [ $(stat -c %h f) = 2 ]
		getfattr -n trusted.afr.w-client-1 f; getfattr -d -m linkto f | grep w-replicate-1; [ $(find 0* | wc -l) = 25 ]
		cd .glusterfs; [ -e indices/xattrop/$g ]; grep boot gofs-brick-serves; grep w-client-0 gofs-brick
		[ ! -e staging ]`)
}

// A task opens a brick without its process, and has to check the levels as that does.
func TestTaskRefusesUnknownLevel(t *testing.T) {
	const next = feature.Newest + 1
	for _, c := range []struct{ pool, disk feature.Level }{{next, feature.Newest}, {feature.Newest, next}} {
		dir := t.TempDir()
		hidden := filepath.Join(dir, fop.HiddenDir)
		if err := cmp.Or(os.Mkdir(hidden, 0o700),
			os.WriteFile(filepath.Join(hidden, levelFile), fmt.Appendln(nil, c.disk), 0o600)); err != nil {
			t.Fatal(err)
		}
		v := &volgen.Volume{Name: "v", ID: fop.NewGFID().String(), Level: c.pool,
			Bricks: []volgen.Brick{{ID: "v-client-0", Path: dir}}}
		task := &snap.Task{Kind: snap.Restore, Volfile: volgen.BrickGraph(v, 0).String()}
		if err := RunTask(t.Context(), task, nil); !errors.As(err, new(*feature.Error)) {
			t.Errorf("with the levels %+v: %v", c, err)
		}
	}
}
