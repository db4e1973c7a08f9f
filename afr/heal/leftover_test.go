package heal_test

import (
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// What interrupted namespace operations leave behind, and what comes of it.

// list returns what a program lists.
func (r *rig) list(dir fop.GFID) (names []string) {
	r.t.Helper()
	o, err := r.client.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		r.t.Fatal(err)
	}
	defer o.Dir.Close()
	l, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 4096})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, e := range l.Entries {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	return names
}

// cut makes op fail on a link with e; done: once it happened.
func cut(op fop.Fop, e syscall.Errno, done bool) faults.Rule {
	return func(o fop.Fop, q any) (a faults.Action) {
		if o == op {
			a.Err, a.After = e, done
		}
		return a
	}
}

// interruptUnlink has the client lose its connections when an unlink has been applied on one brick only.
func (r *rig) interruptUnlink(on int, dir fop.GFID, name string) {
	for i, l := range r.links {
		l.SetRule(func(_ fop.Fop, q any) (a faults.Action) {
			u, unlinks := q.(*fop.UnlinkReq)
			j, journal := q.(*fop.JournalReq)
			if unlinks && !u.Stamp.Prepare && i != on || journal && j.Step == fop.JournalFence {
				a.Err = syscall.ENOTCONN
			}
			return a
		})
	}
	if _, err := r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name}); !fop.IsDown(err) {
		r.t.Fatalf("the interrupted unlink: %v", err)
	}
	for _, l := range r.links {
		l.SetDown(true)
	}
	r.remount()
}

// TestRemovedFileStaysRemoved: bricks 0 and 1 have removed a file, but their answers are lost. The client finds that
// out from their journals. Brick 2 must not bring it back.
func TestRemovedFileStaysRemoved(t *testing.T) {
	r := newRig(t, 3, false, nil)
	create(t, r.client, fop.RootGFID, "f", "content")
	r.remount()
	for i, l := range r.links {
		l.SetRule(cut(fop.OpUnlink, syscall.ENOTCONN, i != 2))
	}
	unlink := func() error {
		_, err := r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		return err
	}
	if err := unlink(); err != nil {
		t.Errorf("recovery should have completed the unlink: %v", err)
	}
	for _, l := range r.links {
		l.SetRule(nil)
	}
	if err := unlink(); fop.Errno(err) != syscall.ENOENT {
		t.Errorf("the second unlink: %v, want ENOENT", err)
	}
	r.healAll()
	if names := r.list(fop.RootGFID); len(names) > 0 {
		t.Errorf("%q is back", names)
	}
}

// TestRenameOverWhatIsLeft: a creation failed while brick 2 was offline, and brick 1 has what is left of it.
func TestRenameOverWhatIsLeft(t *testing.T) {
	r := newRig(t, 3, false, nil)
	create(t, r.client, fop.RootGFID, "new", "content")
	r.remount()
	r.links[2].SetDown(true)
	r.links[0].SetRule(cut(fop.OpCreate, syscall.ENOSPC, false))
	if _, err := r.client.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_RDWR}); err == nil {
		t.Error("a creation succeeded on one brick of three")
	}
	r.links[0].SetRule(nil)
	if _, err := r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "new",
		NewParent: fop.RootGFID, NewName: "f"}); err != nil {
		t.Errorf("with two good bricks of three: %v", err)
	}
}

// TestExchangedDirectories: brick 1 has missed that two directories were exchanged, or has not done it when the
// exchange was interrupted. Then nobody blames it, and it is read from. It has both names after one healing.
func TestExchangedDirectories(t *testing.T) {
	for _, how := range []string{"missed", "cut short"} {
		t.Run(how, func(t *testing.T) {
			r := newRig(t, 3, false, map[string]string{"read-subvolume-index": "1"})
			a, b := mkdir(t, r.client, fop.RootGFID, "a"), mkdir(t, r.client, fop.RootGFID, "b")
			create(t, r.client, a, "in-a", "content")
			create(t, r.client, b, "in-b", "content")
			r.remount()
			exchange := func() error {
				_, err := r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "a",
					NewParent: fop.RootGFID, NewName: "b", Flags: fop.RenameExchange})
				return err
			}
			if how == "missed" {
				r.without(1, func() {
					if err := exchange(); err != nil {
						t.Fatal(err)
					}
				})
			} else {
				for i, l := range r.links {
					l.SetRule(cut(fop.OpRename, syscall.ENOTCONN, i != 1))
				}
				exchange()
			}
			r.remount()
			if o, err := r.healer.Inode(ctx, fop.RootGFID); err != nil || o.Kind > healing.Partly {
				t.Errorf("healing: %+v, %v", o, err)
			}
			if names := r.list(fop.RootGFID); !slices.Equal(names, []string{"a", "b"}) {
				t.Errorf("a program lists %q", names)
			}
			r.healAll()
			r.wantEqual()
		})
	}
}

// TestHealersNames: the names under which the healer keeps things are not for programs.
func TestHealersNames(t *testing.T) {
	r := newRig(t, 3, false, nil)
	create(t, r.client, fop.RootGFID, "f", "content")
	const name = ".gofs-heal-notes"
	_, err := r.client.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
		Mode: 0o644})
	if fop.Errno(err) != syscall.EPERM {
		t.Errorf("Create: %v, want EPERM", err)
	}
	_, err = r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "f",
		NewParent: fop.RootGFID, NewName: name})
	if fop.Errno(err) != syscall.EPERM {
		t.Errorf("Rename: %v, want EPERM", err)
	}
}

// TestNobodyLeftToJudge: bricks 0 and 1 blame each other, and brick 2, which is right about all names, goes offline
// while they are healed. What it would have kept must not be taken for removed.
func TestNobodyLeftToJudge(t *testing.T) {
	r := newRig(t, 3, false, nil)
	d := mkdir(t, r.client, fop.RootGFID, "d")
	create(t, r.client, d, "gone", "")
	create(t, r.client, d, "kept", "content")
	r.unmount()
	unlink(t, r.bricks[2], d, "gone")
	unlink(t, r.bricks[0], d, "kept")
	all := changes.One(changes.Entry, changes.Data)
	for _, m := range [][2]int{{1, 0}, {2, 0}, {0, 1}, {2, 1}} {
		r.mark(m[0], d, changelog.KeyPrefix+r.keys()[m[1]], all)
	}
	r.hlinks[0].SetRule(func(op fop.Fop, q any) (a faults.Action) {
		if op == fop.OpUnlink {
			go r.hlinks[2].SetDown(true)
			a.Delay = 200 * time.Millisecond // longer than one may keep others from the directory
		}
		return a
	})
	if o, err := r.healer.Inode(ctx, d); err != nil || o.Kind != healing.Partly {
		t.Errorf("healing: %+v, %v", o, err)
	}
	if _, err := r.bricks[1].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "kept"}); err != nil {
		t.Errorf("the file that was to be kept: %v", err)
	}
}

// TestListIsForgotten: names were recorded for a healing that was interrupted, and no brick is blamed any
// more. The next healing that compares the whole directory forgets them.
func TestListIsForgotten(t *testing.T) {
	r := newRig(t, 3, false, nil)
	create(t, r.client, fop.RootGFID, "f", "content")
	r.remount()
	for _, i := range []int{0, 2} {
		r.mark(i, fop.RootGFID, changelog.KeyPrefix+r.keys()[1], changes.Counters{}, "f")
	}
	if o, err := r.healer.Compare(ctx, fop.RootGFID); err != nil || o.Kind > healing.Healed {
		t.Fatalf("%+v, %v", o, err)
	}
	if gs := r.pending(); len(gs) > 0 {
		t.Errorf("still pending: %v", gs)
	}
}

// TestTimesOfADirectory: a name is made while the directory's mode is healed. Its times change with that,
// and are not put back to what the healer had seen.
func TestTimesOfADirectory(t *testing.T) {
	r := newRig(t, 3, false, nil)
	d := mkdir(t, r.client, fop.RootGFID, "d")
	r.without(1, func() {
		ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: d, Valid: fop.SetMode,
			Mode: 0o700}))
	})
	var once sync.Once
	r.hlinks[1].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if q, is := q.(*fop.SetattrReq); is && q.GFID == d && q.Valid == fop.SetMode {
			once.Do(func() { create(t, r.client, d, "f", "") })
		}
		return a
	})
	if o, err := r.healer.Inode(ctx, d); err != nil || o.Kind > healing.Partly {
		t.Errorf("%+v, %v", o, err)
	}
	r.healAll()
	r.wantEqual()
}

// TestDispute: each brick has a different file under the same name, and nothing is marked. Applications get EIO, and a
// full heal keeps all three files until the operator chooses one.
func TestDispute(t *testing.T) {
	r := newRig(t, 3, false, nil)
	var first fop.GFID
	for i, b := range r.bricks {
		g := fop.GFID{15: byte(100 + i)}
		if i == 0 {
			first = g
		}
		if _, err := b.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg,
			Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	lookup := func() (fop.GFID, error) {
		a, err := r.client.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		if err != nil {
			return fop.GFID{}, err
		}
		return a.Iatt.GFID, nil
	}
	for range 2 {
		if _, err := lookup(); fop.Errno(err) != syscall.EIO {
			t.Errorf("a disputed name gives %v, want EIO", err)
		}
		if o, err := r.healer.Inode(ctx, fop.RootGFID); err != nil || o.Kind != healing.Nothing {
			t.Errorf("without marks: %v, %v", o, err)
		}
	}
	r.wantSplitBrain(fop.RootGFID)
	must(t, r.healer.Resolve(ctx, fop.RootGFID, heal.Resolution{How: heal.SourceChild, Child: 0}))
	r.remount()
	if g, err := lookup(); err != nil || g != first {
		t.Errorf("the name is %v, %v, want the first brick's file", g, err)
	}
}

// A creation that failed has left a name on the arbiter only. A rename of that name is aborted and undone.
func TestLeftoverReplacesNothing(t *testing.T) {
	r := newRig(t, 3, true, nil)
	f := create(t, r.client, fop.RootGFID, "f", "text")
	r.without(1, func() {
		create(t, r.bricks[2], fop.RootGFID, "left", "")
		if _, err := r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "left",
			NewParent: fop.RootGFID, NewName: "f"}); err == nil {
			t.Fatal("a name that one brick of three has was renamed")
		}
	})
	r.healAll()
	r.wantContent(f, "text")
	a, err := r.bricks[2].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
	if err != nil || a.Iatt.GFID != f {
		t.Errorf("the arbiter has %+v, %v", a, err)
	}
}
