package dht

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// leftByRebalance returns a directory on two subvolumes, in which GlusterFS has begun a rebalance with commit hash
// 4711. Its file "old" is still on subvolume 1, and belongs on 0 now. commits are those of its copies.
//
// No client can arrange the directory, as if that took long, or the client had no right to.
func leftByRebalance(t *testing.T, commits [2]uint32) (subs []xlator.Xlator, dir, file fop.GFID) {
	subs = newSubs(t, 2)
	d := newDHT(t, subs)
	dir, file = dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
	make1(t, subs[1], dir, "old", file, false)
	ranges := layout.Layout{{Stop: 1<<31 - 1}, {Start: 1 << 31, Stop: 1<<32 - 1}}
	if ranges.Search(layout.Hash("old")) != 0 {
		ranges[0], ranges[1] = ranges[1], ranges[0]
	}
	for i, s := range subs {
		ranges[i].Commit = commits[i]
		for g, x := range map[fop.GFID]fop.Xattr{
			fop.RootGFID: {Name: layout.CommitHashXattr, Value: []byte("4711\x00")},
			dir:          {Name: layout.Xattr, Value: ranges[i].Bytes()},
		} {
			_, err := s.Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
				Xattrs: []fop.Xattr{x}})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	end, err := d.finder.BeginMoves(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(end)
	return subs, dir, file
}

// checkOldIsThere fails unless the file of leftByRebalance is found, and keeps its name from being made again.
func checkOldIsThere(t *testing.T, left func(t *testing.T) (x xlator.Xlator, dir, file fop.GFID)) {
	t.Run("lookup", func(t *testing.T) {
		x, dir, file := left(t)
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "old"})
		if err != nil || r.Iatt.GFID != file {
			t.Errorf("the file is not found: %v", err)
		}
	})
	t.Run("mknod", func(t *testing.T) {
		x, dir, _ := left(t)
		_, err := x.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "old", GFID: fop.NewGFID(),
			Type: fop.TypeReg, Mode: 0o644})
		if fop.Errno(err) != syscall.EEXIST {
			t.Errorf("the name is made again: %v, want EEXIST", err)
		}
	})
}

// TestGlusterFSRebalanceEndedOnOneNode: each node of GlusterFS writes the new commit hash to its own bricks, when its
// own files have left. Those of another node may not have come yet.
func TestGlusterFSRebalanceEndedOnOneNode(t *testing.T) {
	for _, before := range []uint32{0, layout.NoCommit} {
		t.Run(fmt.Sprint("the other has ", before), func(t *testing.T) {
			checkOldIsThere(t, func(t *testing.T) (xlator.Xlator, fop.GFID, fop.GFID) {
				subs, dir, file := leftByRebalance(t, [2]uint32{4711, before})
				return newDHT(t, subs), dir, file
			})
		})
	}
}

// TestCommitHashOnSomeRoots: GlusterFS's fix-layout changes ranges, and only the volume's commit hash tells of it.
// A subvolume that was added later lacks that, and may be the first one that answers.
func TestCommitHashOnSomeRoots(t *testing.T) {
	checkOldIsThere(t, func(t *testing.T) (xlator.Xlator, fop.GFID, fop.GFID) {
		subs, dir, file := leftByRebalance(t, [2]uint32{0, 0})
		_, err := subs[0].Removexattr(ctx, &fop.RemovexattrReq{Req: subvols.Unnoticed(), GFID: fop.RootGFID,
			Internal: true,
			Names:    []string{layout.CommitHashXattr}})
		if err != nil {
			t.Fatal(err)
		}
		return newDHT(t, subs), dir, file
	})
}
