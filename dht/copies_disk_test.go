package dht

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// The copies of directories on bricks that have ACLs.

// tmpfsBrick makes a brick on a filesystem in memory.
func tmpfsBrick(t *testing.T) xlator.Xlator {
	tier.Root(t)
	dir, err := os.MkdirTemp("/dev/shm", "gofs-dht")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	p, err := posix.New(xlator.Env{}, xlator.Options{"directory": dir, "health-check-interval": "0"}, nil)
	must(t, err)
	t.Cleanup(func() { p.Close() })
	return brickOver(t, p)
}

func wantXattrs(t *testing.T, subs []xlator.Xlator, g fop.GFID, names ...string) {
	t.Helper()
	for i, s := range subs {
		for _, name := range names {
			if _, err := s.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: name}); err != nil {
				t.Errorf("subvolume %d, %s: %v", i, name, err)
			}
		}
	}
}

func attributesOf(t *testing.T, x xlator.Xlator, g fop.GFID) fop.Iatt {
	t.Helper()
	r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g})
	must(t, err)
	return r.Iatt
}

// TestRootAfterAddBrick: the root of a new brick is the newest copy, and does not count. It gets the attributes.
func TestRootAfterAddBrick(t *testing.T) {
	for _, chown := range []bool{false, true} {
		t.Run(fmt.Sprint("chown ", chown), func(t *testing.T) {
			subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
			d := newDHT(t, subs)
			setXattr(t, d, fop.RootGFID, fop.ACLDefault, someACL())
			setXattr(t, d, fop.RootGFID, "user.a", []byte("b"))
			if chown {
				_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID,
					Valid: fop.SetMode | fop.SetUID | fop.SetGID, Mode: 0o2770, UID: 55, GID: 66})
				must(t, err)
			}
			was := attributesOf(t, d, fop.RootGFID)
			time.Sleep(50 * time.Millisecond)
			subs = append(subs, tmpfsBrick(t))
			d = newDHT(t, subs)
			must(t, d.tree.FixLayout(ctx, fop.RootGFID))
			if a := attributesOf(t, d, fop.RootGFID); a.Mode != was.Mode || a.UID != was.UID {
				t.Errorf("the root was %o %d:%d, and is %o %d:%d", was.Mode, was.UID, was.GID, a.Mode, a.UID, a.GID)
			}
			wantXattrs(t, subs, fop.RootGFID, fop.ACLDefault, "user.a")
		})
	}
}

func reqAt(sec int64) fop.Req { return fop.Req{Caller: &fop.Caller{PID: 9, Time: fop.Time{Sec: sec}}} }

// TestTimesAfterDrain: a directory keeps its mtime when all its old subvolumes have left.
func TestTimesAfterDrain(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d, dir := newDHT(t, subs), fop.NewGFID()
	_, err := d.Mkdir(ctx, &fop.MkdirReq{Req: reqAt(100), Parent: fop.RootGFID, Name: "dir", GFID: dir, Mode: 0o755})
	must(t, err)
	_, err = d.Mknod(ctx, &fop.MknodReq{Req: reqAt(200), Parent: dir, Name: "f", GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: 0o644})
	must(t, err)
	subs = append(subs, tmpfsBrick(t), tmpfsBrick(t))
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{}, subs)
	must(t, err)
	defer x.Close()
	d = x.(*distribute)
	d.vol.Stays[0], d.vol.Stays[1] = false, false
	attributesOf(t, d, fop.RootGFID)
	for _, g := range []fop.GFID{fop.RootGFID, dir} {
		must(t, d.tree.FixLayout(ctx, g))
	}
	if n := migrateAll(t, d, dir); n != 1 {
		t.Fatal(n, "moved")
	}
	must(t, d.finder.Arrange(ctx, dir))
	if a := attributesOf(t, newDHT(t, subs[2:]), dir); a.Mtime.Sec != 200 {
		t.Errorf("mtime is %d, and was 200", a.Mtime.Sec)
	}
}

// TestParentTimeAfterAddBrick: a directory is older than one in it, as after tar. New copies do not change that.
func TestParentTimeAfterAddBrick(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	sub := dirs(t, d, dir, "sub")
	for g, sec := range map[fop.GFID]int64{dir: 1000, sub: 2000} {
		_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMtime, Mtime: fop.Time{Sec: sec}})
		must(t, err)
	}
	d = newDHT(t, append(subs, tmpfsBrick(t)))
	attributesOf(t, d, dir)
	attributesOf(t, d, sub)
	if a := attributesOf(t, d, dir); a.Mtime.Sec != 1000 {
		t.Errorf("mtime is %d, and was 1000", a.Mtime.Sec)
	}
}

// TestRmdirInVain: copies that are made again after a failed rmdir get the ACLs and xattrs.
func TestRmdirInVain(t *testing.T) {
	for _, renamed := range []bool{false, true} {
		t.Run(fmt.Sprint("renamed ", renamed), func(t *testing.T) {
			subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
			d := newDHT(t, subs)
			name := nameOn(d, fop.RootGFID, 1, "d")
			first := name
			if renamed {
				first = nameOn(d, fop.RootGFID, 0, "e")
			}
			dir := dirs(t, d, fop.RootGFID, first)
			if renamed {
				must(t, move1(d, fop.RootGFID, first, name))
			}
			setXattr(t, d, dir, fop.ACLDefault, someACL())
			setXattr(t, d, dir, fop.ACLAccess, someACL())
			setXattr(t, d, dir, "user.a", []byte("b"))
			file := nameOn(d, dir, 1, "f")
			other := ruled(t, subs, 1, func(i int, op fop.Fop, _ any) (a faults.Action) {
				if i == 1 && op == fop.OpRmdir { // another client makes a file just now
					make1(t, d, dir, file, fop.NewGFID(), false)
					a.Err = syscall.ENOTEMPTY
				}
				return a
			})
			_, err := other.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: name})
			if fop.Errno(err) != syscall.ENOTEMPTY {
				t.Fatal(err)
			}
			d = newDHT(t, subs)
			attributesOf(t, d, dir)
			wantXattrs(t, subs, dir, fop.ACLDefault, fop.ACLAccess, "user.a")
			if _, err := d.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: dir, Name: fop.ACLAccess}); err != nil {
				t.Errorf("a program's getfacl: %v", err)
			}
		})
	}
}

// TestCopyInterrupted: a client makes a directory's copy, and fails before the xattrs are there. The next one goes on.
func TestCopyInterrupted(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	setXattr(t, d, dir, fop.ACLDefault, someACL())
	subs = append(subs, tmpfsBrick(t))
	newDHT(t, subs)
	attributesOf(t, ruled(t, subs, 1, func(i int, op fop.Fop, _ any) (a faults.Action) {
		if i == 2 && op == fop.OpSetxattr {
			a.Err = syscall.ENOTCONN
		}
		return a
	}), dir)
	d = newDHT(t, subs)
	attributesOf(t, d, dir)
	must(t, d.tree.FixLayout(ctx, dir))
	wantXattrs(t, subs, dir, fop.ACLDefault)
}

// TestCreateOnReturned: a name is made on a subvolume that has missed a default ACL. The new file inherits that.
func TestCreateOnReturned(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	m := newMortal(t, subs, 1, 1<<30)
	d := m.distribute
	dir := dirs(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "d"))
	name, g := nameOn(d, dir, 1, "f"), fop.NewGFID()
	m.links[1].SetDown(true)
	setXattr(t, d, dir, fop.ACLDefault, someACL())
	m.links[1].SetDown(false)
	time.Sleep(50 * time.Millisecond)
	d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
	make1(t, d, dir, name, g, false)
	attributesOf(t, d, dir)
	wantXattrs(t, subs[1:], g, fop.ACLAccess)
}

// TestRootTimeAfterAddBrick: the new brick's root does not make the volume's seem changed.
func TestRootTimeAfterAddBrick(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d := newDHT(t, subs)
	_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID, Valid: fop.SetMtime,
		Mtime: fop.Time{Sec: 1000}})
	must(t, err)
	d = newDHT(t, append(subs, tmpfsBrick(t)))
	if a := attributesOf(t, d, fop.RootGFID); a.Mtime.Sec != 1000 {
		t.Errorf("mtime %d, was 1000", a.Mtime.Sec)
	}
}

// TestOnlyBareCopyIsThere: a client reaches only a new brick. Its chmod does not take the others' xattrs away.
func TestOnlyBareCopyIsThere(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d := newDHT(t, subs)
	setXattr(t, d, fop.RootGFID, "user.a", []byte("b"))
	subs = append(subs, tmpfsBrick(t))
	var links []*faults.Faults
	var above []xlator.Xlator
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		must(t, err)
		links, above = append(links, x.(*faults.Faults)), append(above, x)
	}
	links[0].SetDown(true)
	links[1].SetDown(true)
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{}, above)
	must(t, err)
	defer x.Close()
	x.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID, Valid: fop.SetMode, Mode: 0o775})
	attributesOf(t, newDHT(t, subs), fop.RootGFID)
	wantXattrs(t, subs, fop.RootGFID, "user.a")
}

// TestCopyOfOldDirectory: a directory was on a brick before the volume was. Its new copy gets its times.
func TestCopyOfOldDirectory(t *testing.T) {
	subs, dir := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}, fop.NewGFID()
	_, err := subs[0].Mkdir(ctx, &fop.MkdirReq{Req: reqAt(5000), Parent: fop.RootGFID, Name: "dir", GFID: dir})
	must(t, err)
	attributesOf(t, newDHT(t, subs), dir)
	if a := attributesOf(t, subs[1], dir); a.Mtime.Sec != 5000 {
		t.Errorf("the new copy has the mtime %v", a.Mtime)
	}
}

// TestXattrRefused: a new brick cannot store an xattr. A rebalance says so, and the directory can be removed.
func TestXattrRefused(t *testing.T) {
	subs := []xlator.Xlator{tmpfsBrick(t), tmpfsBrick(t)}
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	setXattr(t, d, dir, "user.big", make([]byte, 8000))
	d = ruled(t, append(subs, tmpfsBrick(t)), 1, func(i int, _ fop.Fop, q any) (a faults.Action) {
		if s, ok := q.(*fop.SetxattrReq); ok && i == 2 && len(s.Xattrs[0].Value) > 4000 { // as ext4
			a.Err = syscall.ENOSPC
		}
		return a
	})
	if err := d.tree.FixLayout(ctx, dir); !strings.Contains(fmt.Sprint(err), "too large") {
		t.Errorf("FixLayout: %v", err)
	}
	_, err := d.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "dir"})
	must(t, err)
}
