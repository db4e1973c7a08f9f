package main

import (
	"context"
	"flag"
	"log/slog"
	"os"

	"github.com/gofs/gofs/csi/server"
)

// isOfPool reports whether the role belongs to a pool in the cluster, and not to the driver.
func (s *settings) isOfPool() bool { return s.role == "server" || s.role == "applied" }

func (s *settings) addPoolFlags(f *flag.FlagSet) {
	f.StringVar(&s.server.PoolSecret, "pool-secret", "", "`name` of the Secret with the pool's file")
	if s.role == "applied" {
		return
	}
	f.StringVar(&s.server.LoginSecret, "login-secret", "", "`name` of the Secret that gets the driver's token")
	f.StringVar(&s.server.Login, "login", "", "the driver's `name` in 'gofs login list'")
	f.StringVar(&s.server.Node, "node", "", "this machine's `name` in Kubernetes")
	f.StringVar(&s.server.Root, "root", "/host", "`directory` at which the pod has the node's root")
	f.StringVar(&s.server.Health, "health", "127.0.0.1:24013", "`address` at which to answer readiness probes")
}

func (s *settings) runOfPool(ctx context.Context, log *slog.Logger) (err error) {
	cfg := s.server
	if cfg.Secrets, err = server.InCluster(); err != nil {
		return err
	} else if s.role == "applied" {
		return server.AwaitApplied(ctx, cfg.Secrets, cfg.PoolSecret, os.Stdout)
	}
	cfg.Log = log
	return server.Run(ctx, cfg)
}
