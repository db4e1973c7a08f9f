package posix

import (
	"bytes"
	random "crypto/rand"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

// A summed is a brick with checksums and one file, f, whose contents should be want.
type summed struct {
	*brick
	t    *testing.T
	g    fop.GFID
	want []byte
}

func noise(n int) []byte {
	b := make([]byte, n)
	random.Read(b)
	return b
}

// newSummed creates the file, and restarts the brick so that its checksums come from the disk.
func newSummed(t *testing.T, dir string, size int) *summed {
	tier.Root(t)
	s := &summed{brick: serve(t, dir+"/b", "bitrot", "on"), t: t, g: fop.NewGFID(), want: noise(size)}
	sure(s.Mknod(t.Context(), &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f", GFID: s.g,
		Type: fop.TypeReg, Mode: 0o644, Copy: &fop.Copy{Content: s.want}}))
	s.restart("on")
	return s
}

func (s *summed) restart(bitrot string) {
	s.Close()
	s.brick = serve(s.t, s.dir, "bitrot", bitrot)
}

func (s *summed) with(flags uint32, do func(xlator.File)) {
	f := sure(s.Open(s.t.Context(), &fop.OpenReq{Req: asRoot(), GFID: s.g, Flags: flags})).File
	defer f.Close()
	do(f)
}

func (s *summed) grow(size int) { s.want = append(s.want, make([]byte, max(size-len(s.want), 0))...) }

func (s *summed) write(flags uint32, off, n int) {
	s.grow(off + n)
	copy(s.want[off:], noise(n))
	s.with(syscall.O_WRONLY|flags, func(f xlator.File) {
		sure(f.Writev(s.t.Context(), &fop.WritevReq{Req: asRoot(), Off: int64(off), Data: s.want[off : off+n]}))
	})
}

func (s *summed) read(off, n int) (got []byte, err error) {
	s.with(0, func(f xlator.File) {
		q := &fop.ReadvReq{Req: asRoot(), Off: int64(off), Buf: make([]byte, n)}
		var r *fop.ReadvReply
		if r, err = f.Readv(s.t.Context(), q); err == nil {
			got = q.Buf[:r.N]
		}
	})
	return got, err
}

func (s *summed) intact() {
	s.t.Helper()
	if got, err := s.read(0, len(s.want)+5000); err != nil || !bytes.Equal(got, s.want) {
		s.t.Fatalf("read %d bytes that should be the %d written: %v", len(got), len(s.want), err)
	}
}

func (s *summed) rotten(off int) {
	s.t.Helper()
	if _, err := s.read(off, 1); !fop.IsRotten(err) {
		s.t.Fatalf("reading the corrupt byte %d: %v", off, err)
	}
}

func (s *summed) scrub() bool {
	return sure(ScrubberOf(s.brick).File(s.g, 0, func(int64, int) error { return nil }))
}

func (s *summed) tables() []string { return sure(filepath.Glob(s.dotPath + "/gofs-checksums/*/*/*")) }

func flip(path string, off int) {
	f, b := sure(os.OpenFile(path, os.O_RDWR, 0)), []byte{0}
	defer f.Close()
	sure(f.ReadAt(b, int64(off)))
	sure(f.WriteAt([]byte{^b[0]}, int64(off)))
}

// protected checks that a flipped byte would be noticed.
func (s *summed) protected(off int) {
	s.t.Helper()
	flip(s.dir+"/f", off)
	s.rotten(off)
	flip(s.dir+"/f", off)
	s.scrub() // takes it off the list
	if s.scrub() {
		s.t.Fatal("the block stays listed although it is intact again")
	}
}

// change makes a random change below limit.
func (s *summed) change(r *rand.Rand, limit int) {
	place := func(most int) int { return r.IntN(most) &^ []int{0, 511, 4095}[r.IntN(3)] }
	ctx, off, n := s.t.Context(), place(limit), max(place([]int{100, 9000, 1200000}[r.IntN(3)]), 1)
	switch r.IntN(12) {
	case 0:
		s.grow(off)
		s.want = s.want[:off]
		sure(s.Truncate(ctx, &fop.TruncateReq{Req: asRoot(), GFID: s.g, Size: uint64(off)}))
	case 1:
		s.want = nil
		s.write(syscall.O_TRUNC, 0, n)
	case 2, 3:
		s.write(syscall.O_APPEND, len(s.want), n)
	case 4, 5, 6:
		mode := []uint32{0, 1, 1 | unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE}[r.IntN(4)]
		if mode&unix.FALLOC_FL_KEEP_SIZE == 0 {
			s.grow(off + n)
		}
		if mode > 1 {
			clear(s.want[min(off, len(s.want)):min(off+n, len(s.want))])
		}
		s.with(syscall.O_RDWR, func(f xlator.File) {
			sure(f.Fallocate(ctx, &fop.FallocateReq{Req: asRoot(), Mode: mode, Off: int64(off), Len: int64(n)}))
		})
	case 7:
		if n = min(n, off, len(s.want)); n > 0 {
			s.grow(off + n)
			copy(s.want[off:], s.want[:n])
			s.with(syscall.O_RDWR, func(f xlator.File) {
				sure(f.CopyFileRange(ctx, &fop.CopyRangeReq{Req: asRoot(), DstOff: int64(off), Len: int64(n)}, f))
			})
		}
	default:
		s.write([]uint32{0, syscall.O_DIRECT}[r.IntN(2)], off, n)
	}
}

func TestConformanceWithChecksums(t *testing.T) {
	mnt := xfs(t)
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		return serve(t, sure(os.MkdirTemp(mnt, "")), "bitrot", "on")
	})
}

func TestChecksumsFollowChanges(t *testing.T) {
	s, r := newSummed(t, xfs(t), 5000), rand.New(rand.NewPCG(1, 1))
	for i := range tier.Size(400, 5000) {
		s.change(r, []int{20000, 300000, 2 << 20}[i/20%3])
		if i%37 == 0 {
			s.restart("on")
		}
		s.intact()
		if off := r.IntN(len(s.want) + 1); i%5 == 0 && off < len(s.want) && s.want[off] != 0 {
			s.protected(off)
		}
	}
	s.write(0, 1<<20, 1)
	sure(s.Unlink(t.Context(), &fop.UnlinkReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f"}))
	if left := s.tables(); left != nil {
		t.Errorf("a deleted file has left %v", left)
	}
}

func TestChecksumsUnderConcurrency(t *testing.T) {
	s := newSummed(t, xfs(t), 0)
	var wg sync.WaitGroup
	for worker := range uint64(4) {
		wg.Go(func() {
			own, r := *s, rand.New(rand.NewPCG(2, worker))
			for i := range tier.Size(100, 2000) {
				own.change(r, 400000)
				if _, err := own.read(r.IntN(400000), 100000); err != nil || i%10 == 0 && own.scrub() {
					t.Errorf("changes were taken for rot: %v", err)
					return
				}
				if i%20 == 0 {
					s.sums.store.Load().Settle()
				}
			}
		})
	}
	wg.Wait()
	if s.restart("on"); s.scrub() {
		t.Error("the records do not match the data")
	}
}

// The power fails when any combination of the data, the table and the journal has reached the disk.
func TestCrashIsNotRot(t *testing.T) {
	for _, fs := range []string{"xfs", "ext4"} {
		t.Run(fs, func(t *testing.T) {
			img, mnt := loopDisk(t, fs)
			s, r := newSummed(t, mnt, 9<<20), rand.New(rand.NewPCG(3, 3))
			must(t, s.syncAll())
			s.write(syscall.O_DIRECT, 0, 4096)
			s.brick = powerLoss(t, s.brick, img, mnt, "bitrot", "on")
			s.intact()
			s.protected(8 << 20) // far from the change
			for round := range tier.Size(12, 200) {
				for range r.IntN(4) {
					s.sums.store.Load().Settle()
				}
				for range 1 + r.IntN(3) {
					s.change(r, []int{100000, 9 << 20}[r.IntN(2)])
				}
				for _, path := range append(s.tables(), s.dir+"/f") {
					f := sure(os.Open(path))
					must(t, unix.SyncFileRange(int(f.Fd()), 0, 0, r.IntN(2)*unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
					f.Close()
				}
				if r.IntN(2) == 0 {
					command(t, "dd", "if=/dev/zero", "of="+mnt+"/journal", "count=1", "conv=fsync")
				}
				s.brick = powerLoss(t, s.brick, img, mnt, "bitrot", "on")
				if s.want = sure(os.ReadFile(s.dir + "/f")); s.scrub() {
					t.Fatalf("round %d: the crash was taken for rot", round)
				}
				s.intact()
			}
		})
	}
}

func TestForeignChangesAreNotRot(t *testing.T) {
	s := newSummed(t, xfs(t), 1<<20)
	for _, spell := range []func(){
		func() { s.restart("off") },
		func() { must(t, SetChecksums(s.brick, false)) },
		func() { s.Close(); must(t, os.RemoveAll(s.dotPath+"/unlink")) }, // as GlusterFS does when it starts
	} {
		spell()
		s.want = noise(len(s.want))
		must(t, os.WriteFile(s.dir+"/f", s.want, 0))
		s.restart("on")
		s.intact()
		s.scrub()
		s.restart("on")
		s.protected(500000)
	}
}

// Restoring a snapshot empties a file, fills it directly, and puts back the xattrs that it once listed.
func TestRefilledFileIsNotRot(t *testing.T) {
	s, ctx := newSummed(t, xfs(t), 1<<20), t.Context()
	listed := sure(s.Getxattr(ctx, &fop.GetxattrReq{Req: asRoot(), GFID: s.g, Internal: true})).Xattrs
	if _, has := fop.XattrOf(listed, fop.ChecksumXattr); has {
		t.Error("the record is listed")
	}
	s.want = noise(500000)
	sure(s.Truncate(ctx, &fop.TruncateReq{Req: asRoot(), GFID: s.g}))
	must(t, os.WriteFile(s.dir+"/f", s.want, 0))
	sure(s.Truncate(ctx, &fop.TruncateReq{Req: asRoot(), GFID: s.g, Size: 500000}))
	s.restart("on")
	if s.intact(); len(s.sums.check) != 1 {
		t.Error("the file is not queued for new checksums")
	}
}

func TestDamagedChecksumsSpareData(t *testing.T) {
	s := newSummed(t, xfs(t), 2<<20)
	for _, damage := range []func(){
		func() { flip(s.tables()[0], 1030) },
		func() { must(t, os.WriteFile(s.tables()[0], noise(777), 0)) },
		func() { must(t, os.Remove(s.tables()[0])) },
		func() { must(t, unix.Setxattr(s.dir+"/f", fop.ChecksumXattr, noise(40), 0)) },
	} {
		s.restart("on")
		damage()
		s.intact()
		if len(s.sums.check) != 1 || s.scrub() {
			t.Fatal("the file should be queued for new checksums, and not count as corrupt")
		}
		s.protected(1 << 20)
	}
}

func TestEveryReadIsVerified(t *testing.T) {
	s, ctx := newSummed(t, xfs(t), 10000), t.Context()
	flip(s.dir+"/f", 9999)
	if r := sure(s.Lookup(ctx, &fop.LookupReq{Req: asRoot(), GFID: s.g, Content: 1 << 16})); r.HasContent {
		t.Error("a lookup has returned the content")
	}
	o := sure(s.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: s.g, Flags: syscall.O_RDWR, Content: 1 << 16}))
	defer o.File.Close()
	_, sum := o.File.Rchecksum(ctx, &fop.RchecksumReq{Req: asRoot(), Len: 10000})
	_, copied := o.File.CopyFileRange(ctx, &fop.CopyRangeReq{Req: asRoot(), Len: 10000, DstOff: 1 << 20}, o.File)
	lent := sure(o.File.Readv(ctx, &fop.ReadvReq{Req: asRoot(), Buf: make([]byte, 8192), Lend: true})).Lent
	if o.Content != nil || !fop.IsRotten(sum) || !fop.IsRotten(copied) || lent.Ino != 0 {
		t.Errorf("open: %d bytes, rchecksum: %v, copy: %v, lent: %v", len(o.Content), sum, copied, lent)
	}
}

func TestRotIsNotLaundered(t *testing.T) {
	img, mnt := loopDisk(t, "xfs")
	s := newSummed(t, mnt, 1<<20)
	flip(s.dir+"/f", 5000)
	flip(s.dir+"/f", 900000)
	command(t, "sync", s.dir+"/f")
	s.write(0, 5100, 10)
	sure(s.Truncate(t.Context(), &fop.TruncateReq{Req: asRoot(), GFID: s.g, Size: 900001}))
	s.brick = powerLoss(t, s.brick, img, mnt, "bitrot", "on")
	s.scrub()
	s.rotten(5000)
	s.rotten(900000)
	if s.write(0, 0, 1<<20); s.scrub() {
		t.Error("overwritten blocks are still listed")
	}
}

func TestChecksumsOnFullDisk(t *testing.T) {
	_, mnt := loopDisk(t, "ext4")
	s := newSummed(t, mnt, 4096)
	s.with(syscall.O_RDWR, func(f xlator.File) {
		sure(f.Fallocate(t.Context(), &fop.FallocateReq{Req: asRoot(), Len: 1 << 20}))
	})
	s.restart("on")
	command(t, "sh", "-c", `fallocate -l 1G "$0/a"; cat /dev/zero >"$0/b"; true`, mnt)
	s.write(0, 0, 1<<20) // there is no space for its table
	s.restart("on")
	s.intact()
}

func TestRepair(t *testing.T) {
	s := newSummed(t, xfs(t), 10000)
	path := s.dir + "/f"
	offer := func(data []byte, current bool) error {
		q := &fop.RotReq{Req: asRoot(), GFID: s.g, Step: fop.RotQuery, Current: current}
		q.Span = sure(s.Brick().Rot(t.Context(), q)).Rotten.All()[0]
		q.Step, q.Data = fop.RotRepair, data[q.Span.Off:min(int(q.Span.End), len(data))]
		_, err := s.Brick().Rot(t.Context(), q)
		return err
	}
	for _, c := range []struct {
		name     string
		damage   func()
		proven   bool
		from, to int // what is kept as evidence
	}{
		{"flipped", func() { flip(path, 5000) }, true, 4096, 8192},
		{"flipped at the end", func() { flip(path, 9999) }, true, 8192, 10000},
		{"flipped and changed", func() { flip(path, 9000); s.write(0, 9500, 1) }, false, 8192, 10000},
		{"cut", func() { must(t, os.Truncate(path, 100)) }, true, 0, 10000},
		{"extended", func() { must(t, os.Truncate(path, 30000)) }, false, 8192, 30000},
	} {
		c.damage()
		s.restart("on")
		before, info := sure(os.ReadFile(path)), sure(os.Stat(path))
		before = append(before, make([]byte, 10000)...) // a file that was cut gets its length back first
		if !s.scrub() || !fop.IsRotten(offer(noise(10000), false)) || (offer(s.want, false) == nil) != c.proven {
			t.Fatalf("%s: not found, or the wrong offer was accepted", c.name)
		}
		if !c.proven {
			must(t, offer(s.want, true))
		}
		s.restart("on")
		s.intact()
		kept := sure(filepath.Glob(s.dotPath + "/" + fop.EvidenceDir + "/*"))
		if len(kept) != 1 || !bytes.Equal(sure(os.ReadFile(kept[0])), before[c.from:c.to]) {
			t.Fatalf("%s: the evidence %v is not what was replaced", c.name, kept)
		}
		if os.Remove(kept[0]); s.scrub() || !sure(os.Stat(path)).ModTime().Equal(info.ModTime()) {
			t.Errorf("%s: it is still listed, or its mtime has changed", c.name)
		}
	}
}

// Whoever copies a file goes by its size and its holes. Both have to lead to the damage.
func TestLostDataIsNoHole(t *testing.T) {
	const size, at = 4 << 20, 3 << 20
	for _, harm := range []string{"truncate -s 3M", "fallocate -p -o 3M -l 8K"} {
		for _, restart := range []bool{false, true} {
			ctx, s := t.Context(), newSummed(t, xfs(t), size)
			f := sure(s.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: s.g, Flags: syscall.O_RDWR})).File
			sure(f.Fallocate(ctx, &fop.FallocateReq{Req: asRoot(), Mode: 3, Off: 4096, Len: at - 4096}))
			if f.Close(); restart {
				s.restart("on")
			}
			command(t, "sh", "-c", harm+" "+s.dir+"/f")
			o := sure(s.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: s.g}))
			seek := func(off int64, whence int) int64 {
				return sure(o.File.Seek(ctx, &fop.SeekReq{Req: asRoot(), Off: off, Whence: whence})).Off
			}
			got := [...]int64{int64(o.Iatt.Size), seek(0, unix.SEEK_HOLE), seek(4096, unix.SEEK_DATA),
				seek(at, unix.SEEK_HOLE)}
			if o.File.Close(); got != [...]int64{size, 4096, at, size} {
				t.Errorf("after %s, the size, first hole, data and second hole are at %d", harm, got)
			}
			s.rotten(at)
		}
	}
}

func TestScrubSkipsHoles(t *testing.T) {
	s := newSummed(t, xfs(t), 12<<20)
	sure(s.Truncate(t.Context(), &fop.TruncateReq{Req: asRoot(), GFID: s.g, Size: 1 << 43}))
	command(t, "fallocate", "-p", "-o", "4M", "-l", "8M", s.dir+"/f")
	if !s.scrub() {
		t.Error("data that has turned into a hole was not found")
	}
}
