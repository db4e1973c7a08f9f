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
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/rest"
	daemon "github.com/gofs/gofs/server/mgmt"
)

// Where a daemon keeps things unless told otherwise.
const (
	defaultPort        = 24007
	defaultMetricsPort = 24009
	defaultWorkDir     = "/var/lib/gofs"
	defaultRunDir      = "/run/gofs"
	defaultLogDir      = "/var/log/gofs"
)

// httpAddress is where the metrics or the web page are served, if their flag says given; "": nowhere. A daemon with
// --port 0 serves none unless it is told where: several such daemons may share an address.
func httpAddress(cfg *daemon.Config, given string, usualPort int) string {
	switch {
	case given == "none" || given == "" && cfg.Port == 0:
		return ""
	case given == "":
		return net.JoinHostPort(cfg.Address, strconv.Itoa(usualPort))
	}
	return given
}

// daemonFlags are the flags of gofs daemon: they set cfg and the level of its log.
func daemonFlags(cfg *daemon.Config) (f *flag.FlagSet, level *string) {
	f = flag.NewFlagSet("gofs daemon", flag.ContinueOnError)
	f.StringVar(&cfg.Address, "address", "",
		"`address` to listen on and advertise to peers (default: all addresses)")
	f.StringVar(&cfg.WorkDir, "workdir", defaultWorkDir, "configuration `directory`")
	f.StringVar(&cfg.RunDir, "rundir", defaultRunDir, "`directory` for sockets and pid files")
	f.StringVar(&cfg.LogDir, "logdir", defaultLogDir, "log `directory`")
	f.IntVar(&cfg.Port, "port", defaultPort, "management `port`; 0 for any free one")
	f.IntVar(&cfg.BrickPorts, "brick-ports", 49152, "first `port` to assign to bricks")
	f.BoolVar(&cfg.InvitedOnly, "invited-only", false, "refuse probes; join a pool only through 'gofs peer join'")
	f.StringVar(&cfg.SSLDir, "ssl-dir", identity.DefaultOwnAuthority,
		"`directory` with glusterfs.pem, .key and .ca, for clients with certificates from your own CA")
	f.StringVar(&cfg.MetricsAllow, "metrics-allow", "",
		"comma-separated `addresses` and networks that may read the metrics; * for all (default: this machine only)")
	f.StringVar(&cfg.Metrics, "metrics-address", "",
		"`address:port` for Prometheus metrics; none disables them (default: port 24009 of --address)")
	f.StringVar(&cfg.Web.Address, "web-address", "",
		"`address:port` for the web page and the REST API; none disables both (default: port 24010 of --address)")
	f.StringVar(&cfg.Web.Certificate, "web-certificate", "",
		"PEM `file` with the certificate for --web-address and for S3 (default: one issued by the pool)")
	f.StringVar(&cfg.Web.Key, "web-key", "", "PEM `file` with the key of --web-certificate (default: the same file)")
	f.StringVar(&cfg.Heketi, "heketi-config", "", "heketi.json `file`: serve heketi's API with its port and keys")
	f.BoolVar(&cfg.HeketiOpen, "heketi-disable-auth", false,
		"disable authentication: anyone who can reach heketi's port can delete volumes and wipe disks")
	level = f.String("log-level", "INFO", "log `level`: DEBUG, INFO, WARNING, ERROR, CRITICAL or NONE")
	f.BoolVar(&cfg.StopBricks, "stop-bricks", false, "stop the bricks before exiting, as a container must")
	f.Bool("no-daemon", true, "accepted for compatibility; the daemon always stays in the foreground")
	return f, level
}

// runDaemon runs the management daemon in the foreground until SIGTERM.
func runDaemon(ctx context.Context, args []string) int {
	signal.Ignore(syscall.SIGHUP) // logrotate(8) may send it before the log can be opened again
	var cfg daemon.Config
	f, level := daemonFlags(&cfg)
	if status := parseFlags("daemon", f, args); status >= 0 {
		return status
	}
	if f.NArg() > 0 {
		return fail("daemon", fmt.Errorf("unknown argument %q", f.Arg(0)))
	}
	if cfg.Port < 0 || cfg.Port > 65535 || cfg.BrickPorts < 1 || cfg.BrickPorts > 65535 {
		return fail("daemon", fmt.Errorf("ports must be between 1 and 65535"))
	}
	for _, dir := range []*string{&cfg.WorkDir, &cfg.RunDir, &cfg.LogDir} {
		abs, err := filepath.Abs(*dir)
		if err != nil {
			return fail("daemon", err)
		}
		*dir = abs
	}
	exe, err := os.Executable()
	if err != nil {
		return fail("daemon", err)
	}
	cfg.Exe, cfg.Version, cfg.Ready = exe, version, notifySystemd
	if cfg.Address == "" && cfg.Port == defaultPort && cfg.RunDir == defaultRunDir { // so no glusterd can run beside it
		cfg.GlusterdSocket = "/run/glusterd.socket"
		if hasCompatPackage(exe) {
			defer takeGlusterdNames(&cfg)()
		}
	}
	cfg.Metrics = httpAddress(&cfg, cfg.Metrics, defaultMetricsPort)
	cfg.Web.Floats = cfg.Web.Address == ""
	cfg.Web.Address = httpAddress(&cfg, cfg.Web.Address, rest.Port)
	var present slog.LevelVar
	cfg.SetLevel = func(name string) {
		if name == "" {
			name = *level
		}
		l, _ := logfile.Level(strings.ToUpper(name))
		present.Set(l)
	}
	cfg.SetLevel("")
	log, file, err := logfile.Logger(filepath.Join(cfg.LogDir, "gofsd.log"), &present)
	if err != nil {
		return fail("daemon", err)
	}
	defer file.Close()
	cfg.Log, cfg.Reopen = log, func() error { return file.Reopen(false) }
	defer runtime.KeepAlive(tuning.Data()) // in a small pool, collecting took an eighth of the daemon's time
	tuning.Limit(132)                      // with a thousand volumes, half of it would keep the collector running
	if err = daemon.Run(ctx, cfg); errors.Is(err, daemon.ErrRestart) {
		err = syscall.Exec(exe, os.Args, os.Environ()) // with the same pid, so systemd need not know
	}
	if err != nil {
		cfg.Log.Error("the daemon cannot run", "error", err)
		return fail("daemon", err)
	}
	return 0
}

// notifySystemd tells systemd, if it started this process and asked for it, that the
// service is ready.
func notifySystemd() {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return
	}
	if path[0] == '@' {
		path = "\x00" + path[1:]
	}
	if c, err := net.Dial("unixgram", path); err == nil {
		c.Write([]byte("READY=1"))
		c.Close()
	}
}
