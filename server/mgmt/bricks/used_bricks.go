package bricks

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A mark names a brick by its volume's name and its number there. A new volume on used bricks numbers them anew. Marks
// under other names would be ignored then, and a stale copy pass for a good one. So such bricks are refused.

const (
	pendingIndex = fop.HiddenDir + "/indices/xattrop"
	// fewPending is how many pending inodes of a brick are looked at. Their marks name the same few bricks.
	fewPending = 1000
)

// checkUsedBricks is checkMarks for the bricks that a new, replicated volume is to have on a node. Only force takes
// used ones.
func checkUsedBricks(v *store.Volume, q *mgmt.PrepareReq, node string) error {
	if !q.Force || q.Joins || q.Empty || q.Same || v.Replica < 2 || len(v.Bricks)%v.Replica != 0 {
		return nil
	}
	for i := range v.Bricks {
		if v.Bricks[i].Node != node {
			continue
		}
		if err := checkMarks(v, i); err != nil {
			return err
		}
	}
	return nil
}

// checkMarks refuses brick i of the new volume v, if it blames a brick that its replica set will not have.
func checkMarks(v *store.Volume, i int) error {
	b, first := &v.Bricks[i], i-i%v.Replica
	index, err := os.Open(filepath.Join(b.Path, pendingIndex))
	if err != nil {
		return nil // it has never been a replica
	}
	defer index.Close()
	pending, _ := index.Readdirnames(fewPending) // a disk that fails here does not start as a brick
	for _, name := range pending {
		for _, id := range blamedBy(b.Path, name) {
			if !slices.ContainsFunc(v.Bricks[first:first+v.Replica], func(b store.Brick) bool { return b.ID == id }) {
				return mgmt.Errorf("Brick %s has changes that %s has missed, and its new replica set has no brick of "+
					"that name: a stale copy would be served. Let the old volume heal first. If that brick is "+
					"permanently lost, empty %s", b.Name(), id, filepath.Join(b.Path, pendingIndex))
			}
		}
	}
	return nil
}

// blamedBy returns the IDs of the bricks that an inode blames. gfid is a name in the index of the brick at path.
func blamedBy(path, gfid string) (ids []string) {
	g, err := fop.ParseGFID(gfid)
	if err != nil {
		return nil // the file of which the others are links
	}
	handle := fop.HandlePath(path, g)
	list, get := xattr.LList, xattr.LGet
	if _, err := xattr.LGet(handle, fop.GFIDXattr); err != nil { // a directory's handle is a symbolic link to it
		list, get = xattr.List, xattr.Get
	}
	names, _ := list(handle) // an inode that is gone blames no brick
	for _, name := range names {
		id, isMark := strings.CutPrefix(name, fop.MarkPrefix)
		if !isMark || name == fop.DirtyXattr {
			continue
		}
		if counters, _ := get(handle, name); slices.ContainsFunc(counters, func(b byte) bool { return b != 0 }) {
			ids = append(ids, id)
		}
	}
	return ids
}
