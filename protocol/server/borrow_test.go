package server_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file that is kept, and read much, is read past a brick on the same machine. Nothing stays open after it.
func TestBorrowedDescriptor(t *testing.T) {
	tier.Root(t)
	for _, c := range []struct {
		name, network, address string
		kept, past, cut        bool
	}{
		{"closed", "unix", "@" + fop.NewGFID().String(), true, true, false},
		{"cut off", "unix", "@" + fop.NewGFID().String(), true, true, true},
		{"not kept", "unix", "@" + fop.NewGFID().String(), false, false, false},
		{"tcp", "tcp", "127.0.0.1:0", true, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, f, a := servedFile(t, realBrick(t), c.network, c.address, "0123456789")
			q := &fop.ReadvReq{Req: lookup("").Req, Off: 7, Buf: make([]byte, 5)}
			if c.kept {
				q.Cached = &fop.Cached{Iatt: a}
			}
			past := false
			for range 20 {
				clear(q.Buf)
				r, err := f.Readv(t.Context(), q)
				if err != nil || string(q.Buf[:r.N]) != "789" || r.Iatt.Size != 10 {
					t.Fatalf("read %q: %+v, %v", q.Buf, r, err)
				}
				past = past || r.Past
			}
			if past != c.past {
				t.Errorf("read past the brick: %v, want %v", past, c.past)
			}
			q.Cached = &fop.Cached{Iatt: a, Clock: 1}
			if r, err := f.Readv(t.Context(), q); err != nil || r.Past {
				t.Errorf("the first read after a callback is not the brick's: %+v, %v", r, err)
			}
			if c.cut {
				l.srv.Close()
			} else {
				f.Close()
			}
			for end := time.Now().Add(time.Minute); descriptorOf(a.GFID) != ""; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the file is still open on the disk")
				}
			}
		})
	}
}

// Checksums are turned on while a descriptor is borrowed.
func TestBorrowedReadsAreVerified(t *testing.T) {
	brick, ctx := realBrick(t), t.Context()
	_, f, a := servedFile(t, brick, "unix", "@"+fop.NewGFID().String(), strings.Repeat("x", 1<<20))
	defer f.Close()
	q := &fop.ReadvReq{Req: lookup("").Req, Off: 1 << 19, Buf: make([]byte, 8192)}
	for clock, on := range []bool{false, true} {
		if err := posix.SetChecksums(brick, on); err != nil {
			t.Fatal(err)
		}
		posix.ScrubberOf(brick).File(a.GFID, 0, func(int64, int) error { return nil })
		q.Cached = &fop.Cached{Iatt: a, Clock: uint64(clock)} // stands in for the approval's timeout
		for try := 0; ; try++ {
			if r, err := f.Readv(ctx, q); err != nil || try == 100 {
				t.Fatalf("no read has gone past the brick: %v", err)
			} else if r.Past {
				break
			}
		}
	}
	rot, _ := os.OpenFile(descriptorOf(a.GFID), os.O_WRONLY, 0)
	defer rot.Close()
	rot.WriteAt([]byte("y"), q.Off+5000)
	if _, err := f.Readv(ctx, q); !fop.IsRotten(err) {
		t.Errorf("reading a corrupt block: %v", err)
	}
}

// realBrick avoids /tmp, which may be a tmpfs and then has no RWF_NOWAIT.
func realBrick(t *testing.T) xlator.Xlator {
	tier.Root(t)
	t.Setenv("TMPDIR", "/var/tmp")
	brick, err := posix.New(xlator.Env{}, xlator.Options{"directory": t.TempDir()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { brick.Close() })
	return brick
}

// servedFile creates a file through a connection.
func servedFile(t *testing.T, brick xlator.Xlator, network, address, content string) (*link, xlator.File, fop.Iatt) {
	ln, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	l := serveOn(t, ln, brick, server.Config{})
	p := connect(t, l, nil)
	p.wait(t, xlator.ChildUp)
	made, err := p.Create(t.Context(), &fop.CreateReq{Req: lookup("").Req, Parent: fop.RootGFID, Name: "f",
		GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	w, err := made.File.Writev(t.Context(), &fop.WritevReq{Req: lookup("").Req, Data: []byte(content)})
	if err != nil {
		t.Fatal(err)
	}
	return l, made.File, w.Post
}

// descriptorOf returns the path of a descriptor that this process has of a file's handle, or "".
func descriptorOf(g fop.GFID) string {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range fds {
		if to, _ := os.Readlink(fd); strings.HasSuffix(to, g.String()) {
			return fd
		}
	}
	return ""
}
