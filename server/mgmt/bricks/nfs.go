package bricks

import (
	"context"

	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// nfsServer runs on every node while some volume has nfs.disable off.
var nfsServer = brickproc.Spec{Kind: brickproc.NFS, Path: brickproc.NFSPath}

// NFSIsDown reports whether this node should have an NFS server, and has none that serves.
func (b *Bricks) NFSIsDown(ctx context.Context) bool {
	return len(volfiles.ServedByNFS(b.pool.State())) > 0 && !b.procs.State(ctx, nfsServer.Path).Online
}
