package rebalance

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// MakeSpace moves a single file that has outgrown its subvolume to one where it can grow by need bytes. It uses only
// Daemon, VolfileID, Types and Log of cfg, and may run alongside a rebalance.
func MakeSpace(ctx context.Context, cfg Config, g fop.GFID, need uint64) error {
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
	// A set is usable as soon as it has a quorum, but a set of two also needs the brick that is still connecting.
	for begin := time.Now(); ; {
		err := m.MakeSpace(ctx, g, need)
		if !fop.IsDown(err) || time.Since(begin) > patience || sleep.For(ctx, connecting) != nil {
			return err
		}
	}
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
