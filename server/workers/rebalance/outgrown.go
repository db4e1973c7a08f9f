package rebalance

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// MakeSpace is the work of child.Outgrown: it moves a single file that has outgrown its subvolume to one where it can
// grow. It may run alongside a rebalance. A file outside cfg.Within is treated like one that does not exist.
func MakeSpace(ctx context.Context, cfg Config) error {
	g, err := fop.ParseGFID(cfg.GFID)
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
	if cfg.Within != nil && !isWithin(ctx, top, g, cfg.Within) {
		return syscall.ESTALE
	}
	// A set is usable as soon as it has a quorum, but a set of two also needs the brick that is still connecting.
	for begin := time.Now(); ; {
		err := m.MakeSpace(ctx, g, cfg.Need)
		if !fop.IsDown(err) || time.Since(begin) > patience || sleep.For(ctx, connecting) != nil {
			return err
		}
	}
}

// isWithin reports whether g is known to have a name below one of the directories.
func isWithin(ctx context.Context, top xlator.Xlator, g fop.GFID, dirs []string) bool {
	var tops []fop.GFID
	for _, dir := range dirs {
		if found, err := xlator.Resolve(ctx, top, own, dir); err == nil {
			tops = append(tops, found.GFID)
		}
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
