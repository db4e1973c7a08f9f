package brick

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
)

// listenAdmin listens on the admin socket; nil if there is to be none. The pid file is locked, so no earlier process
// uses the socket.
func (b *process) listenAdmin() (net.Listener, error) {
	if b.cfg.Socket == "" {
		return nil, nil
	}
	l, err := mgmt.ListenAdmin(b.cfg.Socket)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for the daemon: %w", err)
	}
	return l, nil
}

// serveAdmin answers the daemon until ctx ends.
func (b *process) serveAdmin(ctx context.Context, l net.Listener) {
	mgmt.ServeBrickAdmin(ctx, l, b.routes(), b.departure.accept, b.cfg.Log)
}

// status is the answer to mgmt.AskStatus.
func (b *process) status() *mgmt.BrickStatus {
	down := b.whyDown(false)
	r := &mgmt.BrickStatus{PID: os.Getpid(), Volume: b.cfg.Volume,
		VolumeID: b.cfg.VolumeID, Path: b.cfg.Path,
		Port: b.port, Data: b.socket, Serving: down == "", Reason: down, Newest: feature.Supported().Newest}
	if b.unfit != nil {
		r.Unfit = b.unfit.Error()
	}
	r.Hang = b.watchdog.lastHang()
	r.Used, r.Limit = posix.Usage(b.stack.Posix)
	total, _ := b.srv.Traffic()
	r.Traffic = mgmt.Traffic{Uptime: time.Since(b.started), Counts: mgmt.Counts(total)}
	if r.Serving {
		r.Reason = b.whyQuarantined()
	}
	for _, c := range b.srv.Clients() {
		r.Clients = append(r.Clients, clientInfo(&c))
	}
	return r
}
