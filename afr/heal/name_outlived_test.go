package heal_test

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// An outliving is one way for a stale copy to outlive the good ones, and to be healed.
type outliving struct {
	arbiter       bool // the unlink that is interrupted comes to an arbiter
	outdated      bool // the stale copy blames the brick that has missed the second name
	withDirectory bool // the directory of the first name is removed, too
	secondFirst   bool // healing begins at the second name
	partly        bool // healing begins without the brick that has done the unlink
}

// Healing must not let a file live on with old content under a name whose unlink was interrupted.
func TestUndecidedNameOnACopyThatIsOffline(t *testing.T) {
	for k := range 32 {
		o := outliving{k&1 != 0, k&2 != 0, k&4 != 0, k&8 != 0, k&16 != 0}
		t.Run(fmt.Sprintf("%+v", o), o.test)
	}
}

func (o outliving) test(t *testing.T) {
	r := newRig(t, 3, o.arbiter, nil)
	a, b, c := 0, 1, 2
	if o.arbiter {
		a, c = 2, 0
	}
	one, two := mkdir(t, r.client, fop.RootGFID, "one"), mkdir(t, r.client, fop.RootGFID, "two")
	f := create(t, r.client, one, "first", "old")
	r.without(b, func() {
		ok[*fop.EntryReply](t)(r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: f, Parent: two, Name: "second"}))
	})
	r.interruptUnlink(a, two, "second")
	r.without(c, func() {
		write(t, r.client, f, 0, []byte("new"))
		unlink(t, r.client, one, "first")
		if o.withDirectory {
			ok[*fop.RemoveReply](t)(r.client.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "one"}))
		}
	})
	if o.outdated {
		r.mark(c, f, "trusted.afr.v-client-1", changes.One(changes.Data, changes.Metadata))
	}
	r.remount()

	order := []fop.GFID{fop.RootGFID, one, two}
	if o.secondFirst {
		order = []fop.GFID{two, fop.RootGFID, one}
	}
	// The directories come first: between them the file has no good copy, which healAll takes for a failure.
	for _, unreachable := range []bool{o.partly, false} {
		r.hlinks[a].SetDown(unreachable)
		for _, g := range order {
			if _, err := r.healer.Inode(ctx, g); err != nil {
				t.Fatal(err)
			}
		}
	}
	r.healAll()
	r.wantEqual()
	if len(r.list(two)) > 0 {
		r.wantContent(f, "new")
	}
}

// Brick 2 alone has the second name of a file, in a dirty directory that the others have yet to get. It has missed the
// unlink of the first name. Its copy is the last one, and good.
func TestLastCopyUnderAnUnhealedName(t *testing.T) {
	r := newRig(t, 3, false, nil)
	one, two := mkdir(t, r.client, fop.RootGFID, "one"), mkdir(t, r.client, fop.RootGFID, "two")
	f := create(t, r.client, one, "first", "content")
	r.remount()
	ok[*fop.EntryReply](t)(r.bricks[2].Link(ctx, &fop.LinkReq{Req: req(), GFID: f, Parent: two, Name: "second"}))
	r.mark(2, two, changelog.DirtyKey, changes.One(changes.Entry))
	for i, key := range r.keys()[:2] {
		r.mark(2, two, "trusted.afr."+key, changes.One(changes.Data, changes.Entry))
		unlink(t, r.bricks[i], one, "first")
		r.mark(i, one, "trusted.afr.v-client-2", changes.One(changes.Entry), "first")
	}
	if _, err := r.healer.Inode(ctx, one); err != nil {
		t.Fatal(err)
	}
	r.healAll()
	r.wantEqual()
	r.wantContent(f, "content")
}
