package posix

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// beside creates another file on the brick.
func (s *summed) beside(name string) *summed {
	other := &summed{brick: s.brick, t: s.t, g: fop.NewGFID()}
	sure(s.Mknod(s.t.Context(), &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: name, GFID: other.g,
		Type: fop.TypeReg, Mode: 0o644}))
	return other
}

func (s *summed) copyTo(to *summed, src, dst, n int) (r *fop.CopyRangeReply, err error) {
	s.with(syscall.O_RDONLY, func(from xlator.File) {
		to.with(syscall.O_WRONLY, func(into xlator.File) {
			r, err = from.CopyFileRange(s.t.Context(),
				&fop.CopyRangeReq{Req: asRoot(), Off: int64(src), DstOff: int64(dst), Len: int64(n)}, into)
		})
	})
	if n = min(n, len(s.want)-src); err == nil && n > 0 {
		to.grow(dst + n)
		copy(to.want[dst:], s.want[src:src+n])
	}
	return r, err
}

// onBothKinds runs a test on a filesystem that shares blocks, and on the machine's own, which may not.
func onBothKinds(t *testing.T, test func(t *testing.T, dir string, shares bool)) {
	t.Run("xfs", func(t *testing.T) { test(t, xfs(t), true) })
	t.Run("other", func(t *testing.T) { test(t, t.TempDir(), false) })
}

// A copy does not verify its source, or it would fail here. It has the same checksums, and so the same rot.
func TestCopyTakesChecksumsAlong(t *testing.T) {
	onBothKinds(t, func(t *testing.T, dir string, shares bool) {
		const size = 300*block + 17
		s := newSummed(t, dir, size)
		flip(s.dir+"/f", 200*block)
		flip(s.dir+"/f", size-1)
		to := s.beside("copy")
		if r := sure(s.copyTo(to, 0, 0, 1<<30)); r.N != size || shares && r.Shared != size {
			t.Errorf("copied %d and shared %d of %d bytes", r.N, r.Shared, size)
		}
		s.restart("on")
		to.brick = s.brick
		to.rotten(200 * block)
		to.rotten(size - 1)
		sure(to.read(0, 200*block))

		s.rotten(200 * block)
		if _, err := s.copyTo(s.beside("late"), 0, 0, size); !fop.IsRotten(err) {
			t.Errorf("copying a block that is known to be corrupt: %v", err)
		}
	})
}

func TestChecksumsFollowCopies(t *testing.T) {
	onBothKinds(t, func(t *testing.T, dir string, _ bool) {
		s, r := newSummed(t, dir, 40*block+100), rand.New(rand.NewPCG(1, 2))
		to := s.beside("copy")
		place := func() int { return r.IntN(45)*block + r.IntN(4)/3*r.IntN(block) }
		for range 200 {
			if sure(s.copyTo(to, place(), place(), place())); r.IntN(10) == 0 {
				to.want = to.want[:r.IntN(len(to.want)+1)]
				sure(s.Truncate(t.Context(), &fop.TruncateReq{Req: asRoot(), GFID: to.g, Size: uint64(len(to.want))}))
			}
			to.intact()
		}
	})
}
