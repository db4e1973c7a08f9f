package heal_test

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

var ctx = context.Background()

// A rig is a replica set on disks, with a client and a healer that each have their own
// connections.
type rig struct {
	t       *testing.T
	dirs    []string
	bricks  []xlator.Xlator
	arbiter bool
	client  xlator.Xlator
	links   []*faults.Faults // the client's
	healer  *heal.Healer
	hlinks  []*faults.Faults // the healer's
	opts    xlator.Options
}

func newRig(t *testing.T, n int, isArbiter bool, opts xlator.Options) *rig {
	t.Helper()
	var dirs []string
	for i := range n {
		dirs = append(dirs, diskInMemory(t))
		if err := os.Chmod(dirs[i], 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return newRigOn(t, dirs, isArbiter, opts)
}

// newRigOn is newRig with a brick in each of these directories.
func newRigOn(t *testing.T, dirs []string, isArbiter bool, opts xlator.Options) *rig {
	tier.Root(t)
	r := &rig{t: t, arbiter: isArbiter, opts: xlator.Options{"post-op-delay-secs": "0"}, dirs: dirs,
		bricks: make([]xlator.Xlator, len(dirs))}
	for i := range dirs {
		r.start(i)
	}
	maps.Copy(r.opts, opts)
	r.mount()
	r.connectHealer(heal.PolicyNone)
	t.Cleanup(func() {
		r.unmount()
		for _, b := range r.bricks {
			b.Close()
		}
	})
	return r
}

// diskInMemory returns a new directory for a brick. Each brick has hundreds of directories, which a disk makes and
// removes slowly. Discarding a filesystem of its own, where one can be mounted, is cheaper still.
func diskInMemory(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "heal")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if !testing.Short() && unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=700") == nil {
		t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	}
	return dir
}

// start makes the graph of brick i.
func (r *rig) start(i int) {
	v := volgen.Volume{Name: "v", Replica: len(r.dirs),
		Options: map[string]string{"storage.health-check-interval": "0"}}
	if r.arbiter {
		v.Arbiter = 1
	}
	for _, dir := range r.dirs {
		v.Bricks = append(v.Bricks, volgen.Brick{Path: dir})
	}
	g := volgen.BrickGraph(&v, i)
	for _, n := range g.Nodes { // neither the volume nor its bricks have IDs
		n.Options = slices.DeleteFunc(n.Options, func(o volfile.Option) bool { return o.Value == "" })
	}
	// The tests change single bricks without leaving marks. With upcall's watches, a client would ask only one brick.
	substitutes := map[string]xlator.New{"features/upcall": stack.Omit}
	brick, err := stack.Open(g.String(), stack.Config{Substitutes: substitutes})
	if err != nil {
		r.t.Fatal(err)
	}
	r.bricks[i] = brick.Finish(stack.Restart{})
	posix.ReleaseUnlinked(brick.Posix)
}

// connect makes connections to all bricks.
func (r *rig) connect(id uint64) (links []*faults.Faults, subs []xlator.Xlator) {
	for _, b := range r.bricks {
		f, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{b})
		if err != nil {
			r.t.Fatal(err)
		}
		f.(*faults.Faults).SetClient(id)
		links = append(links, f.(*faults.Faults))
		subs = append(subs, f)
	}
	return links, subs
}

func (r *rig) keys() (keys []string) {
	for i := range r.dirs {
		keys = append(keys, fmt.Sprint("v-client-", i))
	}
	return keys
}

func (r *rig) mount() {
	var subs []xlator.Xlator
	r.links, subs = r.connect(1)
	o := xlator.Options{"afr-pending-xattr": strings.Join(r.keys(), ",")}
	if r.arbiter {
		o["arbiter-count"] = "1"
	}
	maps.Copy(o, r.opts)
	var err error
	if r.client, err = afr.New(xlator.Env{Name: "v-replicate-0"}, o, nopClose(subs)); err != nil {
		r.t.Fatal(err)
	}
}

// unmount gives up all locks; the bricks stay.
func (r *rig) unmount() {
	if r.client != nil {
		r.client.Close()
		r.client = nil
	}
}

// remount makes marks final: everything that a client does late is done.
func (r *rig) remount() {
	r.unmount()
	r.mount()
}

// nopClose keeps a client's end from closing the bricks.
func nopClose(xs []xlator.Xlator) (out []xlator.Xlator) {
	for _, x := range xs {
		out = append(out, stays{x})
	}
	return out
}

type stays struct{ xlator.Xlator }

func (stays) Close() error { return nil }

func (r *rig) connectHealer(p heal.Policy) { r.healer, r.hlinks = r.newHealer(2, p) }

// newHealer makes a healer with its own connections.
func (r *rig) newHealer(id uint64, p heal.Policy) (*heal.Healer, []*faults.Faults) {
	links, subs := r.connect(id)
	cfg := heal.Config{Name: "v-replicate-0", Names: r.keys(), Arbiter: -1, Quorum: quorum.Rule{N: len(r.dirs)},
		Policy: p}
	for _, k := range r.keys() {
		cfg.Keys = append(cfg.Keys, "trusted.afr."+k)
	}
	if len(r.dirs) > 2 {
		cfg.Quorum.Type = quorum.Auto
	}
	if r.arbiter {
		cfg.Arbiter = len(r.dirs) - 1
	}
	return heal.New(cfg, subs), links
}

// without does something while brick i is unreachable for the client.
func (r *rig) without(i int, f func()) {
	r.t.Helper()
	r.remount()
	r.links[i].SetDown(true)
	f()
	r.unmount()
	r.mount()
}

// healAll heals until nothing is pending and returns the sum of what was done.
func (r *rig) healAll() (sum healing.Outcome) {
	r.t.Helper()
	r.remount()
	for round := 0; ; round++ {
		gs := r.pending()
		if len(gs) == 0 {
			return sum
		}
		var last string
		got := xlator.Each(len(gs), func(k int) (healing.Outcome, error) { return r.healer.Inode(ctx, gs[k]) })
		for k, g := range gs {
			o := got[k].Reply
			if got[k].Err != nil {
				r.t.Fatalf("healing %v: %v", g, got[k].Err)
			}
			if o.Kind == healing.Failed || o.Kind == healing.SplitBrain {
				r.t.Fatalf("healing %v: %+v", g, o)
			}
			sum.BytesWritten += o.BytesWritten
			sum.BytesCompared += o.BytesCompared
			sum.NamesMade += o.NamesMade
			sum.NamesRemoved += o.NamesRemoved
			last = fmt.Sprintf("%v: %+v", g, o)
		}
		if round == 60 {
			r.t.Fatalf("still pending after %d rounds: %v, last %s", round, gs, last)
		}
	}
}

func (r *rig) pending() (gs []fop.GFID) {
	r.t.Helper()
	for i := range r.bricks {
		err := r.healer.Pending(ctx, i, func(g fop.GFID) error {
			if !slices.Contains(gs, g) {
				gs = append(gs, g)
			}
			return nil
		})
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return gs
}

// tree describes what is on a brick's disk: one line per name.
func (r *rig) tree(i int) string {
	r.t.Helper()
	isArbiter := r.arbiter && i == len(r.dirs)-1
	var lines []string
	err := filepath.WalkDir(r.dirs[i], func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.Name() == ".glusterfs" {
			return fs.SkipDir
		}
		r.writeTimes(i, path)
		lines = append(lines, r.describe(i, path, isArbiter))
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	sort.Strings(lines)
	return strings.Join(lines, "\n")
}

// writeTimes has the brick write an inode's times, which otherwise reach the disk within a
// second: asking for them raw does that.
func (r *rig) writeTimes(i int, path string) {
	var g fop.GFID
	if n, err := unix.Lgetxattr(path, "trusted.gfid", g[:]); err != nil || n != len(g) {
		return // told by what is compared
	}
	r.bricks[i].Getxattr(ctx, &fop.GetxattrReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: g,
		Name: "trusted.glusterfs.mdata", Internal: true})
}

func (r *rig) describe(i int, path string, isArbiter bool) string {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		r.t.Fatal(err)
	}
	name, _ := filepath.Rel(r.dirs[i], path)
	line := fmt.Sprintf("%s mode %o owner %d:%d rdev %d", name, st.Mode, st.Uid, st.Gid, st.Rdev)
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		b, err := os.ReadFile(path)
		if err != nil {
			r.t.Fatal(err)
		}
		line += fmt.Sprintf(" links %d", st.Nlink)
		if !r.arbiter || !isArbiter {
			line += fmt.Sprintf(" size %d sum %x", len(b), xxhash.Sum64(b))
		}
	case unix.S_IFLNK:
		to, _ := os.Readlink(path)
		line += " -> " + to
	}
	return line + r.xattrs(path, r.arbiter && st.Mode&unix.S_IFMT == unix.S_IFREG)
}

// xattrs describes those that must agree; marks must be zero.
func (r *rig) xattrs(path string, noTimes bool) (out string) {
	buf := make([]byte, 64<<10)
	n, err := unix.Llistxattr(path, buf)
	if err != nil {
		r.t.Fatal(err)
	}
	names := strings.Split(strings.TrimSuffix(string(buf[:n]), "\x00"), "\x00")
	sort.Strings(names)
	for _, name := range names {
		if name == "" || name == "trusted.glusterfs.volume-id" || noTimes && name == "trusted.glusterfs.mdata" ||
			strings.Contains(name, "SGI_ACL") {
			continue
		}
		v := make([]byte, 64<<10)
		n, err := unix.Lgetxattr(path, name, v)
		if err != nil {
			r.t.Fatal(err)
		}
		v = v[:n]
		if name == "trusted.glusterfs.mdata" && n == 57 {
			v = v[:41] // without atime, which reading moves
		}
		if strings.HasPrefix(name, "trusted.afr.") {
			if strings.Trim(string(v), "\x00") != "" {
				out += fmt.Sprintf(" MARK %s=%x", name, v)
			}
			continue
		}
		out += fmt.Sprintf(" %s=%x", name, v)
	}
	return out
}

// wantEqual compares all bricks' trees.
func (r *rig) wantEqual() string {
	r.t.Helper()
	for _, b := range r.bricks { // times reach the disk
		if _, err := b.Release(ctx, &fop.ReleaseReq{Req: req(), Sync: true}); err != nil {
			r.t.Fatal(err)
		}
	}
	first := r.tree(0)
	if strings.Contains(first, "MARK") {
		r.t.Errorf("marks are left:\n%s", first)
	}
	for i := 1; i < len(r.dirs); i++ {
		got := r.tree(i)
		if r.arbiter && i == len(r.dirs)-1 {
			got = dataless(got)
			if want := dataless(first); got != want {
				r.t.Errorf("the arbiter differs:\n%s", diff(want, got))
			}
			continue
		}
		if got != first {
			r.t.Errorf("brick %d differs:\n%s", i, diff(first, got))
		}
	}
	return first
}

// dataless takes size and content out of a tree's description.
func dataless(tree string) string {
	var out []string
	for l := range strings.SplitSeq(tree, "\n") {
		if a, b, ok := strings.Cut(l, " size "); ok {
			f := strings.SplitN(b, " ", 4) // size, "sum", sum, the rest
			l = a
			if len(f) == 4 {
				l += " " + f[3]
			}
		}
		out = append(out, l)
	}
	return strings.Join(out, "\n")
}

func diff(a, b string) string {
	as, bs := strings.Split(a, "\n"), strings.Split(b, "\n")
	var out []string
	for _, l := range as {
		if !slices.Contains(bs, l) {
			out = append(out, "- "+l)
		}
	}
	for _, l := range bs {
		if !slices.Contains(as, l) {
			out = append(out, "+ "+l)
		}
	}
	return strings.Join(out, "\n")
}

func req() fop.Req {
	return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9, Time: fop.TimeOf(time.Now())}}
}

// What follows are a program's calls; x is what it calls.

func mkdir(t *testing.T, x xlator.Xlator, dir fop.GFID, name string) fop.GFID {
	t.Helper()
	g := fop.NewGFID()
	if _, err := x.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o755}); err != nil {
		t.Fatalf("Mkdir(%s): %v", name, err)
	}
	return g
}

func create(t *testing.T, x xlator.Xlator, dir fop.GFID, name, content string) fop.GFID {
	t.Helper()
	g := fop.NewGFID()
	r, err := x.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatalf("Create(%s): %v", name, err)
	}
	defer r.File.Close()
	if content != "" {
		if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(content)}); err != nil {
			t.Fatalf("Writev(%s): %v", name, err)
		}
	}
	return g
}

func write(t *testing.T, x xlator.Xlator, g fop.GFID, off int64, data []byte) {
	t.Helper()
	r, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	defer r.File.Close()
	if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Off: off, Data: data}); err != nil {
		t.Fatal(err)
	}
}

func rename(t *testing.T, x xlator.Xlator, od fop.GFID, on string, nd fop.GFID, nn string) {
	t.Helper()
	if _, err := x.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: od, OldName: on, NewParent: nd,
		NewName: nn}); err != nil {
		t.Fatalf("Rename(%s, %s): %v", on, nn, err)
	}
}

func unlink(t *testing.T, x xlator.Xlator, dir fop.GFID, name string) {
	t.Helper()
	if _, err := x.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name}); err != nil {
		t.Fatalf("Unlink(%s): %v", name, err)
	}
}

func rmdir(t *testing.T, x xlator.Xlator, dir fop.GFID, name string) {
	t.Helper()
	if _, err := x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: name}); err != nil {
		t.Fatalf("Rmdir(%s): %v", name, err)
	}
}

func ok[R any](t *testing.T) func(R, error) {
	return func(_ R, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// What is dirty is undone last: a brick that fails between two counters, as for want of space, still
// knows that something was under way.
func TestDirtyLast(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	r.remount()
	mark := fop.Xattr{Name: changelog.DirtyKey, Value: changes.One(changes.Data, changes.Metadata).Bytes()}
	for _, b := range r.bricks {
		ok[*fop.XattropReply](t)(b.Xattrop(ctx, &fop.XattropReq{GFID: g, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{mark}}))
	}
	r.hlinks[2].SetDown(true)
	var blamed atomic.Int64
	r.hlinks[0].SetRule(func(_ fop.Fop, q any) faults.Action {
		rel, is := q.(*fop.ReleaseReq)
		for k := 0; is && k < len(rel.Items); k++ {
			for n, x := range rel.Items[k].Undo {
				if x.Name == "trusted.afr.v-client-2" {
					blamed.Add(1)
				} else if x.Name == changelog.DirtyKey && n < len(rel.Items[k].Undo)-1 {
					t.Errorf("what is dirty is undone before %s", rel.Items[k].Undo[n+1].Name)
				}
			}
		}
		return faults.Action{}
	})
	if o, err := r.healer.Inode(ctx, g); err != nil || blamed.Load() == 0 {
		t.Errorf("healing: %+v, %v; blamed %d times", o, err, blamed.Load())
	}
	r.hlinks[2].SetDown(false)
	r.healAll()
}

// TestHealedBesideAFailedDisk: a client has died in a write, and brick 0 grants locks, but its disk does nothing. The
// two others are a quorum, and have to agree all the same (rebalanced replica 3, seed 1663).
func TestHealedBesideAFailedDisk(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	r.remount()
	for i := range r.bricks {
		r.mark(i, g, changelog.DirtyKey, changes.One(changes.Data))
	}
	write(t, r.bricks[1], g, 4, []byte(" and more"))
	r.hlinks[0].SetRule(func(op fop.Fop, q any) (a faults.Action) {
		if rel, is := q.(*fop.ReleaseReq); op != fop.OpInodelk && (!is || rel.Sync) {
			a.Err = syscall.EIO
		}
		return a
	})
	if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind > healing.Partly {
		t.Errorf("healing: %+v, %v", o, err)
	}
	for i := 1; i < 3; i++ {
		if marks := r.xattrs(filepath.Join(r.dirs[i], "f"), true); strings.Contains(marks, changelog.DirtyKey) ||
			!strings.Contains(marks, "v-client-0") {
			t.Errorf("brick %d has%s; want blame of brick 0, and no dirty mark", i, marks)
		}
	}
	r.hlinks[0].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

// TestDecidedBesideMarksThatStay: a client has died in a change, and brick 0 cannot undo its dirty mark. The copies
// agree after healing, and a program that waits for that goes on (rebalanced replica 3, seed 33671).
func TestDecidedBesideMarksThatStay(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "text")
	r.remount()
	for i := range r.bricks {
		r.mark(i, g, changelog.DirtyKey, changes.One(changes.Data, changes.Metadata))
	}
	write(t, r.bricks[1], g, 4, []byte(" and more"))
	r.links[0].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if rel, is := q.(*fop.ReleaseReq); is {
			for k := range rel.Items {
				rel.Items[k].Undo = nil // the lock is given up all the same
			}
		}
		return a
	})
	decide := &fop.DecideReq{Req: req(), GFID: g, What: fop.DecideAttributes}
	if _, err := r.client.Decide(ctx, decide); err != nil {
		t.Error(err)
	}
	for i := range r.dirs {
		if text, err := os.ReadFile(filepath.Join(r.dirs[i], "f")); string(text) != "text and more" {
			t.Errorf("brick %d has %q, %v", i, text, err)
		}
	}
	r.links[0].SetRule(nil)
}
