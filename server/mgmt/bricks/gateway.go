package bricks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// gateway runs on every node while some volume is exported to GlusterFS's clients.
var gateway = brickproc.Spec{Role: child.Gateway, Path: child.GatewayPath}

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

// GatewayClients asks this node's gateway about its clients.
func (b *Bricks) GatewayClients(ctx context.Context) (*mgmt.GatewayClients, error) {
	return askProcess(ctx, b, gateway.Path, mgmt.AskHandover, &mgmt.NameReq{})
}

// InsecureClients returns the clients of this node's gateway that feature.PrivilegedPorts would cut off.
func (b *Bricks) InsecureClients(ctx context.Context) []mgmt.GlusterClient {
	s := b.pool.State()
	if s.Level >= feature.PrivilegedPorts || len(volfiles.Exported(s)) == 0 {
		return nil
	}
	r, err := b.GatewayClients(ctx)
	if err != nil {
		return nil // GatewayIsDown reports that
	}
	return slices.DeleteFunc(r.Clients, func(c mgmt.GlusterClient) bool {
		v := volfiles.Mounted(s, c.Volume)
		return v == nil || c.Moved || !c.Unprivileged ||
			parse.IsOn(volfiles.WithAccess(s, v).Options[volgen.AllowInsecure])
	})
}

// FindSession is mgmt.AskFind for this node's gateway.
func (b *Bricks) FindSession(ctx context.Context, q *mgmt.SessionID) (*mgmt.Found, error) {
	return askProcess(ctx, b, gateway.Path, mgmt.AskFind, q)
}

// YieldSession is mgmt.AskYield for this node's gateway.
func (b *Bricks) YieldSession(ctx context.Context, q *mgmt.SessionID) (*mgmt.Predecessor, error) {
	return askProcess(ctx, b, gateway.Path, mgmt.AskYield, q)
}

// askProcess calls a method of the process that is supervised under this path.
func askProcess[Q, R any](ctx context.Context, b *Bricks, path string, m mgmt.Method[Q, *R], q *Q) (r *R, err error) {
	body, err := json.Marshal(q)
	if err == nil {
		body, err = b.procs.Ask(ctx, path, m.Name, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &r)
	}
	return r, err
}
