package posix

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// withWriteOut runs a test against a disk that takes each region in the given time.
func withWriteOut(t *testing.T, each time.Duration, test func(write func(file byte, off, n int64), out *atomic.Int64)) {
	synctest.Test(t, func(t *testing.T) {
		d, done := newDirtyRegions(), make(chan struct{})
		var submitted atomic.Int64
		var cache sync.Map // its keys are the dirty regions
		var running sync.WaitGroup
		defer running.Wait()
		defer close(done)
		running.Go(func() {
			d.writeOut(done, func() {}, func(file fop.GFID, off, n int64) {
				for i := off / regionSize; i < (off+n)/regionSize; i++ {
					if _, dirty := cache.LoadAndDelete(region{file, i}); dirty {
						time.Sleep(each)
						submitted.Add(1)
					}
				}
			})
		})
		test(func(file byte, off, n int64) {
			for i := off / regionSize; i*regionSize < off+n; i++ {
				cache.Store(region{fop.GFID{file}, i}, true)
			}
			d.add(t.Context(), done, fop.GFID{file}, off, n)
		}, &submitted)
	})
}

// The writes go to many files, as with a sharded image.
func TestDirtyRegionsAreBounded(t *testing.T) {
	const seek = 4 * time.Millisecond
	withWriteOut(t, seek, func(write func(byte, int64, int64), submitted *atomic.Int64) {
		for n, i := range rand.Perm(10 * mostRegions) {
			began := time.Now()
			write(byte(i%200), int64(1+i/200)*regionSize+4096, 4096)
			if dirty := int64(n+1) - submitted.Load(); dirty > mostRegions || time.Since(began) > 2*longestRun*seek {
				t.Fatalf("write %d took %v, and left %d regions dirty", n, time.Since(began), dirty)
			}
			began = time.Now()
			if write(255, 0, regionSize); time.Since(began) > 0 {
				t.Fatal("a small file had to wait")
			}
		}
	})
}

func TestWriterDoesNotWaitForADiskThatKeepsUp(t *testing.T) {
	const each, size, count = 200 * time.Microsecond, 4 * regionSize, 5 * mostRegions
	withWriteOut(t, each, func(write func(byte, int64, int64), submitted *atomic.Int64) {
		for i := range int64(count) {
			time.Sleep(5 * each)
			began := time.Now()
			if write(1, i*size, size); time.Since(began) > 0 {
				t.Fatalf("write %d waited for %v", i, time.Since(began))
			}
		}
		if submitted.Load() < 4*count-mostRegions {
			t.Errorf("only %d regions went to the disk", submitted.Load())
		}
	})
}

func TestRewritesStayInMemory(t *testing.T) {
	withWriteOut(t, time.Second, func(write func(byte, int64, int64), submitted *atomic.Int64) {
		for range 10 {
			write(1, 0, writeOutFrom*regionSize)
		}
		if time.Sleep(time.Hour); submitted.Load() > 0 {
			t.Errorf("%d regions went to the disk", submitted.Load())
		}
	})
}

// A brick has to clean up after a client that has ejected it, and to answer one that has a delegation to return.
func TestWaitForAHungDiskEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, connection := range []time.Duration{time.Second, time.Hour} {
			want := min(connection, longestWait)
			ctx, cancel := context.WithTimeout(t.Context(), connection)
			defer cancel()
			began := time.Now()
			newDirtyRegions().add(ctx, nil, fop.GFID{1}, 0, 2*mostRegions*regionSize)
			if time.Since(began) != want {
				t.Errorf("the writer has waited for %v, not %v", time.Since(began), want)
			}
		}
	})
}
