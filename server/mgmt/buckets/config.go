package buckets

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/web"
	"github.com/gofs/gofs/volfile/volgen"
)

// reviewPause is the time between looks at what changes without the log: the year, the operator's files and the
// machine's addresses.
const reviewPause = 5 * time.Second

// Run calls notify with mgmt.S3ConfigID whenever that has changed, until ctx ends.
func (sv *Service) Run(ctx context.Context, notify func(ids []string)) {
	for last := ""; ; {
		changed := sv.Pool.Changed()
		if text, _ := sv.ServerConfig(sv.Pool.State()); text != last { // the server hears of an error when it asks
			last = text
			notify([]string{mgmt.S3ConfigID})
		}
		select {
		case <-changed:
		case <-time.After(reviewPause):
		case <-ctx.Done():
			return
		}
	}
}

// ServerConfig returns the mgmt.S3Config of this node's server, as JSON. It has secrets.
func (sv *Service) ServerConfig(s *store.State) (_ string, err error) {
	settings := volgen.S3SettingsOf(s.Option)
	c := &mgmt.S3Config{Revision: s.S3Revision, Level: int(s.Level), Port: settings.Port, PlainPort: settings.PlainPort,
		Floating: floating(s), Buckets: Describe(s)}
	for _, k := range s.S3Keys {
		c.Keys = append(c.Keys, mgmt.S3Key(k))
	}
	if len(s.Buckets) > 0 { // else the server is about to be stopped
		if c.Certificates, err = sv.certificates(s); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(c)
	return string(text), err
}

func floating(s *store.State) (ips []netip.Addr) {
	for _, a := range s.Addresses {
		if !a.Removed {
			ips = append(ips, a.IP())
		}
	}
	return ips
}

// certificates returns the operator's certificate, or else one from the pool's authority for each of the node's names.
func (sv *Service) certificates(s *store.State) (list []mgmt.S3Certificate, _ error) {
	if sv.Files != nil {
		c, err := sv.Files.ForS3()
		return []mgmt.S3Certificate{c}, err
	}
	key := s.Web.Key
	if key == nil {
		key = sv.interim
	}
	authority, err := web.NewAuthority(key)
	if err != nil {
		return nil, err
	}
	for _, name := range sv.names(s) {
		// A host name that no certificate can hold must not cost the node its other names.
		if c, err := authority.ForS3(sv.Pool.Self(), name, time.Now()); err == nil {
			list = append(list, c)
		}
	}
	return list, nil
}

// names returns the names and addresses by which clients may know this node. The first is shown to a client that has
// used none of them, so it tells nothing.
func (sv *Service) names(s *store.State) []string {
	const first = "localhost"
	machine, _ := os.Hostname()
	names := slices.Concat([]string{machine, sv.Address}, s.Nodes[sv.Pool.Self()].Hosts, sv.ownAddresses(),
		volgen.S3SettingsOf(s.Option).Names)
	for _, ip := range floating(s) {
		names = append(names, ip.String())
	}
	for i := range names {
		names[i] = strings.ToLower(names[i])
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" || name == first })
	return slices.Insert(names, 0, first)
}

// ownAddresses returns the machine's addresses, unless the node has been given just one.
func (sv *Service) ownAddresses() (out []string) {
	if ip, err := netip.ParseAddr(sv.Address); err == nil && !ip.IsUnspecified() {
		return nil
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if network, ok := a.(*net.IPNet); ok && !network.IP.IsLinkLocalUnicast() {
			out = append(out, network.IP.String())
		}
	}
	return out
}
