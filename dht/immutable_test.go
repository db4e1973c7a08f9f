package dht

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"testing"

	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/client/readonly"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// newImmutable returns a client of a snapshot that has the present state of the subvolumes.
func newImmutable(t *testing.T, subs []xlator.Xlator) *distribute {
	var frozen []xlator.Xlator
	for _, sub := range subs {
		x, err := readonly.New(xlator.Env{}, nil, []xlator.Xlator{unguarded{sub}})
		must(t, err)
		frozen = append(frozen, x)
	}
	d := newDHT(t, frozen)
	migration.Settle(d.vol)
	return d
}

// unguarded reads past the migration guard, which snapshots do not have.
type unguarded struct{ xlator.Xlator }

func (u unguarded) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return u.Xlator.Stat(ctx, fop.With(q, subvols.Unnoticed()))
}

// A snapshot can be taken at any step of a migration, and shows the file once, as it was.
func TestSnapshotDuringMigration(t *testing.T) {
	const symlink = 0o777
	for _, mode := range []uint32{0o640, 0o1000, 0o3755, symlink} {
		for left, dead := 0, true; dead; left++ {
			subs, g := newSubs(t, 3), fop.NewGFID()
			user := newDHT(t, subs)
			dir := dirs(t, user, fop.RootGFID, "dir")
			old, a, b := nameOn(user, dir, 0, "old"), nameOn(user, dir, 1, "a"), nameOn(user, dir, 2, "b")
			var err error
			if mode == symlink {
				_, err = user.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, Name: old, GFID: g, Target: "xxx"})
			} else {
				_, err = user.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: old, GFID: g, Type: fop.TypeReg,
					Mode: mode, Copy: &fop.Copy{Content: []byte("xxx")}})
			}
			must(t, cmp.Or(err, move1(user, dir, old, a)))
			mustLink(t, user, g, dir, b)
			m := newMortal(t, subs, 7, left)
			m.Migrate(ctx, dir, a, nil)
			dead = m.die()
			t.Run(fmt.Sprintf("mode %o after %d requests", mode, left), func(t *testing.T) {
				if got := list(t, newImmutable(t, subs), dir); !maps.Equal(got, tree{a: g, b: g}) {
					t.Errorf("the listing is %v", got)
				}
				for _, q := range []fop.LookupReq{{Parent: dir, Name: a}, {Parent: dir, Name: b}, {GFID: g}} {
					d := newImmutable(t, subs)
					found, err := d.Lookup(ctx, fop.With(&q, req()))
					must(t, err)
					st, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
					if must(t, err); found.Iatt.Mode != mode || st.Iatt.Mode != mode || st.Iatt.Size != 3 {
						t.Errorf("%q is %+v, then %+v", q.Name, found.Iatt, st.Iatt)
					}
				}
			})
		}
	}
}

// A client dies at any step of renaming a directory. A snapshot has it under one name, with all its files.
func TestSnapshotDuringDirectoryRename(t *testing.T) {
	for left, dead := 0, true; dead; left++ {
		subs := newSubs(t, 3)
		user := newDHT(t, subs)
		dir := dirs(t, user, fop.RootGFID, "dir")
		from, to := nameOn(user, dir, 0, "from"), nameOn(user, dir, 1, "to")
		g, files := dirs(t, user, dir, from), tree{}
		for sub := range subs {
			name := nameOn(user, g, sub, "f")
			files[name] = fop.NewGFID()
			make1(t, user, g, name, files[name], false)
		}
		m := newMortal(t, subs, 7, left)
		move1(m, dir, from, to)
		dead = m.die()
		t.Run(fmt.Sprintf("after %d requests", left), func(t *testing.T) {
			d, found := newImmutable(t, subs), tree{}
			for _, name := range []string{from, to} {
				if r, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name}); !fop.IsGone(err) {
					must(t, err)
					found[name] = r.Iatt.GFID
				}
			}
			if listed := list(t, newImmutable(t, subs), dir); len(found) != 1 || !maps.Equal(listed, found) {
				t.Errorf("lookups find %v, and the listing is %v", found, listed)
			}
			if got := list(t, d, g); !maps.Equal(got, files) {
				t.Errorf("the directory has %v", got)
			}
			for name := range files {
				_, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: g, Name: name})
				must(t, err)
			}
		})
	}
}
