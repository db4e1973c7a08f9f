package posix

import (
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// grantDisk mounts a new filesystem of 600 MiB with the directories a and b.
func grantDisk(t *testing.T, mkfs string) string {
	tier.Root(t)
	dir := t.TempDir()
	sh := exec.Command("sh", "-ec",
		"truncate -s 600M img; "+mkfs+" -q img; mkdir m; mount -o loop img m; mkdir m/a m/b")
	sh.Dir = dir
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Cleanup(func() { syscall.Unmount(dir+"/m", syscall.MNT_DETACH) })
	return dir + "/m"
}

func grantBrick(t *testing.T, dir, limit string) *brick {
	x, err := New(xlator.Env{}, xlator.Options{"directory": dir, "size-limit": limit}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	return x.(*brick)
}

func askGrant(b *brick, client uint64, want, committed fop.Space) fop.Space {
	return b.grant(&fop.GrantReq{Req: fop.Req{Caller: &fop.Caller{Client: client}}, Want: want, Committed: committed})
}

func putFile(t *testing.T, b *brick, by fop.Caller, size int) error {
	g := fop.NewGFID()
	_, err := b.Mknod(t.Context(), &fop.MknodReq{Req: fop.Req{Caller: &by}, Parent: fop.RootGFID, Name: g.String(),
		GFID: g, Type: fop.TypeReg, Mode: 0o644, Copy: &fop.Copy{Content: make([]byte, size)}})
	return err
}

// takeSpace allocates all that a brick allows, and returns how many bytes that was.
func takeSpace(t *testing.T, b *brick) (size int64) {
	c, err := b.Create(t.Context(), &fop.CreateReq{Parent: fop.RootGFID, Name: "hog", GFID: fop.NewGFID(),
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	defer c.File.Close()
	for n := int64(1 << 30); n >= block; {
		if _, err := c.File.Fallocate(t.Context(), &fop.FallocateReq{Off: size, Len: n}); err == nil {
			size += n
		} else {
			n /= 2
		}
	}
	return size
}

// Whoever exhausts whichever resource, the holder of a grant can use all of it, and no more.
func TestGrantIsHonoured(t *testing.T) {
	for _, k := range []struct {
		name, mkfs, limit string
		exhaust           func(t *testing.T, b *brick, disk string)
	}{
		{"another client", "mkfs.xfs", "0", func(t *testing.T, b *brick, _ string) { takeSpace(t, b) }},
		{"size limit", "mkfs.xfs", "400000000", func(t *testing.T, b *brick, _ string) { takeSpace(t, b) }},
		{"a local process", "mkfs.xfs", "0", func(_ *testing.T, _ *brick, disk string) {
			exec.Command("sh", "-c", "fallocate -l $(($(df -B1 --output=avail $0 | tail -1) - 1000000)) $0/hog; "+
				"cat /dev/zero >>$0/hog", disk).Run()
		}},
		{"inodes of a shared disk", "mkfs.ext4 -N 7200", "0", func(t *testing.T, _ *brick, disk string) {
			for other := grantBrick(t, disk+"/b", "0"); putFile(t, other, fop.Caller{}, 0) == nil; {
			}
		}},
	} {
		t.Run(k.name, func(t *testing.T) {
			disk := grantDisk(t, k.mkfs)
			synctest.Test(t, func(t *testing.T) {
				const files, size = 100, 64 << 10
				b, want := grantBrick(t, disk+"/a", k.limit), fop.Space{Bytes: files * size, Inodes: files}
				if got := askGrant(b, 1, want, fop.Space{}); got != want {
					t.Fatalf("granted %+v, want %+v", got, want)
				}
				k.exhaust(t, b, disk)
				if got := askGrant(b, 1, want, want); got != (fop.Space{}) {
					t.Errorf("a full brick has granted %+v", got)
				}
				for _, by := range []fop.Caller{{Client: 1}, {Client: 2, Granted: true}} {
					if err := putFile(t, b, by, size); !fop.IsFull(err) {
						t.Errorf("%+v has no grant to use, but got %v", by, err)
					}
				}
				n := 0
				for n < 3*files && putFile(t, b, fop.Caller{Client: 1, Granted: true}, size) == nil {
					n++
				}
				if n < files || n == 3*files {
					t.Errorf("a grant for %d files was good for %d", files, n)
				}
			})
		})
	}
}

// Clients that hold grants without using them, or that disconnect, do not keep a volume from being filled.
func TestGrantsAreRecalled(t *testing.T) {
	for _, limit := range []string{"0", "400000000"} {
		disk := grantDisk(t, "mkfs.xfs")
		synctest.Test(t, func(t *testing.T) {
			b, want := grantBrick(t, disk+"/a", limit), fop.Space{Bytes: 32 << 20, Inodes: 100}
			before, _ := b.Statfs(t.Context(), &fop.StatfsReq{})
			askGrant(b, 1000, want, fop.Space{})
			b.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1000})
			for client := range uint64(100) {
				askGrant(b, client, want, fop.Space{})
				time.AfterFunc(time.Second, func() { askGrant(b, client, want, fop.Space{}) })
			}
			if got, free := takeSpace(t, b), int64(before.Bavail*before.Frsize); got < free-1<<20 {
				t.Errorf("limit %s: only %d of %d free bytes could be used", limit, got, free)
			}
		})
	}
}
