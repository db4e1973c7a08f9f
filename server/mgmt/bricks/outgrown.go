package bricks

import (
	"context"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// mostMovers limits the processes that clients can start with mgmt.MoveOutgrown. Further requests wait.
const mostMovers = 4

// moveOutgrown answers mgmt.MoveOutgrown for clients that may write to the volume, or to the file's part of it.
func (b *Bricks) moveOutgrown(ctx context.Context, q *mgmt.OutgrownReq) error {
	s := b.pool.State()
	v := volfiles.Mounted(s, q.Volume)
	var within []string
	if v == nil || !b.fromServer(ctx) {
		d, dirs, err := admittedTo(ctx, s, v, "")
		if err != nil {
			return err
		}
		if d.Options["features.read-only"] == "on" {
			return mgmt.Errorf("this machine may only read volume %s", v.Name)
		}
		within = dirs
	}
	select {
	case b.movers <- struct{}{}:
		defer func() { <-b.movers }()
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err := b.procs.RunOnce(ctx, "outgrown",
		child.Config{Role: child.Outgrown, Volume: v.Name, GFID: q.GFID, Need: q.Need, Beside: q.Beside,
			Within: within})
	return err
}
