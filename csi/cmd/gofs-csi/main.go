// Command gofs-csi is gofs's driver for Kubernetes; "gofs csi" runs it. It is a module of its own, so that gRPC is in
// no brick and no mount. docs/manual/kubernetes.md says how its roles are installed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/gofs/gofs/csi/driver"
	"github.com/gofs/gofs/csi/mounter"
	"github.com/gofs/gofs/csi/server"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

// version is that of gofs; the Makefile sets it.
var version = "unreleased"

const usage = "usage: gofs csi controller|node|mounter|server|applied [FLAGS]; " +
	"'gofs-csi ROLE --help' lists the flags"

// settings are what the arguments say.
type settings struct {
	role               string
	socket, health     string
	servers, tokenFile string
	driver             driver.Config
	mounter            mounter.Config
	server             server.Config
}

func main() {
	s, err := parseArgs(os.Args[1:])
	status := 2
	if err == nil {
		err, status = s.run(), 1
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "gofs csi:", err)
		os.Exit(status)
	}
}

// flags are those of the role. One without a default must be given.
func (s *settings) flags() *flag.FlagSet {
	f := flag.NewFlagSet("gofs csi "+s.role, flag.ContinueOnError)
	if s.isOfPool() {
		s.addPoolFlags(f)
		return f
	}
	f.StringVar(&s.socket, "socket", "", "`path` of the socket to serve on")
	if s.role != "node" {
		f.StringVar(&s.servers, "servers", "",
			"comma-separated `hosts` of the pool; HOST:PORT if the REST API is not on its default port")
		f.StringVar(&s.tokenFile, "token-file", "", "`file` with a token from 'gofs login create'")
	}
	if s.role == "mounter" {
		f.StringVar(&s.mounter.Client, "client", "", "this machine's `name` in 'gofs client list'")
		f.StringVar(&s.mounter.Dir, "dir", "",
			"`directory` for a copy of gofs, the credential and the mount logs; it must have the same path on the node")
		f.IntVar(&s.mounter.HostPID, "host-pid", 1, "a `process` in the node's mount namespace")
		f.StringVar(&s.mounter.Gofs, "gofs", "gofs", "the gofs `program` to mount with")
		return f
	}
	f.StringVar(&s.driver.Name, "name", "gofs.csi", "the driver's `name` in Kubernetes")
	f.StringVar(&s.health, "health", ":9808", "`address` at which to answer liveness probes for /healthz")
	f.StringVar(&s.driver.Mounter, "mounter", "", "`path` of the mounter's socket")
	f.BoolVar(&s.driver.Topology, "topology", false, "create bricks in the zones that Kubernetes allows")
	if s.role == "node" {
		f.StringVar(&s.driver.Node, "node", "", "this machine's `name` in Kubernetes")
		f.StringVar(&s.driver.Zone, "zone", "", "this machine's `zone`; only for --topology")
	}
	return f
}

func parseArgs(args []string) (s *settings, err error) {
	if len(args) == 0 || !slices.Contains([]string{"controller", "node", "mounter", "server", "applied"}, args[0]) {
		return nil, errors.New(usage)
	}
	s = &settings{role: args[0]}
	f := s.flags()
	if err := f.Parse(args[1:]); err != nil {
		return nil, err
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unknown argument %q", f.Arg(0))
	}
	f.VisitAll(func(given *flag.Flag) {
		if given.Value.String() == "" && (given.Name != "zone" || s.driver.Topology) {
			_, what := flag.UnquoteUsage(given)
			err = fmt.Errorf("--%s is missing: %s", given.Name, what)
		}
	})
	return s, err
}

// run serves until SIGTERM.
func (s *settings) run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if s.isOfPool() {
		return s.runOfPool(ctx, log)
	} else if s.role == "controller" {
		if s.driver.Pool, err = s.pool(); err != nil {
			return err
		}
	}
	l, err := listen(s.socket)
	if err != nil {
		return err
	}
	defer l.Close()
	log.Info("ready", "role", s.role, "version", version, "socket", s.socket)
	if s.role != "mounter" {
		stopHealth, err := serveHealth(s.health, s.socket)
		if err != nil {
			return err
		}
		defer stopHealth()
		s.driver.Version, s.driver.Log = version, log
		return driver.Serve(ctx, l, &s.driver)
	}
	for _, name := range parse.List(s.servers) {
		if host, _, err := net.SplitHostPort(name); err == nil {
			name = host
		}
		s.mounter.Servers = append(s.mounter.Servers, name)
	}
	s.mounter.Pool = s.pool
	routes, err := mounter.Routes(s.mounter)
	if err != nil {
		return err
	}
	mgmt.ServeAdmin(ctx, l, routes, log)
	return nil
}

func (s *settings) pool() (*rest.Client, error) {
	token, err := os.ReadFile(s.tokenFile)
	if err != nil {
		return nil, err
	}
	c, err := rest.NewClient(parse.List(s.servers), string(token))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.tokenFile, err)
	}
	c.Current = true // else a node that lags would call a volume deleted that it has not heard of
	return c, nil
}

// listen listens on a socket that only root may use, in place of one that a killed process has left.
func listen(path string) (net.Listener, error) {
	if c, err := net.Dial("unix", path); err == nil {
		c.Close()
		return nil, fmt.Errorf("another process is listening on %s", path)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == os.ModeSocket {
		os.Remove(path)
	}
	defer syscall.Umask(syscall.Umask(0o077))
	return net.Listen("unix", path)
}
