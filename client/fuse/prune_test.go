package fuse_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/gofs/gofs/client/fuse"
)

// The kernel forgets inodes that nothing uses, and keeps a file that is open.
func TestNodesAreBounded(t *testing.T) {
	opts := fuse.DefaultOptions()
	opts.MostNodes = 100
	v := newVolume(t, opts)
	open := must(os.Create(v.dir + "/open"))
	defer open.Close()
	for i := range 1000 {
		check(t, "write", os.WriteFile(fmt.Sprint(v.dir, "/", i), []byte("text"), 0o644))
	}
	for end := time.Now().Add(20 * time.Second); v.bridge.Nodes() > 2*opts.MostNodes; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the kernel knows %d inodes", v.bridge.Nodes())
		}
	}
	must(open.WriteString("text"))
	for _, name := range []string{"/0", "/open"} {
		if got := must(os.ReadFile(v.dir + name)); string(got) != "text" {
			t.Errorf("%s has %q", name, got)
		}
	}
}
