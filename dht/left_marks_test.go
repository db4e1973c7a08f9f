package dht

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// afterDeadMover has a mover die at each step of a migration from the last subvolume to the first. Where the first one
// has the file by then, test gets a client: of all subvolumes, or after the last one was removed.
func afterDeadMover(t *testing.T, typ fop.FileType, test func(t *testing.T, d *distribute, dir, g fop.GFID, n string)) {
	for _, c := range []struct{ before, after int }{{2, 2}, {3, 2}, {2, 1}} {
		for _, how := range []string{"alone", "small"} {
			for left, dead := 0, true; dead; left++ {
				subs := newSubs(t, c.before)
				d := newDHT(t, subs)
				dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
				was, name := nameOn(d, dir, c.before-1, "f"), nameOn(d, dir, 0, "g")
				if typ == fop.TypeLink {
					_, err := d.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, Name: was, GFID: g, Target: "t"})
					must(t, err)
				} else {
					make1(t, d, dir, was, g, false)
				}
				must(t, move1(d, dir, was, name))
				m := newMortal(t, subs, 1, left)
				if how == "small" {
					m.MigrateSmall(ctx, dir, migrate.Group{From: c.before - 1, To: 0, Names: []string{name}})
				} else {
					m.Migrate(ctx, dir, name, nil)
				}
				dead = m.die()
				r, err := subs[0].Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), Parent: dir, Name: name})
				if err != nil || r.Iatt.Mode&07777 == syscall.S_ISVTX {
					continue
				}
				t.Run(fmt.Sprint(c, how, left), func(t *testing.T) {
					d := newDHT(t, subs[:c.after])
					d.vol.Inodes.Set(g, &subvols.Inode{Cached: 0}) // as after an earlier stay of the file
					test(t, d, dir, g, name)
				})
			}
		}
	}
}

// With the sticky bit, a dead mover's xattr would make the file a linkto file, or one that migrates.
func TestStickyBitAfterDeadMover(t *testing.T) {
	for _, mode := range []uint32{0o1000, 0o1644, 0o3755} {
		t.Run(fmt.Sprintf("%o", mode), func(t *testing.T) {
			afterDeadMover(t, fop.TypeReg, func(t *testing.T, d *distribute, dir, g fop.GFID, name string) {
				_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: mode})
				must(t, err)
				r, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
				must(t, err)
				if r.Iatt.Mode != mode {
					t.Errorf("its mode is %o", r.Iatt.Mode)
				}
				open(t, d, g).Close()
			})
		})
	}
}

// Bricks refuse a symlink with a dead mover's xattr, also when its old subvolume is no more.
func TestSymlinkAfterDeadMover(t *testing.T) {
	for what, do := range map[string]func(x xlator.Xlator, dir, g fop.GFID, name string) error{
		"readlink": func(x xlator.Xlator, _, g fop.GFID, _ string) error {
			_, err := x.Readlink(ctx, &fop.ReadlinkReq{Req: req(), GFID: g})
			return err
		},
		"link": func(x xlator.Xlator, dir, g fop.GFID, _ string) error {
			_, err := x.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: "other"})
			return err
		},
		"unlink": func(x xlator.Xlator, dir, g fop.GFID, name string) error {
			_, err := x.Unlink(ctx, &fop.UnlinkReq{Req: req(), GFID: g, Parent: dir, Name: name})
			return err
		},
		"rename": func(x xlator.Xlator, dir, _ fop.GFID, name string) error { return move1(x, dir, name, "other") },
	} {
		t.Run(what, func(t *testing.T) {
			afterDeadMover(t, fop.TypeLink, func(t *testing.T, d *distribute, dir, g fop.GFID, name string) {
				must(t, do(d, dir, g, name))
			})
		})
	}
}

// makeArrived makes a file that has kept the marks of its arrival from a subvolume that was removed since.
func makeArrived(t *testing.T, sub xlator.Xlator, dir fop.GFID, name string, g fop.GFID) {
	t.Helper()
	removed := []byte("removed\x00")
	_, err := sub.Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: dir, Name: name, GFID: g,
		Type: fop.TypeReg,
		Mode: 0o644, Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: removed},
			{Name: layout.ArrivedXattr, Value: removed}}})
	must(t, err)
}

// A rename over a file with a dead mover's xattrs is interrupted. Its data under a hidden name is no linkto file, and
// goes with the directory.
func TestRmdirTakesReplacedFileWithMarks(t *testing.T) {
	for left, dead := 0, true; dead; left++ {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		dir := dirs(t, d, fop.RootGFID, "dir")
		was, from, to := nameOn(d, dir, 0, "e"), nameOn(d, dir, 1, "f"), nameOn(d, dir, 1, "g")
		makeArrived(t, subs[0], dir, was, fop.NewGFID())
		must(t, move1(d, dir, was, to))
		make1(t, d, dir, from, fop.NewGFID(), false)
		m := newMortal(t, subs, 1, left)
		move1(m, dir, from, to)
		dead = m.die()
		empty(t, d, dir, look(t, d, dir, from, to))
	}
}

// A file gets its sticky bit when the old one is a linkto file already. If the mover dies between, only the old one's
// mark tells of that bit. So the next drain ends that migration before the subvolume goes.
func TestDrainAfterDeadMoverKeepsStickyBit(t *testing.T) {
	for left, dead := 0, true; dead; left++ {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
		was, name := nameOn(d, dir, 1, "f"), nameOn(d, dir, 0, "g")
		make1(t, d, dir, was, g, false)
		_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o1644})
		must(t, err)
		must(t, move1(d, dir, was, name))
		m := newMortal(t, subs, 1, left)
		m.Migrate(ctx, dir, name, nil)
		dead = m.die()
		in, err := d.Contents(ctx, dir, d.vol.Names[1:])
		must(t, err)
		if len(in.Misplaced) > 0 {
			_, _, err = d.Migrate(ctx, dir, name, nil)
			must(t, err)
		}
		r, err := newDHT(t, subs[:1]).Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		must(t, err)
		if r.Iatt.Mode != 0o1644 {
			t.Errorf("after %d requests its mode is %o", left, r.Iatt.Mode)
		}
	}
}

// A mover dies, and then the volume gets or loses its replicas, so that all subvolumes have other names. The file is
// still on one of them, and does not come back once it is removed.
func TestSubvolumesRenamedAfterDeadMover(t *testing.T) {
	for _, typ := range []fop.FileType{fop.TypeReg, fop.TypeFifo} {
		for left, dead := 0, true; dead; left++ {
			subs := newSubs(t, 3)
			d := newDHT(t, subs)
			dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
			was, name := nameOn(d, dir, 2, "f"), nameOn(d, dir, 0, "g")
			_, err := d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: was, GFID: g, Type: typ, Mode: 0o640})
			must(t, err)
			must(t, move1(d, dir, was, name))
			m := newMortal(t, subs, 1, left)
			m.Migrate(ctx, dir, name, nil)
			dead = m.die()
			t.Run(fmt.Sprint(typ, left), func(t *testing.T) {
				d := newDHT(t, subs)
				d.vol.Names = []string{"v-replicate-0", "v-replicate-1", "v-replicate-2"}
				r, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
				must(t, err)
				if at := holder(t, subs, g); len(at) != 1 || r.Iatt.Mode != 0o640 {
					t.Errorf("it is on %v, with mode %o", at, r.Iatt.Mode)
				}
				empty(t, d, dir, map[string]fop.GFID{name: g})
			})
		}
	}
}

// keepsXattrs is a subvolume as a mount has it that may only read.
type keepsXattrs struct{ xlator.Pass }

func (*keepsXattrs) Removexattr(context.Context, *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return nil, syscall.EROFS
}

// A mover dies after the file has got its sticky bit back. Bricks serve that file, so a lookup need not change it.
func TestArrivedStickyFileIsFoundReadOnly(t *testing.T) {
	sub := newSubs(t, 1)[0]
	arrived := []fop.Xattr{{Name: layout.ArrivedXattr, Value: []byte("removed\x00")}}
	_, err := sub.Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "f",
		GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: 0o1644, Xattrs: arrived})
	must(t, err)
	d := newDHT(t, []xlator.Xlator{&keepsXattrs{xlator.Pass{Child: sub}}})
	_, err = d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
	must(t, err)
}

// unreachable is a subvolume that answers no lookup while it is offline.
type unreachable struct {
	xlator.Pass
	away bool
}

func (u *unreachable) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if u.away {
		return nil, syscall.ENOTCONN
	}
	return u.Child.Lookup(ctx, q)
}

// As in TestSubvolumesRenamedAfterDeadMover, but the old subvolume is offline when the file is to be removed or
// replaced. Where that succeeds, the file does not come back with the subvolume.
func TestOldCopyOfflineAfterSubvolumesRenamed(t *testing.T) {
	for how, remove := range map[string]func(d *distribute, dir fop.GFID, other, name string) error{
		"unlink": func(d *distribute, dir fop.GFID, _, name string) error {
			_, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
			return err
		},
		"rename": func(d *distribute, dir fop.GFID, other, name string) error { return move1(d, dir, other, name) },
	} {
		for left, dead := 0, true; dead; left++ {
			subs := newSubs(t, 3)
			d := newDHT(t, subs)
			dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
			was, name, other := nameOn(d, dir, 2, "f"), nameOn(d, dir, 0, "g"), nameOn(d, dir, 0, "h")
			make1(t, d, dir, was, g, false)
			make1(t, d, dir, other, fop.NewGFID(), false)
			must(t, move1(d, dir, was, name))
			m := newMortal(t, subs, 1, left)
			m.Migrate(ctx, dir, name, nil)
			dead = m.die()
			t.Run(fmt.Sprint(how, left), func(t *testing.T) {
				old := &unreachable{Pass: xlator.Pass{Child: subs[2]}}
				d := newDHT(t, []xlator.Xlator{subs[0], subs[1], old})
				d.vol.Names = []string{"v-replicate-0", "v-replicate-1", "v-replicate-2"}
				_, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: dir})
				must(t, err)
				old.away = true
				err = remove(d, dir, other, name)
				old.away = false
				if dead && fop.IsDown(err) {
					err = remove(d, dir, other, name)
				}
				must(t, err)
				if at := holder(t, subs, g); len(at) > 0 {
					t.Errorf("it is still on %v", at)
				}
			})
		}
	}
}

// A linkto file has got the mark of an earlier migration, from a stale replica. The file keeps its mode (rebalanced
// replica 2, seed 1766).
func TestStaleMarkOnLinkto(t *testing.T) {
	for _, mark := range [][]byte{{0}, {0, 0, 0o1600 >> 8, 0o1600 & 0xff}} {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
		was, name := nameOn(d, dir, 1, "f"), nameOn(d, dir, 0, "g")
		make1(t, d, dir, was, g, false)
		must(t, move1(d, dir, was, name))
		want := attributesOf(t, d, g).Mode
		_, err := subs[0].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: mark}}})
		must(t, err)
		r, err := newDHT(t, subs).Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		must(t, err)
		if r.Iatt.Mode != want {
			t.Errorf("with the mark %v its mode is %o, want %o", mark, r.Iatt.Mode, want)
		}
	}
}
