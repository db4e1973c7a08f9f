// Package graphs runs the conformance suite on whole graphs: the volfiles that the
// daemon would make for a volume, brick processes' and mount's translators in one
// process, the real protocol between them, bricks on disk.
package graphs

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/quota"
	"github.com/gofs/gofs/xlators/client/shard"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/client/writebehind"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

// newDisk mounts an XFS filesystem in memory until the test ends. Discarding it is much cheaper than removing the
// hundreds of directories that each brick has.
func newDisk(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "gofs-graphs")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	const script = `truncate -s 2G "$1/img"; mkfs.xfs -q "$1/img"; mkdir "$1/xfs"; mount -o loop "$1/img" "$1/xfs"`
	if out, err := exec.Command("sh", "-ec", script, "sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("bricks need a loop device with XFS: %v\n%s", err, out)
	}
	disk := filepath.Join(dir, "xfs")
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Errorf("cannot unmount %s: %v", disk, err)
		}
	})
	return disk
}

// open starts a volume of n bricks and returns a client's view of it.
func open(t *testing.T, disk string, n int, v volgen.Volume) xlator.Xlator {
	t.Helper()
	return openWith(t, disk, n, v, func(connect xlator.New) xlator.New { return connect })
}

// openWith is open with something put above each connection to a brick.
func openWith(t *testing.T, disk string, n int, v volgen.Volume, wrap func(xlator.New) xlator.New) xlator.Xlator {
	t.Helper()
	v.Name, v.ID, v.Level = "v", fop.NewGFID().String(), feature.Oldest
	ports := map[string]int{}
	root, err := os.MkdirTemp(disk, "volume")
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		dir := filepath.Join(root, fmt.Sprint("b", i))
		v.Bricks = append(v.Bricks, volgen.Brick{ID: fmt.Sprintf("v-client-%d", i), Host: "127.0.0.1", Path: dir})
	}
	for i := range v.Bricks {
		ports[v.Bricks[i].Path] = startBrick(t, &v, i)
	}
	resolve := func(ctx context.Context, host, brick string) (client.Place, error) {
		return client.Place{Port: ports[brick]}, nil
	}
	var bricks, sets []xlator.Xlator
	types := map[string]xlator.New{"protocol/client": wrap(collect(&bricks, client.New(resolve, nil))),
		"cluster/replicate": collect(&sets, afr.New), "cluster/disperse": collect(&sets, disperse.New),
		"cluster/distribute": dht.New, "debug/io-stats": iostats.New, "performance/md-cache": mdcache.New,
		"performance/write-behind": writebehind.New, "features/shard": shard.New, "features/quota": quota.New,
		"features/trash": trash.New}
	top, err := graph.Build(volgen.ClientGraph(&v).String(), types, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { top.Close() })
	awaitRoot(t, top)
	awaitSteady(t, bricks, sets)
	return top
}

// collect wraps a constructor, and appends what it builds to list.
func collect(list *[]xlator.Xlator, build xlator.New) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := build(env, opts, subvols)
		if err == nil {
			*list = append(*list, x)
		}
		return x, err
	}
}

// awaitSteady returns when every brick is connected and every set has found its bricks sound. Each of these steps ends
// all delegations, and a reply that is in flight at that moment may come without its parent's attributes.
func awaitSteady(t *testing.T, bricks, sets []xlator.Xlator) {
	t.Helper()
	for _, b := range bricks {
		awaitUp(b)
	}
	deadline := time.Now().Add(time.Minute)
	for _, s := range sets {
		for {
			if _, sound := s.(xlator.Delegator).DelegationTerm(); sound {
				break
			}
			if time.Now().After(deadline) {
				t.Fatal("a set does not find its bricks sound")
			}
			time.Sleep(time.Millisecond)
		}
	}
}

// awaitUp returns when x is up, and those that watched it before have been told.
func awaitUp(x xlator.Xlator) {
	up := make(chan struct{}, 1)
	x.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp {
			select {
			case up <- struct{}{}:
			default:
			}
		}
	})
	<-up
}

// awaitRoot returns when a quorum of bricks takes part, so that the root can be changed.
func awaitRoot(t *testing.T, top xlator.Xlator) {
	t.Helper()
	awaitUp(top)
	req := fop.Req{Caller: &fop.Caller{}}
	for {
		_, err := top.Lookup(t.Context(), &fop.LookupReq{Req: req, GFID: fop.RootGFID})
		if err == nil {
			_, err = top.Setattr(t.Context(), &fop.SetattrReq{Req: req, GFID: fop.RootGFID, Valid: fop.SetMode,
				Mode: 0o755})
		}
		if err == nil {
			return
		}
		if fop.Errno(err) != syscall.ENOTCONN {
			t.Fatal(err)
		}
	}
}

func startBrick(t *testing.T, v *volgen.Volume, i int) int {
	t.Helper()
	path := v.Bricks[i].Path
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(path, ".glusterfs"), 0o700); err != nil {
		t.Fatal(err)
	}
	id, err := fop.ParseGFID(v.ID)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Setxattr(path, "trusted.glusterfs.volume-id", id[:], 0); err != nil {
		t.Fatalf("bricks need trusted xattrs, and so root: %v", err)
	}
	brick, err := stack.Open(volgen.BrickGraph(v, i).String(), stack.Config{})
	if err != nil {
		t.Fatal(err)
	}
	top := brick.Finish(stack.Restart{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := server.New(top, server.Config{VolumeID: v.ID, Volume: v.Name, Brick: path})
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Serve(context.Background(), l)
	}()
	t.Cleanup(func() {
		s.Close()
		<-done
		top.Close()
	})
	return l.Addr().(*net.TCPAddr).Port
}

// without is what a volume does not let users do: layers keep their own xattrs, and
// several subvolumes cannot exchange names in one step.
// Hidden names answer ENOENT to some removals, where a brick says EPERM.
var without = []xlatortest.Feature{xlatortest.Xattrop, xlatortest.InternalXattr, xlatortest.HiddenNames}

func TestConformance(t *testing.T) {
	checksums := map[string]string{volgen.Bitrot: "on"}
	for name, c := range map[string]struct {
		bricks  int
		v       volgen.Volume
		without []xlatortest.Feature
	}{
		"distribute 1": {1, volgen.Volume{}, nil},
		"distribute 3": {3, volgen.Volume{}, []xlatortest.Feature{xlatortest.Exchange,
			xlatortest.ParentIatts}},
		"replica 3": {3, volgen.Volume{Replica: 3, Options: checksums}, nil},
		"dispersed": {3, volgen.Volume{Replica: 3, Redundancy: 1, Options: checksums},
			[]xlatortest.Feature{xlatortest.Checksums}},
		"sharded": {4, volgen.Volume{Replica: 2, Sharded: true, Options: map[string]string{"features.shard": "on",
			"features.shard-block-size": "64KB"}}, []xlatortest.Feature{xlatortest.Exchange, xlatortest.ParentIatts,
			xlatortest.CopyRange, xlatortest.Checksums}},
		"quota": {1, volgen.Volume{Quota: volgen.Quota{Version: 1,
			Limits: []volgen.Limit{{Dir: fop.RootGFID.String(), Inodes: 1 << 30}}}}, nil},
		"trash off": {1, volgen.Volume{Trashes: true}, nil},
		"arbiter":   {3, volgen.Volume{Replica: 3, Arbiter: 1}, nil},
		"trailing arbiter": {3, volgen.Volume{Replica: 3, Arbiter: 1,
			Options: map[string]string{"cluster.trailing-arbiter": "always"}}, nil},
		"distributed replica 2": {4, volgen.Volume{Replica: 2}, []xlatortest.Feature{xlatortest.Exchange,
			xlatortest.ParentIatts}},
	} {
		t.Run(name, func(t *testing.T) {
			disk := newDisk(t)
			xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return open(t, disk, c.bricks, c.v) },
				append(c.without, without...)...)
		})
	}
}
