package heal_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func (r *rig) trySetxattr(g fop.GFID, name string, size int) error {
	_, err := r.client.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
		Xattrs: []fop.Xattr{{Name: name, Value: make([]byte, size)}}})
	return err
}

// wantRefused checks that a change has failed, and has left neither a difference nor anything that cannot be healed.
func (r *rig) wantRefused(err error, want syscall.Errno) {
	r.t.Helper()
	if fop.Errno(err) != want {
		r.t.Fatalf("got %v, want %v", err, want)
	}
	r.remount()
	r.healAll()
	r.wantEqual()
}

func TestLimitOfOneBrickIsRefused(t *testing.T) {
	mixed := func(t *testing.T, most, last string, arbiter bool) (*rig, fop.GFID) {
		a, b := smallDisk(t, most), smallDisk(t, last)
		r := newRigOn(t, []string{a + "/0", a + "/1", b + "/2"}, arbiter, nil)
		return r, create(t, r.client, fop.RootGFID, "f", "text")
	}
	t.Run("xattr", func(t *testing.T) {
		r, g := mixed(t, "xfs", "ext4", true)
		must(t, r.trySetxattr(g, "user.old", 10))
		r.wantRefused(r.trySetxattr(g, "user.new", 6000), syscall.E2BIG)
		r.wantRefused(r.trySetxattr(g, "user.old", 6000), syscall.E2BIG)
		got, err := r.client.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g})
		if err != nil || len(got.Xattrs) != 1 || len(got.Xattrs[0].Value) != 10 {
			t.Errorf("the file has xattrs %v, %v; want only the old value", got, err)
		}
	})
	t.Run("size", func(t *testing.T) {
		r, g := mixed(t, "xfs", "ext4", false)
		_, err := r.client.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 1 << 50})
		r.wantRefused(err, syscall.EFBIG)
	})
	t.Run("symlink", func(t *testing.T) {
		r, _ := mixed(t, "ext4", "xfs", false)
		_, err := r.client.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: fop.RootGFID, Name: "l",
			GFID: fop.NewGFID(), Target: strings.Repeat("x", 2000)})
		r.wantRefused(err, syscall.ENAMETOOLONG)
	})
}

// On ext4, all xattrs of an inode share one block with the pending counters.
func TestXattrsLeaveSpaceForCounters(t *testing.T) {
	disk := smallDisk(t, "ext4")
	r := newRigOn(t, []string{disk + "/0", disk + "/1", disk + "/2"}, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	must(t, r.trySetxattr(g, "user.large", 2500))
	for i := 0; i < 500 && r.trySetxattr(g, fmt.Sprint("user.", i), 4) == nil; i++ {
	}
	r.without(0, func() {
		ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode}))
	})
}

func TestRepeatedXattrNamesAreBounded(t *testing.T) {
	r := newRig(t, 3, false, nil)
	const files = 20
	for i := range files {
		must(t, r.trySetxattr(create(t, r.client, fop.RootGFID, fmt.Sprint(i), ""), "user.a", 2000))
	}
	names := slices.Repeat([]string{"user.a"}, 1000)
	_, err := r.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "0", Want: names})
	if fop.Errno(err) != syscall.E2BIG {
		t.Errorf("a lookup of 2 MB of xattrs: %v, want E2BIG", err)
	}
	root, err := r.bricks[0].Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
	must(t, err)
	defer root.Dir.Close()
	list, err := root.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 64 << 10, Want: names[:100]})
	must(t, err)
	if n := len(list.Entries); n == 0 || n > 6 || list.EOF {
		t.Errorf("a listing has %d entries of 200 kB each, want about 1 MiB and more to come", n)
	}
}
