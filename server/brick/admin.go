package brick

import (
	"os"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
)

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
