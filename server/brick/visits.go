package brick

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
)

// visits tells the daemon, which keeps the audit log, which mounts were let in or refused. Clients do not wait for
// that, and the daemon may be down.
type visits struct {
	daemon string
	queue  chan *mgmt.Visit
	log    *slog.Logger

	overflowed atomic.Bool // since the queue was last empty
}

// mostVisits is how many visits wait for the daemon. Later ones are only in the brick's log.
const mostVisits = 1000

func newVisits(daemon string, log *slog.Logger) *visits {
	return &visits{daemon: daemon, queue: make(chan *mgmt.Visit, mostVisits), log: log}
}

// add has the daemon told of a client. invited may be nil.
func (v *visits) add(volume string, from net.Addr, invited *volgen.Invited, refused error) {
	if v.daemon == "" {
		return
	}
	visit := &mgmt.Visit{Volume: volume, From: from.String()}
	if host, _, err := net.SplitHostPort(visit.From); err == nil {
		visit.From = host
	}
	if invited != nil {
		visit.From += " (" + invited.Name + ")"
	}
	if refused != nil {
		visit.Refused = refused.Error()
	}
	select {
	case v.queue <- visit:
	default:
		if !v.overflowed.Swap(true) { // once, because a stranger can cause it
			v.log.Warn("mounts are missing from the audit log: the daemon is not responding, or there are too many")
		}
	}
}

// run tells the daemon until ctx ends.
func (v *visits) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case visit := <-v.queue:
			for v.tell(ctx, visit) != nil && ctx.Err() == nil {
				select {
				case <-ctx.Done():
				case <-time.After(time.Second):
				}
			}
			if len(v.queue) == 0 {
				v.overflowed.Store(false)
			}
		}
	}
}

// tell returns an error if the daemon was not reached.
func (v *visits) tell(ctx context.Context, visit *mgmt.Visit) error {
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	c, err := mgmt.Dial(ctx, v.daemon)
	if err != nil {
		return err
	}
	defer c.Close()
	if err = mgmt.BrickVisit.Do(ctx, c, visit); mgmt.ErrorCode(err) != 0 {
		return nil // the daemon has refused it, and would do so again
	}
	return err
}
