package mgmt

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/server/mgmt/activity"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/metrics"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// listenMetrics returns nil if there are to be none. That the address is taken is no reason for a daemon not to run.
func (d *daemon) listenMetrics() net.Listener {
	if d.cfg.Metrics == "" {
		return nil
	}
	l, err := net.Listen("tcp", d.cfg.Metrics)
	if err != nil {
		d.cfg.Log.Warn("cannot serve metrics", "error", err)
	}
	return l
}

// serveMetrics serves http://ADDRESS/metrics until ctx ends, and closes l.
func (d *daemon) serveMetrics(ctx context.Context, l net.Listener) {
	s := &http.Server{Handler: metricsHandler(d.cfg.MetricsAllow, d.gather), ReadHeaderTimeout: greeting,
		IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	d.cfg.Log.Info("serving metrics", "url", "http://"+l.Addr().String()+"/metrics")
	l = strangers.Listen(&metricsListener{l, d.cfg.MetricsAllow})
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		d.cfg.Log.Warn("stopped serving metrics", "error", err)
	}
}

// metricsHandler shows paths in volumes only to the addresses that the administrator has named. Any local user may
// read the other metrics.
func metricsHandler(allow string, gather func(context.Context) *metrics.Node) http.Handler {
	public := metrics.Handler(gather)
	private := metrics.Handler(func(ctx context.Context) *metrics.Node {
		n := gather(ctx)
		n.ShowsPaths = true
		return n
	})
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		from, _ := netip.ParseAddrPort(q.RemoteAddr) // else no list has it
		if admission.Listed(allow, from.Addr(), net.DefaultResolver.LookupNetIP) {
			private.ServeHTTP(w, q)
		} else {
			public.ServeHTTP(w, q)
		}
	})
}

// A metricsListener lets in this machine, and those in allow. The metrics name volumes, bricks and servers.
type metricsListener struct {
	net.Listener
	allow string
}

// Accept refuses others before it reads anything, so that they hold no descriptor.
func (l *metricsListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from := nc.RemoteAddr().(*net.TCPAddr).AddrPort().Addr()
		if local.Is(nc) || admission.Listed(l.allow, from, net.DefaultResolver.LookupNetIP) {
			return nc, nil
		}
		io.WriteString(nc, "HTTP/1.0 403 Forbidden\r\n\r\nAdd your address to the daemon's --metrics-allow flag.\n")
		nc.Close()
	}
}

// gather asks this node's bricks and mounts for their counters.
func (d *daemon) gather(ctx context.Context) *metrics.Node {
	n := &metrics.Node{Version: d.cfg.Version, UUID: d.pool.Self()}
	n.Peers, n.Events = d.pool.List(), map[metrics.Event]uint64{}
	for kind, count := range d.auditLog.Counts() {
		n.Events[metrics.Event(kind)] = count
	}
	s := d.pool.State()
	n.Volumes = make([]metrics.Volume, len(s.Volumes))
	var wg sync.WaitGroup
	for i, name := range s.Names() {
		wg.Go(func() { n.Volumes[i] = d.gatherVolume(ctx, s.Volumes[name]) })
	}
	wg.Go(func() { n.Health, _ = mgmt.PoolHealth.Here(pool.Hurried(ctx), d.routes, &mgmt.HealthReq{}) })
	wg.Go(func() { n.NFS = d.bricks.NFS(ctx) })
	wg.Go(func() { n.S3 = d.s3.Server(ctx) })
	wg.Go(func() { n.Mounts = d.gatherMounts(ctx) })
	wg.Wait()
	return n
}

func (d *daemon) gatherVolume(ctx context.Context, v *store.Volume) metrics.Volume {
	r := metrics.Volume{Name: v.Name, Started: v.Status == store.Started, Job: d.ownPart(ctx, v)}
	answers := map[string]*mgmt.BrickAnswer{}
	if r.Started {
		for _, a := range d.bricks.Ask(ctx, v, mgmt.AskMetrics.Question(v.Name, "", &mgmt.None{})) {
			answers[a.Path] = &a
		}
	}
	for i, b := range v.Bricks {
		if b.Node != d.pool.Self() {
			continue
		}
		m := metrics.Brick{Brick: bricks.Describe(v, i), Disk: bricks.DiskOf(b.Path)}
		if a := answers[b.Path]; a != nil {
			m.Online = a.Online && a.Error == ""
			if p, err := mgmt.AskMetrics.Read(a); err == nil {
				m.Process = p
				m.Online = p.Serving
				for k := range p.ByClient {
					p.ByClient[k].Source = activity.Named(d.pool.State(), p.ByClient[k].Source)
				}
			}
		}
		m.Online = m.Online && !d.pool.Misaddressed(b.Host)
		r.Bricks = append(r.Bricks, m)
	}
	return r
}

// ownPart is what this node has done of the job of v; nil: nothing. The other nodes show theirs.
func (d *daemon) ownPart(ctx context.Context, v *store.Volume) *metrics.Job {
	j := d.volumes.Rebalance(ctx, v)
	if j == nil || j.DryRun {
		return nil
	}
	for i := range j.Nodes {
		if j.Nodes[i].NodeID == d.pool.Self() {
			return &metrics.Job{Kind: j.Kind, JobProgress: j.Nodes[i].JobProgress}
		}
	}
	return nil
}

// gatherMounts asks the mounts of this machine that use this daemon's run directory. The
// socket of one that is dead is removed.
func (d *daemon) gatherMounts(ctx context.Context) []mgmt.ProcessMetrics {
	ctx, cancel := context.WithTimeout(ctx, bricks.AnswerTime)
	defer cancel()
	sockets := mgmt.MountSockets(d.cfg.RunDir)
	found := make([]*mgmt.ProcessMetrics, len(sockets))
	var wg sync.WaitGroup
	for i, path := range sockets {
		wg.Go(func() {
			p, err := mgmt.AskMetrics.CallAt(ctx, path, nil)
			if errors.Is(err, syscall.ECONNREFUSED) {
				os.Remove(path)
			}
			found[i] = p
		})
	}
	wg.Wait()
	var out []mgmt.ProcessMetrics
	for _, p := range found {
		if p != nil {
			out = append(out, *p)
		}
	}
	return out
}
