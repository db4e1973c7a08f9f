package posix

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// bytesRead returns how much f reads from files without leaving its goroutine.
func bytesRead(t *testing.T, f func()) int {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	count := func() (n int) {
		text, err := os.ReadFile("/proc/thread-self/io")
		if err != nil {
			t.Skip("the kernel does not count reads:", err)
		}
		sure(fmt.Sscanf(string(text), "rchar: %d", &n))
		return n
	}
	before := count()
	f()
	return count() - before
}

// Comparing sparse files does not read their holes, and does not take a lost block for one.
func TestRchecksumSkipsHoles(t *testing.T) {
	const size, block = 4<<20 + 100, 64 << 10
	s, ctx := newSummed(t, xfs(t), 10000), t.Context()
	sure(s.Truncate(ctx, &fop.TruncateReq{Req: asRoot(), GFID: s.g, Size: size}))
	want := append(slices.Clone(s.want), make([]byte, size-len(s.want))...)
	sum := func(off, n int64) (r *fop.RchecksumReply, err error) {
		s.with(syscall.O_RDONLY, func(f xlator.File) {
			r, err = f.Rchecksum(ctx, &fop.RchecksumReq{Req: asRoot(), Off: off, Len: n, Block: block})
		})
		return r, err
	}
	s.with(syscall.O_RDWR, func(f xlator.File) {
		for _, off := range []int64{1<<20 - 1, 2 << 20} {
			copy(want[off:], "data")
			sure(f.Writev(ctx, &fop.WritevReq{Req: asRoot(), Off: off, Data: []byte("data")}))
		}
	})
	for _, span := range []fop.Span{{End: 8 << 20}, {Off: 777, End: 3<<20 + 5}, {Off: 3 << 20, End: 4 << 20}} {
		var got *fop.RchecksumReply
		read := bytesRead(t, func() { got = sure(sum(span.Off, span.End-span.Off)) })
		data, sums := want[span.Off:min(span.End, size)], []byte(nil)
		for b := range slices.Chunk(data, block) {
			one := sha256.Sum256(b)
			sums = append(sums, one[:]...)
		}
		if got.N != int64(len(data)) || !bytes.Equal(got.Blocks, sums) || got.Zero != zero(data) {
			t.Errorf("%v: wrong checksums of %d bytes; all zeros: %v", span, got.N, got.Zero)
		}
		if read > len(data)/4 {
			t.Errorf("%v: %d bytes were read", span, read)
		}
	}
	s.restart("on")
	raw := sure(os.OpenFile(s.dir+"/f", os.O_RDWR, 0))
	defer raw.Close()
	must(t, unix.Fallocate(int(raw.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 2<<20, 1<<20))
	if _, err := sum(2<<20, 1<<20); !fop.IsRotten(err) {
		t.Errorf("with a lost block: %v", err)
	}
}
