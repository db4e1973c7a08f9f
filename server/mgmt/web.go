package mgmt

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/pem"
	"net"
	"net/netip"
	"time"

	"github.com/gofs/gofs/internal/freebind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/server/mgmt/health"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/web"
)

// WebConfig says how the web page and the REST API are served.
type WebConfig struct {
	Address string // address:port; "": not at all
	// Floats: also on the node's floating addresses. That is not so if an operator has chosen Address.
	Floats bool
	// Certificate and Key are the operator's files; "": the pool makes certificates itself.
	Certificate, Key string
}

// A site is this node's web page and REST API, with the commands about logins.
type site struct {
	pool     *pool.Pool
	listener net.Listener // nil: nothing is served
	floats   bool         // WebConfig.Floats
	cfg      web.Config
}

// openSite adds what the daemon answers about logins and health, and listens. Then serve must follow. A port that is
// taken, or a certificate that is missing, is no reason for bricks not to run.
func (d *daemon) openSite() *site {
	s := &site{pool: d.pool, cfg: web.Config{Routes: d.routes, State: d.pool.State, Node: d.pool.Self(),
		CatchUp: d.pool.CatchUp, Hurried: pool.Hurried, Version: d.cfg.Version, Audit: d.auditLog.Add, Log: d.cfg.Log}}
	if err := s.listen(d.cfg.Web); err != nil {
		d.cfg.Log.Warn("cannot serve the web page and the REST API; if it is for the certificate, S3 shows the pool's",
			"error", err)
	}
	mgmt.LoginCreate.Handle(d.routes, s.createLogin)
	mgmt.LoginList.Handle(d.routes, s.logins)
	mgmt.LoginRevoke.Handle(d.routes, mgmt.Done(s.revokeLogin))
	mgmt.LoginAuthority.Handle(d.routes, s.showAuthority)
	health.Handle(health.Config{Pool: d.pool, Bricks: d.bricks, Volumes: d.volumes, Routes: d.routes,
		Importable: d.rescue.Importable,
		NFSCutOff:  func() string { return d.addresses.CutOff() }, // which is made next
		StateDir:   d.cfg.WorkDir, Certificate: s.cfg.Files.Describe})
	return s
}

func (s *site) listen(cfg WebConfig) (err error) {
	if s.floats = cfg.Floats; cfg.Certificate != "" { // which the S3 server shows too
		if s.cfg.Files, err = web.OpenFiles(cfg.Certificate, cmp.Or(cfg.Key, cfg.Certificate)); err != nil {
			return err
		}
	}
	if cfg.Address != "" {
		s.listener, err = net.Listen("tcp", cfg.Address)
	}
	return err
}

// serve serves until ctx ends.
func (s *site) serve(ctx context.Context) {
	if s.listener == nil {
		return
	}
	s.cfg.Log.Info("serving the web page and the REST API", "url", s.url())
	if err := web.Serve(ctx, s.listener, s.cfg); err != nil {
		s.cfg.Log.Warn("stopped serving the web page and the REST API", "error", err)
	}
}

// serveFloating serves on a floating address until ctx ends, unless the listener of serve includes it.
func (s *site) serveFloating(ctx context.Context, ip netip.Addr) {
	if s.listener == nil || !s.floats {
		return
	}
	own := s.listener.Addr().(*net.TCPAddr).AddrPort()
	if own.Addr().IsUnspecified() {
		return
	}
	l, err := freebind.Listen(netip.AddrPortFrom(ip, own.Port()).String())
	if err == nil {
		err = web.Serve(ctx, l, s.cfg)
	}
	if err != nil {
		s.cfg.Log.Warn("cannot serve the web page on a floating address", "address", ip, "error", err)
	}
}

// url is the address of the page; "": there is none.
func (s *site) url() string {
	if s.listener == nil {
		return ""
	}
	host, port, _ := net.SplitHostPort(s.listener.Addr().String())
	if net.ParseIP(host).IsUnspecified() {
		self := s.pool.State().Nodes[s.pool.Self()]
		host = self.Name()
	}
	return "https://" + net.JoinHostPort(host, port) + "/"
}

func (s *site) createLogin(ctx context.Context, q *mgmt.LoginReq) (*mgmt.LoginReply, error) {
	token := rest.Token{Secret: rand.Text()}
	login := store.Login{Name: q.Name, Hash: token.Hash(), ReadOnly: q.ReadOnly,
		Created: time.Now().UTC().Truncate(time.Second)}
	add := &store.AddLogin{Login: login, Key: web.NewKey()}
	if err := s.pool.Spread(ctx, &store.Command{AddLogin: add}); err != nil {
		return nil, err
	}
	a, err := s.authority()
	if err != nil {
		return nil, err
	}
	token.Pin = rest.Pin(a.Certificate)
	return &mgmt.LoginReply{Token: token.Text(), URL: s.url()}, nil
}

func (s *site) logins(context.Context, *mgmt.None) ([]mgmt.Login, error) {
	out := []mgmt.Login{}
	for _, l := range s.pool.State().Web.Logins {
		out = append(out, mgmt.Login{Name: l.Name, ReadOnly: l.ReadOnly, Created: l.Created})
	}
	return out, nil
}

func (s *site) revokeLogin(ctx context.Context, q *mgmt.NameReq) error {
	return s.pool.Revoke(ctx, &store.Command{RemoveLogin: &q.Name})
}

func (s *site) authority() (*web.Authority, error) {
	key := s.pool.State().Web.Key
	if key == nil {
		return nil, mgmt.Errorf("the pool has no CA yet; it gets one with 'gofs login create', 'gofs s3 bucket " +
			"create' or 'gofs s3 key create'")
	}
	return web.NewAuthority(key)
}

func (s *site) showAuthority(context.Context, *mgmt.None) (*mgmt.TextReply, error) {
	a, err := s.authority()
	if err != nil {
		return nil, err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Certificate.Raw})
	return &mgmt.TextReply{Text: string(text)}, nil
}
