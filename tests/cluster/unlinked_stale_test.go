package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// holders returns the bricks whose processes have a file open that has this text.
func (c *cluster) holders(text string) (is []int) {
	for i, b := range c.bricks {
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", c.pid(i)))
		for _, fd := range fds {
			to, _ := os.Readlink(fd)
			if st, err := os.Stat(fd); err != nil || !strings.HasPrefix(to, b) || st.Size() != int64(len(text)) {
				continue
			}
			if has, _ := os.ReadFile(fd); string(has) == text {
				is = append(is, i)
				break
			}
		}
	}
	return is
}

// othersLack is an error while a brick other than i has something below .glusterfs that matches the pattern.
func (c *cluster) othersLack(i int, pattern string) error {
	for k, b := range c.bricks {
		if has, _ := filepath.Glob(b + "/.glusterfs/" + pattern); k != i && len(has) > 0 {
			return fmt.Errorf("there is still %v", has)
		}
	}
	return nil
}

// leaveStaleCopy returns a removed file that a program has open on one brick. That was offline while another mount
// wrote "new text" to it, and closed it. So the good copies have gone, and their blame with them.
func (e *endurance) leaveStaleCopy() *os.File {
	writer, reader := e.mount(""), e.mount("")
	e.Sh("printf 'old text' >%s && sync %[1]s", writer.path("f"))
	var f *os.File
	var on []int
	e.WaitFor(time.Minute, func() (err error) { // while a set is not known to be clean, all bricks open the file
		if f, err = os.OpenFile(reader.path("f"), os.O_RDONLY|syscall.O_DIRECT, 0); err != nil {
			return err
		}
		if on = e.holders("old text"); len(on) != 1 {
			f.Close()
			return fmt.Errorf("it is open on bricks %v", on)
		}
		return nil
	})
	e.T.Cleanup(func() { f.Close() })
	w, err := os.OpenFile(writer.path("f"), os.O_WRONLY, 0)
	if err != nil {
		e.T.Fatal(err)
	}
	defer w.Close()
	e.Sh("rm %s && sync %s", w.Name(), writer.dir)
	e.killed = e.pid(on[0])
	release := e.hold(on[0])
	e.WaitFor(time.Minute, func() error { return alive(e.killed) })
	if _, err := w.WriteString("new text"); err != nil || w.Sync() != nil || w.Close() != nil {
		e.T.Fatalf("the file cannot be written: %v", err)
	}
	e.WaitFor(20*time.Second, func() error { return e.othersLack(on[0], "unlink/????????-*") })
	release()
	e.Must("volume", "start", "v", "force")
	e.waitOnline()
	gofsd.Eventually(5*time.Second, func() error { // then the set is clean
		e.Try("volume", "heal", "v")
		return e.othersLack(on[0], "indices/xattrop/????????-*")
	})
	return f
}

// wantNoOldText reads f for some seconds, in which its mount gets to know all bricks.
func wantNoOldText(t *testing.T, f *os.File) {
	t.Helper()
	for range 40 {
		text := make([]byte, 8)
		os.Stat(f.Name()) // a busy mount learns that the set is clean
		if n, _ := f.ReadAt(text, 0); string(text[:n]) == "old text" {
			t.Fatalf("the program reads %q, though a later write was synced", text)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// TestStaleUnlinkedCopyInNewGraph: a mount's new graph does not know that the brick was offline. The copy has to tell.
func TestStaleUnlinkedCopyInNewGraph(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	e := &endurance{cluster: start(t, lay)}
	f := e.leaveStaleCopy()
	wantNoOldText(t, f)
	e.Must("volume", "set", "v", "performance.write-behind", "off")
	wantNoOldText(t, f)
	e.whole() // a rolling restart would wait for that
}
