package mgmt

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A mount turns to a daemon that has missed a change, and has no majority. Its volfile would take that change back.
func TestWatchAtStaleDaemon(t *testing.T) {
	n := testNodes(t, 161, 3)
	mustProbe(t, n[0], n[1], n[2])
	wantPool(t, n[0], "2 voter; 3 voter; 1 voter")
	if err := n[2].create("v", 1, n[2].brick("b")); err != nil {
		t.Fatal(err)
	}
	n[2].kill()
	if err := n[0].set("v", "network.ping-timeout", "77"); err != nil {
		t.Fatal(err)
	}
	heard := make(chan string, 1000) // volfiles and errors
	await := func(want string) {
		t.Helper()
		eventually(t, func() string {
			for len(heard) > 0 {
				if got := <-heard; strings.Contains(got, want) {
					return ""
				} else if strings.Contains(got, "ping-timeout 5") {
					t.Fatal("the watcher is given the volfile from before the change")
				}
			}
			return "the watcher does not hear of " + want
		})
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	socket := func(n *testNode) string { return filepath.Join(n.dir, "run", mgmt.SocketName) }
	sockets := []string{socket(n[0]), socket(n[2])}
	wg.Go(func() {
		mgmt.Watch(ctx, nil, sockets, "v", func(text string) { heard <- text },
			func(err error) { heard <- err.Error() })
	})
	await("ping-timeout 77")
	n[1].kill()
	n[0].kill()
	n[2].start()
	await("older volfile")

	n[1].start()
	eventually(t, func() string {
		if err := n[2].set("v", "network.ping-timeout", "78"); err != nil {
			return err.Error()
		}
		return ""
	})
	await("ping-timeout 78")
}

// In a pool of two the node that decides is put back to a backup. Its log would go on differently from the other one's.
// So the other one does not follow it, and can take over with all that was changed since.
func TestOnlyVoterRestored(t *testing.T) {
	n := testNodes(t, 162, 2)
	a, b := n[0], n[1]
	mustProbe(t, a, b)
	a.kill()
	backup := t.TempDir()
	if err := os.CopyFS(backup, os.DirFS(a.dir)); err != nil {
		t.Fatal(err)
	}
	a.start()
	eventually(t, func() string {
		if err := b.create("v", 1, b.brick("v")); err != nil {
			return err.Error()
		}
		return ""
	})
	a.kill()
	if err := errors.Join(os.RemoveAll(a.dir), os.CopyFS(a.dir, os.DirFS(backup))); err != nil {
		t.Fatal(err)
	}
	a.start()
	if err := b.set("v", "network.ping-timeout", "9"); err == nil || !strings.HasPrefix(err.Error(), mgmt.NoQuorum) {
		t.Fatalf("a change at the node that knows more: %v", err)
	}
	err := b.do(func(ctx context.Context, c *mgmt.Client) error { return mgmt.ClusterRecover.Do(ctx, c, nil) })
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() string {
		if len(a.volumes()) == 0 {
			return "the restored node lacks the volume"
		}
		return ""
	})
}
