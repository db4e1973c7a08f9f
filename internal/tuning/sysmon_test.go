package tuning

import (
	"runtime"
	"testing"
	"time"
)

// TestHoldProcessor: while a processor is held the collector still stops the world, and afterwards there are as many
// processors as before.
func TestHoldProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	done, held := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(held)
		for {
			select {
			case <-done:
				return
			default:
				holdProcessor(done) // returns when there is nothing to do, too
			}
		}
	}()
	for deadline := time.Now().Add(10 * time.Second); runtime.GOMAXPROCS(0) == before; {
		if time.Now().After(deadline) {
			t.Fatal("no processor is held")
		}
	}
	for range 100 {
		runtime.GC()
	}
	close(done)
	<-held
	if now := runtime.GOMAXPROCS(0); now != before {
		t.Errorf("%d processors, %d before", now, before)
	}
}
