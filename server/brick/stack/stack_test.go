package stack_test

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A copy of the disk that is taken just after a sync stands for a power failure.
func TestSyncedMarkIsInTheIndex(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "mkfs.btrfs")
	ctx, q := t.Context(), fop.Req{Caller: &fop.Caller{Role: fop.Healer}}
	for name, sync := range map[string]func(xlator.File) error{
		"fsync": func(f xlator.File) error { _, err := f.Fsync(ctx, &fop.FsyncReq{Req: q}); return err },
		"O_SYNC": func(f xlator.File) error {
			_, err := f.Writev(ctx, &fop.WritevReq{Req: q, Data: []byte("new"), Flags: syscall.O_SYNC})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, g := t.TempDir(), fop.NewGFID()
			check := func(_ any, err error) {
				if t.Helper(); err != nil {
					t.Fatal(err)
				}
			}
			sh := func(script string) {
				if out, err := exec.Command("sh", "-ec", "cd $0; "+script, dir).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
			}
			t.Cleanup(func() { syscall.Unmount(dir+"/disk", syscall.MNT_DETACH) })
			sh("truncate -s 128M image; mkfs.btrfs -q image; mkdir disk; mount -o loop image disk; mkdir disk/b")
			v := volgen.Volume{Name: "v", ID: fop.RootGFID.String(), Replica: 3,
				Bricks: []volgen.Brick{{ID: "v-client-0", Path: dir + "/disk/b"}, {}, {}}}
			check(nil, syscall.Setxattr(dir+"/disk/b", "trusted.glusterfs.volume-id", fop.RootGFID[:], 0))
			s, err := stack.Open(volgen.BrickGraph(&v, 0).String(), stack.Config{})
			check(nil, err)
			created, err := s.Base.Create(ctx,
				&fop.CreateReq{Req: q, Parent: fop.RootGFID, Name: "f", GFID: g, Flags: syscall.O_RDWR})
			check(nil, err)
			sh("sync -f disk")

			check(s.Base.Xattrop(ctx, &fop.XattropReq{Req: q, GFID: g, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{{Name: "trusted.afr.v-client-1", Value: changes.One(changes.Data).Bytes()}}}))
			check(nil, sync(created.File))
			sh("cp --sparse=always image crashed")
			created.File.Close()
			s.Base.Close()

			sh("umount disk; mount -o loop crashed disk")
			check(syscall.Getxattr(dir+"/disk/b/f", "trusted.afr.v-client-1", nil))
			check(os.Stat(dir + "/disk/b/.glusterfs/indices/xattrop/" + g.String()))
		})
	}
}
