package permit

import (
	"math"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestRestrictedClientAndJournal(t *testing.T) {
	ctx, disk, h := t.Context(), memBrick(t), fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
	want := func(errno syscall.Errno, what string) func(any, error) {
		return func(_ any, err error) {
			if t.Helper(); fop.Errno(err) != errno {
				t.Errorf("%s: %v, want errno %d", what, err, errno)
			}
		}
	}
	own, other, secret := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
	disk.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "own", GFID: own, Mode: 0o777})
	disk.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "other", GFID: other, Mode: 0o777})
	disk.Mknod(ctx, &fop.MknodReq{Req: h, Parent: other, Name: "secret", GFID: secret, Type: fop.TypeReg})
	locked, _ := locks.New(xlator.Env{}, nil, []xlator.Xlator{disk})
	v := Over(journal.Over(locked, nil, nil), disk, Rights{Dirs: []string{"/own"}})
	step := func(s fop.JournalStep, commit ...fop.Record) (any, error) {
		return v.Brick().Journal(ctx, &fop.JournalReq{Req: h, Step: s, Membership: fop.Membership{Members: 1},
			Verdict: &fop.Verdict{Commit: commit}})
	}
	want(0, "opening")(step(fop.JournalOpen))
	prepare := &fop.UnlinkReq{Req: h, Parent: own, Name: "later"}
	prepare.Stamp = &fop.Stamp{Seq: 2, Targets: 1, Prepare: true}
	want(0, "preparing")(v.Unlink(ctx, prepare))
	disk.Mknod(ctx, &fop.MknodReq{Req: h, Parent: own, Name: "later", GFID: fop.NewGFID(), Type: fop.TypeReg})
	want(0, "fencing")(step(fop.JournalFence))
	want(syscall.EPERM, "listing fenced epochs")(step(fop.JournalFenced))
	want(syscall.EPERM, "listing ended epochs")(step(fop.JournalEnded))
	want(syscall.EINVAL, "an unbeatable ballot")(v.Brick().Journal(ctx,
		&fop.JournalReq{Req: h, Step: fop.JournalFence, Ballot: math.MaxUint64}))

	h.Recovers = true
	lock := &fop.EntrylkReq{Req: h, GFID: own, Cmd: fop.LockTry, Want: []string{fop.DirtyXattr},
		Mark: []fop.Xattr{{Name: fop.DirtyXattr, Value: []byte{0, 0, 0, 1}}}}
	want(0, "locking a clean directory beside a fenced epoch")(v.Entrylk(ctx, lock))
	want(fop.ErrRecover, "locking a dirty one")(v.Entrylk(ctx, lock))

	if _, err := step(fop.JournalDecide, fop.Record{Seq: 1, Targets: 1,
		Unlink: &fop.UnlinkReq{Req: h, Parent: other, Name: "secret"}}); err == nil {
		t.Error("a verdict on a foreign directory was accepted")
	}
	want(0, "a verdict on its own directory")(step(fop.JournalDecide, fop.Record{Seq: 1, Targets: 1,
		Link: &fop.LinkReq{Req: h, GFID: secret, Parent: own, Name: "stolen"}},
		fop.Record{Seq: 2, Targets: 1, Unlink: prepare}))
	want(0, "the file created since")(disk.Lookup(ctx, &fop.LookupReq{Req: h, Parent: own, Name: "later"}))
	want(syscall.ENOENT, "the forged link")(disk.Lookup(ctx, &fop.LookupReq{Req: h, Parent: own, Name: "stolen"}))
}
