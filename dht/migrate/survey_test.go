package migrate

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"
)

// A directory takes a second. The tree is a chain of three with 16 directories at its end, and two are done at once.
func TestSurveyKeepsItsSlotsBusy(t *testing.T) {
	for _, c := range []struct {
		fails         error // the first of the 16
		visited, took int32
	}{{nil, 19, 11}, {syscall.EIO, 5, 4}} {
		synctest.Test(t, func(t *testing.T) {
			s, began := &survey{slots: semaphore.NewWeighted(2)}, time.Now()
			s.slots.TryAcquire(1)
			var visited atomic.Int32
			var visit func(depth, i int) error
			visit = func(depth, i int) error {
				visited.Add(1)
				if depth == 3 && i == 0 {
					time.Sleep(time.Second - time.Millisecond)
					return c.fails
				}
				time.Sleep(time.Second)
				return s.each([]int{1, 1, 16, 0}[depth], func(i int) error { return visit(depth+1, i) })
			}
			err := visit(0, 0)
			took := int32(time.Since(began).Round(time.Second).Seconds())
			if err != c.fails || visited.Load() != c.visited || took != c.took {
				t.Errorf("%d directories in %d s, and %v; want %+v", visited.Load(), took, err, c)
			}
		})
	}
}
