package posix

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// checkQuotaCounts waits for the scan, and compares the totals with a walk through the brick.
func checkQuotaCounts(t *testing.T, b *brick) {
	t.Helper()
	s := quotaOf(b, false)
	for ; s.Scanning && s.Failure == nil; s = quotaOf(b, false) {
		time.Sleep(time.Millisecond)
	}
	if s.Failure != nil || len(s.Paths) == 0 {
		t.Fatalf("%+v", s)
	}
	for dir, path := range s.Paths {
		var want fop.Usage
		seen := map[uint64]bool{}
		filepath.Walk(b.dir+path, func(_ string, info fs.FileInfo, _ error) error {
			switch ino := info.Sys().(*syscall.Stat_t).Ino; {
			case info.Name() == fop.HiddenDir:
				return fs.SkipDir
			case info.IsDir():
				want.Dirs++
			case !seen[ino]:
				seen[ino], want = true, want.Plus(fop.Usage{Bytes: fop.QuotaBytes(uint64(info.Size())), Files: 1,
					Size: info.Size()})
			}
			return nil
		})
		if want.Allocated = s.Used[dir].Allocated; want.Allocated > want.Bytes || s.Used[dir] != want {
			t.Errorf("%s: counted %+v, but it has %+v", path, s.Used[dir], want)
		}
	}
}

// Quotas are turned on, and the brick is counted again and again, in the middle of concurrent random changes.
func TestQuotaCountDoesNotDrift(t *testing.T) {
	b := serve(t, xfs(t)+"/b", "inode-lru-limit", "2")
	ctx, req := t.Context(), fop.Req{Caller: &fop.Caller{}}
	dirs, limits := []fop.GFID{fop.RootGFID}, ""
	for i := range 8 {
		if dirs = append(dirs, fop.NewGFID()); i%2 == 0 {
			limits += fmt.Sprintf("%v:1:1 ", dirs[i])
		}
	}
	place := func() (fop.GFID, string) { return dirs[rand.N(len(dirs))], fmt.Sprint(rand.N(5)) }
	change := func() { // many of these fops fail, which must not count either
		dir, name := place()
		to, newName := place()
		var g fop.GFID
		if r, err := b.Lookup(ctx, &fop.LookupReq{Req: req, Parent: dir, Name: name}); err == nil {
			g = r.Iatt.GFID
		}
		switch rand.N(8) {
		case 0:
			b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: dir, Name: name, GFID: to, Mode: 0o755})
		case 1:
			b.Mknod(ctx, &fop.MknodReq{Req: req, Parent: dir, Name: name, GFID: fop.NewGFID(), Type: fop.TypeReg,
				Copy: &fop.Copy{Content: make([]byte, rand.N(9000))}})
		case 2:
			b.Unlink(ctx, &fop.UnlinkReq{Req: req, Parent: dir, Name: name})
			b.Rmdir(ctx, &fop.RmdirReq{Req: req, Parent: dir, Name: name})
		case 3:
			b.Link(ctx, &fop.LinkReq{Req: req, GFID: g, Parent: to, Name: newName})
		case 4:
			b.Truncate(ctx, &fop.TruncateReq{Req: req, GFID: g, Size: rand.N[uint64](1 << 20)})
		case 5:
			flags := unix.O_RDWR | rand.N[uint32](2)*unix.O_TRUNC
			if r, err := b.Open(ctx, &fop.OpenReq{Req: req, GFID: g, Flags: flags}); err == nil {
				r.File.Writev(ctx, &fop.WritevReq{Req: req, Off: rand.N[int64](1 << 20), Data: []byte{1}})
				r.File.Close()
			}
		default:
			b.Rename(ctx, &fop.RenameReq{Req: req, OldParent: dir, OldName: name, NewParent: to, NewName: newName,
				Flags: rand.N[uint32](3)})
		}
	}
	for round := range 6 {
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 500 {
					change()
				}
			})
		}
		if round%3 == 0 {
			SetQuota(b, nil)
			SetQuota(b, xlator.Options{"quota": "1", "quota-limits": limits})
		}
		quotaOf(b, round%3 == 1)
		wg.Wait()
		checkQuotaCounts(t, b)
	}
}

// The leftovers of a crash (see the package comment) do not disturb the count.
func TestQuotaAfterCrash(t *testing.T) {
	path, ctx, req := xfs(t)+"/b", t.Context(), fop.Req{Caller: &fop.Caller{}}
	dir, gs := fop.NewGFID(), map[string]fop.GFID{}
	options := []string{"quota", "1", "quota-limits", fmt.Sprintf("%v:1:0 %v:1:0", fop.RootGFID, dir)}
	b := serve(t, path, options...)
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: fop.RootGFID, Name: "d", GFID: dir})
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: dir, Name: "removed", GFID: fop.NewGFID()})
	for _, name := range []string{"no name", "no handle", "not linked"} {
		gs[name] = fop.NewGFID()
		b.Mknod(ctx, &fop.MknodReq{Req: req, Parent: fop.RootGFID, Name: name, GFID: gs[name], Type: fop.TypeReg})
	}
	b.Link(ctx, &fop.LinkReq{Req: req, GFID: gs["not linked"], Parent: dir, Name: "link"})
	checkQuotaCounts(t, b)
	b.Close()
	if saved := readTotals(b.dotPath + "/" + totalsFile)[dir]; saved != (fop.Usage{Files: 1, Dirs: 2}) {
		t.Errorf("saved %+v", saved)
	}
	for _, lost := range []string{path + "/no name", path + "/d/link", path + "/d/removed",
		fop.HandlePath(path, gs["no handle"])} {
		if err := os.Remove(lost); err != nil {
			t.Fatal(err)
		}
	}
	for b = serve(t, path, options...); quotaOf(b, false).Estimated; {
		time.Sleep(time.Millisecond)
	}
	b.Lookup(ctx, &fop.LookupReq{Req: req, Parent: fop.RootGFID, Name: "no handle"})
	checkQuotaCounts(t, b)
}

// A file keeps counting when it has only such names left as it had no room to record.
func TestQuotaCountsUnrecordedNames(t *testing.T) {
	path, ctx, req := xfs(t)+"/b", t.Context(), fop.Req{Caller: &fop.Caller{}}
	limited, sub, file := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
	options := []string{"quota", "1", "quota-limits", fmt.Sprintf("%v:1:0", limited)}
	b := serve(t, path, options...)
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: fop.RootGFID, Name: "d", GFID: limited})
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: limited, Name: "sub", GFID: sub})
	b.Mknod(ctx, &fop.MknodReq{Req: req, Parent: fop.RootGFID, Name: "0", GFID: file, Type: fop.TypeReg,
		Copy: &fop.Copy{Content: make([]byte, 9000)}})
	const names = fop.MostLinks + 10
	for i := 1; i < names; i++ {
		b.Link(ctx, &fop.LinkReq{Req: req, GFID: file, Parent: fop.RootGFID, Name: fmt.Sprint(i)})
	}
	if _, err := b.Link(ctx, &fop.LinkReq{Req: req, GFID: file, Parent: sub, Name: "last"}); err != nil {
		t.Fatal(err)
	}
	for i := range names {
		b.Unlink(ctx, &fop.UnlinkReq{Req: req, Parent: fop.RootGFID, Name: fmt.Sprint(i)})
	}
	checkQuotaCounts(t, b)
	b.Close()
	b = serve(t, path, options...)
	checkQuotaCounts(t, b)
	b.Unlink(ctx, &fop.UnlinkReq{Req: req, Parent: sub, Name: "last"})
	if left, err := os.ReadDir(b.dotPath + "/" + overflowDir); len(left) > 0 || err != nil {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A deleted file counts towards a limit that is set later, and after a restart, although its directory is gone.
func TestQuotaCountsUnlinkedFiles(t *testing.T) {
	path, ctx, req := xfs(t)+"/b", t.Context(), fop.Req{Caller: &fop.Caller{}}
	limited, sub, early, late := fop.NewGFID(), fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
	limits := fmt.Sprintf("%v:1:0", limited)
	b := serve(t, path, "keep-unlinked", "on")
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: fop.RootGFID, Name: "d", GFID: limited})
	b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: limited, Name: "sub", GFID: sub})
	unlinked := func(dir, g fop.GFID) xlator.File {
		r, err := b.Create(ctx, &fop.CreateReq{Req: req, Parent: dir, Name: "f", GFID: g, Flags: unix.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		b.Unlink(ctx, &fop.UnlinkReq{Req: req, Parent: dir, Name: "f"})
		r.File.Writev(ctx, &fop.WritevReq{Req: req, Data: make([]byte, 4096)})
		return r.File
	}
	check := func(when string, want int64) {
		t.Helper()
		for quotaOf(b, false).Scanning {
			time.Sleep(time.Millisecond)
		}
		if got := quotaOf(b, false).Used[limited].Bytes; got != want {
			t.Errorf("%s: counted %d bytes, want %d", when, got, want)
		}
	}
	files := []xlator.File{unlinked(limited, early)}
	SetQuota(b, xlator.Options{"quota": "1"})
	files = append(files, unlinked(sub, late))
	b.Rmdir(ctx, &fop.RmdirReq{Req: req, Parent: limited, Name: "sub"})
	SetQuota(b, xlator.Options{"quota": "2", "quota-limits": limits})
	check("with a new limit", 8192)

	BeginStop(b)
	for _, f := range files {
		f.Close()
	}
	b.Close()
	b = serve(t, path, "keep-unlinked", "on", "quota", "2", "quota-limits", limits)
	check("after a restart", 8192)
	r, err := b.Open(ctx, &fop.OpenReq{Req: req, GFID: late, Flags: unix.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	ReleaseUnlinked(b)
	r.File.Writev(ctx, &fop.WritevReq{Req: req, Data: make([]byte, 3*4096)})
	quotaOf(b, true)
	check("when one has grown, and the other is closed", 3*4096)
	r.File.Close()
	check("when both are closed", 0)
}

func FuzzQuotaState(f *testing.F) {
	f.Add(fop.RootGFID.String() + ":10:0")
	path := f.TempDir() + "/totals"
	f.Fuzz(func(t *testing.T, text string) {
		parseLimits(xlator.Options{"quota-limits": text}, "quota-limits")
		if os.WriteFile(path, []byte(text), 0o600); len(readTotals(path)) > len(text)/40 {
			t.Error("more totals than records")
		}
	})
}

func quotaOf(x xlator.Xlator, recount bool) QuotaStatus {
	return Quota(x, recount, tally.Choice{})
}
