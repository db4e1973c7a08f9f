package heal_test

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// What real disks do to attributes while they are healed.

func someCapability() []byte {
	return []byte{1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
}

func someACL() []byte {
	const none = math.MaxUint32
	return fop.ACL{{Tag: fop.ACLUserObj, Perm: 7, ID: none}, {Tag: fop.ACLUser, Perm: 7, ID: 1000},
		{Tag: fop.ACLGroupObj, Perm: 5, ID: none}, {Tag: fop.ACLMask, Perm: 7, ID: none},
		{Tag: fop.ACLOther, Perm: 0, ID: none}}.Bytes()
}

func (r *rig) setXattr(g fop.GFID, name string, v []byte) {
	r.t.Helper()
	ok[*fop.InodeReply](r.t)(r.client.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
		Xattrs: []fop.Xattr{{Name: name, Value: v}}}))
}

// resetBrick is reset-brick: on a new disk, or (same) in the emptied directory, as the daemon leaves it.
func (r *rig) resetBrick(i int, same bool) {
	r.unmount()
	r.bricks[i].Close()
	if same {
		es, _ := os.ReadDir(r.dirs[i])
		for _, e := range es {
			os.RemoveAll(filepath.Join(r.dirs[i], e.Name()))
		}
		buf := make([]byte, 4096)
		n, _ := unix.Listxattr(r.dirs[i], buf)
		for name := range bytes.SplitSeq(buf[:n], []byte{0}) {
			if bytes.HasPrefix(name, []byte("trusted.")) {
				unix.Removexattr(r.dirs[i], string(name))
			}
		}
	} else {
		r.dirs[i] = diskInMemory(r.t)
	}
	r.start(i)
	for k := range r.bricks {
		r.mark(k, fop.RootGFID, "trusted.afr."+r.keys()[i],
			changes.One(changes.Data, changes.Metadata, changes.Entry))
	}
	r.mount()
	r.connectHealer(heal.PolicyNone)
}

// TestCapabilityIsHealed: healing a file's data does not take its capabilities.
func TestCapabilityIsHealed(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "ping", "old")
	r.without(0, func() {
		write(t, r.client, g, 0, []byte("new program"))
		r.setXattr(g, "security.capability", someCapability())
	})
	r.healAll()
	r.wantEqual()
}

// TestCapabilityOnNewDisks: nor does it when one disk after the other is replaced.
func TestCapabilityOnNewDisks(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "ping", string(bytes.Repeat([]byte("x"), 100<<10)))
	r.setXattr(g, "security.capability", someCapability())
	for k := range 2 {
		r.resetBrick(k, false)
		r.healAll()
		for i, d := range r.dirs {
			if _, err := unix.Getxattr(d+"/ping", "security.capability", nil); err != nil {
				t.Errorf("after %d new disks, brick %d: %v", k+1, i, err)
			}
		}
	}
}

// TestReservedSpaceIsHealed: a brick that has missed a fallocate gets the space.
func TestReservedSpaceIsHealed(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "x")
	r.without(0, func() {
		o, err := r.client.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer o.File.Close()
		ok[*fop.InodeReply](t)(o.File.Fallocate(ctx, &fop.FallocateReq{Req: req(), Len: 8 << 20}))
	})
	r.healAll()
	for i, d := range r.dirs {
		var st unix.Stat_t
		unix.Stat(d+"/f", &st)
		if st.Blocks*512 < 8<<20 {
			t.Errorf("brick %d: size %d, %d blocks", i, st.Size, st.Blocks)
		}
	}
}

// TestInheritFromStale: files are made in a directory of which one copy has missed what they inherit.
func TestInheritFromStale(t *testing.T) {
	for _, what := range []string{"acl", "setgid"} {
		t.Run(what, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			dir := mkdir(t, r.client, fop.RootGFID, "d")
			r.without(0, func() {
				if what == "acl" {
					r.setXattr(dir, fop.ACLDefault, someACL())
					return
				}
				ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dir,
					Valid: fop.SetMode | fop.SetGID, Mode: 0o2775, GID: 500}))
			})
			ok[*fop.LookupReply](t)(r.client.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "d"}))
			create(t, r.client, dir, "f", "text")
			mkdir(t, r.client, dir, "sub")
			r.healAll()
			r.wantEqual()
		})
	}
}

// TestResetInherits: the brick's root has a default ACL, or is setgid, when .glusterfs is made in it. Files elsewhere
// inherit nothing of that.
func TestResetInherits(t *testing.T) {
	for _, what := range []string{"acl", "setgid"} {
		t.Run(what, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			dir := mkdir(t, r.client, fop.RootGFID, "d")
			root := req()
			root.Caller.UID, root.Caller.GID = 0, 0
			ok[*fop.EntryReply](t)(r.client.Mknod(ctx, &fop.MknodReq{Req: root, Parent: dir, Name: "secret",
				GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o640}))
			if what == "acl" {
				r.setXattr(fop.RootGFID, fop.ACLDefault, someACL())
			} else {
				ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID,
					Valid: fop.SetMode | fop.SetGID, Mode: 0o2775, GID: 500}))
			}
			r.resetBrick(0, true)
			r.healAll()
			ok[*fop.EntryReply](t)(r.client.Mknod(ctx, &fop.MknodReq{Req: root, Parent: dir, Name: "later",
				GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o640}))
			r.healAll()
			r.wantEqual()
		})
	}
}

// TestManyLinks: on ext4 all xattrs of an inode share one block, which its names fill. Marks find space all the same.
func TestManyLinks(t *testing.T) {
	tier.Root(t)
	disk := t.TempDir()
	if out, err := exec.Command("sh", "-c", `mkfs.ext4 -q "$0/image" 256M && mount -o loop "$0/image" "$0"`,
		disk).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { unix.Unmount(disk, unix.MNT_DETACH) })
	var dirs []string
	for i := range 3 {
		dirs = append(dirs, filepath.Join(disk, fmt.Sprint(i)))
		os.Mkdir(dirs[i], 0o755)
	}
	r := newRigOn(t, dirs, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	for k := range 100 {
		ok[*fop.EntryReply](t)(r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID,
			Name: fmt.Sprint("link", k)}))
	}
	names := func() int { n, _ := unix.Listxattr(r.dirs[0]+"/f", nil); return n }
	before := names()
	r.client.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
		Xattrs: []fop.Xattr{{Name: "user.big", Value: make([]byte, 8000)}}})
	if now := names(); now < before/2 {
		t.Errorf("an xattr that never fits has left %d bytes of %d in the list of xattrs", now, before)
	}
	r.setXattr(g, "user.a", make([]byte, 100))
	for i := range 3 {
		r.without(i, func() {
			if _, err := r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
				Mode: 0o600 + uint32(i)}); err != nil {
				t.Errorf("chmod without brick %d: %v", i, err)
			}
		})
		r.healAll()
	}
	r.resetBrick(0, false)
	r.healAll()
	if _, err := os.Stat(r.dirs[0] + "/f"); err != nil {
		t.Error("on the new disk:", err)
	}
}

// TestWrongCopyIsNotGood: a new file's copy has inherited wrongly. A chmod counts on it only when it is healed, also
// under the file's first lease.
func TestWrongCopyIsNotGood(t *testing.T) {
	r := newRig(t, 3, false, xlator.Options{"post-op-delay-secs": "1"})
	dir, g := mkdir(t, r.client, fop.RootGFID, "d"), fop.NewGFID()
	r.without(2, func() { r.setXattr(dir, fop.ACLDefault, someACL()) })
	made, err := r.client.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: "f", GFID: g,
		Mode: 0o644, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	defer made.File.Close()
	r.links[0].SetDown(true)
	ok[*fop.InodeReply](t)(r.client.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}))
	if _, err := unix.Getxattr(r.dirs[2]+"/d/f", fop.ACLAccess, nil); err != nil {
		t.Errorf("the ACL of the copy that made the quorum: %v", err)
	}
}

// TestXattrsTradeSpace: on ext4 all xattrs of an inode share one block. One has grown into the space that another one
// has given up.
func TestXattrsTradeSpace(t *testing.T) {
	r := newRigOn(t, []string{t.TempDir(), t.TempDir(), t.TempDir()}, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	r.setXattr(g, "user.b", make([]byte, 2500))
	r.without(0, func() {
		r.setXattr(g, "user.b", []byte("short"))
		r.setXattr(g, "user.a", make([]byte, 2500))
	})
	r.healAll()
	r.wantEqual()
}
