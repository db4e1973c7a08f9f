package heal_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// wired refuses messages that are too long for a connection.
type wired struct{ xlator.Xlator }

func (w wired) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if len(wire.Release.Req.Append(nil, q)) > wire.MaxRequest {
		return nil, syscall.E2BIG
	}
	return w.Xlator.Release(ctx, q)
}

func (w wired) Batch(ctx context.Context, qs []any) []xlator.Result[any] {
	size, out := 0, make([]xlator.Result[any], len(qs))
	for _, q := range qs {
		if m, ok := q.(*fop.MknodReq); ok {
			if size += len(wire.Mknod.Req.Append(nil, m)); size > wire.MaxRequest {
				for i := range out {
					out[i].Err = syscall.E2BIG
				}
				return out
			}
		}
	}
	return xlator.Batch(ctx, w.Xlator, qs)
}

// wire puts connections between the healer and the bricks.
func (r *rig) wire() {
	_, subs := r.connect(2)
	for i := range subs {
		subs[i] = wired{subs[i]}
	}
	r.healer = heal.New(r.healer.Config, subs)
}

// A brick may have missed more names of a directory than one message can tell. When they are healed,
// programs can use the directory.
func TestVeryManyMissedNames(t *testing.T) {
	r := newRig(t, 3, false, nil)
	r.wire()
	d := mkdir(t, r.client, fop.RootGFID, "d")
	r.remount()
	var names []string
	for k := range wire.MaxRequest / 240 {
		names = append(names, fmt.Sprint(strings.Repeat("n", 240), k))
	}
	blame := []fop.Xattr{{Name: "trusted.afr.v-client-1", Value: changes.One(changes.Entry).Bytes()}}
	for _, i := range []int{0, 2} {
		ok[*fop.XattropReply](t)(r.bricks[i].Xattrop(ctx, &fop.XattropReq{GFID: d, Op: fop.XattropAdd32,
			EntryCreate: names, Deltas: blame}))
	}
	if o, err := r.healer.Inode(ctx, d); err != nil || o.Kind != healing.Healed {
		t.Errorf("healing the directory: %+v, %v", o, err)
	}
	if gs := r.pending(); len(gs) > 0 {
		t.Errorf("still pending: %v", gs)
	}
	lock := &fop.EntrylkReq{Req: req(), GFID: d, Domain: "v-replicate-0", Owner: 99, Cmd: fop.LockTry}
	for _, l := range r.links {
		if _, err := l.Entrylk(ctx, lock); err != nil {
			t.Fatalf("after healing the directory cannot be locked: %v", err)
		}
	}
	lock.Cmd = fop.LockUnlock
	for _, l := range r.links {
		ok[*fop.LockReply](t)(l.Entrylk(ctx, lock))
	}
	r.wantEqual()
}

// Files with large xattrs, as Samba makes them of streams, are healed too.
func TestMissingFilesWithLargeXattrs(t *testing.T) {
	t.Setenv("TMPDIR", "/dev/shm") // other disks of tests may have no space for such xattrs
	r := newRig(t, 3, false, nil)
	r.wire()
	d := mkdir(t, r.client, fop.RootGFID, "d")
	stream := []fop.Xattr{{Name: "user.DosStream.s:$DATA", Value: random(60000, 1)}}
	r.without(1, func() {
		for k := range 100 {
			g := create(t, r.client, d, fmt.Sprint("f", k), "content")
			if _, err := r.client.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: stream}); err != nil {
				t.Skip("xattrs cannot be large here:", err)
			}
		}
	})
	r.healAll()
	r.wantEqual()
}
