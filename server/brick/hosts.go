package brick

import (
	"context"
	"fmt"
	"net/netip"
	"sync"

	"github.com/gofs/gofs/protocol/mgmt"
)

// hosts asks the daemon for the addresses of hosts: the brick cannot read the files that say where DNS is (confine.go).
// It remembers the answers, since the daemon may be down.
type hosts struct {
	daemon string

	mu   sync.Mutex
	last map[string][]netip.Addr // guarded by mu; by name
}

// lookup is net.Resolver.LookupNetIP.
func (h *hosts) lookup(ctx context.Context, _, host string) ([]netip.Addr, error) {
	found, err := h.ask(ctx, host)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		if last, known := h.last[host]; known && mgmt.ErrorCode(err) == 0 {
			return last, nil
		}
		return nil, fmt.Errorf("resolving %s: %w", host, err)
	}
	if h.last == nil {
		h.last = map[string][]netip.Addr{}
	}
	h.last[host] = found
	return found, nil
}

func (h *hosts) ask(ctx context.Context, host string) ([]netip.Addr, error) {
	c, err := mgmt.Dial(ctx, h.daemon)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return mgmt.HostAddresses.Call(ctx, c, &mgmt.NameReq{Name: host})
}
