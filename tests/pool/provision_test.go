package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/tests/gofsd"
)

// call calls a method at a node, as root.
func call[Q, R any](n *node, m mgmt.Method[Q, R], q *Q) (r R, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := mgmt.Dial(ctx, n.Path("run/gofsd.socket"))
	if err != nil {
		return r, err
	}
	defer c.Close()
	return m.Call(ctx, c, q)
}

// addDevice adds a directory of the node, and returns the device's name.
func (n *node) addDevice(name string, more ...string) string {
	n.p.T.Helper()
	n.p.Sh("mkdir -p %s", n.Path(name))
	n.Must(append([]string{"device", "add", n.Addr + ":" + n.Path(name), "force"}, more...)...)
	return n.Addr + ":" + n.Path(name)
}

// withDevices makes a pool of three nodes, each with a device of that size.
func withDevices(t *testing.T, size string) *pool {
	p := newPool(t, 3)
	p.probeAll()
	for _, n := range p.nodes {
		n.addDevice("d1", "size", size)
	}
	return p
}

func (p *pool) unmount() { p.T.Helper(); p.Sh("umount %s", p.mnt) }

// df returns the size of the mounted volume, and what is used, in bytes.
func (p *pool) df() (size, used uint64) {
	p.T.Helper()
	var st syscall.Statfs_t
	if err := syscall.Statfs(p.mnt, &st); err != nil {
		p.T.Fatal(err)
	}
	return st.Blocks * uint64(st.Frsize), (st.Blocks - st.Bfree) * uint64(st.Frsize)
}

// fill writes files of 1 MiB until the volume says EDQUOT, and checks that between least and most fitted.
func (p *pool) fill(prefix string, least, most int) {
	p.T.Helper()
	for n := 0; n <= most; n++ {
		err := os.WriteFile(fmt.Sprintf("%s/%s%d", p.mnt, prefix, n), []byte(strings.Repeat("x", 1<<20)), 0o644)
		if errors.Is(err, syscall.EDQUOT) && n >= least {
			return
		} else if err != nil {
			p.T.Fatalf("after %d MiB, of %d at least: %v", n, least, err)
		}
	}
	p.T.Fatalf("more than %d MiB were taken", most)
}

// healed waits until all bricks of a volume serve, and have nothing to heal.
func (p *pool) healed(vol string) {
	p.T.Helper()
	p.eventually(time.Minute, func() string {
		out, err := p.nodes[0].Try("volume", "heal", vol, "info")
		if err != nil || strings.Count(out, "Number of entries: 0") != strings.Count(out, "Brick ") {
			return fmt.Sprint(err, out)
		}
		return ""
	})
}

// drift compares the devices' directories, and the space that is promised there, with the volumes. "": they agree.
func (p *pool) drift() string {
	volumes, err1 := call(p.nodes[0], mgmt.VolumeInfo, nil)
	devices, err2 := call(p.nodes[0], mgmt.DeviceList, nil)
	if err := cmp.Or(err1, err2); err != nil {
		return err.Error()
	}
	var want []string
	var needed, promised uint64
	for _, v := range volumes {
		needed += v.Size*uint64(v.Replica-v.Arbiter) + v.Size/64*uint64(v.Arbiter)
		for _, b := range v.Bricks {
			want = append(want, b.Path)
		}
	}
	for _, d := range devices {
		if promised += d.Promised; d.Promised > d.Size {
			return fmt.Sprintf("more is promised than there is: %+v", d)
		}
	}
	found, _ := filepath.Glob(p.Dir + "/[0-9]*/d[0-9]/[^.]*") // not in the mount, which may be paused
	slices.Sort(found)
	if slices.Sort(want); !slices.Equal(found, want) || needed != promised {
		return fmt.Sprintf("volumes have %d bytes in\n%v\ndevices have %d in\n%v", needed, want, promised, found)
	}
	return ""
}

func TestSizeIsALimit(t *testing.T) {
	for _, copies := range []string{"replica 3", "replica 2 arbiter 1"} {
		t.Run(copies, func(t *testing.T) {
			p := withDevices(t, "16M")
			n := p.nodes[0]
			n.Must(strings.Fields("volume create v size 8M gid 2000 " + copies)...)
			p.mount("v")
			p.Sh(`[ "$(stat -c %%g:%%a %s)" = 2000:2775 ] && mkdir %[1]s/d`, p.mnt)
			if size, _ := p.df(); size != 8<<20 {
				t.Fatalf("df says %d", size)
			}
			p.fill("d/a", 7, 7)
			p.Sh("dd if=/dev/urandom of=%s/d/a0 bs=1M count=1 conv=notrunc,fsync", p.mnt)

			n.Must("volume", "expand", "v", "by", "8M")
			p.fill("d/b", 7, 8)
			n.Refuses("No space", "volume expand v size 48M")
			n.Refuses("cannot shrink", "volume expand v size 4M")
			for _, n := range p.nodes {
				n.addDevice("d2", "size", "64M")
			}
			n.Must("volume", "expand", "v", "size", "48M")
			if size, _ := p.df(); size != 48<<20 {
				t.Fatalf("with a second set df says %d", size)
			}
			p.fill("d/c", 30, 32)

			n.Must("device", "drain", n.Addr+":"+n.Path("d1")) // healing fills a brick to its limit
			p.healed("v")
			p.eventually(time.Minute, p.drift)
			n.Must("device", "remove", n.Addr+":"+n.Path("d1"))
			p.Sh("rm -r %s/d", p.mnt)
			p.eventually(time.Minute, func() string {
				if _, used := p.df(); used > 0 {
					return fmt.Sprintf("an empty volume uses %d bytes", used)
				}
				return ""
			})
		})
	}
}

func TestProvisionRefusals(t *testing.T) {
	p := withDevices(t, "10G")
	n := p.nodes[0]
	device := n.Addr + ":" + n.Path("d1")
	n.Must("peer", "label", n.Addr, "zone", "a", "tag", "tier=gold")
	n.Must("volume", "create", "v", "size", "6G")
	p.Sh("touch %s", n.Path("bricks/file"))
	for _, c := range [][2]string{
		{"needs 3 zones, the pool has 2", "volume create w size 1G strict-zones"},
		{"matches tier=gold, the pool has 1", "volume create w size 1G tag tier=gold"},
		{"already exists", "volume create v size 1G"},
		{"No space", "volume clone v w"},
		{"which is managed by the pool", "volume create w " + device + "/mine force"},
		{"already", "device add " + device},
		{"has data (file)", "device add " + n.Addr + ":" + n.Path("bricks")},
		{"neither a directory nor a disk", "device add " + n.Addr + ":" + n.Path("bricks/file")},
		{"holds 1 brick", "device remove " + device + " force"},
		{"No space", "device drain " + device},
		{"the pool has 2", "volume create w size 1G"}, // the drain has disabled one
	} {
		n.Refuses(c[0], c[1])
	}
	p.mount("v")
	writer, err := os.Create(p.mnt + "/f")
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	if _, err := call(n, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: "v"}); mgmt.ErrorCode(err) != mgmt.CodeInUse {
		t.Fatalf("deleting a mounted volume: %v", err)
	}
	if _, err := call(n, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: "v", Force: true}); err != nil {
		t.Fatal(err)
	}
	p.eventually(time.Minute, p.drift)
}

// TestRequestsAtOnce: each node asks for the same four volumes, of which three have space.
func TestRequestsAtOnce(t *testing.T) {
	p := withDevices(t, "3G")
	var ids [4][3]string
	var wg sync.WaitGroup
	for i := range ids {
		for k, n := range p.nodes {
			wg.Go(func() {
				v, err := call(n, mgmt.VolumeProvision, &mgmt.ProvisionReq{Name: fmt.Sprint("v", i), Size: 1 << 30})
				if err == nil {
					ids[i][k] = v.ID
				} else if mgmt.ErrorCode(err) != mgmt.CodeNoSpace {
					t.Error(err)
				}
			})
		}
	}
	wg.Wait()
	made := slices.DeleteFunc(ids[:], func(of [3]string) bool { return of == [3]string{} })
	if len(made) != 3 || slices.ContainsFunc(made, func(a [3]string) bool { return a[0] != a[1] || a[1] != a[2] }) {
		t.Fatalf("the answers: %q", made)
	}
	p.eventually(time.Minute, p.drift)
}

// TestCloneWhileWritten: a program counts in two files, first in a and then in b. At no moment is b ahead.
func TestCloneWhileWritten(t *testing.T) {
	p := withDevices(t, "10G")
	n := p.nodes[0]
	n.Must("volume", "create", "v", "size", "1G")
	p.mount("v")
	const list = "(find t -printf '%p %y %m %U %n %T@ %l\n' | sort; cat t/d/* t/holes | cksum; getfattr -d t/d/1)"
	p.Sh("cd %s && mkdir -p t/d && for i in $(seq 50); do seq $i 999 >t/d/$i; done && ln t/d/1 t/hard && "+
		"ln -s d t/soft && mkfifo t/fifo && truncate -s 9M t/holes && echo x >>t/holes && chown 7 t/d/2 && "+
		"chmod 4755 t/d/2 && setfattr -n user.k -v v t/d/1 && %s >../before && touch a b", p.mnt, list)
	writer := exec.Command("bash", "-ec", "until [ -e ../enough ]; do echo >>a; sync a; echo >>b; sync b; done")
	writer.Dir = p.mnt
	if err := writer.Start(); err != nil {
		t.Fatal(err)
	}
	out, err := n.Try("volume", "clone", "v", "snapshot", "unstarted")
	p.Sh("touch %s/enough", p.Dir)
	if err := errors.Join(err, writer.Wait()); err != nil {
		t.Fatal(err, out)
	}
	p.Sh("rm -r %s/t", p.mnt)
	p.unmount()
	for range 2 {
		n.Must("volume", "clone", "snapshot", "copy", "size", "2G")
	}
	p.mount("copy")
	p.Sh("cd %s && %s | diff - ../before && d=$(( $(wc -l <a) - $(wc -l <b) )) && [ $d = 0 -o $d = 1 ]", p.mnt, list)
	if size, used := p.df(); size != 2<<30 || used == 0 {
		t.Fatalf("df says %d of %d", used, size)
	}
	p.healed("copy")
}

// The clone of an emptied brick would be an empty copy that no replica blames. A stopped volume has no process to
// notice.
func TestCloneOfEmptiedBrick(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("d1", "size", "32M")
	n.Must("volume", "create", "v", "size", "1M", "none")
	n.Must("volume", "stop", "v")
	p.Sh("b=$(echo %s/v-*) && rm -r $b && mkdir $b", n.Path("d1"))
	n.Refuses("not a brick of volume v", "volume clone v w")
	p.eventually(time.Minute, p.drift)
}

// TestForgottenFreeze: the daemon that clones dies while the bricks are frozen. Programs wait, and see no error.
func TestForgottenFreeze(t *testing.T) {
	t.Parallel() // it waits most of the time
	p := withDevices(t, "10G")
	v, err := call(p.nodes[0], mgmt.VolumeProvision, &mgmt.ProvisionReq{Name: "v", Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	p.mount("v")
	tell := func(i int, freeze bool) error {
		spec := &brickproc.Spec{Volume: "v", Host: v.Bricks[i].Host, Path: v.Bricks[i].Path}
		c, err := mgmt.Dial(t.Context(), brickproc.Socket(p.nodes[i].Path("run"), spec))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if freeze {
			_, err = snap.Freeze.Ask(t.Context(), c, snap.Step{})
		} else {
			_, err = snap.Resume.Ask(t.Context(), c, snap.Step{})
		}
		return err
	}
	if err := cmp.Or(tell(0, true), tell(1, true), tell(2, true)); err != nil {
		t.Fatal(err)
	}
	p.Sh("echo x | dd of=%s/f conv=fsync", p.mnt)
	if tell(0, false) == nil {
		t.Error("a file was written while the bricks were frozen")
	}
	p.healed("v")
}

// TestLostNodeIsReplaced: the bricks of a node that is gone are made anew on another one.
func TestLostNodeIsReplaced(t *testing.T) {
	t.Parallel()
	p := withDevices(t, "10G")
	n, lost := p.nodes[0], p.nodes[1]
	n.Must("volume", "create", "v", "size", "1G", "replica", "2")
	p.mount("v")
	p.Sh("echo x | dd of=%s/f conv=fsync", p.mnt)
	lost.End()
	device := lost.Addr + ":" + lost.Path("d1")
	n.Must("device", "drain", device)
	p.healed("v")
	p.Sh("grep x %s/v-*/f", p.nodes[2].Path("d1"))
	n.Must("device", "remove", device, "force")
	n.Must("peer", "detach", lost.Addr, "force")
}

// loopDisk returns a raw disk of the node.
func (n *node) loopDisk(size string) string {
	n.p.T.Helper()
	n.p.Sh("truncate -s %s %s", size, n.Path("image"))
	out, err := exec.Command("losetup", "--find", "--show", n.Path("image")).CombinedOutput()
	if err != nil {
		n.p.T.Fatal(err, string(out))
	}
	disk := strings.TrimSpace(string(out))
	n.p.T.Cleanup(func() {
		n.End()
		n.p.Sh("umount -l %s; losetup -d %[1]s", disk)
	})
	return disk
}

func TestRawDisk(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	disk := n.loopDisk("1G")
	device := n.Addr + ":" + disk
	p.Sh("mkfs.xfs -q %s && mount %[1]s %s", disk, n.Path("bricks"))
	n.Refuses("mounted elsewhere", "device add "+device+" wipe")
	p.Sh("umount %s", disk)
	n.Refuses("has data (xfs)", "device add "+device+" force")
	n.Must("device", "add", device, "wipe")
	n.Must("volume", "create", "v", "size", "400M", "none")
	p.mountFrom(n.Addr + ":/v")
	p.Sh("seq 100000 >%s/f", p.mnt)
	p.unmount()
	n.Must("volume", "clone", "v", "w", "unstarted")
	p.Sh("xfs_io -r -c 'fiemap -v' %s/*/w-*/f | grep 0x200", n.Path("work-devices")) // its blocks are shared
	n.Refuses("No space", "volume expand w size 1G")

	n.Must("volume", "stop", "v")
	n.End()
	p.Sh("umount %s && truncate -s 2G %s && losetup -c %[1]s", disk, n.Path("image")) // a reboot with a larger disk
	n.Start()
	p.eventually(time.Minute, func() string {
		exec.Command("xfs_growfs", disk).Run()
		if out, err := n.Try("volume", "expand", "w", "size", "1G"); err != nil {
			return out
		}
		return ""
	})
	n.Must("volume", "delete", "v")
	n.Must("volume", "delete", "w")
	marks, _ := filepath.Glob(n.Path("work-devices/*/.gofs-device"))
	survey, err := os.Open(marks[0]) // as the daemon's own surveys have it open now and then
	if err != nil {
		t.Fatal(err)
	}
	removed := make(chan struct{})
	go func() { // the mark is deleted just before the first attempt to unmount
		defer close(removed)
		gofsd.Eventually(patience, func() error { return exec.Command("test", "!", "-e", marks[0]).Run() })
		survey.Close()
	}()
	n.Must("device", "remove", device)
	<-removed
	p.Sh("! findmnt %s", disk)
}

// A device that cannot be mounted is added again under another name. Its empty mount point must not pass for the disk.
func TestAbsentDiskAddedAgain(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	disk := n.loopDisk("1G")
	n.Must("device", "add", n.Addr+":"+disk)
	n.End()
	p.Sh("umount %s && mount -o ro %[1]s %s && ln -s %[1]s %[3]s", disk, n.Path("bricks"), n.Path("alias"))
	n.Start()
	n.Refuses("already", "device add "+n.Addr+":"+n.Path("alias"))
	n.Refuses("No space", "volume create v size 1M none")
}

// TestExpandWhileSetLeaves: space that a leaving set got would go with it.
func TestExpandWhileSetLeaves(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("d1", "size", "32M")
	n.Must("volume", "create", "v", "size", "16M", "none")
	n.Must("volume", "create", "filler", "size", "16M", "none")
	n.addDevice("d2", "size", "32M")
	v, err := call(n, mgmt.VolumeExpand, &mgmt.ExpandReq{Name: "v", By: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	n.Must("volume", "stop", "filler")
	n.Must("volume", "delete", "filler")
	p.eventually(time.Minute, p.drift)
	first := v.Bricks[0].Host + ":" + v.Bricks[0].Path
	n.Must("volume", "remove-brick", "v", first, "start")
	n.Must("volume", "expand", "v", "by", "8M")
	devices, err := call(n, mgmt.DeviceList, nil)
	if err != nil || devices[0].Promised != 16<<20 || devices[1].Promised != 24<<20 {
		t.Errorf("%v: %+v", err, devices)
	}
}

// TestLostStateKeepsBricks: a node that knows nothing any more shows its bricks as strays, and removes none.
func TestLostStateKeepsBricks(t *testing.T) {
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("d1")
	n.Must("volume", "create", "v", "size", "1M", "none")
	n.End()
	p.Sh("rm -r %s", n.Path("work"))
	n.Start()
	p.Sh("rm -f %s", diskcopy.OnDevice(n.Path("d1"))) // as at feature level 1, where nothing can be imported
	n.addDevice("d1")
	n.Must("volume", "create", "v", "size", "1M", "none")
	if _, err := call(n, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: "v"}); err != nil {
		t.Fatal(err)
	}
	if out := n.Must("device", "list"); strings.Count(out, "does not belong to any volume") != 1 {
		t.Fatal(out)
	}
}

// randomRequest makes, expands, clones or deletes one of a few volumes.
func randomRequest(n *node) (err error) {
	name, size := fmt.Sprint("v", rand.N(6)), (1+rand.Uint64N(4))<<30
	switch rand.N(6) {
	case 0, 1:
		_, err = call(n, mgmt.VolumeProvision, &mgmt.ProvisionReq{Name: name, Size: size,
			Placement: mgmt.Placement{Replica: 1 + rand.N(3)}})
	case 2:
		_, err = call(n, mgmt.VolumeExpand, &mgmt.ExpandReq{Name: name, By: size})
	case 3:
		_, err = call(n, mgmt.VolumeClone, &mgmt.CloneReq{Name: name, Source: fmt.Sprint("v", rand.N(6))})
	default:
		_, err = call(n, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: name})
	}
	return err
}

// TestDisksAgreeAfterFailures: daemons die in the middle of random requests. No brick and no space is left behind, and
// each volume that exists serves.
func TestDisksAgreeAfterFailures(t *testing.T) {
	p := withDevices(t, "8G")
	for _, n := range p.nodes {
		n.addDevice("d2", "size", "8G")
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	succeeded := make(chan struct{}, 1)
	var wg sync.WaitGroup
	for _, n := range slices.Concat(p.nodes, p.nodes) {
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				if randomRequest(n) == nil {
					select {
					case succeeded <- struct{}{}:
					default:
					}
				}
			}
		})
	}
	for range 8 {
		for range 4 {
			select {
			case <-succeeded:
			case <-time.After(2 * time.Minute):
				t.Fatal("no request succeeds")
			}
		}
		time.Sleep(rand.N(50 * time.Millisecond))
		n := p.nodes[rand.N(3)]
		[]func(){n.KillDaemon, n.End}[rand.N(2)]()
		n.Start()
	}
	stop()
	wg.Wait()
	p.connected()
	p.eventually(time.Minute, p.drift)
	p.eventually(time.Minute, p.notServing)
	for i := range 6 {
		_, err := call(p.nodes[0], mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: fmt.Sprint("v", i)})
		if err != nil && mgmt.ErrorCode(err) != mgmt.CodeNoVolume {
			t.Fatal(err)
		}
	}
	p.eventually(time.Minute, p.drift)
}

// notServing names a brick that is not online; "": all are.
func (p *pool) notServing() string {
	r, err := call(p.nodes[0], mgmt.VolumeStatus, nil)
	if err != nil || len(r.Away) > 0 {
		return fmt.Sprint("not all nodes answer: ", err)
	}
	for _, v := range r.Volumes {
		if i := slices.IndexFunc(v.Bricks, func(b mgmt.BrickState) bool { return !b.Online }); i >= 0 {
			return fmt.Sprintf("%+v", v.Bricks[i])
		}
	}
	return ""
}

// A brick whose daemon is down may have mounts. Its volume is not deleted.
func TestDeleteWhileDaemonIsOffline(t *testing.T) {
	t.Parallel()
	p := newPool(t, 2)
	p.probeAll()
	p.nodes[1].addDevice("d1")
	p.nodes[0].Must("volume", "create", "v", "size", "1M", "none")
	p.nodes[1].KillDaemon()
	_, err := call(p.nodes[0], mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: "v"})
	if mgmt.ErrorCode(err) != mgmt.CodeInUse {
		t.Errorf("deleting it: %v", err)
	}
}
