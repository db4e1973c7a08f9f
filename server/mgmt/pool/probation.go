package pool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Any nearby machine may probe a new daemon, and then writes its configuration. So the node is on probation until root
// runs "gofs peer confirm" on it. Meanwhile the pool gets only directories that were new or empty when it first named
// them, and that are not the system's. The node remembers those as its grants.
//
// A hostile pool need not use our commands, so the checks are in two places: where another daemon names a path in a
// request, and in State, which leaves out whatever has a path here without a grant.
//
// Probation outlasts a detach, since the pool can cause one.

// grants are the directories that a node on probation has given to its pool.
type grants struct {
	Bricks  []string `json:"bricks,omitempty"`
	Devices []string `json:"devices,omitempty"` // each may have any bricks directly in it
}

// probation is what a Pool keeps for a node on probation.
type probation struct {
	on      atomic.Bool // as savedFile.Probation
	skipped atomic.Bool // hook scripts have not been run

	mu       sync.Mutex   // guards the rest, and is held while grants are made
	full     *store.State // the last that was screened
	screened *store.State
	withheld error // why that lacks something
}

// beginProbation is called before this node joins a pool. It does nothing if root here has asked for that.
func (p *Pool) beginProbation() error {
	if f := p.saved.now(); !f.FirstHour || f.Probation != nil || p.inviter.Load() != nil {
		return nil
	}
	p.probation.on.Store(true)
	return p.saved.setGrants(&grants{})
}

// confirm answers mgmt.PeerConfirm. REST must not offer it, since the pool can create logins.
func (p *Pool) confirm(ctx context.Context, _ *mgmt.None) error {
	withheld := p.Withheld()
	p.probation.mu.Lock()
	err := p.saved.setGrants(nil)
	p.probation.on.Store(false)
	p.probation.mu.Unlock()
	if err != nil || withheld == "" {
		return err
	}
	_, err = p.Commit(ctx, &store.Command{SetNode: new(p.self())}) // any change has the bricks looked at again
	return err
}

// CheckWipe returns an error unless the pool may destroy what is on a disk.
func (p *Pool) CheckWipe() error {
	if !p.probation.on.Load() {
		return nil
	}
	return unconfirmed(errors.New("it does not wipe disks"))
}

// MayRunHooks is asked when there are scripts to run.
func (p *Pool) MayRunHooks() bool {
	on := p.probation.on.Load()
	p.probation.skipped.Store(on)
	return !on
}

func unconfirmed(why error) error {
	return mgmt.Errorf("that server was probed in its first hour, when anybody could have done so, and %v. Check "+
		"'gofs pool list' there, and run 'gofs peer confirm'", why)
}

// GrantBrick returns an error unless the pool may use dir as a brick.
func (p *Pool) GrantBrick(dir string) error {
	return p.withGrants(func(g *grants) error { return g.addBrick(dir) })
}

// CheckBrick is GrantBrick for a question about dir, which grants nothing.
func (p *Pool) CheckBrick(dir string) error {
	return p.withGrants(func(g *grants) error { return new(*g).addBrick(dir) })
}

// GrantDevice returns an error unless the pool may use dir as a device. isOurs says that this daemon has chosen dir,
// as the mount point of a disk.
func (p *Pool) GrantDevice(dir string, isOurs bool) error {
	return p.withGrants(func(g *grants) error {
		if slices.Contains(g.Devices, dir) {
			return nil
		}
		err := checkEmptyDirectory(dir)
		if err == nil && !isOurs {
			err = g.checkPlace(dir)
		}
		if err == nil {
			g.Devices = append(g.Devices, dir)
		}
		return err
	})
}

// withGrants calls change if this node is on probation, and saves what that has granted.
func (p *Pool) withGrants(change func(*grants) error) error {
	if !p.probation.on.Load() {
		return nil
	}
	p.probation.mu.Lock()
	defer p.probation.mu.Unlock()
	return p.changeGrants(change)
}

// changeGrants is withGrants with probation.mu held.
func (p *Pool) changeGrants(change func(*grants) error) error {
	was := p.saved.now().Probation
	if was == nil {
		return nil
	}
	g := &grants{slices.Clip(was.Bricks), slices.Clip(was.Devices)}
	if err := change(g); err != nil {
		return unconfirmed(fmt.Errorf("it takes only new, empty bricks outside the system's directories: %w", err))
	}
	if len(g.Bricks) == len(was.Bricks) && len(g.Devices) == len(was.Devices) {
		return nil
	}
	return p.saved.setGrants(g)
}

func (g *grants) addBrick(dir string) error {
	if !filepath.IsAbs(dir) || filepath.Clean(dir) != dir {
		return fmt.Errorf("%q is not a clean path", dir)
	}
	if slices.Contains(g.Bricks, dir) || slices.Contains(g.Devices, filepath.Dir(dir)) {
		return nil
	}
	if err := g.checkPlace(dir); err != nil {
		return err
	}
	if err := checkEmptyDirectory(dir); err != nil {
		return err
	}
	g.Bricks = append(g.Bricks, dir)
	return nil
}

// checkPlace refuses a directory whose files the system or a user might obey. It also refuses one inside or around a
// brick, where a client could replace a part of the path with a symlink.
func (g *grants) checkPlace(dir string) error {
	parent, err := filepath.EvalSymlinks(filepath.Dir(dir))
	if err != nil {
		return err
	}
	real := filepath.Join(parent, filepath.Base(dir))
	if real == "/" || IsSystemPath(real) {
		return fmt.Errorf("%s belongs to the system", real)
	}
	for above := parent; above != "/"; above = filepath.Dir(above) {
		var st syscall.Stat_t
		if syscall.Stat(above, &st) != nil || st.Uid != 0 && int(st.Uid) != os.Geteuid() {
			return fmt.Errorf("%s belongs to a user", above)
		}
	}
	for _, other := range slices.Concat(g.Bricks, g.Devices) {
		resolved, _ := filepath.EvalSymlinks(other) // "" if it does not exist
		if isNested(dir, other) || resolved != "" && isNested(real, resolved) {
			return fmt.Errorf("%s overlaps with %s", dir, other)
		}
	}
	return nil
}

func isNested(a, b string) bool {
	return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/")
}

// IsSystemPath reports whether the operating system keeps its programs, settings or state at an absolute path.
func IsSystemPath(path string) bool {
	if strings.HasPrefix(path, "/var/tmp/") || strings.HasPrefix(path, "/dev/shm/") {
		return false
	}
	top, _, _ := strings.Cut(path[1:], "/")
	return slices.Contains([]string{"bin", "boot", "dev", "efi", "etc", "lib", "lib32", "lib64", "libx32", "proc",
		"root", "run", "sbin", "sys", "usr", "var"}, top)
}

// checkEmptyDirectory accepts a directory that does not exist, too.
func checkEmptyDirectory(dir string) error {
	f, err := os.OpenFile(dir, syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	names, err := f.Readdirnames(0)
	if slices.ContainsFunc(names, func(name string) bool { return name != "lost+found" }) {
		return fmt.Errorf("%s is not empty", dir)
	}
	return err
}

// Withheld says what probation has kept this node from doing without an error, or returns "".
func (p *Pool) Withheld() string {
	if p.State(); !p.probation.on.Load() {
		return ""
	}
	p.probation.mu.Lock()
	defer p.probation.mu.Unlock()
	switch {
	case p.probation.withheld != nil:
		return "ignores a part of the configuration: " + p.probation.withheld.Error()
	case p.probation.skipped.Load():
		return "does not run its hook scripts"
	}
	return ""
}

// screen returns what this node may act on of a state.
func (p *Pool) screen(s *store.State) *store.State {
	b := &p.probation
	if !b.on.Load() {
		return s
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full == s {
		return b.screened
	}
	before := b.withheld
	var why error
	b.full, b.screened = s, s
	if err := p.changeGrants(func(g *grants) error { b.screened, why = g.screen(s, p.uuid); return nil }); err != nil {
		p.cfg.Log.Warn("cannot record which directories the pool has been given", "error", err)
	}
	if b.withheld = why; why != nil && fmt.Sprint(why) != fmt.Sprint(before) {
		p.cfg.Log.Warn("ignoring a part of the configuration until root runs 'gofs peer confirm'", "reason", why)
	}
	return b.screened
}

// screen returns s without what names a directory of the node self that cannot be granted, and the last such reason.
func (g *grants) screen(s *store.State, self string) (_ *store.State, why error) {
	refuses := func(volume string, bricks ...store.Brick) bool {
		if strings.Contains(volume, "/") { // it goes into the names of files
			why = fmt.Errorf("%q is not the name of a volume", volume)
			return true
		}
		return slices.ContainsFunc(bricks, func(b store.Brick) bool {
			if b.Node != self {
				return false
			}
			err := g.addBrick(b.Path)
			if err != nil {
				why = err
			}
			return err != nil
		})
	}
	next := *s
	next.Volumes, next.Jobs = maps.Clone(s.Volumes), maps.Clone(s.Jobs)
	next.Devices, next.Reservations = maps.Clone(s.Devices), maps.Clone(s.Reservations)
	maps.DeleteFunc(next.Volumes, func(_ string, v *store.Volume) bool { return refuses(v.Name, v.Bricks...) })
	maps.DeleteFunc(next.Reservations, func(name string, r *store.Reservation) bool {
		return refuses(name, r.Bricks...)
	})
	refused := map[*store.Job]bool{}
	for v, j := range s.AllJobs() {
		refused[j] = next.Volumes[v.Name] == nil || j.Move != nil && refuses(v.Name, j.Move.To)
	}
	maps.DeleteFunc(next.Jobs, func(_ string, j *store.Job) bool { return refused[j] })
	maps.DeleteFunc(next.Devices, func(_ string, d *store.Device) bool {
		isForeign := d.Node == self && !slices.Contains(g.Devices, d.Dir)
		if isForeign {
			why = fmt.Errorf("it has not added the device %s", d.Dir)
		}
		return isForeign
	})
	next.Discards = slices.DeleteFunc(slices.Clone(s.Discards), func(x store.Discard) bool {
		return refuses(x.Volume, x.Brick)
	})
	if why == nil {
		return s, nil
	}
	return &next, why
}
