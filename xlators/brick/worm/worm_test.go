package worm

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

const commit, retained = 10, 1000 // seconds

// A rig is a brick in memory with the file f, which was just written and is open.
type rig struct {
	*testing.T
	*Enforcer
	clock  retention.Now
	caller fop.Caller // root, with the brick's time unless it has its own
	f      fop.GFID
	open   xlator.File
}

func must[R any](r R, err error) R {
	if err != nil {
		panic(err)
	}
	return r
}

func errOf[R any](_ R, err error) error { return err }

func fileLevel(compliance bool) *retention.Policy {
	return &retention.Policy{NewFiles: true, Deletable: true,
		Terms: retention.Terms{Retention: retained, Commit: commit, Compliance: compliance}}
}

func newRig(t *testing.T, p *retention.Policy) *rig {
	below := must(locks.New(xlator.Env{}, nil, []xlator.Xlator{must(mem.New(xlator.Env{}, nil, nil))}))
	r := &rig{T: t, Enforcer: Over(below, slog.New(slog.DiscardHandler)), caller: fop.Caller{Mount: 1}}
	t.Cleanup(func() { below.Close() })
	r.now = func() retention.Now { return r.clock }
	r.pass(1_000_000)
	r.SetPolicy(p)
	r.f = fop.NewGFID()
	created := r.create("f", r.f)
	r.open = must(r.Open(t.Context(), &fop.OpenReq{Req: fop.OwnRequest(), GFID: r.f, Flags: syscall.O_RDWR})).File
	t.Cleanup(func() { r.open.Close() })
	must(r.Setxattr(t.Context(), &fop.SetxattrReq{Req: r.req(), GFID: r.f, Xattrs: xattr("user.a")}))
	r.expect(errors.Join(r.write(), created.Close()), nil)
	return r
}

func xattr(name string) []fop.Xattr { return []fop.Xattr{{Name: name, Value: []byte{0, 0, 0, 1}}} }

func (r *rig) pass(seconds int64) { r.clock.Earliest += seconds; r.clock.Latest += seconds }

func (r *rig) req() fop.Req {
	c := r.caller
	if c.Time == (fop.Time{}) {
		c.Time.Sec = r.clock.Latest
	}
	return fop.Req{Caller: &c}
}

func (r *rig) expect(got, want error) {
	r.Helper()
	if !errors.Is(got, want) {
		r.Fatalf("got %v, want %v", got, want)
	}
}

func (r *rig) create(name string, g fop.GFID) xlator.File {
	return must(r.Create(r.Context(), &fop.CreateReq{Req: r.req(), Parent: fop.RootGFID, Name: name, GFID: g,
		Mode: 0o644, Flags: syscall.O_RDWR})).File
}

func (r *rig) write() error {
	return errOf(r.open.Writev(r.Context(), &fop.WritevReq{Req: r.req(), Data: []byte("data")}))
}

func (r *rig) unlink() error {
	return errOf(r.Unlink(r.Context(), &fop.UnlinkReq{Req: r.req(), Parent: fop.RootGFID, Name: "f"}))
}

func (r *rig) set(q fop.SetattrReq) error {
	q.Req, q.GFID = r.req(), r.f
	return errOf(r.Setattr(r.Context(), &q))
}

func (r *rig) seal() error { return r.set(fop.SetattrReq{Valid: fop.SetMode, Mode: 0o444}) }

func (r *rig) retainFor(seconds int64) error {
	return r.set(fop.SetattrReq{Valid: fop.SetAtime, Atime: fop.Time{Sec: r.clock.Latest + seconds}})
}

func (r *rig) rename(from, to string, flags uint32) error {
	return errOf(r.Rename(r.Context(), &fop.RenameReq{Req: r.req(), OldParent: fop.RootGFID, OldName: from,
		NewParent: fop.RootGFID, NewName: to, Flags: flags}))
}

// describe returns all that there is to know of f.
func (r *rig) describe() string {
	found := must(r.Lookup(r.Context(), &fop.LookupReq{Req: r.req(), Parent: fop.RootGFID, Name: "f",
		Want: append(retention.Xattrs(), "user.a", "user.b", fop.LinktoXattr)}))
	data := make([]byte, found.Iatt.Size)
	must(r.open.Readv(r.Context(), &fop.ReadvReq{Req: fop.OwnRequest(), Buf: data}))
	return fmt.Sprint(found.Iatt, found.Xattrs, data)
}

// attacks returns ways to change f. The first word of each is its fop.
func (r *rig) attacks() map[string]func() error {
	ctx, root, f, q := r.Context(), fop.RootGFID, r.f, r.req()
	other := func() xlator.File { return r.create("other", fop.NewGFID()) }
	set := func(q fop.SetattrReq) func() error { return func() error { return r.set(q) } }
	fallocate := func(mode uint32) func() error {
		return func() error { return errOf(r.open.Fallocate(ctx, &fop.FallocateReq{Req: q, Mode: mode, Len: 9})) }
	}
	setxattr := func(name string) func() error {
		return func() error { return errOf(r.Setxattr(ctx, &fop.SetxattrReq{Req: q, GFID: f, Xattrs: xattr(name)})) }
	}
	fragment := func(step fop.FragmentStep) func() error {
		return func() error { return errOf(r.Brick().Fragment(ctx, &fop.FragmentReq{Req: q, GFID: f, Step: step})) }
	}
	onto := func(flags uint32) func() error {
		return func() error { other().Close(); return r.rename("other", "f", flags) }
	}
	count := xattr("trusted.ec.size")
	return map[string]func() error{
		"Writev":         r.write,
		"Fallocate":      fallocate(0),
		"Fallocate hole": fallocate(3),
		"Fallocate zero": fallocate(0x10),
		"CopyFileRange": func() error {
			from := other()
			defer from.Close()
			return errOf(from.CopyFileRange(ctx, &fop.CopyRangeReq{Req: q, Len: 1}, r.open))
		},
		"Truncate": func() error { return errOf(r.Truncate(ctx, &fop.TruncateReq{Req: q, GFID: f})) },
		"Open":     func() error { return errOf(r.Open(ctx, &fop.OpenReq{Req: q, GFID: f, Flags: syscall.O_TRUNC})) },

		"Setattr mode":  set(fop.SetattrReq{Valid: fop.SetMode, Mode: 0o666}),
		"Setattr owner": set(fop.SetattrReq{Valid: fop.SetUID, UID: 7}),
		"Setattr mtime": set(fop.SetattrReq{Valid: fop.SetMtime}),
		"Setattr atime": set(fop.SetattrReq{Valid: fop.SetAtime, Atime: fop.Time{Sec: r.clock.Latest - 1}}),

		"Setxattr":     setxattr("user.b"),
		"Setxattr ACL": setxattr("system.posix_acl_access"),
		"Removexattr": func() error {
			return errOf(r.Removexattr(ctx, &fop.RemovexattrReq{Req: q, GFID: f, Names: []string{"user.a"}}))
		},
		"Xattrop": func() error { return errOf(r.Xattrop(ctx, &fop.XattropReq{Req: q, GFID: f, Deltas: count})) },
		"Inodelk": func() error { return errOf(r.Inodelk(ctx, &fop.InodelkReq{Req: q, GFID: f, Mark: count})) },
		"Entrylk": func() error { return errOf(r.Entrylk(ctx, &fop.EntrylkReq{Req: q, GFID: f, Mark: count})) },
		"Release": func() error {
			return errOf(r.Release(ctx, &fop.ReleaseReq{Req: q, Items: []fop.ReleaseItem{{GFID: f, Undo: count}}}))
		},

		"Unlink":          r.unlink,
		"Rmdir":           func() error { return errOf(r.Rmdir(ctx, &fop.RmdirReq{Req: q, Parent: root, Name: "f"})) },
		"Rename":          func() error { return r.rename("f", "g", 0) },
		"Rename over":     onto(0),
		"Rename exchange": onto(fop.RenameExchange),
		"Link": func() error {
			return errOf(r.Link(ctx,
				&fop.LinkReq{Req: q, GFID: f, Parent: root, Name: "g"}))
		},
		// These claim its GFID.
		"Create": func() error {
			return errOf(r.Create(ctx,
				&fop.CreateReq{Req: q, GFID: f, Parent: root, Name: "g"}))
		},
		"Mkdir": func() error { return errOf(r.Mkdir(ctx, &fop.MkdirReq{Req: q, GFID: f, Parent: root, Name: "g"})) },
		"Mknod": func() error {
			return errOf(r.Mknod(ctx, &fop.MknodReq{Req: q, GFID: f, Parent: root, Name: "g", Type: fop.TypeReg}))
		},
		"Symlink": func() error {
			return errOf(r.Symlink(ctx, &fop.SymlinkReq{Req: q, GFID: f, Parent: root, Name: "g", Target: "x"}))
		},

		"Fragment rewind": fragment(fop.FragmentRewind),
		"Fragment begin":  fragment(fop.FragmentBegin),
		"Fragment adopt":  fragment(fop.FragmentAdopt),
	}
}

func methods(types ...reflect.Type) (names []string) {
	for _, t := range types {
		for m := range t.Methods() {
			names = append(names, m.Name)
		}
	}
	return names
}

func TestEveryFopIsJudged(t *testing.T) {
	judged := append(methods(reflect.TypeFor[harmless](), reflect.TypeFor[harmlessFile](),
		reflect.TypeFor[harmlessBrick]()), "Getxattr", "Readdirp", "Brick", "Rot") // TestOnlyServersAreExempt has Rot
	for name := range newRig(t, fileLevel(true)).attacks() {
		judged = append(judged, strings.Fields(name)[0])
	}
	for _, name := range methods(reflect.TypeFor[xlator.Xlator](), reflect.TypeFor[xlator.File](),
		reflect.TypeFor[xlator.Dir](), reflect.TypeFor[xlator.Brick]()) {
		if !slices.Contains(judged, name) {
			t.Errorf("%s is neither among the harmless fops nor among the attacks", name)
		}
	}
}

// Invariant 1. The same request is not refused before the file is sealed, so the refusal is WORM's.
func TestRetainedFileCannotBeChanged(t *testing.T) {
	volume := &retention.Policy{Volume: true, Terms: fileLevel(true).Terms}
	callers := []fop.Caller{{Mount: 1}, {}, {Mount: 1, Server: true}, {Role: fop.Translator}, {Role: fop.Healer},
		{Role: fop.Mover}, {Role: fop.Translator, Time: fop.Unnoticed}, {Time: fop.Time{Sec: 1 << 33}}}
	for name := range newRig(t, volume).attacks() {
		t.Run(name, func(t *testing.T) {
			if err := newRig(t, fileLevel(true)).attacks()[name](); err == syscall.EROFS {
				t.Error("it is refused while the file is writable")
			}
			for _, how := range []string{"chmod", "time", "volume"} {
				for _, caller := range callers {
					if caller.Role == fop.Healer && (name == "CopyFileRange" || strings.HasPrefix(name, "Rename ")) {
						continue // it cannot even create the other file
					}
					r := newRig(t, map[bool]*retention.Policy{false: fileLevel(true), true: volume}[how == "volume"])
					if how == "chmod" {
						r.expect(r.seal(), nil)
					} else {
						r.pass(commit + 1)
					}
					r.caller = caller
					before, err := r.describe(), r.attacks()[name]()
					if err != syscall.EROFS && err != syscall.EACCES || r.describe() != before {
						t.Errorf("sealed by %s, %+v: %v\nbefore: %s\nafter:  %s", how, caller, err, before,
							r.describe())
					}
				}
			}
		})
	}
}

// Invariant 2.
func TestOnlyServersAreExempt(t *testing.T) {
	r := newRig(t, fileLevel(true))
	r.expect(r.seal(), nil)
	r.caller = fop.Caller{Role: fop.Healer}
	r.expect(errOf(r.Brick().Rot(t.Context(), &fop.RotReq{Req: r.req(), GFID: r.f})), syscall.EACCES)
	r.expect(errOf(r.Xattrop(t.Context(), &fop.XattropReq{Req: r.req(), GFID: r.f, Op: fop.XattropAdd32,
		Deltas: xattr(fop.MarkPrefix + "dirty")})), nil)
	r.caller.Server = true
	r.expect(r.write(), nil)
}

func TestClientsCannotForgeTheState(t *testing.T) {
	r := newRig(t, fileLevel(true))
	for _, name := range append(retention.Xattrs(), fop.LinktoXattr) {
		r.expect(errOf(r.Setxattr(t.Context(), &fop.SetxattrReq{Req: r.req(), GFID: r.f, Xattrs: xattr(name)})),
			syscall.EPERM)
	}
	r.expect(errOf(r.Removexattr(t.Context(), &fop.RemovexattrReq{Req: r.req(), GFID: r.f,
		Names: []string{retention.FileXattr}})), syscall.EPERM)
	r.expect(errOf(r.Mknod(t.Context(), &fop.MknodReq{Req: r.req(), Parent: fop.RootGFID, Name: "g",
		GFID: fop.NewGFID(),
		Type: fop.TypeReg, Xattrs: xattr(retention.StateXattr)})), syscall.EPERM)
}

func TestLifeOfAFile(t *testing.T) {
	r := newRig(t, fileLevel(false))
	r.pass(commit)
	r.expect(r.write(), nil)
	r.pass(commit)
	r.expect(r.set(fop.SetattrReq{Valid: fop.SetMtime, Mtime: fop.Time{Sec: 5}}), nil) // as rsync does
	r.pass(commit)
	r.expect(errors.Join(r.rename("f", "g", 0), r.rename("g", "f", 0)), nil)
	r.pass(1)
	r.expect(r.write(), syscall.EROFS)

	r.SetPolicy(&retention.Policy{Deletable: true}) // it keeps its own terms
	r.pass(retained - 1)
	r.expect(r.unlink(), syscall.EROFS)
	r.pass(1)
	r.expect(r.write(), syscall.EROFS)
	r.SetPolicy(&retention.Policy{})
	r.expect(r.unlink(), syscall.EROFS)
	r.SetPolicy(&retention.Policy{Deletable: true})
	r.expect(r.unlink(), nil)
}

// An NFS client sets the mode of a file that it has created exclusively, with its times, before it writes.
func TestExclusiveCreateSealsNothing(t *testing.T) {
	r := newRig(t, fileLevel(true))
	now := r.req().Caller.Time
	r.expect(r.set(fop.SetattrReq{Valid: fop.SetMode | fop.SetAtime | fop.SetMtime, Mode: 0o400, Atime: now,
		Mtime: now}), nil)
	r.expect(r.write(), nil)
	r.expect(r.set(fop.SetattrReq{Valid: fop.SetMode, Mode: 0o400}), nil)
	r.expect(r.write(), syscall.EROFS)
}

func TestCreatorIsWaitedFor(t *testing.T) {
	r := newRig(t, fileLevel(true))
	slow := r.create("slow", fop.NewGFID())
	r.pass(100 * commit)
	must(slow.Writev(t.Context(), &fop.WritevReq{Req: r.req(), Data: []byte("x")}))
	r.expect(slow.Close(), nil)
	r.pass(commit + 1)
	r.expect(r.rename("slow", "x", 0), syscall.EROFS)

	idle := r.create("idle", fop.NewGFID())
	r.pass(2 * retained)
	r.expect(idle.Close(), nil)
	r.pass(commit + 1)
	r.expect(errOf(r.Unlink(t.Context(), &fop.UnlinkReq{Req: r.req(), Parent: fop.RootGFID, Name: "idle"})),
		syscall.EROFS)
}

func TestRestoredAtimeEndsNoRetention(t *testing.T) {
	r := newRig(t, fileLevel(false))
	r.pass(commit + 1)
	a := must(r.Stat(t.Context(), &fop.StatReq{Req: r.req(), GFID: r.f})).Iatt
	r.expect(r.set(fop.SetattrReq{Valid: fop.SetAtime | fop.SetMtime, Atime: a.Atime, Mtime: a.Mtime}), nil)
	r.expect(r.unlink(), syscall.EROFS)
}

// A client creates and deletes a file with the GFID of one that a mover will bring, and keeps it open.
func TestOldDescriptorUnsealsNothing(t *testing.T) {
	r := newRig(t, fileLevel(true))
	g, client := fop.NewGFID(), r.caller
	r.inCreation.Store(g, true)
	r.caller = fop.Caller{Server: true, Role: fop.Mover}
	must(r.Mknod(t.Context(), &fop.MknodReq{Req: r.req(), Parent: fop.RootGFID, Name: "g", GFID: g, Type: fop.TypeReg,
		Xattrs: fileLevel(true).OfNewFile(r.clock.Latest)}))
	r.caller = client
	r.pass(commit + 1)
	r.expect(r.rename("g", "x", 0), syscall.EROFS)
}

func TestOnlyRelaxModeShortens(t *testing.T) {
	for compliance, want := range map[bool]error{false: nil, true: syscall.EROFS} {
		r := newRig(t, fileLevel(compliance))
		r.pass(commit + 1)
		r.expect(r.retainFor(5*retained), nil)
		r.pass(2 * retained)
		r.SetPolicy(fileLevel(false))
		r.expect(r.unlink(), syscall.EROFS)
		r.expect(r.retainFor(0), syscall.EROFS)
		r.expect(r.retainFor(1), want)
		r.pass(1)
		r.expect(r.unlink(), want)
	}
}

// Invariant 4, and the brick's own clock.
func TestClocks(t *testing.T) {
	for _, wrong := range []int64{1, 1 << 33} {
		r := newRig(t, fileLevel(true))
		r.caller.Time.Sec = wrong
		r.expect(errors.Join(r.write(), r.write(), r.seal()), nil)
		r.pass(retained - commit)
		r.expect(r.unlink(), syscall.EROFS)
		r.clock.Latest += 100 * retained // it jumps ahead
		r.expect(r.unlink(), syscall.EROFS)
		r.pass(2 * commit)
		r.expect(r.unlink(), nil)
	}
	r := newRig(t, fileLevel(true))
	r.pass(commit + 1)
	r.clock.Earliest -= commit // it is set back
	r.expect(r.write(), syscall.EROFS)
}

func TestWholeVolume(t *testing.T) {
	r := newRig(t, &retention.Policy{Volume: true, Deletable: true, Terms: fileLevel(false).Terms})
	r.expect(r.unlink(), syscall.EROFS) // even at once
	r.expect(errOf(r.Open(t.Context(), &fop.OpenReq{Req: r.req(), GFID: r.f, Flags: syscall.O_WRONLY})), syscall.EROFS)
	must(r.Mkdir(t.Context(), &fop.MkdirReq{Req: r.req(), Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID()}))
	r.expect(r.rename("d", "e", 0), syscall.EROFS)
	r.pass(100 * retained)
	r.expect(r.unlink(), syscall.EROFS)
	r.SetPolicy(nil)
	r.expect(r.unlink(), nil)
}

// Anybody else could use these names to evade WORM, or to fill a volume for good.
func TestS3ServerChoosesWhatIsProtected(t *testing.T) {
	for _, newFiles := range []bool{false, true} {
		policy := fileLevel(true)
		r := newRig(t, policy)
		policy.NewFiles = newFiles
		for i, by := range []fop.Caller{{Server: true}, {Server: true, UID: 1}, {}} {
			for name, chosen := range map[string]bool{fop.LockedMark: true, fop.UploadMark: false} {
				r.caller, r.f = by, fop.NewGFID()
				r.caller.Mount = 1
				r.create(fmt.Sprint(name, i), r.f).Close()
				r.expect(r.seal(), nil)
				isSealed := r.set(fop.SetattrReq{Valid: fop.SetMode, Mode: 0o644}) != nil
				if want := i == 0 && chosen || i > 0 && newFiles; isSealed != want {
					t.Errorf("%s of %+v, with new files %v: sealed is %v", name, by, newFiles, isSealed)
				} else if i == 0 && chosen {
					r.expect(r.retainFor(5), nil) // for less than the volume's default
					r.expect(r.retainFor(4), syscall.EROFS)
				}
			}
		}
	}
}
