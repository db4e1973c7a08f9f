package sessions

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	fingerprintLength = 39
	mostHosts         = 16
	dialTime          = 8 * time.Second
)

// The patterns leave the lengths to their callers. With counted repetitions, compiling them would take a tenth of the
// time of every gofs command.
var (
	hostPattern   = regexp.MustCompile(`^[\w:\[][\w.:%\[\]-]*$`)
	volumePattern = regexp.MustCompile(`^\w[\w-]*$`)
)

func validHosts(hosts []string) bool {
	return len(hosts) > 0 && len(hosts) <= mostHosts &&
		!slices.ContainsFunc(hosts, func(h string) bool { return len(h) > 261 || !hostPattern.MatchString(h) })
}

func validVolume(name string) bool { return len(name) <= 256 && volumePattern.MatchString(name) }

func isUUID(text string) bool {
	g, err := fop.ParseGFID(text)
	return err == nil && g.String() == text
}

// splitPeer reads [ssh://][USER@]HOST::VOLUME. The optional parts are GlusterFS's, and mean nothing here.
func splitPeer(peer string) (host, volume string) {
	peer = strings.TrimPrefix(peer[strings.IndexByte(peer, '@')+1:], "ssh://")
	if i := strings.LastIndex(peer, "::"); i >= 0 {
		return peer[:i], peer[i+2:]
	}
	return "", ""
}

func newKey(s *store.Session) error {
	c, err := identity.NewGuest()
	if err == nil {
		s.Key, s.Certificate = c.Key, c.Certificate
		s.Fingerprint, err = c.Fingerprint()
	}
	return err
}

func (e end) identity() (*identity.Self, error) {
	if e.Key == nil {
		return nil, mgmt.Errorf("the pool was imported without the session's key; run gofs pool restore, or pair the " +
			"sites again")
	}
	return (&identity.Credential{Key: e.Key, Certificate: e.Certificate}).Self()
}

// site describes this end to the other.
func (e end) site() geo.Site {
	s := geo.Site{Version: geo.Version, Session: e.ID, Volume: e.v.Name, VolumeID: e.v.ID,
		Primary: e.Role == store.Primary, Last: e.Last,
		Receiving: geo.BeginReq{Round: e.Receiving.Round, Base: e.Receiving.Base}}
	for _, b := range e.v.Bricks {
		if !slices.Contains(s.Hosts, b.Host) && len(s.Hosts) < mostHosts {
			s.Hosts = append(s.Hosts, b.Host)
		}
	}
	for _, n := range e.v.Rounds(e.Session) {
		s.Rounds = append(s.Rounds, n.Round.ID)
	}
	return s
}

// checkSite validates what we store of the other end.
func checkSite(s *geo.Site) error {
	if s.Version != geo.Version {
		return mgmt.Errorf("the sites speak versions %d and %d of geo-replication; upgrade gofs on the older one",
			s.Version, geo.Version)
	}
	if !validHosts(s.Hosts) || !validVolume(s.Volume) || !isUUID(s.VolumeID) || !isUUID(s.Session) {
		return mgmt.BadRequest("the description of a site is malformed")
	}
	return nil
}

// learn follows the other volume to new servers.
func (e end) learn(ctx context.Context, peer *geo.Site) error {
	if err := checkSite(peer); err != nil || slices.Equal(peer.Hosts, e.PeerHosts) {
		return err
	}
	return e.set(ctx, func(c *store.ChangeSession) { c.PeerHosts = peer.Hosts })
}

// hosts lists where the other site can be reached.
func (e end) hosts() []string {
	if list := e.Options["addresses"]; list != "" {
		return strings.Split(list, ",")
	}
	first, _ := splitPeer(e.Peer)
	return append([]string{first}, slices.DeleteFunc(slices.Clone(e.PeerHosts),
		func(h string) bool { return h == first })...)
}

var errNoSession = errors.New("it does not know the session's key, so the session was deleted there or has a newer " +
	"invitation; pair the volumes again with invite and create")

// dial tries the other site's hosts, beginning with number first, and returns the number of the one that has answered.
func (e end) dial(ctx context.Context, first int) (_ *tls.Conn, at int, failure error) {
	if e.PeerKey == "" {
		return nil, 0, mgmt.Errorf("the other site's key was revoked; pair the volumes again with invite and create")
	}
	hosts := e.hosts()
	for i := range hosts {
		at = (first + i) % len(hosts)
		nc, err := e.dialHost(ctx, hosts[at])
		if err == nil {
			return nc, at, nil
		} else if errors.Is(err, errNoSession) {
			failure = mgmt.Errorf("%s answers, but %v", hosts[at], err)
		} else if failure == nil && at == 0 {
			failure = mgmt.Errorf("cannot reach %s (%v); check the network and the daemons there",
				strings.Join(hosts, ", "), withoutAddresses(err))
		}
	}
	return nil, 0, failure
}

// withoutAddresses leaves out the port numbers, which would make each failure look like a new one.
func withoutAddresses(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

func (e end) dialHost(ctx context.Context, addr string) (_ *tls.Conn, err error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		addr = net.JoinHostPort(strings.Trim(addr, "[]"), strconv.Itoa(e.cfg.Port))
	}
	me, err := e.identity()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	raw, err := (&net.Dialer{KeepAlive: geo.Silence / 4}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	var known [1]byte
	if _, err = io.WriteString(raw, mgmt.Magic+string(mgmt.KindGeo)+e.PeerKey); err == nil {
		_, err = io.ReadFull(raw, known[:])
	}
	if err != nil || known[0] != 1 {
		return nil, cmp.Or(ctx.Err(), err, errNoSession)
	}
	nc, peer, err := me.Encrypt(ctx, raw)
	if err != nil || peer.Key != e.PeerKey || !keep() {
		return nil, cmp.Or(err, ctx.Err(), errors.New("the server there cannot prove that it is the other site"))
	}
	return nc, nil
}

// A link is a connection for the methods of package geo.
type link struct {
	*mgmt.Client
	at   int // see dial
	host string
}

func (e end) connect(ctx context.Context, first int) (*link, error) {
	nc, at, err := e.dial(ctx, first)
	if err != nil {
		return nil, err
	}
	// A commit may take minutes, so only the kernel can tell a slow answer from a dead link.
	if raw, err := nc.NetConn().(syscall.Conn).SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(geo.Silence.Milliseconds()))
		})
	}
	c, err := mgmt.NewClient(nc)
	if err != nil {
		return nil, err
	}
	return &link{c, at, e.hosts()[at]}, nil
}

// call calls a method of the other site.
func call[Q, R any](ctx context.Context, l *link, m mgmt.Method[Q, R], q Q) (R, error) {
	limit := geo.Silence
	if m.Name == geo.Commit.Name {
		limit = 10 * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r, err := m.Call(ctx, l.Client, &q)
	if mgmt.ErrorCode(err) != 0 {
		return r, mgmt.Errorf("%s says: %s", l.host, printable(err.Error()))
	} else if err != nil {
		return r, lostConnection(l.host)
	}
	return r, nil
}

func lostConnection(host string) error {
	return mgmt.Errorf("lost the connection to %s; check the network and the daemon there", host)
}

func (e end) hello(ctx context.Context, l *link) (geo.Site, error) {
	peer, err := call(ctx, l, geo.Hello, e.site())
	if err != nil {
		return peer, err
	}
	return peer, e.learn(ctx, &peer)
}

// Serve answers a stream of kind mgmt.KindGeo, which must have a read deadline, and closes it.
func (ss *Sessions) Serve(ctx context.Context, raw net.Conn, visit *strangers.Visit) error {
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	wanted := make([]byte, fingerprintLength)
	if _, err := io.ReadFull(raw, wanted); err != nil {
		return err
	}
	ends := ss.ends()
	i := slices.IndexFunc(ends, func(e end) bool { return e.Fingerprint == string(wanted) })
	if i < 0 {
		_, err := raw.Write([]byte{0})
		return cmp.Or(err, errors.New("it asks for a geo-replication session that this pool does not have"))
	}
	visit.AwaitTurn(ctx)
	me, err := ends[i].identity()
	if _, failed := raw.Write([]byte{1}); cmp.Or(err, failed) != nil {
		return cmp.Or(err, failed)
	}
	nc, peer, err := me.Answer(ctx, raw)
	if err != nil {
		return err
	}
	c := caller{end: ends[i], key: peer.Key}
	c.from, _, _ = net.SplitHostPort(raw.RemoteAddr().String())
	switch kind, err := mgmt.ReadKind(nc); kind {
	case mgmt.KindMgmt:
		return mgmt.Serve(ctx, nc, c.methods(), mgmt.Anyone, nil)
	case mgmt.KindData:
		return c.receive(ctx, nc)
	default:
		return cmp.Or(err, fmt.Errorf("streams of kind %q are not served to another site", kind))
	}
}
