package adopt

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// runWriter is a program on the client. It keeps appending to an open file without syncing, and creating small files.
// For each line of input it also writes to a second file that is otherwise idle, checks all that it has written, and
// prints the longest pause since the line before. Like any Go program it repeats calls after EINTR, and it stops at
// any other error.
func runWriter(dir string) error {
	asked := make(chan bool)
	go func() {
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			asked <- true
		}
		close(asked)
	}()
	err := os.Mkdir(dir, 0o755)
	busy, err2 := os.Create(dir + "/busy")
	idle, err3 := os.Create(dir + "/idle")
	want := map[string][]byte{}
	add := func(f *os.File, data []byte) error {
		want[f.Name()] = append(want[f.Name()], data...)
		_, err := f.Write(data)
		return err
	}
	var longest time.Duration
	err = cmp.Or(err, err2, err3)
	for i := 0; err == nil; i++ {
		began, data := time.Now(), bytes.Repeat(fmt.Appendf(nil, "%9d\n", i), 1500)
		if err = add(busy, data); err == nil && i%10 == 0 {
			name := fmt.Sprint(dir, "/", i)
			want[name], err = data, os.WriteFile(name, data, 0o644)
		}
		longest = max(longest, time.Since(began))
		select {
		case more := <-asked:
			if !more {
				return cmp.Or(err, busy.Close(), idle.Close())
			}
			// After any graph switch, even one that "gluster volume set" causes, GlusterFS's own client gives a new
			// descriptor a stale size for a dispersed file that is being written. Syncing that file records its size.
			if err = cmp.Or(err, add(idle, data), busy.Sync(), verify(want)); err == nil {
				fmt.Println(longest.Round(100 * time.Millisecond))
			}
			longest = 0
		case <-time.After(50 * time.Millisecond):
		}
	}
	return err
}

// verify bypasses the client's caches.
func verify(want map[string][]byte) error {
	for name, data := range want {
		f, err := os.OpenFile(name, syscall.O_DIRECT, 0)
		if err != nil {
			return err
		}
		// After a graph switch, GlusterFS's client gives the kernel a second inode for a file that is open. That does
		// not see the writes through the first, and even a direct read ends at the size that it has cached.
		var st unix.Statx_t
		const anew = unix.AT_EMPTY_PATH | unix.AT_STATX_FORCE_SYNC
		if err := unix.Statx(int(f.Fd()), "", anew, unix.STATX_SIZE, &st); err != nil {
			return err
		}
		got := make([]byte, (len(data)>>16+1)<<16) // large enough to be aligned
		// A read that is interrupted returns what it has so far. A file that is really too short still fails.
		n, err := io.ReadAtLeast(f, got, len(data))
		if f.Close(); !bytes.Equal(got[:n], data) || st.Size != uint64(len(data)) {
			return fmt.Errorf("%s differs: read %d bytes of %d (%v) at a size of %d", name, n, len(data), err, st.Size)
		}
	}
	return nil
}

// A writer is the test's end of runWriter.
type writer struct {
	*rig
	dir  string
	in   io.WriteCloser
	out  *bufio.Scanner
	wait func() error
}

func (r *rig) startWriter(dir string) *writer {
	exe, err := os.Executable()
	cmd := r.command("on", "c1", exe, "writer", dir)
	in, err2 := cmd.StdinPipe()
	out, err3 := cmd.StdoutPipe()
	r.must(cmp.Or(err, err2, err3, cmd.Start()))
	w := &writer{r, dir, in, bufio.NewScanner(out), cmd.Wait}
	w.check()
	return w
}

// check fails the test if the writer has seen an error or lost data, and returns its longest pause.
func (w *writer) check() time.Duration {
	w.Helper()
	fmt.Fprintln(w.in)
	w.out.Scan()
	pause, err := time.ParseDuration(w.out.Text())
	if err != nil {
		files := strings.Replace(w.dir, "/mnt/", "/srv/", 1) + "/{busy,idle}"
		bricks, _ := w.try("s1", "for s in s1 s2 s3; do ssh $s cksum "+files+" || true; done")
		w.Fatalf("the writer in %s has failed: %s\nThe bricks have:\n%s", w.dir, w.out.Text(), bricks)
	}
	return pause
}

func (w *writer) stop() {
	w.Helper()
	w.check()
	w.in.Close()
	w.must(w.wait())
}
