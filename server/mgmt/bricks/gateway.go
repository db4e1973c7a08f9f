package bricks

import (
	"context"
	"errors"
	"fmt"

	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// gateway runs on every node while some volume is exported to GlusterFS's clients.
var gateway = brickproc.Spec{Kind: brickproc.Gateway, Path: brickproc.GatewayPath}

// AwaitGateway waits until this node's gateway serves.
func (b *Bricks) AwaitGateway(ctx context.Context) error {
	if len(volfiles.Exported(b.pool.State())) == 0 {
		return errors.New("this is a GlusterFS client, and no started volume accepts those; run " +
			"'gofs volume set VOLUME gluster-clients on auth.allow ADDRESSES', or mount with -t gofs")
	}
	b.Drive()
	if err := b.procs.Started(ctx, gateway.Path); err != nil {
		return fmt.Errorf("the gateway for GlusterFS clients is not running: %w", err)
	}
	return nil
}

// GatewayIsDown reports whether this node should have a gateway, and has none that serves.
func (b *Bricks) GatewayIsDown(ctx context.Context) bool {
	return len(volfiles.Exported(b.pool.State())) > 0 && !b.procs.State(ctx, gateway.Path).Online
}
