package permit

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

var env = xlator.Env{Name: "brick", Log: slog.New(slog.DiscardHandler)}

func memBrick(t *testing.T) xlator.Xlator {
	t.Helper()
	x, err := mem.New(env, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	return x
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		x := memBrick(t)
		return Over(x, x, Rights{Server: true})
	}, xlatortest.ACL, xlatortest.HiddenNames, xlatortest.DirectIO)
}

// New rights hold for a file that is open, once the client has had the time to send what programs were told of.
func TestRightsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := memBrick(t)
		v, q := Over(x, x, Rights{}), fop.Req{Caller: &fop.Caller{PID: 1, Mount: 1}}
		r, err := v.Create(t.Context(), &fop.CreateReq{Req: q, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
			Mode: 0o644, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		write := func(when string, want error) {
			if _, err := r.File.Writev(t.Context(), &fop.WritevReq{Req: q, Data: []byte("x")}); err != want {
				t.Errorf("%s: %v, want %v", when, err, want)
			}
		}
		v.Set(Rights{ReadOnly: true})
		write("at once", nil)
		time.Sleep(timeouts.RightsNotice)
		write("read-only", syscall.EROFS)
		v.Set(Rights{Squash: SquashRoot, AnonUID: 5})
		write("squashed", syscall.EACCES)
		v.Set(Rights{Dirs: []string{"/d"}})
		write("another directory", syscall.EACCES)
		v.Set(Rights{})
		write("without limits", nil)
	})
}

// The mode of a linkto file lets no user in. A program that opens a file which has migrated is sent on, not refused.
func TestFileThatHasMoved(t *testing.T) {
	x := memBrick(t)
	v := Over(x, x, Rights{Squash: SquashRoot, AnonUID: 5})
	q := fop.Req{Caller: &fop.Caller{UID: 7, PID: 1, Mount: 1, Check: true}}
	for xattr, want := range map[string]error{fop.LinktoXattr: syscall.EREMCHG, "user.other": syscall.EACCES} {
		r, err := x.Mknod(t.Context(), &fop.MknodReq{Req: q, Parent: fop.RootGFID, Name: xattr, GFID: fop.NewGFID(),
			Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{{Name: xattr, Value: []byte("v")}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := v.Open(t.Context(), &fop.OpenReq{Req: q, GFID: r.Iatt.GFID}); err != want {
			t.Errorf("with %s: %v, want %v", xattr, err, want)
		}
	}
}

// answers is a brick that does no work.
type answers struct{ xlator.Pass }

func (*answers) Stat(context.Context, *fop.StatReq) (*fop.StatReply, error) { return nil, nil }

// BenchmarkUnlimited is what each request of an ordinary mount pays.
func BenchmarkUnlimited(b *testing.B) {
	v, q := Over(&answers{}, nil, Rights{}), &fop.StatReq{Req: fop.Req{Caller: &fop.Caller{UID: 5, PID: 1, Mount: 1}}}
	b.ReportAllocs()
	for b.Loop() {
		v.Stat(b.Context(), q)
	}
}

// releases is a brick that notes what it is asked to release.
type releases struct {
	xlator.Xlator
	items []fop.ReleaseItem
}

func (x *releases) Release(_ context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	x.items = q.Items
	return &fop.ReleaseReply{}, nil
}

// A client has become read-only under a lease. Its marks stay, and the brick is told so: else it would count the inode
// as being changed until that client disconnects.
func TestRefusedUndoLeavesMarks(t *testing.T) {
	x := &releases{Xlator: memBrick(t)}
	undo := []fop.Xattr{{Name: fop.DirtyXattr, Value: fop.Negated32([]byte{0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0})}}
	_, err := Over(x, x, Rights{ReadOnly: true}).Release(t.Context(), &fop.ReleaseReq{
		Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, Items: []fop.ReleaseItem{{GFID: fop.RootGFID,
			Undo: undo}}})
	if err != nil || x.items[0].Undo != nil || x.items[0].MarksLeft != 2 {
		t.Errorf("the brick gets %+v, %v", x.items, err)
	}
}

// Root's file gets another name only from distribution, and only where the client could rename it.
func TestLinkOfRootsFile(t *testing.T) {
	for _, c := range []struct {
		dirMode uint32
		role    fop.Role
		want    error
	}{{0o777, fop.Translator, nil}, {0o777, fop.Program, syscall.EPERM}, {0o755, fop.Translator, syscall.EPERM},
		{0o1777, fop.Translator, syscall.EPERM}} {
		x, ctx, from, to, g := memBrick(t), t.Context(), fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
		if err := errors.Join(
			errOf(x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: "a", GFID: from, Mode: c.dirMode})),
			errOf(x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: "b", GFID: to, Mode: 0o777})),
			errOf(x.Mknod(ctx, &fop.MknodReq{Req: own, Parent: from, Name: "f", GFID: g, Type: fop.TypeReg,
				Mode: 0o644}))); err != nil {
			t.Fatal(err)
		}
		_, err := Over(x, x, Rights{Squash: SquashRoot, AnonUID: 5}).Link(ctx, &fop.LinkReq{GFID: g, Parent: to,
			Name: "f", Req: fop.Req{Caller: &fop.Caller{UID: 7, PID: 1<<32 - 1, Role: c.role, Mount: 1, Check: true}}})
		if err != c.want {
			t.Errorf("directory %o, role %d: %v, want %v", c.dirMode, c.role, err, c.want)
		}
	}
}

func TestRoles(t *testing.T) {
	for _, c := range []struct {
		rights Rights
		role   fop.Role
		want   error
	}{
		{Rights{ReadOnly: true}, fop.Translator, nil},
		{Rights{ReadOnly: true}, fop.Healer, syscall.EACCES},
		{Rights{}, fop.Healer, nil},
		{Rights{}, fop.Mover, syscall.EPERM},
		{Rights{Server: true, ReadOnly: true}, fop.Mover, nil},
		{Rights{Server: true}, fop.Mover + 1, syscall.EINVAL},
	} {
		x, q := memBrick(t), fop.Req{Caller: &fop.Caller{Role: c.role, Mount: 1}}
		if _, err := Over(x, x, c.rights).Stat(t.Context(), &fop.StatReq{Req: q, GFID: fop.RootGFID}); err != c.want {
			t.Errorf("role %d with %+v: %v, want %v", c.role, c.rights, err, c.want)
		}
	}
}

func TestOthersOnlyNudgeTheCtime(t *testing.T) {
	x, g := memBrick(t), fop.NewGFID()
	made, err := x.Mknod(t.Context(), &fop.MknodReq{Req: own, Parent: fop.RootGFID, Name: "f", GFID: g,
		Type: fop.TypeReg, Mode: 0o644})
	if err != nil {
		t.Fatal(err)
	}
	ctime := time.Unix(made.Iatt.Ctime.Sec, int64(made.Iatt.Ctime.Nsec))
	for ahead, want := range map[time.Duration]error{time.Nanosecond: nil, time.Hour: syscall.EACCES} {
		by := &fop.Caller{UID: 7, PID: 1, Mount: 1, Check: true, Time: fop.TimeOf(ctime.Add(ahead))}
		_, err := Over(x, x, Rights{Squash: SquashRoot, AnonUID: 5}).Setattr(t.Context(),
			&fop.SetattrReq{Req: fop.Req{Caller: by}, GFID: g})
		if err != want {
			t.Errorf("%v ahead: %v, want %v", ahead, err, want)
		}
	}
}
