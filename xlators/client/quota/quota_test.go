package quota

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const block = 4096

var (
	ctx           = context.Background()
	program       = fop.Req{Caller: &fop.Caller{}}
	root, limited = fop.RootGFID, fop.GFID{1}
)

// A rig is the translator over a brick, which has a directory with a limit of ten blocks. Requests that go straight to
// the brick stand for another client.
type rig struct {
	xlator.Xlator
	t     testing.TB
	brick xlator.Xlator
}

func newRig(t testing.TB) *rig {
	tier.Root(t)
	brick, err := posix.New(xlator.Env{}, xlator.Options{"directory": t.TempDir(), "reserve": "0", "quota": "1",
		"quota-limits": fmt.Sprintf("%v:%d:0", limited, 10*block)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for quotaOf(brick, false).Estimated {
		time.Sleep(time.Millisecond)
	}
	top, _ := New(xlator.Env{}, nil, []xlator.Xlator{brick})
	t.Cleanup(func() { top.Close() })
	r := &rig{top, t, brick}
	r.want(0)(brick.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: root, Name: "d", GFID: limited, Mode: 0o755}))
	return r
}

func (r *rig) want(errno syscall.Errno) func(any, error) {
	return func(_ any, err error) {
		if r.t.Helper(); fop.Errno(err) != errno {
			r.t.Fatalf("got %v, want %v", err, errno)
		}
	}
}

func (r *rig) file(dir fop.GFID, name string, blocks int64) (xlator.File, fop.GFID) {
	g := fop.NewGFID()
	c, err := r.Create(ctx, &fop.CreateReq{Req: program, Parent: dir, Name: name, GFID: g, Flags: syscall.O_RDWR})
	r.want(0)(c, err)
	r.t.Cleanup(func() { c.File.Close() })
	r.want(0)(c.File.Writev(ctx, upTo(blocks)))
	return c.File, g
}

// upTo writes the last byte of a file with so many blocks.
func upTo(blocks int64) *fop.WritevReq {
	return &fop.WritevReq{Req: program, Off: blocks*block - 1, Data: []byte{1}}
}

func move(from fop.GFID, name string, to fop.GFID, newName string, flags uint32) *fop.RenameReq {
	return &fop.RenameReq{Req: program, OldParent: from, OldName: name, NewParent: to, NewName: newName, Flags: flags}
}

func TestReplayIsNeverRefused(t *testing.T) {
	r := newRig(t)
	f, _ := r.file(limited, "f", 10)
	q := upTo(11)
	r.want(syscall.EDQUOT)(f.Writev(ctx, q))
	q.Acknowledged = true
	r.want(0)(f.Writev(ctx, q))
}

func TestRenameIsChargedTheDifference(t *testing.T) {
	r := newRig(t)
	r.file(limited, "f", 8)
	r.file(root, "fits", 10)
	r.file(root, "large", 11)
	r.want(syscall.EDQUOT)(r.Rename(ctx, move(root, "fits", limited, "g", 0)))
	r.want(syscall.EDQUOT)(r.Rename(ctx, move(limited, "f", root, "large", fop.RenameExchange)))
	r.want(0)(r.Rename(ctx, move(root, "fits", limited, "f", 0)))
}

// buffersLinks acknowledges the links that it may, and never sends them.
type buffersLinks struct{ xlator.Xlator }

func (b buffersLinks) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if q.Later != nil && q.Later(q.GFID) != nil {
		return &fop.EntryReply{}, nil
	}
	return b.Xlator.Link(ctx, q)
}

// A file counts as soon as its link into a limit has returned, even over write-behind.
func TestLinkCountsAtOnce(t *testing.T) {
	r := newRig(t)
	_, first := r.file(root, "first", 6)
	_, second := r.file(root, "second", 6)
	r.Xlator.(*enforcer).Child = buffersLinks{r.brick}
	buffered := fop.Req{Caller: program.Caller, Later: func(fop.GFID) func(error) { return func(error) {} }}
	r.want(0)(r.Link(ctx, &fop.LinkReq{Req: buffered, GFID: first, Parent: limited, Name: "first"}))
	r.want(syscall.EDQUOT)(r.Link(ctx, &fop.LinkReq{Req: buffered, GFID: second, Parent: limited, Name: "second"}))
}

func TestCopyAndAllocate(t *testing.T) {
	r := newRig(t)
	from, _ := r.file(root, "from", 6)
	to, _ := r.file(limited, "to", 1)
	r.want(0)(from.CopyFileRange(ctx, &fop.CopyRangeReq{Req: program, Len: 1 << 40}, to))
	r.want(syscall.EDQUOT)(from.CopyFileRange(ctx,
		&fop.CopyRangeReq{Req: program, DstOff: 6 * block, Len: 1 << 40}, to))
	beyond := &fop.FallocateReq{Req: program, Mode: unix.FALLOC_FL_KEEP_SIZE, Len: 7 * block}
	r.want(syscall.EOPNOTSUPP)(to.Fallocate(ctx, beyond))
	r.want(0)(from.Fallocate(ctx, beyond))
}

func TestFileThatAnotherClientHasExtended(t *testing.T) {
	r := newRig(t)
	f, g := r.file(limited, "f", 1)
	r.want(0)(r.brick.Truncate(ctx, &fop.TruncateReq{Req: program, GFID: g, Size: 10 * block}))
	r.want(0)(f.Writev(ctx, upTo(10)))
}

func TestFileThatAnotherClientHasMoved(t *testing.T) {
	r := newRig(t)
	f, _ := r.file(limited, "f", 10)
	r.want(0)(r.brick.Rename(ctx, move(limited, "f", root, "f", 0)))
	r.want(0)(f.Writev(ctx, upTo(50)))
	r.want(0)(r.brick.Rename(ctx, move(root, "f", limited, "f", 0)))
	time.Sleep(timeouts.Quota)
	r.want(syscall.EDQUOT)(f.Writev(ctx, upTo(51)))
}

// untilRefused repeats a change, and returns how often it succeeded before EDQUOT.
func (r *rig) untilRefused(most int, change func(i int) error) int {
	r.t.Helper()
	for i := range most {
		if err := change(i); err != nil {
			r.want(syscall.EDQUOT)(nil, err)
			return i
		}
	}
	r.t.Fatalf("the change was not refused within %d times", most)
	return 0
}

func TestXattrsCount(t *testing.T) {
	for _, typ := range []fop.FileType{fop.TypeReg, fop.TypeDir} {
		r := newRig(t)
		_, small := r.file(limited, "f", 1)
		set := func(g fop.GFID, size int) error {
			_, err := r.Setxattr(ctx, &fop.SetxattrReq{Req: program, GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.a", Value: make([]byte, size)}}})
			return err
		}
		var gs []fop.GFID
		for i := range 20 {
			if gs = append(gs, fop.NewGFID()); typ == fop.TypeDir {
				r.want(0)(r.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: limited, Name: fmt.Sprint(i), GFID: gs[i]}))
			} else {
				r.want(0)(r.Mknod(ctx, &fop.MknodReq{Req: program, Parent: limited, Name: fmt.Sprint(i), GFID: gs[i],
					Type: typ}))
			}
		}
		n := r.untilRefused(20, func(i int) error { return set(gs[i], 2500) })
		r.want(0)(nil, set(gs[0], 2600))
		r.want(0)(nil, set(small, 100))
		for s := quotaOf(r.brick, true); s.Scanning; s = quotaOf(r.brick, false) {
			time.Sleep(time.Millisecond)
		}
		if used := quotaOf(r.brick, false).Used[limited].Bytes; n < 9 || n > 11 || used != int64(1+n)*block {
			t.Errorf("%d xattrs were set on inodes of type %v, and %d bytes are counted", n, typ, used)
		}
	}
}

func TestDeletedFileCountsUntilClosed(t *testing.T) {
	r, dir := newRig(t), fop.NewGFID()
	r.want(0)(r.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: limited, Name: "d", GFID: dir}))
	other, _ := r.file(limited, "other", 1)
	c, err := r.Create(ctx, &fop.CreateReq{Req: program, Parent: dir, Name: "f", GFID: fop.NewGFID(),
		Flags: syscall.O_RDWR})
	r.want(0)(c, err)
	r.want(0)(c.File.Writev(ctx, upTo(4)))
	r.want(0)(r.Unlink(ctx, &fop.UnlinkReq{Req: program, Parent: dir, Name: "f"}))
	r.want(0)(r.Rmdir(ctx, &fop.RmdirReq{Req: program, Parent: limited, Name: "d"}))
	quotaOf(r.brick, true)
	r.want(0)(c.File.Writev(ctx, upTo(9)))
	r.want(syscall.EDQUOT)(c.File.Writev(ctx, upTo(10)))
	c.File.Close()
	r.want(0)(other.Writev(ctx, upTo(10)))
}

func TestByteLimitBoundsInodes(t *testing.T) {
	r := newRig(t)
	symlink := func(i int) error {
		_, err := r.Symlink(ctx, &fop.SymlinkReq{Req: program, Parent: limited, Name: fmt.Sprint(i),
			GFID: fop.NewGFID(), Target: "data"})
		return err
	}
	if n := r.untilRefused(2000, symlink); n != 1023 {
		t.Errorf("%d symlinks were created, want 1023 beside the directory", n)
	}
}

func quotaOf(x xlator.Xlator, recount bool) posix.QuotaStatus {
	return posix.Quota(x, recount, tally.Choice{})
}
