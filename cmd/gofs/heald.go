package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/workers/heald"
	"github.com/gofs/gofs/xlators/xlator"
)

// healdFlags defines the flags of gofs heald. Most of them set a field of cfg.
func healdFlags(cfg *heald.Config) (f *flag.FlagSet, port *int, logPath *string) {
	f = flag.NewFlagSet("gofs heald", flag.ContinueOnError)
	f.StringVar(&cfg.Daemon, "daemon", "", "`socket` of the daemon to get the volfile from")
	f.StringVar(&cfg.VolfileID, "volfile-id", "", "which volfile to ask for")
	f.StringVar(&cfg.PidFile, "pid-file", "", "`file` to lock and write the process ID to")
	f.StringVar(&cfg.Socket, "socket", "", "admin `socket` for the daemon")
	port = f.Int("port", defaultPort, "management `port` of the brick servers")
	logPath = f.String("log-file", "-", "log `file`; - for standard error")
	return f, port, logPath
}

// runHeald runs a node's heal daemon.
func runHeald(ctx context.Context, args []string) int {
	var cfg heald.Config
	f, port, logPath := healdFlags(&cfg)
	if status := parseFlags("heald", f, args); status >= 0 {
		return status
	}
	if f.NArg() > 0 || cfg.Daemon == "" || cfg.VolfileID == "" || cfg.PidFile == "" || cfg.Socket == "" {
		return fail("heald", errors.New("need --daemon, --volfile-id, --pid-file and --socket: the daemon starts it"))
	}
	log, file, err := logfile.Logger(*logPath, new(slog.LevelVar))
	if err != nil {
		return fail("heald", err)
	}
	defer file.Close()
	defer file.ReopenOnHangup(log)()
	cfg.Log = log
	cfg.Client = serverClient("self-heal", cfg.Daemon, *port)
	cfg.Engine = heald.NewEngine
	tuning.Data()
	if err := heald.Run(ctx, cfg); err != nil {
		cfg.Log.Error("the heal daemon cannot run", "error", err)
		return fail("heald", err)
	}
	return 0
}

// serverClient is protocol/client for a process beside the daemon with this socket. port is that of all daemons.
func serverClient(label, socket string, port int) xlator.New {
	me := identity.DaemonSource(socket)
	return client.Labeled(client.New(func(ctx context.Context, host, brick string) (client.Place, error) {
		return askPlace(ctx, me, host, port, brick)
	}, me.Self), label)
}

// askPlace asks the daemon on host where the brick beside it is.
func askPlace(ctx context.Context, me *identity.Source, host string, port int, brick string) (client.Place, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	c, _, err := me.Dial(ctx, host, net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return client.Place{}, err
	}
	defer c.Close()
	found, err := mgmt.Portmap.Call(ctx, c, &mgmt.NameReq{Name: brick})
	if err != nil {
		return client.Place{}, err
	}
	return client.Place{Port: found.Port, Socket: found.Socket}, nil
}
