package posix

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// An inode that had no times of its own gets them on the disk with the first change. That is so even if the client's
// clock is behind the disk's: all copies must have the same.
func TestTimesBegin(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	b := serve(t, dir)
	late := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now().Add(-time.Hour))}}
	if _, err := b.Mkdir(t.Context(), &fop.MkdirReq{Req: late, Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID(),
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Release(t.Context(), &fop.ReleaseReq{Req: late, Sync: true}); err != nil {
		t.Fatal(err)
	}
	var buf [64]byte
	n, err := unix.Lgetxattr(dir, fop.TimesXattr, buf[:])
	if m, ok := decodeMdata(buf[:max(n, 0)]); err != nil || !ok || m.ctime != late.Caller.Time ||
		m.mtime != late.Caller.Time {
		t.Errorf("the times of the root are %+v, %v, want the client's, %v", m, err, late.Caller.Time)
	}
}

// Times that a program has set are with the kernel when it is answered, so that they survive the brick's process. On a
// mount without full sync, sync(1) does not reach that process.
func TestChosenTimesAreWrittenAtOnce(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	b, then := serve(t, dir), fop.Time{Sec: 1e9}
	_, err := b.Setattr(t.Context(), &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{}},
		GFID: mkdir(t, b, fop.RootGFID, "d"), Valid: fop.SetMtime, Mtime: then})
	must(t, err)
	var buf [64]byte
	n, err := unix.Lgetxattr(dir+"/d", fop.TimesXattr, buf[:])
	if m, _ := decodeMdata(buf[:max(n, 0)]); m.mtime != then {
		t.Errorf("the disk has the mtime %v, %v; want %v", m.mtime, err, then)
	}
}

// So is a new writer stamp, even if the writer's clock is too slow to move the times.
func TestWriterStampIsWrittenAtOnce(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	made, err := serve(t, dir).Create(t.Context(), &fop.CreateReq{Req: fop.Req{Caller: &fop.Caller{}},
		Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(), Flags: unix.O_RDWR})
	must(t, err)
	defer made.File.Close()
	slow := fop.Req{Caller: &fop.Caller{Writer: fop.NewWriterStamp(7), Time: fop.Time{Sec: 1}}}
	r, err := made.File.Writev(t.Context(), &fop.WritevReq{Req: slow, Data: []byte("x")})
	must(t, err)
	var buf [64]byte
	n, err := unix.Lgetxattr(dir+"/f", fop.TimesXattr, buf[:])
	if m, _ := decodeMdata(buf[:max(n, 0)]); m.writer.Writer() != 7 || r.Post.Writer != m.writer {
		t.Errorf("the disk has the stamp %x (%v) and the reply %x, want writer 7", m.writer, err, r.Post.Writer)
	}
}
