package dht

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// Migrations between bricks on a real disk. There an ACL changes the mode, a new owner takes capabilities away, and
// space can be reserved. Bricks in memory know none of that.

// diskSubs makes two bricks on a real disk.
func diskSubs(t *testing.T, opts xlator.Options) (subs []xlator.Xlator) {
	tier.Root(t)
	for range 2 {
		all := xlator.Options{"directory": t.TempDir(), "health-check-interval": "0"}
		maps.Copy(all, opts)
		p, err := posix.New(xlator.Env{}, all, nil)
		must(t, err)
		t.Cleanup(func() { p.Close() })
		subs = append(subs, brickOver(t, p))
	}
	return subs
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func setXattr(t *testing.T, d *distribute, g fop.GFID, name string, v []byte) {
	t.Helper()
	_, err := d.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: []fop.Xattr{{Name: name, Value: v}}})
	must(t, err)
}

// misplacedWith is leaves with so many bytes of content.
func misplacedWith(t *testing.T, d *distribute, dir fop.GFID, size int) (string, fop.GFID) {
	g, was, name := fop.NewGFID(), nameOn(d, dir, 0, "f"), nameOn(d, dir, 1, "g")
	make1(t, d, dir, was, g, false)
	f := open(t, d, g)
	must(t, write(f, 0, strings.Repeat("x", size)))
	f.Close()
	must(t, move1(d, dir, was, name))
	return name, g
}

// ruled is a client with a rule for each subvolume.
func ruled(t *testing.T, subs []xlator.Xlator, id uint64,
	rule func(sub int, op fop.Fop, q any) faults.Action) *distribute {
	m := newMortal(t, subs, id, math.MaxInt)
	for i, l := range m.links {
		l.SetRule(func(op fop.Fop, q any) faults.Action { return rule(i, op, q) })
	}
	return m.distribute
}

// someACL is one for the mode 0664.
func someACL() []byte {
	const none = math.MaxUint32
	return fop.ACL{{Tag: fop.ACLUserObj, Perm: 6, ID: none}, {Tag: fop.ACLUser, Perm: 6, ID: 1000},
		{Tag: fop.ACLGroupObj, Perm: 4, ID: none}, {Tag: fop.ACLMask, Perm: 6, ID: none},
		{Tag: fop.ACLOther, Perm: 4, ID: none}}.Bytes()
}

// TestXattrsMigrate: a file has the same xattrs on its new subvolume, whichever way it goes there.
func TestXattrsMigrate(t *testing.T) {
	for xattr, value := range map[string][]byte{
		"security.capability": {1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"user.a":              []byte("b"),
		fop.Label:             []byte("system_u:object_r:httpd_sys_content_t:s0\x00"),
		fop.ACLAccess:         someACL(),
	} {
		for _, small := range []bool{false, true} {
			t.Run(fmt.Sprint(xattr, ", small ", small), func(t *testing.T) {
				d := newDHT(t, diskSubs(t, nil))
				dir := dirs(t, d, fop.RootGFID, "dir")
				name, g := misplacedWith(t, d, dir, 100)
				setXattr(t, d, g, xattr, value)
				if small {
					if n, _, _ := d.MigrateSmall(ctx, dir,
						migrate.Group{From: 0, To: 1, Names: []string{name}}); n != 1 {
						t.Fatal("it has not moved")
					}
				} else if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
					t.Fatal(err)
				}
				r, err := d.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: xattr})
				must(t, err)
				if got, _ := fop.XattrOf(r.Xattrs, xattr); !bytes.Equal(got, value) {
					t.Errorf("it is %q, want %q", got, value)
				}
			})
		}
	}
}

// TestACLCalledOff: a migration is called off after the ACL was copied. The new inode is not the file by that.
func TestACLCalledOff(t *testing.T) {
	subs := diskSubs(t, nil)
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := misplacedWith(t, d, dir, 100)
	setXattr(t, d, g, fop.ACLAccess, someACL())
	silent := open(t, subs[0], g)
	must(t, lk(silent, 1, fop.LkSet, fop.LkWrite, 0, 9))
	if _, _, err := d.Migrate(ctx, dir, name, nil); err != migrate.ErrInUse {
		t.Fatalf("with a lock that is not brought: %v", err)
	}
	silent.Close()
	if moved, _, err := newDHT(t, subs).Migrate(ctx, dir, name, nil); !moved {
		t.Errorf("the next rebalance: %v", err)
	}
}

// TestACLInterrupted: wherever its mover dies, a file with an ACL keeps its mode, owner and time.
func TestACLInterrupted(t *testing.T) {
	subs := diskSubs(t, nil)
	d := newDHT(t, subs)
	for left, dead := 0, true; dead; left++ {
		dir := dirs(t, d, fop.RootGFID, fmt.Sprint("dir", left))
		name, g := misplacedWith(t, d, dir, 100)
		setXattr(t, d, g, fop.ACLAccess, someACL())
		_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode | fop.SetMtime | fop.SetUID,
			UID: 55, Mode: 0o4775, Mtime: fop.Time{Sec: 1e9}})
		must(t, err)
		m := newMortal(t, subs, uint64(left+1), left)
		m.Migrate(ctx, dir, name, nil)
		dead = m.die()
		r, err := newDHT(t, subs).Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if err != nil {
			t.Errorf("after %d requests: %v", left, err)
		} else if a := r.Iatt; a.Mode != 0o4775 || a.Mtime.Sec != 1e9 || a.UID != 55 {
			t.Errorf("after %d requests: mode %o, mtime %d, owner %d", left, a.Mode, a.Mtime.Sec, a.UID)
		}
	}
}

// TestReservedSpaceMigrates: what a program has reserved by fallocate is reserved on the new subvolume, too.
func TestReservedSpaceMigrates(t *testing.T) {
	d := newDHT(t, diskSubs(t, nil))
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := misplacedWith(t, d, dir, 100)
	f := open(t, d, g)
	defer f.Close()
	r, err := f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Len: 32 << 20})
	must(t, err)
	if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
		t.Fatal(err)
	}
	s, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
	must(t, err)
	if s.Iatt.Blocks*512 < 32<<20 {
		t.Errorf("%d blocks before, %d after", r.Post.Blocks, s.Iatt.Blocks)
	}
}

// A file with hard links moves even if its brick records no names.
func TestNamesNotNoted(t *testing.T) {
	d := newDHT(t, diskSubs(t, xlator.Options{"gfid2path": "off"}))
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := misplacedWith(t, d, dir, 100)
	link := nameOn(d, dir, 1, "link")
	_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: link})
	must(t, err)
	if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
		t.Errorf("with two names: %v", err)
	}
}

// TestFullInTheMiddle: a copy that has filled its subvolume does not stay there.
func TestFullInTheMiddle(t *testing.T) {
	subs := diskSubs(t, nil)
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := misplacedWith(t, d, dir, 8<<20)
	var writes atomic.Int32
	mover := ruled(t, subs, 1, func(_ int, op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpWritev && writes.Add(1) > 6 {
			a.Err = syscall.ENOSPC
		}
		return a
	})
	if _, _, err := mover.Migrate(ctx, dir, name, nil); err != migrate.ErrFull {
		t.Fatal(err)
	}
	if r, err := subs[1].Stat(ctx, &fop.StatReq{Req: subvols.Unnoticed(), GFID: g}); err == nil && r.Iatt.Size > 0 {
		t.Errorf("the full subvolume keeps %d bytes", r.Iatt.Size)
	}
}

// TestSpaceReservedWhileCopied: what a program reserves while its file is copied is reserved on the new subvolume, too.
func TestSpaceReservedWhileCopied(t *testing.T) {
	const size = 32 << 20
	for when, is := range map[string]func(q any) bool{
		"before the first round": func(q any) bool { _, ok := q.(*fop.OpenReq); return ok },
		"in the first round":     func(q any) bool { _, ok := q.(*fop.ReadvReq); return ok },
		"after the last round":   func(q any) bool { _, ok := q.(*fop.EntrylkReq); return ok },
	} {
		t.Run(when, func(t *testing.T) {
			subs := diskSubs(t, nil)
			d := newDHT(t, subs)
			dir := dirs(t, d, fop.RootGFID, "dir")
			name, g := misplacedWith(t, d, dir, 100)
			f := open(t, d, g)
			defer f.Close()
			w, done := newWatched(t, subs, xlator.Options{"copied-ahead-size": "0"}), false
			w.program = func(_ fop.Fop, q any) (a faults.Action) {
				if !done && is(q) {
					_, err := f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Len: size})
					a.Err, done = fop.Errno(err), true
				}
				return a
			}
			if moved, _, err := w.Migrate(ctx, dir, name, nil); !moved {
				t.Fatal(err)
			}
			s, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			must(t, err)
			if s.Iatt.Size != size || s.Iatt.Blocks*512 < size {
				t.Errorf("%d bytes have %d blocks", s.Iatt.Size, s.Iatt.Blocks)
			}
		})
	}
}

// TestXattrsLeaveNoSpaceForMarks: on ext4 all xattrs of a file share one block. If a mover's marks do not fit in, it
// says so, and the file stays whole.
func TestXattrsLeaveNoSpaceForMarks(t *testing.T) {
	subs := diskSubs(t, nil)
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"min-free-disk": "0%", "min-free-inodes": "0%"}, subs)
	must(t, err)
	defer x.Close()
	d, stayed := x.(*distribute), 0
	for size := 3500; size < 4100; size += 20 {
		dir := dirs(t, d, fop.RootGFID, fmt.Sprint("dir", size))
		name, g := misplacedWith(t, d, dir, 100)
		big := fop.Xattr{Name: "user.big", Value: make([]byte, size)}
		// Programs may not store this much, but a file that comes from GlusterFS can have it.
		q := &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: []fop.Xattr{big}, Internal: true}
		if _, err := d.Setxattr(ctx, q); err != nil {
			break
		}
		d.MigrateSmall(ctx, dir, migrate.Group{From: 0, To: 1, Names: []string{name}})
		_, _, err := d.Migrate(ctx, dir, name, nil)
		if err == nil {
			continue
		}
		if stayed++; !strings.Contains(err.Error(), "extended attributes") {
			t.Errorf("%d bytes: %v", size, err)
		}
		f := open(t, d, g)
		if got, mode := content(t, f), attributesOf(t, d, g).Mode; len(got) != 100 || mode != 0o644 {
			t.Errorf("%d bytes: the file has %q, and the mode %o", size, got, mode)
		}
		f.Close()
		_, err = d.Removexattr(ctx, &fop.RemovexattrReq{Req: req(), GFID: g, Names: []string{big.Name}})
		must(t, err)
		if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
			t.Errorf("%d bytes, after their removal: %v", size, err)
		}
	}
	if stayed == 0 {
		t.Skip("this filesystem has room for more xattrs than ext4")
	}
}
