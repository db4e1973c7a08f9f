package posix

import (
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

func TestMain(m *testing.M) {
	slowdisk.ServeIfOrdered()
	goleak.VerifyTestMain(m)
}

// What lies beneath directories that are renamed all the time is found by GFID all the
// time, although nothing stays in the table.
func TestResolveDuringRename(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	b.table.dirs.limit, b.table.files.limit = 0, 0
	a, z := mkdir(t, b, fop.RootGFID, "a"), mkdir(t, b, fop.RootGFID, "z")
	x := mkdir(t, b, a, "x")
	y := mkdir(t, b, x, "y")
	f := mkfile(t, b, y, "f", "data")
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(done)
		names := [2]string{"x", "other"}
		parents := [2]fop.GFID{a, z}
		for i := range 300 {
			_, err := b.Rename(ctx, &fop.RenameReq{OldParent: parents[i%2], OldName: names[i%2],
				NewParent: parents[1-i%2], NewName: names[1-i%2]})
			if err != nil {
				t.Errorf("Rename: %v", err)
				return
			}
		}
	})
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if _, err := b.Stat(ctx, &fop.StatReq{GFID: y}); err != nil {
					t.Errorf("Stat: %v", err)
					return
				}
				if r, err := lookup(b, y, "f"); err != nil || r.GFID != f {
					t.Errorf("Lookup: %v", err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// An unlink and an open of one file. The open either fails, or gets a file that stays whole until it is closed. Then
// nothing is left.
func TestOpenDuringUnlink(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	for i := range 200 {
		name := fmt.Sprint("f", i)
		g := mkfile(t, b, fop.RootGFID, name, "data")
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := b.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: name}); err != nil {
				t.Errorf("Unlink: %v", err)
			}
		})
		wg.Go(func() {
			r, err := b.Open(ctx, &fop.OpenReq{GFID: g, Flags: syscall.O_RDONLY, Content: 10})
			if fop.Errno(err) == syscall.ESTALE {
				return
			}
			if err != nil || string(r.Content) != "data" {
				t.Errorf("Open: %v", err)
				return
			}
			if _, err := b.Stat(ctx, &fop.StatReq{GFID: g}); err != nil {
				t.Errorf("Stat of an open file: %v", err)
			}
			r.File.Close()
		})
		wg.Wait()
		if _, err := b.Stat(ctx, &fop.StatReq{GFID: g}); fop.Errno(err) != syscall.ESTALE {
			t.Fatalf("Stat after all: %v", err)
		}
	}
	n := 0
	if err := eachName(b.parkDir, func(string) error { n++; return nil }); err != nil || n != 0 {
		t.Errorf("%d files are left in unlink/, %v", n, err)
	}
}

// whileReplaced runs ask, which is about the file "f" in the root. When ask has found that, another file takes the
// name. Both have a dirty mark. It returns the other one's GFID.
func whileReplaced(t *testing.T, ask func(b *brick)) fop.GFID {
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	mknod := func(g fop.GFID) {
		sure(b.Mknod(ctx, &fop.MknodReq{Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg, Mode: 0o644,
			Copy: &fop.Copy{Content: []byte("data")},
			Mark: []fop.Xattr{{Name: fop.DirtyXattr, Value: []byte{3: 1, 11: 0}}}}))
	}
	old, other := fop.NewGFID(), fop.NewGFID()
	mknod(old)
	b.table.evict(old, fop.TypeReg)
	in := sure(b.get(old))
	defer b.put(in)
	pins := func() int {
		b.table.mu.Lock()
		defer b.table.mu.Unlock()
		return in.refs
	}
	var wg sync.WaitGroup
	in.mu.Lock() // ask waits for it, and so does the unlink at its end
	wg.Go(func() { ask(b) })
	for pins() < 2 {
		runtime.Gosched()
	}
	wg.Go(func() { sure(b.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"})) })
	for !in.gone.Load() {
		runtime.Gosched()
	}
	other[15] = old[15] + 1 // the unlink holds the stripe of old
	mknod(other)
	in.mu.Unlock()
	wg.Wait()
	return other
}

// A file goes while it is looked up or listed. ESTALE would tell the client that the directory is gone.
func TestReplacedDuringLookup(t *testing.T) {
	tier.Root(t)
	want := []string{fop.DirtyXattr}
	var found *fop.LookupReply
	var listed *fop.ReaddirpReply
	var err error
	for _, q := range []fop.LookupReq{{Want: want}, {Content: 10}} {
		q.Parent, q.Name = fop.RootGFID, "f"
		g := whileReplaced(t, func(b *brick) { found, err = b.Lookup(ctx, &q) })
		if err != nil || found.Iatt.GFID != g || len(found.Xattrs) != len(q.Want) {
			t.Errorf("Lookup %+v: %+v, %v", q, found, err)
		}
	}
	g := whileReplaced(t, func(b *brick) {
		d := sure(b.Opendir(ctx, &fop.OpendirReq{GFID: fop.RootGFID})).Dir
		defer d.Close()
		listed, err = d.Readdirp(ctx, &fop.ReaddirpReq{Size: 1, Plus: true, Want: want})
	})
	if err != nil || listed.Entries[0].Iatt.GFID != g || len(listed.Entries[0].Xattrs) != 1 {
		t.Errorf("Readdirp: %+v, %v", listed, err)
	}
}

// An Open or a Link has found a file. That goes, and another one comes with its GFID, as by a migration. The table
// would know nothing of an open or a name that the second one got in place of the first.
func TestGFIDComesBackDuringOpen(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	g := mkfile(t, b, fop.RootGFID, "f", "first")
	in := sure(b.get(g))
	defer b.put(in)
	sure(b.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"}))
	sure(b.Mknod(ctx, &fop.MknodReq{Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg, Mode: 0o644}))
	if f, err := b.openFile(in, syscall.O_RDWR); err == nil {
		b.table.repin(in)
		defer f.Close()
		sure(f.Writev(ctx, &fop.WritevReq{Data: []byte("second")}))
		if r := sure(b.Setattr(ctx, &fop.SetattrReq{GFID: g})); r.Pre.Size != r.Post.Size {
			t.Errorf("the table has the size %d, the disk %d", r.Pre.Size, r.Post.Size)
		}
	} else if err != syscall.ESTALE {
		t.Errorf("open: %v", err)
	}
	if _, err := b.link(in, b.root, "other", nil); err != syscall.ESTALE {
		t.Errorf("link: %v, want ESTALE", err)
	}
}
