// Package sleep is time.Sleep for code that has a context, and the pauses between retries.
package sleep

import (
	"context"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// For waits for d, or until ctx ends. It returns ctx.Err().
func For(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// A Backoff gives the pauses between attempts: NextBackOff returns the next one, and Reset starts over. It is for one
// goroutine at a time.
type Backoff = backoff.ExponentialBackOff

// Doubling returns pauses that double from first up to longest. They have no jitter, so that simulations repeat.
func Doubling(first, longest time.Duration) Backoff {
	return Backoff{InitialInterval: first, Multiplier: 2, MaxInterval: longest}
}
