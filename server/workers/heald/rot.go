package heald

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
)

// rottenDir lists the files in which the brick has found corrupt blocks. Reading it costs the brick nothing.
func (c *crawler) rottenDir() string { return filepath.Join(c.dir(), fop.HiddenDir, fop.RottenDir) }

// A retry says when a file that could not be repaired gets its next attempt.
type retry struct {
	at      time.Time
	backoff sleep.Backoff
}

// repairRot repairs the brick's corrupt blocks until ctx ends. It must not queue behind a crawl, which may itself be
// stuck on a corrupt source.
func (c *crawler) repairRot(ctx context.Context) {
	var retries map[fop.GFID]retry
	for online := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(looking):
		}
		up, now := c.s.connected(c.child)
		if now > online {
			retries = nil
		}
		if online = now; !up {
			continue
		}
		entries, _ := os.ReadDir(c.rottenDir()) // it exists only with checksums
		left := map[fop.GFID]retry{}
		for _, e := range entries {
			g, err := fop.ParseGFID(e.Name())
			r, tried := retries[g]
			if !tried {
				r.backoff = sleep.Doubling(leastRest, mostRest)
			}
			switch {
			case err != nil || ctx.Err() != nil:
			case time.Now().Before(r.at):
				left[g] = r
			case !c.repair(ctx, g, !tried):
				r.at = time.Now().Add(r.backoff.NextBackOff())
				left[g] = r
			}
		}
		retries = left
	}
}

// repair makes one attempt at a file, and reports whether that has succeeded.
func (c *crawler) repair(ctx context.Context, g fop.GFID, first bool) bool {
	o, err := c.s.engine.Repair(ctx, c.child, g)
	done := err == nil && o.Kind <= healing.Healed || fop.IsGone(err)
	log := c.s.log.With("brick", c.s.bricks[c.child], "path", c.s.path(ctx, c.child, g), "gfid", g)
	if o.BytesWritten > 0 {
		log.Warn("repaired corrupt blocks from the other bricks; check this disk", "bytes", o.BytesWritten)
		c.wake(false)
	}
	if !done && first && ctx.Err() == nil {
		log.Error("cannot repair corrupt blocks; will keep trying", "why", o.Why, "error", err)
	}
	return done
}
