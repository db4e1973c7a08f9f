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
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/posix"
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
			l, f, a := servedFile(t, c.network, c.address, "0123456789")
			q := &fop.ReadvReq{Req: lookup("").Req, Off: 7, Buf: make([]byte, 5)}
			if c.kept {
				q.Kept = &fop.Kept{Iatt: a}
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
			q.Kept = &fop.Kept{Iatt: a, Clock: 1}
			if r, err := f.Readv(t.Context(), q); err != nil || r.Past {
				t.Errorf("the first read after a callback is not the brick's: %+v, %v", r, err)
			}
			if c.cut {
				l.srv.Close()
			} else {
				f.Close()
			}
			for end := time.Now().Add(time.Minute); isOpen(a.GFID); time.Sleep(10 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the file is still open on the disk")
				}
			}
		})
	}
}

// servedFile makes a file on a real brick, through a connection. /tmp may be a tmpfs, which has no RWF_NOWAIT.
func servedFile(t *testing.T, network, address, content string) (*link, xlator.File, fop.Iatt) {
	tier.Root(t)
	t.Setenv("TMPDIR", "/var/tmp")
	brick, err := posix.New(xlator.Env{}, xlator.Options{"directory": t.TempDir()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { brick.Close() })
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

// isOpen reports whether this process has a descriptor of a file's handle.
func isOpen(g fop.GFID) bool {
	fds, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range fds {
		if to, _ := os.Readlink(fd); strings.HasSuffix(to, g.String()) {
			return true
		}
	}
	return false
}
