package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"syscall"

	"github.com/gofs/gofs/client/mount"
	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/frontends/gateway"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
)

// cachePerClient is the size of md-cache, in bytes, for each client of a gateway.
const cachePerClient = 8 << 20

// gatewayConfig has the flags of gofs gateway.
type gatewayConfig struct {
	reexporter
	listen, allow, logFile string
	allowInsecure          bool
}

// A reexporter says how a process that serves volumes with another protocol reaches them.
type reexporter struct {
	servers, options string
	runDir           string           // of the daemon that has started it, or ""
	readAhead        readahead.Budget // for all its clients
}

// ownNode returns the reexporter of a daemon's child.
func ownNode(p *child.Process) *reexporter {
	return &reexporter{servers: cmp.Or(p.Listen, "localhost"), options: fmt.Sprint("server-port=", p.DaemonPort),
		runDir: p.RunDir()}
}

func gatewayFlags(c *gatewayConfig) *flag.FlagSet {
	f := flag.NewFlagSet("gofs gateway", flag.ContinueOnError)
	f.StringVar(&c.servers, "servers", "", "`servers` of the pool, separated by commas")
	f.StringVar(&c.options, "options", "", "mount `options` for reaching them, such as credential=FILE")
	f.StringVar(&c.listen, "listen", fmt.Sprint("127.0.0.1:", defaultPort), "`address` and port for GlusterFS clients")
	f.StringVar(&c.allow, "allow", "127.0.0.1,::1", "`addresses` of the clients, as for auth.allow")
	f.BoolVar(&c.allowInsecure, "allow-insecure", false,
		"serve clients that do not run as root, such as qemu; any of their machine's users can then pose as any other")
	f.StringVar(&c.logFile, "log-file", "-", "log `file`; - for standard error")
	return f
}

// runGateway runs a gateway without a daemon, for the volumes in args.
func runGateway(ctx context.Context, args []string) int {
	var c gatewayConfig
	f := gatewayFlags(&c)
	if status := parseFlags("gateway", f, args); status >= 0 {
		return status
	}
	if c.servers == "" || c.allow == "" || f.NArg() == 0 {
		return fail("gateway", errors.New("need --servers, and then the volumes to serve; see 'gofs gateway --help'"))
	}
	serve := func(ctx context.Context, p child.Process) error {
		defer tuning.Mount()()
		return c.serve(ctx, c.newGateway(p.Log), f.Args())
	}
	if err := child.Run(ctx, child.Config{Role: child.Gateway, LogFile: c.logFile}, serve); err != nil {
		return fail("gateway", err)
	}
	return 0
}

// serveGateway runs a node's gateway.
func serveGateway(ctx context.Context, p child.Process) error {
	defer tuning.Mount()()
	return ownNode(&p).newGateway(p.Log).ServeNode(ctx, p)
}

func (c *reexporter) newGateway(log *slog.Logger) *gateway.Gateway {
	connect := func(ctx context.Context, name string, id mgmt.SessionID, opts recovery.Options) (gateway.Graph, error) {
		cfg, err := c.volumeConfig(name)
		if err != nil {
			return nil, err
		}
		cfg.Log, cfg.Recovery, cfg.Label = log, &opts, "gateway"
		cfg.CacheBytes = cachePerClient
		if id.Incarnation != 0 {
			cfg.Tenure = volume.Tenure{Name: "gateway " + id.Client, Incarnation: id.Incarnation}
		}
		return volume.Connect(ctx, cfg)
	}
	return gateway.New(connect, log)
}

// volumeConfig says how to reach a volume.
func (c *reexporter) volumeConfig(name string) (volume.Config, error) {
	o, err := mount.ParseOptions(c.servers+":/"+name, c.options)
	switch {
	case err != nil:
		return volume.Config{}, err
	case o.Subdir != "" || o.Invitation != "" || o.Flags&syscall.MS_RDONLY != 0 || strings.HasPrefix(name, "-"):
		return volume.Config{}, errors.New("name whole volumes, after all flags. To limit a gateway to a directory " +
			"or to reading, give its machine such an invitation, and accept that with a mount")
	case c.runDir != "":
		o.RunDir = c.runDir
	}
	cfg, err := o.VolumeConfig()
	cfg.ReadAhead = &c.readAhead
	return cfg, err
}

// serve exports the volumes on the address in the flags.
func (c *gatewayConfig) serve(ctx context.Context, g *gateway.Gateway, volumes []string) error {
	rules, err := admission.Parse(&volfile.Node{Options: []volfile.Option{{Key: "auth.allow", Value: c.allow},
		{Key: volgen.PrivilegedPorts, Value: strconv.FormatBool(!c.allowInsecure)}}})
	if err != nil {
		return err
	}
	exports := gateway.Exports{}
	for _, name := range volumes {
		if _, err := c.volumeConfig(name); err != nil {
			return err
		}
		exports[name] = gateway.Export{Rules: rules}
	}
	l, err := net.Listen("tcp", c.listen)
	if err != nil {
		return fmt.Errorf("%w; on a server of the pool, use 'gofs volume set VOLUME gluster-clients on' instead", err)
	}
	g.Export(exports)
	notifySystemd()
	g.Serve(ctx, l)
	return nil
}
