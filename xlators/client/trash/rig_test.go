package trash

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A rig is a distributed volume in memory with a trash, and one user at a time.
type rig struct {
	*testing.T
	top   xlator.Xlator
	below *interrupter
	uid   uint32
	pid   uint32
	now   time.Time // of the client; each request takes a millisecond

	mu       sync.Mutex
	problems []string
}

// An interrupter calls before ahead of each change of a name, which fails if that does.
type interrupter struct {
	xlator.Volume
	before func() error
}

func interrupt[Q, R any](x *interrupter, ctx context.Context, do func(context.Context, Q) (*R, error), q Q) (*R,
	error) {
	if x.before != nil {
		if err := x.before(); err != nil {
			return nil, err
		}
	}
	return do(ctx, q)
}

func (x *interrupter) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return interrupt(x, ctx, x.Volume.Mkdir, q)
}

func (x *interrupter) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return interrupt(x, ctx, x.Volume.Link, q)
}

func (x *interrupter) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return interrupt(x, ctx, x.Volume.Unlink, q)
}

func (x *interrupter) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return interrupt(x, ctx, x.Volume.Rmdir, q)
}

func (x *interrupter) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	return interrupt(x, ctx, x.Volume.Rename, q)
}

func must[R any](r R, err error) R {
	if err != nil {
		panic(err)
	}
	return r
}

func newRig(t *testing.T, opts xlator.Options) *rig {
	var sets []xlator.Xlator
	for range 3 {
		sets = append(sets, must(locks.New(xlator.Env{}, nil, []xlator.Xlator{must(mem.New(xlator.Env{}, nil, nil))})))
	}
	r := &rig{T: t, now: time.Now().Truncate(time.Second)}
	r.below = &interrupter{Volume: must(dht.New(xlator.Env{Name: "v"}, xlator.Options{}, sets)).(xlator.Volume)}
	t.Cleanup(func() { r.below.Close() })
	r.stat("/")
	r.remount(opts)
	return r
}

func (r *rig) remount(opts xlator.Options) {
	all := xlator.Options{"trash": "on"}
	maps.Copy(all, opts)
	r.top = must(New(xlator.Env{}, all, []xlator.Xlator{r.below}))
}

func (r *rig) req() fop.Req {
	r.now = r.now.Add(time.Millisecond)
	return fop.Req{Caller: &fop.Caller{UID: r.uid, GID: r.uid, PID: r.pid, Time: fop.TimeOf(r.now)}}
}

func (r *rig) admin() *Trash {
	r.problems = nil
	return &Trash{Volume: r.below, Problem: func(path string, err error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.problems = append(r.problems, fmt.Sprint(path, ": ", err))
	}}
}

// stat returns zero if there is no such file.
func (r *rig) stat(p string) fop.Iatt {
	a := must(lookup(r.Context(), r.below, fop.RootGFID, ""))
	for _, name := range splitPath(p) {
		a, _ = lookup(r.Context(), r.below, a.GFID, name)
	}
	return a
}

func (r *rig) at(p string) (fop.GFID, string) { return r.stat(path.Dir(p)).GFID, path.Base(p) }

func (r *rig) mkdir(p string, mode uint32) {
	dir, name := r.at(p)
	must(r.top.Mkdir(r.Context(), &fop.MkdirReq{Req: r.req(), Parent: dir, Name: name, GFID: fop.NewGFID(),
		Mode: mode}))
}

func (r *rig) write(p, content string) {
	dir, name := r.at(p)
	f := must(r.top.Create(r.Context(), &fop.CreateReq{Req: r.req(), Parent: dir, Name: name, GFID: fop.NewGFID(),
		Mode: 0o644, Flags: 2})).File
	defer f.Close()
	must(f.Writev(r.Context(), &fop.WritevReq{Req: r.req(), Data: []byte(content)}))
}

func (r *rig) link(old, p string) {
	dir, name := r.at(p)
	must(r.top.Link(r.Context(), &fop.LinkReq{Req: r.req(), GFID: r.stat(old).GFID, Parent: dir, Name: name}))
}

func (r *rig) rename(old, p string) error {
	q := &fop.RenameReq{Req: r.req()}
	q.OldParent, q.OldName = r.at(old)
	q.NewParent, q.NewName = r.at(p)
	_, err := r.top.Rename(r.Context(), q)
	return err
}

func (r *rig) names(p string) (names []string) {
	r.admin().list(r.Context(), r.stat(p).GFID, func(entries []fop.Dirent) error {
		for _, e := range entries {
			names = append(names, e.Name)
		}
		return nil
	})
	slices.Sort(names)
	return names
}

// tryRemove is rm -r.
func (r *rig) tryRemove(p string) (err error) {
	dir, name := r.at(p)
	if a := r.stat(p); !a.IsDir() {
		_, err = r.top.Unlink(r.Context(), &fop.UnlinkReq{Req: r.req(), Parent: dir, Name: name})
		return err
	}
	for _, child := range r.names(p) {
		if err := r.tryRemove(path.Join(p, child)); err != nil {
			return err
		}
	}
	_, err = r.top.Rmdir(r.Context(), &fop.RmdirReq{Req: r.req(), Parent: dir, Name: name})
	return err
}

func (r *rig) remove(paths ...string) {
	r.Helper()
	for _, p := range paths {
		if err := r.tryRemove(p); err != nil {
			r.Fatalf("rm -r %s: %v", p, err)
		}
	}
}

func (r *rig) read(p string) string {
	a := r.stat(p)
	f := must(r.below.Open(r.Context(), &fop.OpenReq{Req: asRoot(), GFID: a.GFID})).File
	defer f.Close()
	content := make([]byte, a.Size)
	must(f.Readv(r.Context(), &fop.ReadvReq{Req: asRoot(), Buf: content}))
	return string(content)
}

// describe returns all that a restore has to bring back of a tree.
func (r *rig) describe(p string, withTimes bool) string {
	a := r.stat(p)
	text := fmt.Sprintf("%s %o %d:%d", p, a.StMode(), a.UID, a.GID)
	if withTimes || !a.IsDir() {
		text += fmt.Sprint(" ", a.Mtime)
	}
	text += fmt.Sprint(must(r.below.Getxattr(r.Context(), &fop.GetxattrReq{Req: asRoot(), GFID: a.GFID})).Xattrs)
	if !a.IsDir() {
		return fmt.Sprintln(text, a.GFID, a.Nlink, r.read(p))
	}
	text += "\n"
	for _, name := range r.names(p) {
		text += r.describe(path.Join(p, name), withTimes)
	}
	return text
}

func (r *rig) entries(s Selection) []*Entry {
	entries, _, err := r.admin().List(r.Context(), s, 1000)
	if err != nil || r.problems != nil {
		r.Fatal(err, r.problems)
	}
	return entries
}

// has checks the paths in the trash, the oldest first.
func (r *rig) has(want string) {
	r.Helper()
	var paths []string
	for _, e := range slices.Backward(r.entries(Selection{})) {
		paths = append(paths, e.Path)
	}
	if got := strings.Join(paths, " "); got != want {
		r.Fatalf("the trash has %q, not %q", got, want)
	}
}

func (r *rig) restore(s Selection, into string) {
	r.Helper()
	if err := r.admin().Restore(r.Context(), s, into); err != nil || r.problems != nil {
		r.Fatal(err, r.problems)
	}
}
