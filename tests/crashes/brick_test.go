package crashes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	volumeID = "3bc3bed0-d02d-4ad2-a877-13068e2904ac"
	// patience is how long anything may take.
	patience = 2 * time.Minute
)

// A brick is a process of the binary under test, the first of a set of three, and this test's connections to it.
type brick struct {
	dir    string // has the volfile, the log, the admin socket and the mount point of the brick's disk
	volume volgen.Volume

	process *exec.Cmd
	port    int
	admin   *mgmt.Client
	live    xlator.Xlator
	crashes *xlator.Crashes
}

// newBrick defines a volume with quotas, which serves the snapshots 1 to 3 once they are taken. It has the oldest
// feature level, so that other releases can be tested too.
func newBrick(dir string, checksums, dispersed bool) *brick {
	b := &brick{dir: dir}
	b.volume = volgen.Volume{Name: "v", ID: volumeID, Replica: 3, Level: feature.Supported().Oldest,
		Options: map[string]string{"features.bitrot": "off"},
		Quota:   volgen.Quota{Version: 1, Limits: []volgen.Limit{{Dir: gfid("d").String(), Bytes: 1 << 30}}}}
	if checksums {
		b.volume.Options["features.bitrot"] = "on"
	}
	if dispersed {
		b.volume.Redundancy = 1
	}
	for i := range 3 {
		b.volume.Bricks = append(b.volume.Bricks, volgen.Brick{ID: fmt.Sprint("v-client-", i), Path: b.path()})
		b.volume.Snapshots = append(b.volume.Snapshots,
			volgen.Snapshot{ID: uint64(i + 1), Active: true, Holders: []string{"v-client-0"}})
	}
	return b
}

func (b *brick) mountPoint() string { return b.dir + "/disk" }
func (b *brick) path() string       { return b.mountPoint() + "/brick" }
func (b *brick) isDispersed() bool  { return b.volume.Redundancy > 0 }

func (b *brick) handle(l label) string {
	g := gfid(l).String()
	return filepath.Join(b.path(), fop.HiddenDir, g[:2], g[2:4], g)
}

// create makes the brick's directory, as volume create does.
func (b *brick) create() error {
	id, err := fop.ParseGFID(volumeID)
	return errors.Join(err, os.Mkdir(b.path(), 0o755), syscall.Setxattr(b.path(), fop.VolumeIDXattr, id[:], 0))
}

// keeps reports whether the volume has not deleted a snapshot.
func (b *brick) keeps(id fop.SnapshotID) bool {
	return slices.ContainsFunc(b.volume.Snapshots, func(s volgen.Snapshot) bool { return s.ID == id })
}

// start starts the process and connects to it. Even after an error, stop has to follow.
func (b *brick) start(ctx context.Context) error {
	volfile, socket, log := b.dir+"/volfile", b.dir+"/socket", b.dir+"/log"
	os.Remove(log)
	os.Remove(socket)
	if err := os.WriteFile(volfile, []byte(volgen.BrickGraph(&b.volume, 0).String()), 0o600); err != nil {
		return err
	}
	config := child.Config{VolfilePath: volfile, Volume: "v", VolumeID: volumeID, Path: b.path(), Listen: "127.0.0.1",
		Socket: socket, LogFile: "-"}
	process := config.Command(context.Background(), gofs)
	process.Path = gofs
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := gofsd.Start(process, log); err != nil {
		return err
	}
	b.process, b.crashes = process, new(xlator.Crashes)
	err := gofsd.Eventually(patience, func() (err error) {
		b.admin, err = mgmt.Dial(ctx, socket)
		return err
	})
	if err != nil {
		text, _ := os.ReadFile(log)
		return fmt.Errorf("the brick does not start: %w\n%s", err, text)
	}
	status, err := mgmt.AskStatus.Call(ctx, b.admin, nil)
	if err == nil {
		b.port = status.Port
		b.live, err = b.connect(0)
	}
	return err
}

// connect connects to a snapshot, or to the live brick if that is 0. It does so as a healer, whom a quarantine lets in.
func (b *brick) connect(id fop.SnapshotID) (xlator.Xlator, error) {
	env := xlator.Env{Name: "v-client-0", Log: slog.New(slog.DiscardHandler), Crashes: b.crashes}
	seconds := fmt.Sprint(patience.Seconds())
	x, err := client.New(nil, nil)(env, xlator.Options{"remote-host": "127.0.0.1", "remote-port": strconv.Itoa(b.port),
		"remote-subvolume": b.path(), "volume": "v", "confirms": "on", "snapshot": fmt.Sprint(id),
		feature.Option: fmt.Sprint(b.volume.Level), "ping-timeout": seconds}, nil)
	if err != nil {
		return nil, err
	}
	up := make(chan struct{})
	isUp := sync.OnceFunc(func() { close(up) })
	x.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp {
			isUp()
		}
	})
	select {
	case <-up:
		return x, nil
	case <-time.After(patience):
		return nil, errors.Join(errors.New("the brick admits no client"), x.Close())
	}
}

// stop ends the process with a signal, if it runs, and returns an error unless it has ended in order.
func (b *brick) stop(signal syscall.Signal) error {
	if b.process == nil {
		return nil
	}
	b.process.Process.Signal(signal)
	err := b.process.Wait()
	if b.admin != nil {
		b.admin.Close()
	}
	if b.live != nil {
		b.live.Close()
	}
	b.process, b.admin, b.live = nil, nil, nil
	return err
}
