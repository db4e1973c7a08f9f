package rebalance

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// MakeSpace is the work of child.Outgrown: it moves a single file to a subvolume where it can grow, or to that of the
// file that is about to be copied into it. It may run alongside a rebalance. A file outside cfg.Within is treated like
// one that does not exist.
func MakeSpace(ctx context.Context, cfg Config) (err error) {
	q := migration.Request{Need: cfg.Need}
	if q.GFID, err = fop.ParseGFID(cfg.GFID); err == nil && cfg.Beside != "" {
		q.Beside, err = fop.ParseGFID(cfg.Beside)
	}
	if err != nil {
		return err
	}
	text, err := cfg.Volfile(ctx)
	if err != nil {
		return err
	}
	top, m, err := cfg.build(text)
	if err != nil {
		return err
	}
	defer top.Close()
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: own, GFID: fop.RootGFID}); err != nil { // waits for the bricks
		return err
	}
	for _, g := range []fop.GFID{q.GFID, q.Beside} {
		if cfg.Within != nil && !g.IsZero() && !isWithin(ctx, top, g, cfg.Within) {
			return syscall.ESTALE
		}
	}
	// A set is usable as soon as it has a quorum, but a set of two also needs the brick that is still connecting.
	for begin := time.Now(); ; {
		err := m.Serve(ctx, q)
		if !fop.IsDown(err) || time.Since(begin) > patience || sleep.For(ctx, connecting) != nil {
			return err
		}
	}
}

// isWithin reports whether g is one of the directories, or is known to have a name below one.
func isWithin(ctx context.Context, top xlator.Xlator, g fop.GFID, dirs []string) bool {
	var tops []fop.GFID
	for _, dir := range dirs {
		if found, err := xlator.Resolve(ctx, top, own, dir); err == nil {
			tops = append(tops, found.GFID)
		}
	}
	if slices.Contains(tops, g) {
		return true
	}
	seen := map[fop.GFID]bool{}
	for next := []fop.GFID{g}; len(next) > 0; next = next[1:] {
		for _, l := range xlator.LinksOn(ctx, top, own.Caller, next[0]) {
			if slices.Contains(tops, l.Parent) {
				return true
			} else if !seen[l.Parent] {
				seen[l.Parent], next = true, append(next, l.Parent)
			}
		}
	}
	return false
}
