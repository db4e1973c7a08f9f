package dht

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRebalanceKeepsTimes: programs see the old times of files and directories after a rebalance. Files are changed
// after their names were made, and the directory gets a new mode after that, as with cp -a or tar.
func TestRebalanceKeepsTimes(t *testing.T) {
	subs := newSubs(t, 3)
	small := newDHT(t, subs[:2])
	at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: sec}}} }
	dir := fop.NewGFID()
	if _, err := small.Mkdir(ctx, &fop.MkdirReq{Req: at(100), Parent: fop.RootGFID, Name: "dir", GFID: dir,
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	all := []fop.GFID{dir}
	for i := range 30 {
		g, name := fop.NewGFID(), fmt.Sprint("f", i)
		var err error
		if i%5 == 0 {
			_, err = small.Symlink(ctx, &fop.SymlinkReq{Req: at(200), Parent: dir, Name: name, GFID: g, Target: "x"})
		} else {
			_, err = small.Mknod(ctx, &fop.MknodReq{Req: at(200), Parent: dir, Name: name, GFID: g, Type: fop.TypeReg,
				Mode: 0o644})
		}
		if err == nil {
			_, err = small.Setattr(ctx, &fop.SetattrReq{Req: at(300), GFID: g, Valid: fop.SetUID, UID: 5})
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, g)
	}
	if _, err := small.Setattr(ctx, &fop.SetattrReq{Req: at(400), GFID: dir, Valid: fop.SetMode,
		Mode: 0o700}); err != nil {
		t.Fatal(err)
	}
	before := times(t, small, all)

	grow(t, subs, fop.RootGFID, 3)
	grow(t, subs, dir, 3)
	mover := newDHT(t, subs)
	together := 0
	for _, g := range groups(t, mover, dir) {
		n, _, _ := mover.MigrateSmall(ctx, dir, g)
		together += n
	}
	if n := migrateAll(t, mover, dir); together < 4 || n < 1 { // the symlinks are left
		t.Fatalf("only %d files moved together, and %d alone", together, n)
	}
	if err := mover.finder.Arrange(ctx, dir); err != nil {
		t.Fatal(err)
	}
	for i, now := range times(t, newDHT(t, subs), all) {
		if !slices.Equal(now, before[i]) {
			t.Errorf("inode %d: mtime and ctime are %v, and were %v", i, now, before[i])
		}
	}
}

// TestLookupKeepsTimes: a program that looks for a file which is about to migrate makes a linkto file for it. The
// directory keeps its times.
func TestLookupKeepsTimes(t *testing.T) {
	subs := newSubs(t, 3)
	small := newDHT(t, subs[:2])
	at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: sec}}} }
	dir := fop.NewGFID()
	if _, err := small.Mkdir(ctx, &fop.MkdirReq{Req: at(100), Parent: fop.RootGFID, Name: "dir", GFID: dir,
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		if _, err := small.Mknod(ctx, &fop.MknodReq{Req: at(200), Parent: dir, Name: fmt.Sprint("f", i),
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	before := times(t, small, []fop.GFID{dir})[0]

	grow(t, subs, fop.RootGFID, 3)
	mover := newDHT(t, subs)
	end, err := mover.finder.BeginMoves(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	if err := mover.tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		q := &fop.LookupReq{Req: at(500), Parent: dir, Name: fmt.Sprint("f", i)}
		if _, err := mover.Lookup(ctx, q); err != nil {
			t.Fatal(err)
		}
	}
	if now := times(t, mover, []fop.GFID{dir})[0]; !slices.Equal(now, before) {
		t.Errorf("mtime and ctime are %v, and were %v", now, before)
	}
}

func times(t *testing.T, x xlator.Xlator, all []fop.GFID) (out [][]fop.Time) {
	t.Helper()
	for _, g := range all {
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, []fop.Time{r.Iatt.Mtime, r.Iatt.Ctime})
	}
	return out
}

// A program makes a name just when a mover gives the directory's time to the copy that stays. The directory has the
// time of that change, or backups would miss the name.
func TestMoverKeepsLaterTime(t *testing.T) {
	subs := newSubs(t, 2)
	at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: sec}}} }
	d, dir := newDHT(t, subs), fop.NewGFID()
	mknod := func(sub int, sec int64) {
		if _, err := subs[sub].Mknod(ctx, &fop.MknodReq{Req: at(sec), Parent: dir, Name: fmt.Sprint("f", sec),
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Error(err)
		}
	}
	if _, err := d.Mkdir(ctx, &fop.MkdirReq{Req: at(100), Parent: fop.RootGFID, Name: "dir", GFID: dir,
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	mknod(0, 200)
	mover := connect(t, subs, 7)
	mover.vol.Stays[0] = false
	mover.links[1].SetRule(func(op fop.Fop, _ any) faults.Action {
		if op == fop.OpSetattr {
			mknod(1, 300)
		}
		return faults.Action{}
	})
	if err := mover.tree.KeepTimes(ctx, subvols.Unnoticed(), dir); err != nil {
		t.Fatal(err)
	}
	if r, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}); err != nil || r.Iatt.Mtime.Sec != 300 {
		t.Errorf("the directory: %+v, %v; want the mtime 300", r, err)
	}
}

// Only one copy of a directory has seen its last change. The reply to its rename has that time, whichever copy answers.
func TestRenamedDirectoryHasItsTime(t *testing.T) {
	at := func(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: sec}}} }
	d, dir := newDHT(t, newSubs(t, 3)), fop.NewGFID()
	if _, err := d.Mkdir(ctx, &fop.MkdirReq{Req: at(100), Parent: fop.RootGFID, Name: "d0", GFID: dir,
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Mknod(ctx, &fop.MknodReq{Req: at(200), Parent: dir, Name: "f", GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: 0o644}); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		r, err := d.Rename(ctx, &fop.RenameReq{Req: at(300), OldParent: fop.RootGFID, OldName: fmt.Sprint("d", i),
			NewParent: fop.RootGFID, NewName: fmt.Sprint("d", i+1)})
		if err != nil {
			t.Fatal(err)
		}
		if r.Iatt.Mtime.Sec != 200 {
			t.Errorf("rename %d tells the mtime %d, want 200", i, r.Iatt.Mtime.Sec)
		}
	}
}

// One subvolume has missed the mkdir of a subdirectory. Replies about the parent count that all the same, whichever
// copy answers: find takes a directory with two links for one without subdirectories.
func TestRepliesCountAllSubdirectories(t *testing.T) {
	q := fop.Req{Caller: &fop.Caller{PID: 9}}
	for lacking := range 3 {
		subs, dir := newSubs(t, 3), fop.NewGFID()
		d := newDHT(t, subs)
		for _, m := range []fop.MkdirReq{{Parent: fop.RootGFID, Name: "d0", GFID: dir},
			{Parent: dir, Name: "sub", GFID: fop.NewGFID()}} {
			m.Req, m.Mode = q, 0o755
			if _, err := d.Mkdir(ctx, &m); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := subs[lacking].Rmdir(ctx, &fop.RmdirReq{Req: q, Parent: dir, Name: "sub"}); err != nil {
			t.Fatal(err)
		}
		set, err := d.Setattr(ctx, &fop.SetattrReq{Req: q, GFID: dir, Valid: fop.SetMode, Mode: 0o700})
		if err != nil {
			t.Fatal(err)
		}
		moved, err := d.Rename(ctx, &fop.RenameReq{Req: q, OldParent: fop.RootGFID, OldName: "d0",
			NewParent: fop.RootGFID, NewName: "d1"})
		if err != nil {
			t.Fatal(err)
		}
		if set.Post.Nlink != 3 || moved.Iatt.Nlink != 3 {
			t.Errorf("copy %d lacks it: chmod tells %d links, rename %d", lacking, set.Post.Nlink, moved.Iatt.Nlink)
		}
	}
}

// A program gives a directory times before 1970. The reply has them.
func TestTimesBefore1970(t *testing.T) {
	d, old := newDHT(t, newSubs(t, 3)), fop.Time{Sec: -1000}
	r, err := d.Setattr(ctx, &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{PID: 9}}, GFID: fop.RootGFID,
		Valid: fop.SetAtime | fop.SetMtime, Atime: old, Mtime: old})
	if err != nil {
		t.Fatal(err)
	}
	if r.Post.Atime != old || r.Post.Mtime != old {
		t.Errorf("the reply has the atime %v and the mtime %v", r.Post.Atime, r.Post.Mtime)
	}
}

// A file migrates in a directory whose mtime is 0, as in images that are built reproducibly, or earlier. It stays so.
func TestMoverKeepsEarliestTimes(t *testing.T) {
	for _, old := range []fop.Time{{}, {Sec: -1000}} {
		d := newDHT(t, diskSubs(t, nil))
		dir := dirs(t, d, fop.RootGFID, "dir")
		name, _ := misplacedWith(t, d, dir, 100)
		_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dir, Valid: fop.SetMtime, Mtime: old})
		must(t, err)
		if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
			t.Fatal(err)
		}
		r, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir})
		must(t, err)
		if r.Iatt.Mtime != old {
			t.Errorf("the mtime %v has become %v", old, r.Iatt.Mtime)
		}
	}
}

// A program's link and a mover make linkto files with the same times. A replica set may end up with a copy of each, and
// no mark that says so.
func TestLinktoFilesHaveOneTime(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, subs), fop.NewGFID()
	make1(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "f"), g, false)
	program := fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: 1 << 32}}}
	_, err := d.Link(ctx, &fop.LinkReq{Req: program, GFID: g, Parent: fop.RootGFID,
		Name: nameOn(d, fop.RootGFID, 1, "l")})
	must(t, err)
	linkto, err := subs[1].Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g})
	must(t, err)
	if got := linkto.Iatt.Mtime; got != fop.Unnoticed {
		t.Errorf("the linkto file's mtime is %v, and a mover's has %v", got, fop.Unnoticed)
	}
	if got := attributesOf(t, d, fop.RootGFID).Mtime; got != program.Caller.Time {
		t.Errorf("the directory's mtime is %v, want that of the link", got)
	}
}

// The same holds for the linkto file that a rename leaves.
func TestRenameLeavesLinktoWithOneTime(t *testing.T) {
	for _, where := range []string{"1-", "10", "11", "12"} {
		subs, program := newSubs(t, 3), reqAt(1<<32)
		d := newDHT(t, subs)
		old, g := placeEntry(t, d, "old", "00")
		name, _ := placeEntry(t, d, "new", where)
		_, err := d.Rename(ctx, &fop.RenameReq{Req: program, OldParent: fop.RootGFID, OldName: old,
			NewParent: fop.RootGFID, NewName: name})
		must(t, err)
		linkto, dir := attributesOf(t, subs[1], g).Mtime, attributesOf(t, d, fop.RootGFID).Mtime
		if linkto != fop.Unnoticed || dir != program.Caller.Time {
			t.Errorf("%s: the linkto file has the mtime %v, and the directory %v", where, linkto, dir)
		}
	}
}
