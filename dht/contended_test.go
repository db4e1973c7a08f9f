package dht

import (
	"maps"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// lostRaces is how often in a row another client is faster in these tests. Busy names, such as lock files, see that.
const lostRaces = 20

// A rival is a client that makes and removes the name "f" in the root.
type rival struct {
	t *testing.T
	d *distribute
}

func (r rival) make() { make1(r.t, r.d, fop.RootGFID, "f", fop.NewGFID(), false) }

func (r rival) remove() {
	_, err := r.d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
	must(r.t, err)
}

// newRivals returns a client, and its rival. Before each request of the client to the hashed subvolume of "f",
// meanwhile is called.
func newRivals(t *testing.T, meanwhile func(r rival, q any)) (*linked, rival) {
	subs := newSubs(t, 2)
	other := rival{t, newDHT(t, subs)}
	client, h := connect(t, subs, 1), req()
	hashed, err := client.tree.HashedOf(ctx, &h, fop.RootGFID, "f")
	must(t, err)
	client.links[hashed].SetRule(func(_ fop.Fop, q any) faults.Action {
		meanwhile(other, q)
		return faults.Action{}
	})
	return client, other
}

// A rename between two names of one file looks at the new name again. It begins anew if another file has it by then.
func TestRenameToItselfOutlastsRival(t *testing.T) {
	lost := 0
	client, other := newRivals(t, func(r rival, q any) {
		// The second look is the one that asks for no xattrs.
		if look, is := q.(*fop.LookupReq); is && look.Name == "f" && look.Want == nil && lost < lostRaces {
			lost++
			r.remove()
			r.make()
		}
	})
	other.make()
	_, err := client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "f",
		NewParent: fop.RootGFID, NewName: "f"})
	if err != nil || lost != lostRaces {
		t.Errorf("rename after %d lost races: %v", lost, err)
	}
}

// The name is taken whenever it is to be made, and free whenever it is looked at. No disk has failed.
func TestCreateOutlastsRival(t *testing.T) {
	lost, taken := 0, false
	client, _ := newRivals(t, func(r rival, q any) {
		if _, creates := q.(*fop.CreateReq); creates && lost < lostRaces {
			lost, taken = lost+1, true
			r.make()
		} else if _, looks := q.(*fop.LookupReq); looks && taken {
			taken = false
			r.remove()
		}
	})
	r, err := client.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_RDWR | syscall.O_EXCL})
	if err != nil || lost != lostRaces {
		t.Fatalf("create after %d lost races: %v", lost, err)
	}
	must(t, r.File.Close())
}

// A rival removes the target whenever a rename is about to park it, and creates it whenever the rename has found it
// free. The rename starts again each time.
func TestRenameOutlastsRival(t *testing.T) {
	lost := 0
	client, other := newRivals(t, func(r rival, q any) {
		if mknod, is := q.(*fop.MknodReq); is && lost < lostRaces {
			if lost++; mknod.Name == "f" {
				r.make()
			} else {
				r.remove()
			}
		}
	})
	old, g := elsewhere(other.d, fop.RootGFID, placed(t, client, fop.RootGFID, "f"), "old"), fop.NewGFID()
	make1(t, client, fop.RootGFID, old, g, false)
	must(t, move1(client, fop.RootGFID, old, "f"))
	must(t, move1(client, fop.RootGFID, "f", "f"))
	if got := list(t, other.d, fop.RootGFID); lost != lostRaces || !maps.Equal(got, tree{"f": g}) {
		t.Errorf("after %d lost races there is %v", lost, got)
	}
}
