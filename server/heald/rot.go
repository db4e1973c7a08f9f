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

func (c *crawler) hidden(name string) string { return filepath.Join(c.dir(), fop.HiddenDir, name) }

// awaitingRepair returns the files in which the brick has found corrupt blocks (true) or only doubtful ones (false).
// Reading these lists costs the brick nothing.
func (c *crawler) awaitingRepair() map[fop.GFID]bool {
	files := map[fop.GFID]bool{}
	for _, list := range []string{fop.DoubtfulDir, fop.RottenDir} {
		entries, _ := os.ReadDir(c.hidden(list)) // it exists only with checksums
		for _, e := range entries {
			if g, err := fop.ParseGFID(e.Name()); err == nil {
				files[g] = list == fop.RottenDir
			}
		}
	}
	return files
}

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
		left := map[fop.GFID]retry{}
		for g, corrupt := range c.awaitingRepair() {
			r, tried := retries[g]
			if !tried {
				r.backoff = sleep.Doubling(leastRest, mostRest)
			}
			switch {
			case ctx.Err() != nil:
			case time.Now().Before(r.at):
				left[g] = r
			case !c.repair(ctx, g, corrupt, !tried):
				r.at = time.Now().Add(r.backoff.NextBackOff())
				left[g] = r
			}
		}
		retries = left
	}
}

// repair makes one attempt at a file, and reports whether that has succeeded.
func (c *crawler) repair(ctx context.Context, g fop.GFID, corrupt, first bool) bool {
	o, err := c.s.engine.Repair(ctx, c.child, g)
	done := err == nil && o.Kind <= healing.Healed || fop.IsGone(err)
	if !corrupt { // any crash leaves doubtful blocks
		return done
	}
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
