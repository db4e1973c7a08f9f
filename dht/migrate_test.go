package dht

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// grow gives directory dir the ranges that it has with n subvolumes, of which it had fewer.
func grow(t *testing.T, subs []xlator.Xlator, dir fop.GFID, n int) {
	t.Helper()
	d := newDHT(t, subs[:n])
	if err := d.tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	if err := d.finder.Arrange(ctx, dir); err != nil {
		t.Fatal(err)
	}
}

// migrateAll has all files of dir where they belong, and returns how many moved.
func migrateAll(t *testing.T, d *distribute, dir fop.GFID) (moved int) {
	t.Helper()
	for name := range list(t, d, dir) {
		did, _, err := d.Migrate(ctx, dir, name, nil)
		if err != nil {
			t.Errorf("migrating %s: %v", name, err)
		}
		if did {
			moved++
		}
	}
	return moved
}

// content reads a file of up to 4 MiB. Most are small, and clearing so large a buffer for each would take seconds.
func content(t *testing.T, f xlator.File) (text string) {
	t.Helper()
	for _, size := range []int{16 << 10, 4 << 20} {
		buf := make([]byte, size)
		r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
		if err != nil {
			t.Fatal(err)
		}
		if text = string(buf[:r.N]); r.N < size {
			break
		}
	}
	return text
}

func open(t *testing.T, x xlator.Xlator, g fop.GFID) xlator.File {
	t.Helper()
	r, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	return r.File
}

// TestVolumeGrows: a third subvolume gets its part of the names and files, while a client that began before has files
// open, and goes on with old layouts.
func TestVolumeGrows(t *testing.T) {
	subs := newSubs(t, 3)
	small := newDHT(t, subs[:2])
	dir := dirs(t, small, fop.RootGFID, "dir")
	files := map[string]fop.GFID{}
	for i := range 60 {
		name := fmt.Sprint("f", i)
		files[name] = fop.NewGFID()
		make1(t, small, dir, name, files[name], false)
	}
	user := newDHT(t, subs) // knows the new subvolume, and the old layouts
	look(t, user, dir, "f0")
	held := map[string]xlator.File{}
	for name, g := range files {
		held[name] = open(t, user, g)
		if _, err := held[name].Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("before " + name)}); err != nil {
			t.Fatal(err)
		}
	}
	grow(t, subs, dir, 3)
	mover := newDHT(t, subs)
	if n := migrateAll(t, mover, dir); n < 10 || n > 30 {
		t.Errorf("%d of 60 files moved", n)
	}
	for name, g := range files {
		if got := content(t, held[name]); got != "before "+name {
			t.Errorf("%s has %q", name, got)
		}
		if _, err := held[name].Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("after")}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		held[name].Close()
		f := open(t, mover, g)
		if got := content(t, f); got != "after"[:5]+("before " + name)[5:] {
			t.Errorf("%s has %q for others", name, got)
		}
		f.Close()
	}
	for i := range 30 { // with the old layout
		name := fmt.Sprint("new", i)
		files[name] = fop.NewGFID()
		make1(t, user, dir, name, files[name], false)
	}
	fresh := newDHT(t, subs)
	if got := list(t, fresh, dir); len(got) != len(files) {
		t.Errorf("%d files are listed, want %d", len(got), len(files))
	}
	for name, g := range files {
		if look(t, fresh, dir, name)[name] != g {
			t.Errorf("%s is not there", name)
		}
		at := holder(t, subs, g)
		if hashed, _ := fresh.tree.HashedOf(ctx, &fop.Req{}, dir, name); len(at) != 1 || at[0] != hashed {
			t.Errorf("%s is on subvolumes %v, and belongs on %d", name, at, hashed)
		}
	}
}

// holder returns the subvolumes that have a file, and not a linkto file.
func holder(t *testing.T, subs []xlator.Xlator, g fop.GFID) (at []int) {
	t.Helper()
	for i, s := range subs {
		r, err := s.Lookup(ctx, &fop.LookupReq{Req: subvols.OwnRequest(&fop.Req{}), GFID: g, Want: subvols.LookupWant})
		if err != nil {
			continue
		}
		if _, link := fop.XattrOf(r.Xattrs, layout.LinktoXattr); !link || r.Iatt.Mode&07777 != syscall.S_ISVTX {
			if locate.IsMigrating(&r.Iatt, r.Xattrs) {
				t.Errorf("%v is marked on subvolume %d", g, i)
			}
			at = append(at, i)
		}
	}
	return at
}

// elsewhere returns a name that begins with prefix, and does not belong on subvolume i.
func elsewhere(d *distribute, dir fop.GFID, i int, prefix string) string {
	for k := 0; ; k++ {
		name := fmt.Sprint(prefix, k)
		if h, err := d.tree.HashedOf(ctx, &fop.Req{}, dir, name); err != nil || h != i {
			return name
		}
	}
}

// TestMigrateWhileWritten: of a large file that is written all the time nothing is lost.
func TestMigrateWhileWritten(t *testing.T) {
	subs := newSubs(t, 2)
	user, mover := newDHT(t, subs), newDHT(t, subs)
	dir := dirs(t, user, fop.RootGFID, "dir")
	g := fop.NewGFID()
	make1(t, user, dir, "a", g, false)
	from := holder(t, subs, g)[0]
	name := elsewhere(user, dir, from, "b")
	if err := move1(user, dir, "a", name); err != nil {
		t.Fatal(err)
	}
	f := open(t, user, g)
	defer f.Close()
	want := bytes.Repeat([]byte("0123456789abcdef"), 3<<16)
	if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: want}); err != nil {
		t.Fatal(err)
	}
	var over atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; !over.Load() || i < 1000; i++ {
			off := i * 7919 % (len(want) - 16)
			piece := fmt.Appendf(nil, "%08x", i)
			if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: int64(off), Data: piece}); err != nil {
				t.Errorf("write %d: %v", i, err)
				return
			}
			copy(want[off:], piece)
		}
	})
	moved, size, err := mover.Migrate(ctx, dir, name, nil)
	over.Store(true)
	writer.Wait()
	if !moved || size != uint64(len(want)) || err != nil {
		t.Errorf("moved %v, %d bytes, %v", moved, size, err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{1 - from}) {
		t.Errorf("it is on subvolumes %v", at)
	}
	if content(t, f) != string(want) {
		t.Error("the content is another one")
	}
}

// TestMigrateInterrupted: whenever the client that moves a file dies, the file is there with its content and
// attributes, on one subvolume.
func TestMigrateInterrupted(t *testing.T) {
	for _, mode := range []uint32{0o640, 0o1000, 0o3755} {
		for left := 0; ; left++ {
			subs := newSubs(t, 3)
			user := newDHT(t, subs)
			dir := dirs(t, user, fop.RootGFID, "dir")
			g := fop.NewGFID()
			make1(t, user, dir, "old", g, false)
			f := open(t, user, g)
			if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("content")}); err != nil {
				t.Fatal(err)
			}
			f.Close()
			if _, err := user.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
				Mode: mode}); err != nil {
				t.Fatal(err)
			}
			from := holder(t, subs, g)[0]
			name := elsewhere(user, dir, from, "a")
			if err := move1(user, dir, "old", name); err != nil {
				t.Fatal(err)
			}
			other := elsewhere(user, dir, from, "b")
			if _, err := user.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: other}); err != nil {
				t.Fatal(err)
			}
			m := newMortal(t, subs, 7, left)
			moved, _, err := m.Migrate(ctx, dir, name, nil)
			dead := m.die()
			if !dead && (!moved || err != nil) {
				t.Errorf("mode %o: moved %v, %v", mode, moved, err)
			}
			after := newDHT(t, subs)
			r, err := after.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
			if err != nil || r.Iatt.Mode&07777 != mode || r.Iatt.Size != 7 || r.Iatt.UID != 7 || r.Iatt.Nlink != 2 {
				t.Errorf("mode %o, stopped after %d requests: %+v, %v", mode, left, r, err)
			}
			if at := holder(t, subs, g); len(at) != 1 {
				t.Errorf("mode %o, stopped after %d requests: it is on %v", mode, left, at)
			}
			f = open(t, user, g) // believes that it is where it was
			if got := content(t, f); got != "content" {
				t.Errorf("mode %o, stopped after %d requests: it has %q", mode, left, got)
			}
			f.Close()
			seen := look(t, after, dir, other, name)
			if listed := list(t, after, dir); len(seen) != 2 || len(listed) != 2 {
				t.Errorf("mode %o, stopped after %d requests: %v is there, and %v listed", mode, left, seen, listed)
			}
			empty(t, after, dir, seen)
			if !dead || t.Failed() {
				break
			}
		}
	}
}

// TestFixLayoutInterrupted: names stay there, and can be made, whenever the client that changes a layout dies.
func TestFixLayoutInterrupted(t *testing.T) {
	for left := 0; ; left++ {
		subs := newSubs(t, 3)
		small := newDHT(t, subs[:2])
		dir := dirs(t, small, fop.RootGFID, "dir")
		want := tree{}
		for i := range 12 {
			name := fmt.Sprint("f", i)
			want[name] = fop.NewGFID()
			make1(t, small, dir, name, want[name], false)
		}
		user := newDHT(t, subs)
		look(t, user, dir, "f0")
		m := newMortal(t, subs, 7, left)
		err := m.tree.FixLayout(ctx, dir)
		if err == nil {
			err = m.finder.Arrange(ctx, dir)
		}
		dead := m.die()
		if !dead && err != nil {
			t.Fatal(err)
		}
		for i := range 12 {
			name := fmt.Sprint("g", i)
			want[name] = fop.NewGFID()
			make1(t, user, dir, name, want[name], false)
		}
		after := newDHT(t, subs)
		for _, x := range []*distribute{user, after} {
			for name, g := range want {
				if look(t, x, dir, name)[name] != g {
					t.Errorf("stopped after %d requests: %s is not there", left, name)
				}
			}
			if got := list(t, x, dir); len(got) != len(want) {
				t.Errorf("stopped after %d requests: %d names are listed, want %d", left, len(got), len(want))
			}
		}
		if lay, err := after.tree.LayoutOf(ctx, &fop.Req{}, dir); err != nil || !lay.Whole() {
			t.Errorf("stopped after %d requests: layout %v, %v", left, lay, err)
		}
		if !dead || t.Failed() {
			return
		}
	}
}

// TestLeavingSubvolume: one that is being removed loses its ranges, and gets no new files.
func TestLeavingSubvolume(t *testing.T) {
	subs := newSubs(t, 3)
	user := newDHT(t, subs)
	dir := dirs(t, user, fop.RootGFID, "dir")
	for i := range 30 {
		make1(t, user, dir, fmt.Sprint("f", i), fop.NewGFID(), false)
	}
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"decommissioned-bricks": "v-dht-client-1"}, subs)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	d := x.(*distribute)
	if _, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID}); err != nil {
		t.Fatal(err)
	}
	for _, g := range []fop.GFID{fop.RootGFID, dir} {
		if err := d.tree.FixLayout(ctx, g); err != nil {
			t.Fatal(err)
		}
		migrateAll(t, d, g)
		if err := d.finder.Arrange(ctx, g); err != nil {
			t.Fatal(err)
		}
	}
	r, err := subs[1].Lookup(ctx, &fop.LookupReq{Req: req(), GFID: dir, Want: subvols.LookupWant})
	if err != nil {
		t.Fatal(err)
	}
	v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
	if e, err := layout.Parse(v); err != nil || e.InUse() {
		t.Errorf("it still has the range %v, %v", e, err)
	}
	for name, g := range list(t, newDHT(t, subs), dir) {
		if slices.Contains(holder(t, subs, g), 1) {
			t.Errorf("%s is still there", name)
		}
	}
}

// TestMigrateNodeInterrupted: the same as TestMigrateInterrupted, of what is no regular file.
func TestMigrateNodeInterrupted(t *testing.T) {
	for _, kind := range []fop.FileType{fop.TypeLink, fop.TypeFifo} {
		for left := 0; ; left++ {
			subs := newSubs(t, 3)
			user := newDHT(t, subs)
			dir := dirs(t, user, fop.RootGFID, "dir")
			g := fop.NewGFID()
			var err error
			if kind == fop.TypeLink {
				_, err = user.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, Name: "old", GFID: g,
					Target: "target"})
			} else {
				_, err = user.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "old", GFID: g, Type: kind,
					Mode: 0o1640})
			}
			if err != nil {
				t.Fatal(err)
			}
			from := holder(t, subs, g)[0]
			name, other := elsewhere(user, dir, from, "a"), elsewhere(user, dir, from, "b")
			if err := move1(user, dir, "old", name); err != nil {
				t.Fatal(err)
			}
			if _, err := user.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: other}); err != nil {
				t.Fatal(err)
			}
			before, err := user.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			if err != nil {
				t.Fatal(err)
			}
			m := newMortal(t, subs, 7, left)
			moved, _, err := m.Migrate(ctx, dir, name, nil)
			dead := m.die()
			if !dead && (!moved || err != nil) {
				t.Errorf("type %v: moved %v, %v", kind, moved, err)
			}
			after := newDHT(t, subs)
			r, err := after.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
			if err != nil || r.Iatt.Type != kind || r.Iatt.Mode != before.Iatt.Mode || r.Iatt.UID != before.Iatt.UID ||
				r.Iatt.Nlink != 2 || r.Iatt.Mtime != before.Iatt.Mtime || r.Iatt.Ctime != before.Iatt.Ctime {
				t.Errorf("type %v, stopped after %d requests: %+v, %v; before %+v", kind, left, r, err, before.Iatt)
			}
			if at := holder(t, subs, g); len(at) != 1 || !dead && at[0] == from {
				t.Errorf("type %v, stopped after %d requests: it is on %v", kind, left, at)
			}
			if kind == fop.TypeLink {
				l, err := user.Readlink(ctx, &fop.ReadlinkReq{Req: req(), GFID: g}) // believes that it is where it was
				if err != nil || l.Target != "target" {
					t.Errorf("stopped after %d requests: %+v, %v", left, l, err)
				}
			}
			seen := look(t, after, dir, other, name)
			if listed := list(t, after, dir); len(seen) != 2 || len(listed) != 2 {
				t.Errorf("type %v, stopped after %d requests: %v is there, and %v listed", kind, left, seen, listed)
			}
			empty(t, after, dir, seen)
			if !dead || t.Failed() {
				break
			}
		}
	}
}

// groups returns the files of dir that belong elsewhere.
func groups(t *testing.T, d *distribute, dir fop.GFID) []migrate.Group {
	t.Helper()
	in, err := d.Contents(ctx, dir, d.vol.Names)
	if err != nil {
		t.Fatal(err)
	}
	return in.Misplaced
}

// TestMigrateSmallInterrupted: whenever the client dies that moves small files together, each is there with its content
// and attributes, on one subvolume.
func TestMigrateSmallInterrupted(t *testing.T) {
	for left := 0; ; left++ {
		subs := newSubs(t, 3)
		user := newDHT(t, subs[:2])
		dir := dirs(t, user, fop.RootGFID, "dir")
		want := tree{}
		for i := range 8 {
			name := fmt.Sprint("f", i)
			g := fop.NewGFID()
			want[name] = g
			make1(t, user, dir, name, g, false)
			f := open(t, user, g)
			if _, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("content " + name)}); err != nil {
				t.Fatal(err)
			}
			f.Close()
			if _, err := user.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.name", Value: []byte(name)}}}); err != nil {
				t.Fatal(err)
			}
			if _, err := user.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
				Mode: 0o4640 + uint32(i%2)}); err != nil {
				t.Fatal(err)
			}
		}
		user = newDHT(t, subs)
		if err := user.tree.FixLayout(ctx, dir); err != nil {
			t.Fatal(err)
		}
		open1 := open(t, user, want["f0"])
		m := newMortal(t, subs, 7, left)
		moved := 0
		for _, g := range groups(t, user, dir) {
			n, _, others := m.MigrateSmall(ctx, dir, g)
			if moved += n; n+len(others) != len(g.Names) {
				t.Errorf("%d files have moved, and not %v, of %v", n, others, g.Names)
			}
		}
		dead := m.die()
		if !dead && moved < 2 {
			t.Errorf("%d files have moved", moved)
		}
		if got := content(t, open1); got != "content f0" {
			t.Errorf("stopped after %d requests: an open file has %q", left, got)
		}
		open1.Close()
		after := newDHT(t, subs)
		for name, g := range want {
			r, err := after.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
			if err != nil || r.Iatt.GFID != g || r.Iatt.Mode&^1 != 0o4640 || r.Iatt.UID != 7 || r.Iatt.Nlink != 1 {
				t.Errorf("stopped after %d requests: %s is %+v, %v", left, name, r, err)
				continue
			}
			if at := holder(t, subs, g); len(at) != 1 {
				t.Errorf("stopped after %d requests: %s is on %v", left, name, at)
			}
			f := open(t, after, g)
			if got := content(t, f); got != "content "+name {
				t.Errorf("stopped after %d requests: %s has %q", left, name, got)
			}
			f.Close()
			x, err := after.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "user.name"})
			if err != nil || len(x.Xattrs) != 1 || string(x.Xattrs[0].Value) != name {
				t.Errorf("stopped after %d requests: %s has the xattrs %v, %v", left, name, x, err)
			}
		}
		if got := list(t, after, dir); len(got) != len(want) {
			t.Errorf("stopped after %d requests: %d names are listed, want %d", left, len(got), len(want))
		}
		empty(t, after, dir, want)
		if !dead || t.Failed() {
			return
		}
	}
}

// TestNeedlessLinktos: what a migration leaves for a program that lists the directory goes when that has ended.
func TestNeedlessLinktos(t *testing.T) { synctest.Test(t, testNeedlessLinktos) }

func testNeedlessLinktos(t *testing.T) {
	subs := newSubs(t, 3)
	user := newDHT(t, subs[:2])
	dir := dirs(t, user, fop.RootGFID, "dir")
	for i := range 20 {
		make1(t, user, dir, fmt.Sprint("f", i), fop.NewGFID(), false)
	}
	d := newDHT(t, subs)
	end, err := d.finder.BeginMoves(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		t.Fatal(err)
	}
	if n := migrateAll(t, d, dir); n < 3 {
		t.Fatalf("%d files moved", n)
	}
	linktos := func() (n int) {
		for i := range subs {
			if err := d.vol.EachEntry(ctx, &fop.Req{}, i, dir, func(e *fop.Dirent) {
				if subvols.IsLinkto(e) {
					n++
				}
			}); err != nil {
				t.Fatal(err)
			}
		}
		return n
	}
	if linktos() == 0 {
		t.Fatal("nothing was left for the listing")
	}
	end()
	o.Dir.Close()
	time.Sleep(time.Minute) // a brick that has just started takes all directories for open
	if err := d.finder.Arrange(ctx, dir); err != nil {
		t.Fatal(err)
	}
	if n := linktos(); n != 0 {
		t.Errorf("%d linkto files are left", n)
	}
}

// TestMigratedAndRemovedElsewhere holds a line of docs/reference/posix.md.
func TestMigratedAndRemovedElsewhere(t *testing.T) {
	subs := newSubs(t, 2)
	user, g := newDHT(t, subs), fop.NewGFID()
	make1(t, user, fop.RootGFID, "f", g, false)
	f := open(t, user, g)
	defer f.Close()
	other := drainer(t, subs, user.vol.Names[user.vol.Inodes.Get(g).Cached])
	if err := other.tree.FixLayout(ctx, fop.RootGFID); err != nil || migrateAll(t, other, fop.RootGFID) != 1 {
		t.Fatalf("the file has not migrated: %v", err)
	}
	if _, err := other.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)}); fop.Errno(err) != syscall.ESTALE {
		t.Errorf("the program reads: %v", err)
	}
}

// Two subvolumes have a FIFO with one GFID, each under a name of its own. A migration of one takes no name from the
// other.
func TestTwinOfMigratingNode(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, subs), fop.NewGFID()
	names := []string{elsewhere(d, fop.RootGFID, 1, "a"), elsewhere(d, fop.RootGFID, 0, "b")}
	for i, name := range names {
		if _, err := subs[i].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: name,
			GFID: g,
			Type: fop.TypeFifo, Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	mover := drainer(t, subs, "v-dht-client-0")
	if err := mover.tree.FixLayout(ctx, fop.RootGFID); err != nil {
		t.Fatal(err)
	}
	mover.Migrate(ctx, fop.RootGFID, names[0], nil) // it may stay
	if seen := look(t, mover, fop.RootGFID, names...); len(seen) != len(names) {
		t.Errorf("of %v there is %v", names, seen)
	}
}

// TestSmallAfterLarge: small files migrate together, also if a large one comes before them in their group.
func TestSmallAfterLarge(t *testing.T) {
	d := newDHT(t, newSubs(t, 2))
	dir := dirs(t, d, fop.RootGFID, "dir")
	large, _ := misplacedWith(t, d, dir, 2<<20+1)
	was, small := nameOn(d, dir, 0, "f"), nameOn(d, dir, 1, "small")
	make1(t, d, dir, was, fop.NewGFID(), false)
	must(t, move1(d, dir, was, small))
	moved, _, others := d.MigrateSmall(ctx, dir, migrate.Group{From: 0, To: 1, Names: []string{large, small}})
	if moved != 1 || !slices.Equal(others, []string{large}) {
		t.Errorf("%d have moved, %v are left", moved, others)
	}
}
