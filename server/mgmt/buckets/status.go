package buckets

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// Server describes this node's S3 server. It returns nil if there should be none.
func (sv *Service) Server(ctx context.Context) *mgmt.S3Server {
	s := sv.Pool.State()
	if len(s.Buckets) == 0 {
		return nil
	}
	settings := volgen.S3SettingsOf(s.Option)
	process, status := sv.Bricks.S3(ctx)
	r := &mgmt.S3Server{Node: sv.Pool.NameOf(sv.Pool.Self()), PID: process.PID, Status: status, Port: settings.Port,
		Endpoint: urlOf("https", sv.host(), settings.Port)}
	if settings.PlainPort != 0 {
		r.PlainEndpoint = urlOf("http", sv.host(), settings.PlainPort)
	}
	if !sv.isInstalled() {
		r.Missing = sv.Program
	}
	switch {
	case status != nil:
		r.Online, r.Problem = status.Problem == "", status.Problem
		addUp(r)
	case r.Missing != "":
		r.Problem = notInstalled(sv.Program)
	default:
		r.Problem = whyDown(process)
	}
	return r
}

// IsDown reports whether this node should have an S3 server, and has none that listens.
func (sv *Service) IsDown(ctx context.Context) bool {
	server := sv.Server(ctx)
	return server != nil && !server.Online
}

// addUp fills in the sums of a server's counters.
func addUp(r *mgmt.S3Server) {
	for _, c := range r.Status.Buckets {
		for _, n := range c.Requests {
			r.Requests += n
		}
		r.ClientErrors += c.ClientErrors
		r.ServerErrors += c.ServerErrors
	}
}

func whyDown(process brickproc.State) string { return cmp.Or(process.Reason, "it does not answer") }

func (sv *Service) isInstalled() bool {
	info, err := os.Stat(sv.Program)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

func notInstalled(program string) string {
	return "the S3 server is not installed; install the gofs package, which has it, or put gofs-s3 of this release " +
		"at " + program
}

// overview answers mgmt.S3Overview.
func (sv *Service) overview(ctx context.Context, _ *mgmt.None) (_ *mgmt.S3Service, err error) {
	s, r := sv.Pool.State(), &mgmt.S3Service{Servers: []mgmt.S3Server{}}
	if r.Addresses, err = mgmt.AddressList.Here(ctx, sv.Routes, &mgmt.None{}); err != nil || len(s.Buckets) == 0 {
		return r, err
	}
	r.Endpoint = sv.endpoint(s)
	servers, errs := pool.Each(ctx, sv.Pool, s.NodeIDs(), bricks.AnswerTime+pool.Attempt, mgmt.MemberS3, &mgmt.None{})
	for _, id := range s.NodeIDs() {
		server := cmp.Or(servers[id], &mgmt.S3Server{Problem: "the node has not heard of the buckets yet"})
		if server.Node = sv.Pool.NameOf(id); errs[id] != nil {
			server.Problem = whyUnanswered(errs[id])
		}
		r.Servers = append(r.Servers, *server)
	}
	slices.SortFunc(r.Servers, func(a, b mgmt.S3Server) int { return strings.Compare(a.Node, b.Node) })
	return r, nil
}

// endpoint returns the best URL for applications: one that outlasts this node, if the pool has any.
func (sv *Service) endpoint(s *store.State) string {
	settings := volgen.S3SettingsOf(s.Option)
	hosts := slices.DeleteFunc(settings.Names, func(name string) bool { return strings.HasPrefix(name, "*") })
	for _, ip := range floating(s) {
		hosts = append(hosts, ip.String())
	}
	return urlOf("https", append(hosts, sv.host())[0], settings.Port)
}

// host returns a name or address under which this node's server is reached.
func (sv *Service) host() string {
	if ip := net.ParseIP(sv.Address); sv.Address != "" && !ip.IsUnspecified() {
		return sv.Address
	}
	return sv.Pool.NameOf(sv.Pool.Self())
}

func urlOf(scheme, host string, port int) string {
	return scheme + "://" + net.JoinHostPort(host, strconv.Itoa(port))
}
