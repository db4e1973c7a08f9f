package snapshot

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The tests run on real filesystems. These two turn an error into a panic, whose stack shows the step that failed.

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func sh(format string, a ...any) {
	if out, err := exec.Command("sh", "-ec", fmt.Sprintf(format, a...)).CombinedOutput(); err != nil {
		panic(string(out))
	}
}

// mkfs mounts a new filesystem, whose image is next to the directory that it returns.
func mkfs(t testing.TB, kind string) string {
	tier.Root(t)
	dir := t.TempDir()
	sh("mount -t tmpfs none %s; cd %[1]s; mkdir mnt; truncate -s 320M mnt.img; mkfs.%s -q mnt.img; "+
		"mount -o loop mnt.img mnt", dir, kind)
	t.Cleanup(func() { sh("umount -l %s", dir) })
	return dir + "/mnt"
}

func onEachFilesystem(t *testing.T, test func(t *testing.T, mnt string)) {
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) { test(t, mkfs(t, kind)) })
	}
}

func open(t testing.TB, dir string) *Store {
	check(os.MkdirAll(dir, 0o755))
	opts := xlator.Options{"directory": dir, "keep-unlinked": "on", "health-check-interval": "0"}
	disk := must(posix.New(xlator.Env{}, opts, nil))
	s := must(New(xlator.Env{}, opts, []xlator.Xlator{disk})).(*Store)
	posix.ReleaseUnlinked(disk)
	t.Cleanup(func() { s.Close() })
	return s
}

func reopen(t testing.TB, s *Store) *Store {
	s.Close()
	return open(t, s.brick)
}

func user() fop.Req { return fop.Req{Caller: &fop.Caller{}} }

// A node is what an application can see of a path.
type node struct {
	fop.Iatt
	data, xattrs string
}

type tree map[string]node

func readTree(x xlator.Xlator) tree {
	ctx, all := context.Background(), tree{}
	var visit func(path string, a fop.Iatt)
	visit = func(path string, a fop.Iatt) {
		n, xs := node{Iatt: a}, must(x.Getxattr(ctx, &fop.GetxattrReq{Req: user(), GFID: a.GFID})).Xattrs
		n.Blocks, n.Blksize, n.Flags = 0, 0, 0
		for _, x := range xs {
			n.xattrs += x.Name + string(x.Value)
		}
		switch a.Type {
		case fop.TypeLink:
			n.data = must(x.Readlink(ctx, &fop.ReadlinkReq{Req: user(), GFID: a.GFID})).Target
		case fop.TypeReg:
			f, buf := must(x.Open(ctx, &fop.OpenReq{Req: user(), GFID: a.GFID})).File, make([]byte, a.Size+1)
			defer f.Close()
			n.data = string(buf[:must(f.Readv(ctx, &fop.ReadvReq{Req: user(), Buf: buf})).N])
		case fop.TypeDir:
			d := must(x.Opendir(ctx, &fop.OpendirReq{Req: user(), GFID: a.GFID})).Dir
			defer d.Close()
			n.Size = 0
			check(xlator.ListAll(ctx, d, fop.ReaddirpReq{Req: user(), Size: 400}, func(es []fop.Dirent) error {
				for _, e := range es {
					found := must(x.Lookup(ctx, &fop.LookupReq{Req: user(), Parent: a.GFID, Name: e.Name}))
					visit(path+"/"+e.Name, found.Iatt)
				}
				return nil
			}))
		}
		all[path] = n
	}
	visit("", must(x.Stat(ctx, &fop.StatReq{Req: user(), GFID: fop.RootGFID})).Iatt)
	return all
}

func (want tree) expect(t *testing.T, what string, x xlator.Xlator) {
	t.Helper()
	got := readTree(x)
	for _, paths := range []tree{want, got} {
		for path := range paths {
			if a, b := got[path], want[path]; a != b {
				t.Fatalf("%s: %q (same data: %v, same xattrs: %v) is\n%+v, want\n%+v", what, path, a.data == b.data,
					a.xattrs == b.xattrs, a.Iatt, b.Iatt)
			}
		}
	}
}

// A workload makes random changes, many of which are refused. It reuses GFIDs, as healing and migration do.
type workload struct {
	*rand.Rand
	clock int64
}

func newWorkload(seed uint64) *workload { return &workload{Rand: rand.New(rand.NewPCG(seed, 1))} }

func (w *workload) inode(t fop.FileType) fop.GFID {
	return fop.GFID{0: 7, 14: byte(t), 15: byte(w.IntN(6))}
}

func (w *workload) name() (fop.GFID, string) {
	return []fop.GFID{fop.RootGFID, w.inode(fop.TypeDir)}[w.IntN(2)], string("abcde\xff"[w.IntN(6):][:1])
}

func (w *workload) run(x xlator.Xlator, steps int) {
	for range steps {
		w.step(context.Background(), x)
	}
}

func (w *workload) step(ctx context.Context, x xlator.Xlator) {
	w.clock++
	h := fop.Req{Caller: &fop.Caller{Time: fop.Time{Sec: 1<<31 + w.clock}}}
	dir, name := w.name()
	g, off, data := w.inode(fop.TypeReg), w.Int64N(20000), bytes.Repeat([]byte{byte(w.clock)}, 1+w.IntN(9000))
	some := []fop.GFID{g, dir}[w.IntN(2)]
	if flags := []uint32{0, 0, 0, syscall.O_APPEND, syscall.O_TRUNC}[w.IntN(5)]; w.IntN(3) == 0 {
		if o, err := x.Open(ctx, &fop.OpenReq{Req: h, GFID: g, Flags: syscall.O_RDWR | flags}); err == nil {
			defer o.File.Close() // the step below may delete the file first
			switch w.IntN(6) {
			case 0:
				defer o.File.Fallocate(ctx, &fop.FallocateReq{Req: h, Mode: uint32(3 * w.IntN(2)), Off: off, Len: 9000})
			case 1:
				defer o.File.CopyFileRange(ctx, &fop.CopyRangeReq{Req: h, DstOff: off, Len: 100}, o.File)
			default:
				defer o.File.Writev(ctx, &fop.WritevReq{Req: h, Off: off, Data: data})
			}
		}
	}
	switch w.IntN(16) {
	case 0, 1:
		x.Mknod(ctx, &fop.MknodReq{Req: h, Parent: dir, Name: name, GFID: g, Type: fop.TypeReg, Mode: 0o644})
	case 2:
		x.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: dir, Name: name, GFID: w.inode(fop.TypeDir), Mode: 0o755})
	case 3:
		g = w.inode(fop.TypeLink)
		x.Symlink(ctx, &fop.SymlinkReq{Req: h, Parent: dir, Name: name, GFID: g, Target: g.String()})
	case 4:
		x.Link(ctx, &fop.LinkReq{Req: h, Parent: dir, Name: name, GFID: g})
	case 5, 6, 7:
		x.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: dir, Name: name})
	case 8:
		x.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: dir, Name: name})
	case 9, 10, 11:
		q := &fop.RenameReq{Req: h, OldParent: dir, OldName: name, Flags: uint32(w.IntN(4) % 3)}
		q.NewParent, q.NewName = w.name()
		x.Rename(ctx, q)
	case 12:
		x.Truncate(ctx, &fop.TruncateReq{Req: h, GFID: g, Size: uint64(off)})
	case 13:
		x.Setattr(ctx, &fop.SetattrReq{Req: h, GFID: some, Valid: fop.SetMode | fop.SetUID, Mode: w.Uint32N(0o7777),
			UID: w.Uint32N(3)})
	case 14:
		xs := []fop.Xattr{{Name: "user.x", Value: data[:len(data)/20]}}
		x.Setxattr(ctx, &fop.SetxattrReq{Req: h, GFID: some, Xattrs: xs})
	case 15:
		x.Removexattr(ctx, &fop.RemovexattrReq{Req: h, GFID: some, Names: []string{"user.x"}})
	}
}

// newFile creates a file in the root, and leaves it open.
func newFile(x xlator.Xlator, name string, size int) (fop.GFID, xlator.File) {
	q := &fop.CreateReq{Req: user(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(), Flags: syscall.O_RDWR}
	f := must(x.Create(context.Background(), q)).File
	check(write(f, 0, strings.Repeat("o", size)))
	return q.GFID, f
}

func write(f xlator.File, off int64, data string) error {
	_, err := f.Writev(context.Background(), &fop.WritevReq{Req: user(), Off: off, Data: []byte(data)})
	return err
}

func unlink(x xlator.Xlator, name string) {
	must(x.Unlink(context.Background(), &fop.UnlinkReq{Req: user(), Parent: fop.RootGFID, Name: name}))
}

// A history has the trees that a brick's snapshots should show.
type history map[fop.SnapshotID]tree

func (h history) take(s *Store, id fop.SnapshotID) {
	h[id] = readTree(s)
	check(s.Take(id))
}

func (h history) expect(t *testing.T, s *Store) {
	t.Helper()
	for _, id := range s.IDs() {
		h[id].expect(t, fmt.Sprint("snapshot ", id), NewView(s, id, nil))
	}
}

// interrupted is a context that ends after Err has been called so many times.
type interrupted struct {
	context.Context
	left int
}

func (c *interrupted) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}
