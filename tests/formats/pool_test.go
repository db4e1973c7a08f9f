package formats

import (
	"context"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

var recordPool = flag.String("record-pool", "", "record the pool of the tested binary as testdata/`VERSION`.img.gz")

// run runs a function of testdata/pool.sh on an image. It has namespaces of its own, so the recorded paths and ports
// are free, and its processes and mounts end with it.
func run(t *testing.T, function, image string) (dir string) {
	t.Helper()
	tier.Root(t)
	tier.Needs(t, "mkfs.ext4", "getfattr", "ip")
	dir = t.TempDir()
	gofs, err := gofsd.Build(dir)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "unshare", "--net", "--mount-proc", "--pid", "--kill-child",
		"bash", "testdata/pool.sh", function, gofs, image, dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// TestRecordedPools starts this build on the disk that a release has left: a server's state, and its bricks.
func TestRecordedPools(t *testing.T) {
	if *recordPool != "" {
		run(t, "record", "testdata/"+*recordPool+".img.gz")
	}
	images, _ := filepath.Glob("testdata/*.img.gz")
	if len(images) == 0 {
		t.Fatal("no pool is recorded")
	}
	for _, image := range images {
		t.Run(strings.TrimSuffix(filepath.Base(image), ".img.gz"), func(t *testing.T) {
			dir := run(t, "check", image)
			for _, path := range missing("", readJSON(t, dir+"/recorded.json"), readJSON(t, dir+"/replayed.json")) {
				t.Errorf("the Raft log now gives another %s", path)
			}
		})
	}
}

// readJSON returns the configuration in a state.json, without the parts that change when a daemon starts.
func readJSON(t *testing.T, path string) any {
	var file struct{ State map[string]any }
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil || file.State["volumes"] == nil {
		t.Fatalf("%s: %v\n%s", path, err, text)
	}
	for _, key := range []string{"nodes", "recent", "events", "problems"} {
		delete(file.State, key)
	}
	return file.State
}

// missing returns the paths of the values in want that got lacks or has otherwise. got may have further fields.
func missing(path string, want, got any) (out []string) {
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for key, value := range want {
			out = append(out, missing(path+"."+key, value, fields[key])...)
		}
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			return []string{path}
		}
		for i := range want {
			out = append(out, missing(path+"[]", want[i], list[i])...)
		}
	default:
		if want != got {
			return []string{path}
		}
	}
	return out
}
