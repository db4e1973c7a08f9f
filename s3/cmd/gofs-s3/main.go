// Command gofs-s3 is a node's S3 server, which the gofs daemon starts while the pool has a bucket (docs/manual/s3.md).
// It is a program of its own, so that gofs does not carry the S3 library and what that depends on.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/s3/server"
	"github.com/gofs/gofs/server/child"
)

// The linker sets these.
var version, commit = "unknown", "unknown"

func main() {
	if len(os.Args) == 2 && os.Args[1] == "--version" {
		fmt.Printf("gofs-s3 %s (commit %s)\n", version, commit)
	} else if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	c, ok, err := child.Inherited(os.Args)
	if err != nil || !ok || c.Role != child.S3 {
		return cmp.Or(err, errors.New("gofs-s3 is started by the gofs daemon. To serve S3, run on a server: "+
			"gofs s3 bucket create NAME VOLUME:/PATH"))
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	signal.Ignore(syscall.SIGHUP) // until child.Run takes it
	syscall.Umask(0o022)
	defer runtime.KeepAlive(tuning.Data())
	return child.Run(ctx, c, serve)
}

func serve(ctx context.Context, p child.Process) error {
	dial := func(ctx context.Context, volume string) (*gofs.Volume, error) {
		at := gofs.URL{Servers: []string{cmp.Or(p.Listen, "localhost")}, Port: p.DaemonPort, Volume: volume}
		return gofs.Dial(ctx, at.String(),
			&gofs.Options{Label: "s3", RunDir: p.RunDir(), NoSnapshots: true, Log: p.Log.With("vol", volume)})
	}
	s, err := server.New(server.Config{Host: p.Listen, Dial: dial, Log: p.Log})
	if err != nil {
		return err
	}
	routes := p.Routes(nil)
	mgmt.AskS3Status.Handle(routes, func(context.Context, *mgmt.None) (*mgmt.S3Status, error) {
		return s.Status(), nil
	})
	err = p.Serve(ctx, routes, mgmt.S3ConfigID, func(text string) error {
		var cfg mgmt.S3Config
		if err := json.Unmarshal([]byte(text), &cfg); err != nil {
			return err
		} else if _, err := feature.Parse("the pool", fmt.Sprint(cfg.Level)); err != nil {
			return err
		}
		s.Apply(&cfg)
		return nil
	})
	return errors.Join(err, s.Close())
}
