package mgmt

import (
	"context"
	"fmt"
	"os"

	"github.com/gofs/gofs/server/mgmt/heketi"
)

// listenHeketi opens the port of heketi's API, if that is switched on. serve must be called, and closes it.
func (d *daemon) listenHeketi() (serve func(context.Context), err error) {
	if d.cfg.Heketi == "" {
		return func(context.Context) {}, nil
	}
	s := &heketi.Server{Pool: d.pool, Routes: d.routes, Audit: d.auditLog.Add, Log: d.cfg.Log}
	text, err := os.ReadFile(d.cfg.Heketi)
	if err == nil {
		s.Config, err = heketi.ParseConfig(text, os.Getenv, d.cfg.HeketiOpen)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use %s: %w", d.cfg.Heketi, err)
	}
	l, err := s.Config.Listen(d.cfg.Address)
	if err != nil {
		return nil, fmt.Errorf("cannot serve heketi's API: %w", err)
	}
	return func(ctx context.Context) { s.Serve(ctx, l) }, nil
}
