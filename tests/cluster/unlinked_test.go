package cluster

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// unlinked returns a new file whose name the bricks have removed.
func (m *mounted) unlinked() *os.File {
	m.c.T.Helper()
	f, err := os.CreateTemp(m.dir, "")
	if err != nil {
		m.c.T.Fatal(err)
	}
	m.c.T.Cleanup(func() { f.Close() })
	m.c.Sh("rm %s && sync %s", f.Name(), m.dir)
	return f
}

// TestUnlinkedFileOutlastsRestarts restarts one brick after the other, while a program writes to a file that it has
// removed. A second such file is closed while a brick is offline, and leaves nothing behind.
func TestUnlinkedFileOutlastsRestarts(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.heals = true
	e := &endurance{cluster: start(t, lay)}
	m := e.mount("")
	kept, want := m.unlinked(), ""
	add := func(f *os.File, text string) {
		t.Helper()
		if _, err := f.WriteString(text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if err := f.Sync(); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if f == kept {
			want += text
		}
	}
	for i, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		closed := m.unlinked()
		add(closed, "text")
		add(kept, fmt.Sprintf("before brick %d ends; ", i))
		e.killed = e.pid(i)
		syscall.Kill(e.killed, signal)
		e.WaitFor(time.Minute, func() error { return alive(e.killed) })
		closed.Close()
		add(kept, fmt.Sprintf("brick %d has ended; ", i))
		e.Must("volume", "start", "v", "force")
		// The healer may reach the brick before the mount does. The brick would miss the next write then.
		e.WaitFor(time.Minute, func() error {
			log, err := os.ReadFile(e.Dir + "/log/m0.log")
			if n := bytes.Count(log, fmt.Appendf(nil, "child=v-client-%d up=true", i)); n < 2 {
				return fmt.Errorf("the mount has connected to brick %d %d times; %v", i, n, err)
			}
			return nil
		})
		e.whole()
	}
	add(kept, "the end")
	if got, err := io.ReadAll(io.NewSectionReader(kept, 0, 1<<20)); err != nil || string(got) != want {
		t.Errorf("the file reads %q, %v; want %q", got, err, want)
	}
	for _, b := range e.bricks[:2] { // the kernel's cache may have answered
		e.Sh("grep -qxF %q %s/.glusterfs/unlink/????????-*", want, b)
	}
	kept.Close()
	e.WaitFor(time.Minute, func() error {
		for _, b := range e.bricks {
			if left, err := filepath.Glob(b + "/.glusterfs/unlink/????????-*"); err != nil || len(left) > 0 {
				return fmt.Errorf("%s keeps %v, %v", b, left, err)
			}
		}
		return e.unclean()
	})
}

// TestUnlinkedFileIsNotRestored has a brick lose its copy of a file without a name, as after a loss of power. It does
// not get another one (docs/reference/posix.md).
func TestUnlinkedFileIsNotRestored(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.heals = true
	e := &endurance{cluster: start(t, lay)}
	f := e.mount("").unlinked()
	e.Sh("rm %s/.glusterfs/unlink/????????-*", e.bricks[0])
	e.killed = e.kill(0)
	e.WaitFor(time.Minute, func() error { return alive(e.killed) })
	e.Must("volume", "start", "v", "force")
	e.whole()
	if _, err := f.WriteString("text"); err != nil || f.Sync() != nil {
		t.Fatalf("two bricks have the file, and it cannot be written: %v", err)
	}
	e.Must("volume", "heal", "v")
	e.whole()
	if has, err := filepath.Glob(e.bricks[0] + "/.glusterfs/unlink/????????-*"); err != nil || len(has) > 0 {
		t.Errorf("the brick has %v, %v", has, err)
	}
}
