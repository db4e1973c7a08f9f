package trash

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// makeTree creates /src, and a name outside it for one of its files.
func (r *rig) makeTree() {
	r.mkdir("/src", 0o777)
	r.write("/src/a", "a")
	r.write("/src/"+strings.Repeat("n", 255), "long")
	r.write("/src/"+strings.Repeat("n", longestName), "just as long as fits")
	r.uid = 7
	r.mkdir("/src/sub", 0o750)
	r.mkdir("/src/sub/empty", 0o500)
	r.write("/src/sub/b", "b")
	r.uid = 0
	r.link("/src/a", "/src/sub/a")
	r.link("/src/a", "/src/sub/"+strings.Repeat("l", 255))
	r.link("/src/sub/b", "/outside")
	must(r.top.Setxattr(r.Context(), &fop.SetxattrReq{Req: r.req(), GFID: r.stat("/src/sub").GFID,
		Xattrs: []fop.Xattr{{Name: "user.\xff", Value: []byte{0, 1}}}}))
}

func TestTreeComesBack(t *testing.T) {
	r := newRig(t, nil)
	r.makeTree()
	want := r.describe("/src", true)
	r.remove("/src")
	if n := r.stat("/outside").Nlink; n != 1 {
		t.Errorf("a file that has lost one of two names has %d links", n)
	}
	r.restore(Selection{Path: "/src"}, "")
	if got := r.describe("/src", true); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if left := slices.Concat(r.names("/.trashcan/user-0"), r.names("/.trashcan/user-7")); left != nil {
		t.Errorf("the trash still has %q", left)
	}
}

// failAt makes all changes fail from the nth on, as in a crash. The result says whether that has happened.
func (r *rig) failAt(n int64) (reached func() bool) {
	var count atomic.Int64
	r.below.before = func() error {
		if count.Add(1) >= n {
			return syscall.ENOTCONN
		}
		return nil
	}
	return func() bool { r.below.before = nil; return count.Load() >= n }
}

func TestInterrupted(t *testing.T) {
	for _, what := range []string{"removal", "restore"} {
		for n, crashed := int64(1), true; crashed; n++ {
			t.Run(fmt.Sprint(what, n), func(t *testing.T) {
				r := newRig(t, nil)
				r.makeTree()
				want := r.describe("/src", what == "restore")
				if what == "restore" {
					r.remove("/src")
				}
				reached := r.failAt(n)
				if what == "restore" {
					r.admin().Restore(t.Context(), Selection{Path: "/src"}, "")
				} else {
					r.tryRemove("/src")
				}
				crashed = reached()
				if err := r.admin().Restore(t.Context(), Selection{Path: "/src"}, ""); err != nil &&
					err != ErrNothing ||
					r.problems != nil {
					t.Fatal(err, r.problems)
				}
				must(r.admin().Empty(t.Context(), Selection{})) // a name that was both linked and noted is left
				if got := r.describe("/src", what == "restore"); got != want {
					t.Errorf("got\n%swant\n%s", got, want)
				}
			})
		}
	}
}

// The other name goes at each step of the removal of the first, by a client that keeps nothing.
func TestFileOutlastsBothNames(t *testing.T) {
	for n := range 6 {
		r := newRig(t, nil)
		r.write("/first", "")
		r.remove("/first") // the mirror exists from now on
		r.write("/a", "data")
		r.link("/a", "/b")
		other, step := &fop.UnlinkReq{Req: r.req(), Parent: fop.RootGFID, Name: "b"}, 0
		r.below.before = func() error {
			if step++; step == n+1 {
				must(r.below.Volume.Unlink(t.Context(), other))
			}
			return nil
		}
		r.remove("/a")
		r.below.before = nil
		if r.restore(Selection{Path: "/a"}, ""); r.read("/a") != "data" {
			t.Errorf("step %d: the file is lost", n)
		}
	}
}

// Two clients have each kept a file, and one of them has removed its name.
func TestFileThatWasKeptTwice(t *testing.T) {
	r := newRig(t, nil)
	r.write("/f", "data")
	q := &fop.UnlinkReq{Req: r.req(), Parent: fop.RootGFID, Name: "f"}
	slower := must(r.top.(*translator).prepareUnlink(t.Context(), q, fop.Iatt{}))
	r.remove("/f")
	slower.finish(t.Context(), syscall.ENOENT, nil)
	r.has("/f /f")
	if r.restore(Selection{Path: "/f"}, ""); r.stat("/f").Nlink != 1 {
		t.Error("the restored file still has a name in the trash")
	}
}

func TestRenameKeepsWhatItReplaces(t *testing.T) {
	r := newRig(t, nil)
	var times []time.Time
	for _, version := range []string{"1", "2", "3"} {
		r.write("/new", version)
		must(0, r.rename("/new", "/f"))
		times = append(times, r.now.Add(time.Millisecond/2))
	}
	r.link("/f", "/same")
	must(0, r.rename("/same", "/f")) // this does nothing
	r.mkdir("/d", 0o755)
	if r.rename("/d", "/f") == nil {
		t.Fatal("a directory has replaced a file")
	}
	r.has("/f /f")
	r.restore(Selection{Path: "/f", Until: times[1]}, "/d")
	if got := r.read("/d/f"); got != "1" || r.stat("/f").Nlink != 2 {
		t.Errorf("restored version %s, and /f is %+v", got, r.stat("/f"))
	}
}

func TestRestoreReplacesNothing(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/d", 0o755)
	r.mkdir("/d/moved", 0o755)
	r.mkdir("/d/dir", 0o755)
	for _, p := range []string{"/d/taken", "/d/free", "/d/moved/f", "/d/dir/f"} {
		r.write(p, "old")
	}
	r.remove("/d/taken", "/d/free", "/d/moved/f", "/d/dir")
	r.write("/d/taken", "new")
	r.write("/d/dir", "new")
	must(0, r.rename("/d/moved", "/elsewhere"))
	must(0, r.admin().Restore(t.Context(), Selection{Path: "/d"}, ""))
	slices.Sort(r.problems)
	want := []string{"/d/dir: " + errTaken.Error(), "/d/moved: " + errNoDir.Error(), "/d/taken: " + errTaken.Error()}
	if !slices.Equal(r.problems, want) || r.read("/d/taken")+r.read("/d/dir")+r.read("/d/free") != "newnewold" {
		t.Errorf("problems: %q", r.problems)
	}
	r.has("/d/taken /d/moved/f /d/dir/f /d/dir")
	for p, want := range map[string]string{"/d/moved/f": "there is no directory /d/moved",
		"/d/dir/f": "not a directory",
		"/d/never": ErrNothing.Error()} {
		if err := r.admin().Restore(t.Context(), Selection{Path: p}, ""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", p, err)
		}
	}
	r.restore(Selection{Path: "/d"}, "/elsewhere")
	r.has("")
}

// User 8 makes a directory where user 7 had one, and hopes that a restore will put that user's files there.
func TestRestoreMixesNoUsers(t *testing.T) {
	for _, removesIt := range []bool{false, true} {
		for _, p := range []string{"/tmp", "/tmp/d", "/tmp/d/sub", "/tmp/d/sub/secret"} {
			for _, endsEarly := range []bool{false, true} {
				r := newRig(t, nil)
				r.mkdir("/tmp", 0o1777)
				r.uid = 7
				r.mkdir("/tmp/d", 0o700)
				r.mkdir("/tmp/d/sub", 0o755)
				r.write("/tmp/d/sub/secret", "")
				r.remove("/tmp/d/sub/secret")
				s := Selection{Path: p}
				if endsEarly { // as the web page does
					s.Until = r.now.Add(time.Millisecond / 2)
				}
				r.remove("/tmp/d")
				until := r.now.Add(time.Millisecond / 2)
				r.uid = 8
				r.mkdir("/tmp/d", 0o777)
				if r.mkdir("/tmp/d/sub", 0o777); removesIt {
					r.remove("/tmp/d")
				}
				err := r.admin().Restore(t.Context(), s, "")
				if err == nil && r.problems == nil && !removesIt ||
					slices.Contains(r.names("/tmp/d/sub"), "secret") {
					t.Fatalf("%+v, removed again: %v: user 8 has got the file", s, removesIt)
				}
				r.restore(Selection{Path: "/tmp/d", Until: until}, "/")
				if r.stat("/d").UID != 7 || r.stat("/d/sub/secret").UID != 7 {
					t.Errorf("%+v, removed again: %v: /d is %+v", s, removesIt, r.stat("/d"))
				}
			}
		}
	}
}

func TestRestoreAvoidsAnImpostor(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/tmp", 0o1777)
	r.uid = 7
	r.mkdir("/tmp/d", 0o700)
	r.write("/tmp/d/secret", "")
	r.remove("/tmp/d/secret")
	must(0, r.rename("/tmp/d", "/tmp/renamed"))
	r.uid = 8
	r.mkdir("/tmp/d", 0o777)
	for _, p := range []string{"/tmp", "/tmp/d", "/tmp/d/secret"} {
		if must(0, r.admin().Restore(t.Context(), Selection{Path: p}, "")); len(r.problems) != 1 {
			t.Errorf("%s: %q; user 8 has got %q", p, r.problems, r.names("/tmp/d"))
		}
	}
	r.restore(Selection{Path: "/tmp/d/secret"}, "/tmp/renamed")
}

func TestEarlierOwnerIsNoObstacle(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/tmp", 0o1777)
	r.uid = 7
	r.mkdir("/tmp/d", 0o700)
	r.remove("/tmp/d")
	r.uid = 8
	r.mkdir("/tmp/d", 0o700)
	r.write("/tmp/d/f", "data")
	r.remove("/tmp/d/f")
	if r.restore(Selection{Path: "/tmp/d/f"}, ""); r.read("/tmp/d/f") != "data" {
		t.Error("it has not come back")
	}
}

func TestLastNameOutsideTheTrashIsKept(t *testing.T) {
	r := newRig(t, nil)
	r.write("/a", "data")
	r.link("/a", "/b")
	r.remove("/a", "/b")
	r.restore(Selection{Path: "/a"}, "")
	r.now = r.now.Add(time.Hour)
	r.remove("/a")
	must(r.admin().Purge(t.Context(), Limits{Since: r.now.Add(-time.Minute)})) // b expires
	if r.restore(Selection{Path: "/a"}, ""); r.read("/a") != "data" {
		t.Error("it has not come back")
	}
}

func TestOlderFileHidesNoDirectory(t *testing.T) {
	r := newRig(t, nil)
	r.write("/b", "")
	r.remove("/b")
	r.mkdir("/b", 0o755)
	r.write("/b/f", "")
	r.remove("/b/f")
	must(0, r.admin().Restore(t.Context(), Selection{Path: "/b"}, ""))
	r.has("/b")
}

func TestLongNamesInOneInstant(t *testing.T) {
	r := newRig(t, nil)
	for i := range 20 {
		r.write(fmt.Sprint("/", i, strings.Repeat("x", 240)), "")
	}
	names := r.names("/")
	for _, name := range names {
		r.now = r.now.Add(-time.Millisecond)
		r.remove("/" + name)
	}
	if r.restore(Selection{Path: "/"}, ""); !slices.Equal(r.names("/")[1:], names) {
		t.Errorf("the root has %q", r.names("/"))
	}
}

func TestCanOfConfinedClient(t *testing.T) {
	for _, p := range []string{"/", "/a", "/a/tenant", "/a/tenant/f"} {
		r := newRig(t, nil)
		r.mkdir("/a", 0o755)
		r.mkdir("/a/tenant", 0o755)
		r.write("/a/tenant/f", "data")
		for _, barred := range []string{"/", "/a"} {
			r.top.(*translator).cans.get(t.Context(), r.stat(barred).GFID, func() (a fop.Iatt, _ error) { return })
		}
		if r.remove("/a/tenant/f"); r.stat("/a/tenant/.trashcan").Mtime.Sec == 0 {
			t.Error("the can is dated 1970")
		}
		if r.restore(Selection{Path: p}, ""); r.read("/a/tenant/f") != "data" {
			t.Errorf("a restore of %s has missed it", p)
		}

		r.write("/secret", "")
		forged := &removal{translator: r.top.(*translator), mirror: r.stat("/a/tenant/.trashcan/user-0").GFID,
			deleted: r.now}
		must(0, forged.writeNote(t.Context(), noteOf("loot", new(r.stat("/secret")))))
		if r.admin().Restore(t.Context(), Selection{Path: "/"}, ""); r.stat("/secret").Nlink != 1 {
			t.Error("a forged note has brought a file into the tenant's directory")
		}
	}
}

func TestWhoFindsAFile(t *testing.T) {
	for _, c := range []struct {
		name                   string
		above                  uint32 // the mode of root's directory above the owner's
		deleter, wantedInBinOf uint32
		opts                   xlator.Options
	}{
		{"the owner deletes it", 0o750, 7, 7, nil},
		{"another user does", 0o755, 8, 8, nil},
		{"root does", 0o711, 0, 7, nil},
		{"root does, where the owner could not get", 0o750, 0, 0, nil},
		{"root does, where the owner's group may be barred", 0o705, 0, 0, nil},
		{"a squashed root does", 0o755, 0, 9, xlator.Options{"root-squash": "on", "anonuid": "9"}},
	} {
		r := newRig(t, c.opts)
		r.mkdir("/top", c.above)
		r.uid = 7
		r.mkdir("/top/home", 0o700)
		r.write("/top/home/f", "")
		r.uid = c.deleter
		r.remove("/top/home/f")
		bin := "/.trashcan/" + binName(c.wantedInBinOf)
		if a, e := r.stat(bin), r.entries(Selection{})[0]; !within(e.Location, bin+"/top/home") ||
			a.UID != c.wantedInBinOf || a.Mode != 0o700 {
			t.Errorf("%s: it is at %s, and the bin is %+v", c.name, e.Location, a)
		}
	}
}

func TestProgramsOnlyTakeFilesOut(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/d", 0o755)
	for _, p := range []string{"/d/a", "/d/b", "/live"} {
		r.write(p, "")
	}
	r.remove("/d/b", "/d/a")
	a, b := r.entries(Selection{})[0].Location, r.entries(Selection{})[1].Location
	const mirror = "/.trashcan/user-0/d"
	_, errCreate := r.top.Create(t.Context(), &fop.CreateReq{Req: r.req(), Parent: r.stat(mirror).GFID, Name: "x"})
	_, errChmod := r.top.Setattr(t.Context(), &fop.SetattrReq{Req: r.req(), GFID: r.stat(mirror).GFID,
		Valid: fop.SetMode})
	for i, err := range []error{errCreate, errChmod, r.rename("/live", mirror+"/x"), r.rename(a, b),
		r.rename("/.trashcan", "/x"), r.rename("/d", "/.trashcan")} {
		if err != syscall.EPERM {
			t.Errorf("change %d: %v", i, err)
		}
	}
	if err := r.rename(mirror, "/x"); err != syscall.EXDEV {
		t.Errorf("moving a mirror out: %v", err)
	}
	must(0, r.rename(a, "/live"))
	if err := r.tryRemove(b); err != syscall.EPERM {
		t.Errorf("root deletes in the trash: %v", err)
	}
	r.uid = 7
	r.remove(b)
	r.has("/live")
}

func TestExclusions(t *testing.T) {
	r := newRig(t, xlator.Options{"trash-eliminate-path": "tmp, /d/*/cache,*.o", "trash-max-filesize": "3"})
	for _, p := range []string{"/tmp", "/d", "/d/tmp", "/d/tmp/cache", "/d/x.o"} {
		r.mkdir(p, 0o755)
	}
	files := []string{"/tmp/f", "/tmp2", "/d/tmp/f", "/d/tmp/cache/f", "/f.o", "/d/x.o/f", "/f.out"}
	for _, p := range files {
		r.write(p, "123")
	}
	r.write("/large", "1234")
	r.remove(append(files, "/large")...)
	r.has("/tmp2 /d/tmp/f /f.out")
}

func TestPurge(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/d", 0o755)
	began := r.now
	for _, p := range []string{"/d/1", "/2", "/3", "/4", "/5"} {
		r.write(p, strings.Repeat("x", 4096))
		r.remove(p)
		r.now = r.now.Add(time.Hour)
	}
	p := must(r.admin().Purge(t.Context(), Limits{Since: began.Add(time.Minute), Bytes: 3 * 4096}))
	r.has("/3 /4 /5")
	if want := (Purged{Total{1, 4096}, Total{1, 4096}, Total{3, 3 * 4096}}); p != want ||
		len(r.names("/.trashcan/user-0")) != 3 {
		t.Errorf("purged %+v, and left %q", p, r.names("/.trashcan/user-0"))
	}
	must(r.admin().Purge(t.Context(), Limits{
		Shortage: func(fop.Space) (fop.Space, error) { return fop.Space{Inodes: 2}, nil }}))
	r.write("/d/6", "")
	r.remove("/d/6") // its mirror has been purged
	r.has("/5 /d/6")
	must(r.admin().Empty(t.Context(), Selection{Path: "/d"}))
	r.has("/5")
}

// User 8 fills the volume with deleted files, which are all newer than that of user 7.
func TestPurgeIsFair(t *testing.T) {
	r := newRig(t, nil)
	for i, p := range []string{"/7", "/8a", "/8b", "/8c"} {
		r.uid = uint32(7 + min(i, 1))
		r.write(p, strings.Repeat("x", 4096))
		r.remove(p)
	}
	must(r.admin().Purge(t.Context(), Limits{Bytes: 2 * 4096}))
	r.has("/7 /8c")
}

func TestRestoreLeavesOlderEntries(t *testing.T) {
	for name, between := range map[string]func(*rig){
		"another process": func(r *rig) { r.pid++ },
		"a pause":         func(r *rig) { r.now = r.now.Add(2 * longestPause) },
		"a creation":      func(r *rig) { r.write("/repo/.git/new", "") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			r.pid = 100
			r.mkdir("/repo", 0o755)
			r.mkdir("/repo/.git", 0o755)
			r.mkdir("/repo/.git/tmp", 0o755)
			for _, p := range []string{"/repo/a", "/repo/.git/index", "/repo/.git/index.lock", "/repo/.git/tmp/f"} {
				r.write(p, "")
			}
			r.remove("/repo/.git/tmp", "/repo/.git/index.lock")
			between(r)
			want := r.describe("/repo", false)
			r.remove("/repo")
			r.restore(Selection{Path: "/repo"}, "")
			if got := r.describe("/repo", false); got != want {
				t.Errorf("got\n%swant\n%s", got, want)
			}
			r.restore(Selection{Path: "/repo", Since: time.Unix(1, 0)}, "")
			r.has("")
		})
	}
}

func TestRestoreGuessesNoTime(t *testing.T) {
	r := newRig(t, nil)
	r.mkdir("/d", 0o755)
	for _, p := range []string{"/d/old", "/d/new"} {
		r.now = r.now.Add(time.Hour)
		r.write(p, "")
		r.remove(p)
	}
	for _, p := range []string{"/", "/d"} {
		if err := r.admin().Restore(t.Context(), Selection{Path: p}, ""); err != ErrAmbiguous {
			t.Errorf("%s: %v", p, err)
		}
	}
	r.restore(Selection{Path: "/d", Since: r.now.Add(-time.Minute)}, "")
	r.has("/d/old")
}

func TestEmptyFilesFreeSpaceToo(t *testing.T) {
	r := newRig(t, nil)
	for _, p := range []string{"/1", "/2", "/3"} {
		r.write(p, "")
		r.remove(p)
		r.now = r.now.Add(time.Hour)
	}
	must(r.admin().Purge(t.Context(), Limits{InodeBytes: 4096,
		Shortage: func(fop.Space) (fop.Space, error) { return fop.Space{Bytes: 1}, nil }}))
	r.has("/2 /3")
}

func TestClientsClockIsBehind(t *testing.T) {
	r := newRig(t, nil)
	must(r.admin().Purge(t.Context(), Limits{}))
	r.now = time.Unix(1000, 0)
	for _, p := range []string{"/b", "/a"} {
		r.write(p, "")
		r.remove(p)
	}
	must(r.admin().Purge(t.Context(), Limits{Since: time.Now().Add(-time.Hour)}))
	r.has("/b /a")
}

func TestFullVolumeStillDeletes(t *testing.T) {
	r := newRig(t, nil)
	r.write("/f", "")
	r.below.before = func() error { r.below.before = nil; return syscall.ENOSPC }
	r.remove("/f")
	r.has("")
}

func TestGlustersEntries(t *testing.T) {
	r := newRig(t, nil)
	must(r.admin().Purge(t.Context(), Limits{}))
	r.mkdir("/d", 0o755)
	ours := r.top
	r.top = r.below
	r.mkdir("/.trashcan/d", 0o755)
	r.write("/.trashcan/d/f_2020-02-03_040506_+0100", "old")
	r.write("/.trashcan/d/g_2020-02-03_040507_+0100", "")
	r.uid = 8
	r.write("/.trashcan/planted_2020-02-03_040506_+0100", "")
	r.top, r.uid = ours, 0
	if r.admin().Restore(t.Context(), Selection{Path: "/planted"}, ""); len(r.problems) != 1 {
		t.Errorf("a user has had a file put into root's directory: %q", r.problems)
	}
	r.remove("/.trashcan/planted_2020-02-03_040506_+0100")
	r.remove("/.trashcan/d/g_2020-02-03_040507_+0100")
	r.has("/d/f")
	if r.restore(Selection{Path: "/d/f", Until: time.Date(2020, 2, 3, 3, 5, 6, 0, time.UTC)},
		""); r.read("/d/f") != "old" {
		t.Error("it has not come back")
	}
}

func TestHistogramIsBounded(t *testing.T) {
	h, began := newHistogram(), time.Unix(1e9, 0)
	for i := range 3 * maxBuckets {
		h.add(&Entry{Deleted: began.Add(time.Duration(i) * time.Second)})
	}
	end := planPurge(map[fop.GFID]*histogram{fop.TrashCan: h}, func(s fop.Space) int64 { return s.Inodes },
		func(s fop.Space) bool { return s.Inodes >= 1000 })[fop.TrashCan]
	if n := end.Sub(began).Seconds(); len(h.amounts) > maxBuckets || n <= 999 || n > 1010 {
		t.Errorf("%d buckets, and 1000 entries end after %v s", len(h.amounts), n)
	}
}

func FuzzFormats(f *testing.F) {
	f.Add("f_2027-01-04_221352.123456")
	f.Add(`{"name":"ZA==","gfid":"00000000-0000-0000-0000-000000000001","type":4}`)
	f.Fuzz(func(t *testing.T, text string) {
		if name, _, ok := parseEntry(text); ok && fop.CheckName(name) != nil {
			t.Errorf("%q would be restored as %q", text, name)
		}
		if n, err := parseNote([]byte(text)); err == nil && fop.CheckName(string(n.Name)) != nil {
			t.Errorf("a note would be restored as %q", n.Name)
		}
	})
}
