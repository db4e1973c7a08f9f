package pool

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A leader with a slow disk is waited for, and is not flooded. One that is lost is given up as soon as any other.
func TestSlowLeader(t *testing.T) {
	for _, c := range []struct {
		needs    time.Duration // to commit
		follows  bool
		index    uint64
		attempts int
		took     time.Duration
	}{
		{needs: Attempt / 2, follows: true, index: 7, attempts: 1, took: 0},
		{needs: 1500 * time.Millisecond, follows: true, index: 7, attempts: 2, took: 2 * time.Second},
		{needs: 6 * time.Second, follows: true, index: 7, attempts: 4, took: 13 * time.Second},
		{needs: time.Hour, follows: true, attempts: 4, took: slowLeader},
		{needs: time.Hour, attempts: 5, took: patience},
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts, began := 0, time.Now()
			attempt := func(ctx context.Context) *mgmt.CommitReply {
				attempts++
				select {
				case <-time.After(c.needs):
					return &mgmt.CommitReply{Index: 7}
				case <-ctx.Done():
					return &mgmt.CommitReply{Unknown: "no answer"}
				}
			}
			r, maybe := untilAnswered(t.Context(), slog.New(slog.DiscardHandler), func() bool { return c.follows },
				attempt)
			took := time.Since(began).Truncate(time.Second)
			if r.Index != c.index || attempts != c.attempts || took != c.took || maybe != (attempts > 1) {
				t.Errorf("%+v: got %+v after %d attempts and %v; maybe: %v", c, r, attempts, took, maybe)
			}
		})
	}
}
