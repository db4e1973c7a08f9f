package fuse

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// silentBrick changes names, and does not answer the last of so many changes: the process that serves the mount died
// after the brick did it.
type silentBrick struct {
	xlator.Pass
	changes atomic.Int32
	silent  chan struct{} // closed when an answer is held back
	end     chan struct{} // closed when the test ends
}

func answered[R any](b *silentBrick, r R, err error) (R, error) {
	if b.changes.Add(-1) == 0 {
		close(b.silent)
		<-b.end
	}
	return r, err
}

func (b *silentBrick) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := b.Child.Rename(ctx, q)
	return answered(b, r, err)
}

func (b *silentBrick) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := b.Child.Unlink(ctx, q)
	return answered(b, r, err)
}

func (b *silentBrick) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	r, err := b.Child.Rmdir(ctx, q)
	return answered(b, r, err)
}

func (b *silentBrick) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := b.Child.Mknod(ctx, q)
	return answered(b, r, err)
}

// TestNamesChangedOnce: a mount's process dies after the brick changed names, and before the kernel got the answer. The
// kernel sends the request to the next process. That must not change names again, also if another client has used one
// in between.
func TestNamesChangedOnce(t *testing.T) {
	tier.Root(t)
	rename := func(to string, flags uint) func(string) error {
		return func(dir string) error {
			return unix.Renameat2(unix.AT_FDCWD, dir+"/a", unix.AT_FDCWD, dir+"/"+to, flags)
		}
	}
	unlink := func(dir string) error { return unix.Unlink(dir + "/a") }
	rmdir := func(dir string) error { return unix.Rmdir(dir + "/dir") }
	for _, c := range []struct {
		name    string
		do      func(dir string) error
		changes int32  // how many changes the request makes on the brick before one is not answered
		taken   string // a file that another client makes meanwhile
		want    string // the names, each with the number of the file that it had at first
	}{
		{"exchange", rename("b", unix.RENAME_EXCHANGE), 1, "", "a=b b=a dir=dir"},
		{"rename", rename("b", 0), 1, "", "b=a dir=dir"},
		{"rename, old name taken", rename("b", 0), 1, "a", "a=new b=a dir=dir"},
		{"rename without replacing", rename("c", unix.RENAME_NOREPLACE), 1, "", "b=b c=a dir=dir"},
		{"rename without replacing, old name taken", rename("c", unix.RENAME_NOREPLACE), 1, "a",
			"a=new b=b c=a dir=dir"},
		{"unlink", unlink, 1, "", "b=b dir=dir"},
		{"unlink, name taken", unlink, 1, "a", "a=new b=b dir=dir"},
		{"rmdir", rmdir, 1, "", "a=a b=b"},
		{"rmdir, name taken", rmdir, 1, "dir", "a=a b=b dir=new"},
		{"whiteout made", rename("b", unix.RENAME_WHITEOUT), 1, "", "a=whiteout b=a dir=dir"},
		{"whiteout made, file renamed", rename("b", unix.RENAME_WHITEOUT), 2, "", "a=whiteout b=a dir=dir"},
		{"whiteout in its place", rename("b", unix.RENAME_WHITEOUT), 3, "", "a=whiteout b=a dir=dir"},
	} {
		t.Run(c.name, func(t *testing.T) {
			volume, err := mem.New(xlator.Env{Name: "demo"}, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer volume.Close()
			memfd, err := recovery.NewMemory()
			if err != nil {
				t.Fatal(err)
			}
			defer memfd.Close()
			process := func(top xlator.Xlator) *Bridge {
				opts := DefaultOptions()
				if opts.Memory, err = recovery.OpenMemory(memfd); err != nil {
					t.Fatal(err)
				}
				return New(top, opts)
			}
			dir := t.TempDir()
			silent := &silentBrick{Pass: xlator.Pass{Child: volume}, silent: make(chan struct{}),
				end: make(chan struct{})}
			first := process(silent)
			m, err := first.Mount(dir, MountOptions{})
			if err != nil {
				t.Fatal(err)
			}
			fd, err := unix.Dup(int(m.Kernel()[0].Fd()))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { // when the next process has unmounted
				close(silent.end)
				m.Wait()
				first.Close()
			}()
			for _, name := range []string{"a", "b"} {
				if err := os.WriteFile(dir+"/"+name, nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Mkdir(dir+"/dir", 0o755); err != nil {
				t.Fatal(err)
			}
			was := map[fop.GFID]string{}
			for name, g := range namesOf(t, volume) {
				was[g] = name
			}

			silent.changes.Store(c.changes)
			done := make(chan error, 1)
			go func() { done <- c.do(dir) }()
			<-silent.silent
			m.Leave()
			if c.taken != "" {
				g := fop.NewGFID()
				was[g] = "new"
				q := &fop.MknodReq{Req: fop.Req{Caller: &fop.Caller{}}, Parent: fop.RootGFID, Name: c.taken, GFID: g,
					Type: fop.TypeReg}
				if _, err := volume.Mknod(t.Context(), q); err != nil {
					t.Fatal(err)
				}
			}
			second := process(volume)
			defer second.Close()
			next, err := second.Resume(dir, MountOptions{}, Kernel{os.NewFile(uintptr(fd), "/dev/fuse")})
			if err != nil {
				t.Fatal(err)
			}
			defer next.Wait()
			defer next.Unmount()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("the program gets: %v", err)
				}
			case <-time.After(10 * time.Second):
				t.Fatal("the program gets no answer")
			}
			var got []string
			for _, name := range []string{"a", "b", "c", "dir"} {
				if g, ok := namesOf(t, volume)[name]; ok {
					what := was[g]
					if what == "" {
						what = "whiteout"
					}
					got = append(got, name+"="+what)
				}
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("the directory has %s, want %s", got, c.want)
			}
			if n := len(namesOf(t, volume)); n != len(got) {
				t.Errorf("the directory has %d names, want %d", n, len(got))
			}
		})
	}
}

// namesOf lists the root of a volume.
func namesOf(t *testing.T, volume xlator.Xlator) map[string]fop.GFID {
	t.Helper()
	q := fop.Req{Caller: &fop.Caller{}}
	d, err := volume.Opendir(t.Context(), &fop.OpendirReq{Req: q, GFID: fop.RootGFID})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Dir.Close()
	r, err := d.Dir.Readdirp(t.Context(), &fop.ReaddirpReq{Req: q, Size: 1 << 16, Plus: true})
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]fop.GFID{}
	for _, e := range r.Entries {
		names[e.Name] = e.Iatt.GFID
	}
	return names
}
