package dht

import (
	"bytes"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

var rootSquash = permit.Rights{Squash: permit.SquashRoot, AnonUID: 65534, AnonGID: 65534}

// newLimited makes a client to which the bricks give these rights.
func newLimited(t *testing.T, subs []xlator.Xlator, r permit.Rights) *distribute {
	var views []xlator.Xlator
	for _, s := range subs {
		views = append(views, permit.Over(s, s, r))
	}
	d := newDHT(t, views)
	d.askMover = newDHT(t, subs).askMover
	return d
}

// giveToRoot makes root the owner of a file.
func giveToRoot(t *testing.T, d *distribute, g fop.GFID, mode uint32) {
	t.Helper()
	if _, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Mode: mode,
		Valid: fop.SetUID | fop.SetGID | fop.SetMode}); err != nil {
		t.Fatal(err)
	}
}

// A user renames root's file in his own directory, wherever the names belong and the replaced file is (3: none).
func TestSquashedRenamesRootsFile(t *testing.T) {
	for c := range 3 * 3 * 4 {
		oldHashed, newHashed, replaced := c%3, c/3%3, c/9
		subs := newSubs(t, 3)
		server := newDHT(t, subs)
		dir := dirs(t, server, fop.RootGFID, "dir")
		rename := func(d *distribute, from, to string) error {
			_, err := d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: from, NewParent: dir,
				NewName: to})
			return err
		}
		put := func(data int, name string) fop.GFID {
			first, g, _ := fileOn(t, server, dir, data, "f", 0)
			giveToRoot(t, server, g, 0o644)
			if err := rename(server, first, name); err != nil {
				t.Fatal(err)
			}
			return g
		}
		from, to := nameOn(server, dir, oldHashed, "from"), nameOn(server, dir, newHashed, "to")
		g := put(0, from)
		if replaced < 3 {
			put(replaced, to)
		}
		err := rename(newLimited(t, subs, rootSquash), from, to)
		if fresh := newDHT(t, subs); err != nil || len(list(t, fresh, dir)) != 1 || look(t, fresh, dir, to)[to] != g {
			t.Errorf("names on %d and %d, replaced file on %d: %v", oldHashed, newHashed, replaced, err)
		}
	}
}

// A squashed mount does not see root's xattrs. They move with the file, because a server moves it.
func TestSquashedOutgrowsWithRootsXattr(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "8MB")
	server := newDHT(t, subs)
	_, g, _ := fileOn(t, server, dirs(t, server, fop.RootGFID, "dir"), 0, "f", 0)
	if _, err := server.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
		Xattrs: []fop.Xattr{{Name: "trusted.backup", Value: []byte("v")}}}); err != nil {
		t.Fatal(err)
	}
	f := open(t, newLimited(t, subs, rootSquash), g)
	defer f.Close()
	if err := write(f, 0, strings.Repeat("x", 2<<20)); err != nil {
		t.Errorf("writing: %v", err)
	}
	if _, err := server.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "trusted.backup"}); err != nil {
		t.Errorf("the xattr afterwards: %v", err)
	}
}

// A read-only client cannot end a dead mover's migration. It reads the right content, or gets EIO and logs what to do.
func TestReadOnlyAfterDeadMover(t *testing.T) {
	for left, dead := 0, true; dead; left++ {
		subs := newSubs(t, 2)
		server := newDHT(t, subs)
		dir := dirs(t, server, fop.RootGFID, "dir")
		name, g := misplacedWith(t, server, dir, 3)
		m := newMortal(t, subs, 1, left)
		m.Migrate(ctx, dir, name, nil)
		dead = m.die()
		d := newLimited(t, subs, permit.Rights{ReadOnly: true})
		var log bytes.Buffer
		d.vol.Log = slog.New(slog.NewTextHandler(&log, nil))
		if _, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name}); err != nil {
			if fop.Errno(err) != syscall.EIO || !strings.Contains(log.String(), "on a writable mount") {
				t.Errorf("after %d requests: %v; the log: %s", left, err, &log)
			}
			look(t, newLimited(t, subs, permit.Rights{Server: true, ReadOnly: true}), dir, name)
		}
		r, err := d.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		must(t, err)
		if got := content(t, r.File); got != "xxx" {
			t.Errorf("after %d requests it has %q", left, got)
		}
		r.File.Close()
	}
}
