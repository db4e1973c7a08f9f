package rebalance

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// MakeSpace moves a single file that has outgrown its subvolume to one where it can grow by need bytes. It uses only
// Daemon, VolfileID, Types and Log of cfg, and may run alongside a rebalance. Unless within is nil, a file
// that is below none of those directories is treated like one that does not exist.
func MakeSpace(ctx context.Context, cfg Config, g fop.GFID, need uint64, within []string) error {
	text, err := cfg.volfile(ctx)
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
	if within != nil && !isWithin(ctx, top, g, within) {
		return syscall.ESTALE
	}
	// A set is usable as soon as it has a quorum, but a set of two also needs the brick that is still connecting.
	for begin := time.Now(); ; {
		err := m.MakeSpace(ctx, g, need)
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

// volfile fetches the volume's current volfile from the daemon.
func (cfg *Config) volfile(ctx context.Context) (string, error) {
	c, err := mgmt.Dial(ctx, cfg.Daemon)
	if err != nil {
		return "", err
	}
	defer c.Close()
	return c.Volfile(ctx, cfg.VolfileID)
}
