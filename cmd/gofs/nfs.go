package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/server/frontends/nfs"
)

// nfsConfig has the flags of gofs nfs.
type nfsConfig struct {
	nfs.Node
	reexporter
}

func nfsFlags(c *nfsConfig) *flag.FlagSet {
	f := flag.NewFlagSet("gofs nfs", flag.ContinueOnError)
	f.StringVar(&c.Daemon, "daemon", "", "`socket` of the daemon that supplies the exports")
	f.StringVar(&c.servers, "servers", "localhost", "`servers` of the pool, separated by commas")
	f.StringVar(&c.options, "options", "", "mount `options` for reaching them")
	f.StringVar(&c.Address, "listen", "", "`address` for NFS clients; all by default")
	f.StringVar(&c.logFile, "log-file", "-", "log `file`; - for standard error")
	f.StringVar(&c.PidFile, "pid-file", "", "`file` to lock and write the process ID to")
	f.StringVar(&c.Socket, "socket", "", "admin `socket` for the daemon")
	return f
}

// runNFS runs a node's NFS server.
func runNFS(ctx context.Context, args []string) int {
	var c nfsConfig
	f := nfsFlags(&c)
	if status := parseFlags("nfs", f, args); status >= 0 {
		return status
	}
	if c.Daemon == "" || f.NArg() > 0 {
		return fail("nfs", errors.New("the daemon starts this process; run 'gofs volume set VOLUME nfs.disable off'"))
	}
	log, file, err := logfile.Logger(c.logFile, new(slog.LevelVar))
	if err != nil {
		return fail("nfs", err)
	}
	defer file.Close()
	defer file.ReopenOnHangup(log)()
	defer tuning.Mount()()
	connect := func(ctx context.Context, export string, tenure mgmt.Tenure, opts recovery.Options) (nfs.Graph, error) {
		cfg, err := c.volumeConfig(export, c.Daemon)
		if err != nil {
			return nil, err
		}
		cfg.Log, cfg.Recovery, cfg.Label = log, &opts, "nfs"
		cfg.Tenure = volume.Tenure{Name: "nfs " + tenure.ID, Incarnation: tenure.Incarnation}
		return volume.Connect(ctx, cfg)
	}
	monitor := func(ctx context.Context, q *mgmt.MonitorReq) error {
		_, err := mgmt.NFSMonitor.CallAt(ctx, c.Daemon, q)
		return err
	}
	server := nfs.New(nfs.Config{Connect: connect, Monitor: monitor, Groups: nfs.SystemGroups, MapperPort: portmap.Port,
		Log: log})
	if err := server.ServeNode(ctx, c.Node); err != nil {
		log.Error("the NFS server cannot run", "reason", err) // doctor points to this log
		return fail("nfs", err)
	}
	return 0
}
