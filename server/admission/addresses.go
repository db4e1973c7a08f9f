package admission

import (
	"context"
	"net/netip"
	"path"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
)

// A Lookup is net.Resolver.LookupNetIP.
type Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

// resolving is how long DNS may take for one name.
const resolving = 3 * time.Second

// Listed tells whether an address is in a list of addresses, networks, patterns and names, with commas between them.
func Listed(list string, addr netip.Addr, lookup Lookup) bool {
	found, _ := (&remoteHost{addr.Unmap().WithZone(""), lookup}).in(list)
	return found
}

// remoteHost is the address of a client, to be looked up in lists.
type remoteHost struct {
	addr   netip.Addr
	lookup Lookup
}

// in tells whether the client is in a list. If it was not found, unknown is a host name in the list that DNS does not
// know: it may be the client's.
func (w *remoteHost) in(list string) (found bool, unknown string) {
	for _, part := range parse.List(list) {
		if ok, err := path.Match(part, w.addr.String()); ok && err == nil {
			return true, ""
		}
		if network, err := netip.ParsePrefix(part); err == nil {
			if network.Contains(w.addr) {
				return true, ""
			}
			continue
		}
		if one, err := netip.ParseAddr(part); err == nil {
			if one.Unmap() == w.addr {
				return true, ""
			}
			continue
		}
		if strings.ContainsAny(part, "*?[/") {
			continue
		}
		known, has := w.isHost(part)
		if has {
			return true, ""
		}
		if !known {
			unknown = part
		}
	}
	return false, unknown
}

// isHost tells whether the client has one of the addresses of a host, and whether DNS knows the host.
func (w *remoteHost) isHost(host string) (known, has bool) {
	ctx, cancel := context.WithTimeout(context.Background(), resolving) // also while a connection ends
	defer cancel()
	addrs, err := w.lookup(ctx, "ip", host)
	for _, a := range addrs {
		if a.Unmap().WithZone("") == w.addr {
			return true, true
		}
	}
	return err == nil && len(addrs) > 0, false
}
