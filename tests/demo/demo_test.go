package demo

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

func TestDemo(t *testing.T) {
	tier.Root(t)
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skip("needs /dev/fuse")
	}
	bin, err := gofsd.Build(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	top, err := os.MkdirTemp("", "demo") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(top)
	dir := filepath.Join(top, "d")
	// "mount -t gofs" would run another program, which is installed: of another version perhaps.
	mount := "#!/bin/sh\n[ \"$1 $2\" != '-t gofs' ] || { echo 'this is not the program of the demo'; exit 1; }\n" +
		"PATH=${PATH#*:} exec mount \"$@\"\n"
	if err := os.WriteFile(filepath.Join(top, "mount"), []byte(mount), 0o755); err != nil {
		t.Fatal(err)
	}
	demo := func(verb string) string {
		t.Helper()
		cmd := exec.Command("../../dist/demo.sh", verb)
		cmd.Env = append(os.Environ(), "GOFS_DEMO="+dir, "GOFS_BIN="+bin, "PATH="+top+":"+os.Getenv("PATH"),
			fmt.Sprintf("GOFS_DEMO_NETWORK=127.19.%d", os.Getpid()%250))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("demo %s: %v\n%s", verb, err, out)
		}
		return string(out)
	}
	defer demo("stop") // harmless when it is stopped already
	demo("start")
	again := demo("start")
	for _, want := range []string{"GlusterFS ist cool", "Status: Started", "19 bytes  2 links  " + dir + "/b1/",
		"19 bytes  2 links  " + dir + "/b2/", "0 bytes  2 links  " + dir + "/b3/", ".2:24010/", "token gofs_"} {
		if !strings.Contains(again, want) {
			t.Errorf("the demo, started twice, does not show %q:\n%s", want, again)
		}
	}
	gfids := map[string]bool{}
	for line := range strings.Lines(again) {
		if strings.HasPrefix(line, "trusted.gfid=") {
			gfids[line] = true
		}
	}
	if len(gfids) != 1 {
		t.Errorf("the bricks have GFIDs %v, want the same one", gfids)
	}
	demo("stop")
	if _, err := os.Stat(dir); err == nil {
		t.Errorf("%s is left behind", dir)
	}
	if mounts, _ := os.ReadFile("/proc/mounts"); strings.Contains(string(mounts), dir) {
		t.Errorf("a mount is left behind:\n%s", mounts)
	}
}
