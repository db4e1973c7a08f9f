package bricks

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
)

// usedBrick returns a brick on which a file, or a directory, is in the index and has one mark.
func usedBrick(t *testing.T, isDir bool, mark string, counters []byte) string {
	const gfid = "abcd0000-0000-4000-8000-000000000002"
	dir := t.TempDir()
	inode, handle, index := dir+"/inode", dir+"/.glusterfs/ab/cd/", dir+"/"+pendingIndex+"/"
	err := errors.Join(os.MkdirAll(handle, 0o700), os.MkdirAll(index, 0o700), os.WriteFile(index+gfid, nil, 0),
		os.WriteFile(index+"xattrop-"+gfid, nil, 0))
	if isDir {
		err = errors.Join(err, os.Mkdir(inode, 0o755), os.Symlink("../../../inode", handle+gfid))
	} else {
		err = errors.Join(err, os.WriteFile(inode, nil, 0o644), os.Link(inode, handle+gfid))
	}
	err = errors.Join(err, xattr.Set(inode, "trusted.gfid", make([]byte, 16)), xattr.Set(inode, mark, counters))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// A volume is made of used bricks only if it would follow their marks.
func TestUnhealedUsedBricks(t *testing.T) {
	tier.Root(t)
	log := slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	none, one := make([]byte, 12), []byte{3: 1, 11: 0}
	for _, c := range []struct {
		mark     string
		counters []byte
		refused  bool
	}{
		{"trusted.afr.v-client-1", one, false},
		{"trusted.afr.dirty", one, false},
		{"trusted.afr.old-client-1", none, false},
		{"trusted.afr.old-client-1", one, true},
		{"trusted.afr.v-client-3", one, true},
	} {
		for _, isDir := range []bool{false, true} {
			v := &store.Volume{Name: "v", ID: "10000000-0000-4000-8000-000000000000", Replica: 2, Bricks: []store.Brick{
				{Node: p.Self(), Host: "here", Path: usedBrick(t, isDir, c.mark, c.counters), ID: "v-client-0"},
				{Node: "other", Host: "there", Path: "/b", ID: "v-client-1"}}}
			_, err := New(p, nil, nil, mgmt.Routes{}, log).tryPrepare(v, &mgmt.PrepareReq{Order: v.ID, Force: true})
			if c.refused != (err != nil) || err != nil && !strings.Contains(err.Error(), "heal first") {
				t.Errorf("%s=%x, on a directory: %v: %v", c.mark, c.counters, isDir, err)
			}
		}
	}
}
