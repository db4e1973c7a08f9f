// Package devices is what a daemon does for the devices of its own node. It claims disks, makes and copies the
// directories of reserved bricks, and removes those of discarded ones.
//
// A node's state may be old or lost. So a directory is never removed because the state lacks it, but only if the state
// names it as a store.Discard and the disk agrees (clear.go). No path is given to two bricks, ever.
package devices

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pkg/xattr"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// markFile is in a device's directory and holds its ID. Without it the disk is not mounted, or is another one.
	markFile = ".gofs-device"
	// looking is the pause between two comparisons of the disks with a state that does not change.
	looking = 2 * time.Second
	// examineTime is how long a survey waits for a disk. Those who ask wait longer for the node.
	examineTime = 5 * time.Second
)

// Devices are the devices of this node. All methods may be called concurrently.
type Devices struct {
	pool   *pool.Pool
	bricks *bricks.Bricks
	mounts string // the directory below which raw disks are mounted
	log    *slog.Logger

	claiming  sync.Mutex // held while a disk is claimed, mounted or released
	examining singleflight.Group

	mu     sync.Mutex
	busy   map[string]bool      // guarded by mu; the paths of bricks that are being made or removed
	clones map[string]*progress // guarded by mu; by the Order of their reservations
	// arrivals end the streams that are filling directories, by their paths; guarded by mu.
	arrivals map[string]context.CancelFunc
}

// New creates the Devices of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, b *bricks.Bricks, mounts string, routes mgmt.Routes, log *slog.Logger) *Devices {
	ds := &Devices{pool: p, bricks: b, mounts: mounts, log: log, busy: map[string]bool{},
		arrivals: map[string]context.CancelFunc{}}
	mgmt.MemberClaimDevice.Handle(routes, ds.claim)
	mgmt.MemberCheckDevice.Handle(routes, ds.check)
	mgmt.MemberReleaseDevice.Handle(routes, mgmt.Done(ds.release))
	mgmt.MemberDevices.Handle(routes, ds.survey)
	mgmt.MemberBrickDisks.Handle(routes, ds.brickDisks)
	mgmt.MemberEmptyDisks.Handle(routes, ds.emptyDisks)
	mgmt.MemberMakeBricks.Handle(routes, mgmt.Done(ds.makeBricks))
	mgmt.MemberClone.Handle(routes, ds.cloneProgress)
	return ds
}

// Run makes the disks follow the state until ctx ends.
func (ds *Devices) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { // apart: a volume that grows must not wait while a large brick is removed
		var qs quotas
		ds.repeat(ctx, func(context.Context) error { return qs.follow(ds.pool.State(), ds.pool.Self()) })
	})
	ds.repeat(ctx, ds.reconcile)
}

// repeat calls follow after each change of the state, and now and then, until ctx ends.
func (ds *Devices) repeat(ctx context.Context, follow func(context.Context) error) {
	said := ""
	for {
		changed := ds.pool.Changed()
		err := follow(ctx)
		if err != nil && err.Error() != said && ctx.Err() == nil {
			ds.log.Warn("the devices do not match the pool's configuration yet", "error", err)
		}
		said = fmt.Sprint(err)
		select {
		case <-changed:
		case <-time.After(looking):
		case <-ctx.Done():
			return
		}
	}
}

// reconcile mounts raw disks, tells the pool of filesystems that have grown, and removes discarded bricks.
func (ds *Devices) reconcile(ctx context.Context) error {
	var errs []error
	s := ds.pool.State()
	for _, d := range ds.own(s) {
		errs = append(errs, ds.keepMounted(ctx, d), keepBeside(s, d), ds.followSize(ctx, d))
	}
	for _, x := range s.Discards {
		if x.Node == ds.pool.Self() && ds.pool.Led() && ctx.Err() == nil {
			errs = append(errs, ds.clear(ctx, s.Devices[x.Device], &x))
		}
	}
	return errors.Join(errs...)
}

// own lists the devices of this node.
func (ds *Devices) own(s *store.State) (out []*store.Device) {
	for _, d := range s.DeviceList() {
		if d.Node == ds.pool.Self() {
			out = append(out, d)
		}
	}
	return out
}

// totalSlack is by how many bytes a filesystem's size may vary without news: that of ZFS does so all the time.
const totalSlack = 64 << 20

func (ds *Devices) followSize(ctx context.Context, d *store.Device) error {
	if err := checkPresent(d); err != nil || d.Total == 0 || !ds.pool.Led() {
		return err
	}
	total, _, err := measure(d.Dir)
	if err == nil && max(total, d.Total)-min(total, d.Total) > totalSlack {
		_, err = ds.pool.Commit(ctx, &store.Command{ResizeDevice: &store.ResizeDevice{ID: d.ID, Total: total}})
	}
	return err
}

// markOf returns the ID of the device in dir; "": it is none.
func markOf(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, markFile))
	return strings.TrimSpace(string(text))
}

// checkPresent refuses a device whose directory does not show its disk.
func checkPresent(d *store.Device) error {
	if markOf(d.Dir) != d.ID {
		return fmt.Errorf("the disk of device %s is not mounted at %s, or cannot be read", d.Name(), d.Dir)
	}
	return nil
}

// take marks a brick's directory as being worked on, unless it is already. Then done must be called.
func (ds *Devices) take(path string) (done func(), ok bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.busy[path] {
		return nil, false
	}
	ds.busy[path] = true
	return func() {
		ds.mu.Lock()
		defer ds.mu.Unlock()
		delete(ds.busy, path)
	}, true
}

// survey answers mgmt.MemberDevices.
func (ds *Devices) survey(ctx context.Context, q *mgmt.SurveyReq) (map[string]mgmt.Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*pool.Attempt) // a node that stays behind must not delay each command
	defer cancel()
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return nil, err
	}
	out := map[string]mgmt.Survey{}
	var mu sync.Mutex // guards out
	var wg sync.WaitGroup
	for _, d := range ds.own(ds.pool.State()) {
		wg.Go(func() {
			r := ds.examineInTime(d, q.Strays)
			mu.Lock()
			defer mu.Unlock()
			out[d.ID] = r
		})
	}
	wg.Wait()
	return out, nil
}

// examineInTime gives up on a disk that hangs. Nothing can end that system call, so later callers share it rather than
// each losing a thread of their own.
func (ds *Devices) examineInTime(d *store.Device, strays bool) mgmt.Survey {
	done := ds.examining.DoChan(fmt.Sprint(d.ID, strays), func() (any, error) { return ds.examine(d, strays), nil })
	select {
	case r := <-done:
		return r.Val.(mgmt.Survey)
	case <-time.After(examineTime):
		return mgmt.Survey{Problem: fmt.Sprintf("its disk did not respond within %v", examineTime)}
	}
}

func (ds *Devices) examine(d *store.Device, strays bool) (r mgmt.Survey) {
	err := checkPresent(d)
	if err == nil && unix.Access(d.Dir, unix.W_OK) == unix.EROFS { // as ext4 is after an error
		err = fmt.Errorf("the filesystem at %s is read-only", d.Dir)
	}
	if err == nil {
		r.Filesystem = bricks.SpaceOf(d.Dir).Filesystem
		_, r.Available, err = measure(d.Dir)
	}
	if err == nil && strays {
		r.Strays, err = ds.strays(d)
	}
	if err != nil {
		r.Problem = err.Error()
	}
	return r
}

// strays lists the bricks on a device that the state does not know.
func (ds *Devices) strays(d *store.Device) (out []string, err error) {
	entries, err := os.ReadDir(d.Dir)
	s, known := ds.pool.State(), map[string]bool{}
	know := func(bricks ...store.Brick) {
		for _, b := range bricks {
			known[b.Path] = known[b.Path] || b.Node == d.Node
		}
	}
	for _, v := range s.Volumes {
		know(v.Bricks...)
	}
	for _, r := range s.Reservations {
		know(r.Bricks...)
	}
	for _, x := range s.Discards {
		know(x.Brick)
	}
	for _, j := range s.Moves() {
		know(j.Move.To)
	}
	for _, e := range entries {
		if path := filepath.Join(d.Dir, e.Name()); !known[path] && isBrick(path) {
			out = append(out, path)
		}
	}
	return out, err
}

func isBrick(dir string) bool {
	_, err := xattr.LGet(dir, fop.VolumeIDXattr)
	return err == nil
}
