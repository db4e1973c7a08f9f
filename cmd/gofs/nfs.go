package main

import (
	"context"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/frontends/nfs"
)

// serveNFS runs a node's NFS server.
func serveNFS(ctx context.Context, p child.Process) error {
	defer tuning.Mount()()
	connect := func(ctx context.Context, export string, tenure mgmt.Tenure, opts recovery.Options) (nfs.Graph, error) {
		cfg, err := ownNode(&p).volumeConfig(export)
		if err != nil {
			return nil, err
		}
		cfg.Log, cfg.Recovery, cfg.Label = p.Log, &opts, "nfs"
		cfg.Tenure = volume.Tenure{Name: "nfs " + tenure.ID, Incarnation: tenure.Incarnation}
		return volume.Connect(ctx, cfg)
	}
	monitor := func(ctx context.Context, q *mgmt.MonitorReq) error {
		_, err := mgmt.NFSMonitor.CallAt(ctx, p.Daemon, q)
		return err
	}
	return nfs.New(nfs.Config{Connect: connect, Monitor: monitor, Groups: nfs.SystemGroups, MapperPort: portmap.Port,
		Log: p.Log}).ServeNode(ctx, p)
}
