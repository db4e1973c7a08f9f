package web

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/server/mgmt/store"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A site is a server with the logins full and reader, whose secrets are their names. It has no routes at first.
type site struct {
	*server
	authority *Authority
}

func newSite(t *testing.T) site {
	state := &store.State{Web: store.Web{Key: NewKey()}, Nodes: map[string]store.Node{"n": {Hosts: []string{"s1"}}}}
	for _, name := range []string{"full", "reader"} {
		state.Web.Logins = append(state.Web.Logins,
			store.Login{Name: name, Hash: rest.Token{Secret: name}.Hash(), ReadOnly: name == "reader"})
	}
	a, err := NewAuthority(state.Web.Key)
	must(t, err)
	s := &server{changes: newChanges(t.Context()), Config: Config{Routes: mgmt.Routes{}, Node: "n",
		Hurried: func(ctx context.Context) context.Context { return ctx },
		State:   func() *store.State { return state }, Audit: func(mgmt.AuditEntry) {},
		Log: slog.New(slog.DiscardHandler)}}
	t.Cleanup(s.changes.Close)
	return site{s, a}
}

func (s site) token(login string) rest.Token {
	return rest.Token{Pin: rest.Pin(s.authority.Certificate), Secret: login}
}

// ask sends a request without a network.
func (s site) ask(login, verb, path, body string) *httptest.ResponseRecorder {
	q, w := httptest.NewRequest(verb, path, strings.NewReader(body)), httptest.NewRecorder()
	if login != "" {
		q.Header.Set("Authorization", "bearer "+s.token(login).Text())
	}
	s.handler().ServeHTTP(w, q)
	return w
}

// listen serves until the test ends, and returns the address.
func (s site) listen(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { Serve(t.Context(), l, s.Config) })
	return l.Addr().String()
}

func (s site) reach(t *testing.T, servers ...string) error {
	c, err := rest.NewClient(servers, s.token("full").Text())
	must(t, err)
	defer c.Close()
	return c.Do(t.Context(), "GET", "/v1/login", nil, nil)
}

func TestAccess(t *testing.T) {
	s := newSite(t)
	nothing := s.ask("", "GET", "/v1/nothing", "").Body.String()
	for _, o := range append(operations(), &operation{verb: "GET", path: "/v1/openapi.json"}) {
		path := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(o.path, "x")
		for _, stranger := range []string{"", "wrong"} {
			if w := s.ask(stranger, o.verb, path, ""); w.Code != 401 || w.Body.String() != nothing {
				t.Errorf("%s %s by a stranger: %d %s", o.verb, path, w.Code, w.Body)
			}
		}
		if o.verb == "GET" {
			continue
		}
		if w := s.ask("reader", o.verb, path, ""); w.Code != 403 {
			t.Errorf("%s %s by a reader: %d %s", o.verb, path, w.Code, w.Body)
		}
	}
	for _, path := range []string{"//v1/login", "/x/../v1/login", "/../web.go", "/%76%31/login"} {
		if w := s.ask("", "GET", path, ""); w.Code < 400 {
			t.Errorf("%s by a stranger: %d %s", path, w.Code, w.Body)
		}
	}
}

func TestRequests(t *testing.T) {
	s := newSite(t)
	mgmt.VolumeHeal.Handle(s.Routes, func(_ context.Context, q *mgmt.HealReq) (*mgmt.HealReply, error) {
		return &mgmt.HealReply{Bricks: []mgmt.HealedBrick{
				{Error: q.Name + " " + q.What, Connected: q.Info.Split}}},
			map[string]error{"none": store.NoVolume("none"), "cut": mgmt.Errorf(mgmt.NoQuorum),
				"stopped": mgmt.Errorf("not started")}[q.Name]
	})
	for _, test := range []struct {
		verb, path, body string
		status           int
		answer           string
	}{
		{"GET", "v/heal?info.split=true", `{"what":"full"}`, 200, `true,"error":"v info"`},
		{"POST", "v/heal", `{"Name":"other","what":"full"}`, 200, "v full"},
		{"GET", "v/heal?what=full", "", 400, "unknown parameter"},
		{"GET", "v/heal?info.split=perhaps", "", 400, "cannot be"},
		{"POST", "v/heal", "", 400, "one of index, full"},
		{"POST", "v/heal", `{"waht":"full"}`, 400, "waht"},
		{"POST", "v/heal", `{"what":"full"}{}`, 400, "unexpected data"},
		{"POST", "v/heal", strings.Repeat(" ", mostBody+1), 400, "too large"},
		{"GET", "none/heal", "", 404, "does not exist"},
		{"GET", "cut/heal", "", 503, "Quorum"},
		{"GET", "stopped/heal", "", 422, "not started"},
		{"PUT", "v/heal", "", 404, "openapi.json"},
	} {
		w := s.ask("full", test.verb, "/v1/volumes/"+test.path, test.body)
		if w.Code != test.status || !strings.Contains(w.Body.String(), test.answer) {
			t.Errorf("%s %s %.40s: %d %s", test.verb, test.path, test.body, w.Code, w.Body)
		}
	}
}

func TestEndlessChangeIsNoLostMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		mgmt.DeviceDrain.Handle(s.Routes, mgmt.Done(func(ctx context.Context, _ *mgmt.NameReq) error {
			<-ctx.Done()
			return ctx.Err()
		}))
		location := s.ask("full", "POST", "/v1/devices/d/drain", "").Header().Get("Location")
		time.Sleep(changeTime)
		if w := s.ask("full", "GET", location, ""); w.Code != 504 || !strings.Contains(w.Body.String(), "goes on") {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

func TestLongChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, finish := newSite(t), make(chan struct{})
		mgmt.VolumeStart.Handle(s.Routes, func(ctx context.Context, _ *mgmt.VolumeReq) (*mgmt.VolumeReply, error) {
			<-finish
			return &mgmt.VolumeReply{}, ctx.Err()
		})
		want := func(status int, login, verb, path string) string {
			t.Helper()
			w := s.ask(login, verb, path, "")
			if w.Code != status {
				t.Errorf("%s %s: %d %s, want %d", verb, path, w.Code, w.Body, status)
			}
			return w.Header().Get("Location")
		}
		location := want(202, "full", "POST", "/v1/volumes/v/start")
		want(202, "full", "GET", location)
		want(410, "reader", "GET", location)
		for range mostRunning - 1 {
			want(202, "full", "POST", "/v1/volumes/v/start")
		}
		want(429, "full", "POST", "/v1/volumes/v/start")
		close(finish)
		want(200, "full", "GET", location)
		want(200, "full", "GET", location)
	})
}

// A name in the table that is no field panics here, and not in a daemon.
func TestOpenAPI(t *testing.T) {
	summaries := map[string]bool{}
	for _, o := range operations() {
		for name, value := range o.fixed {
			must(t, set(field(reflect.New(o.request).Elem(), name), []string{value}))
		}
		if summaries[o.summary] {
			t.Errorf("two operations are called %q", o.summary)
		}
		summaries[o.summary] = true
	}
	description, err := openAPI("1")
	must(t, err)
	text, err := json.Marshal(description)
	must(t, err)
	released, err := os.ReadFile("testdata/0.10.txt")
	must(t, err)
	for id := range strings.FieldsSeq(string(released)) {
		if !strings.Contains(string(text), `"operationId":"`+id+`"`) {
			t.Errorf("generated clients would lose %s; an operation's ID comes from its summary", id)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add("replica=3&tags=a&tags=b", `{"what":"full","resolve":{"how":"bigger-file"}}`)
	f.Add("", "null")
	f.Fuzz(func(t *testing.T, query, body string) {
		for _, o := range operations() {
			r := httptest.NewRequest(o.verb, "/", strings.NewReader(body))
			r.URL.RawQuery = query
			q, err := o.read(r)
			if want := o.fixed["what"]; err == nil && want != "" &&
				field(reflect.ValueOf(q).Elem(), "what").String() != want {
				t.Errorf("%s %s was made to do %+v", o.verb, o.path, q)
			}
		}
	})
}

func TestCurrent(t *testing.T) {
	s := newSite(t)
	s.CatchUp = func(context.Context) error { return mgmt.Errorf(mgmt.NoQuorum) }
	mgmt.VolumeInfo.Handle(s.Routes, func(context.Context, *mgmt.NameReq) ([]mgmt.Volume, error) { return nil, nil })
	c, err := rest.NewClient([]string{s.listen(t)}, s.token("full").Text())
	must(t, err)
	defer c.Close()
	for _, c.Current = range []bool{false, true} {
		if err := c.Do(t.Context(), "GET", "/v1/volumes/v", nil, nil); errors.Is(err, mgmt.ErrConnection) != c.Current {
			t.Errorf("a node that is cut off, with Current %v: %v", c.Current, err)
		}
	}
}

func TestTokenGoesOnlyToItsPool(t *testing.T) {
	ours, theirs := newSite(t), newSite(t)
	forged, err := theirs.authority.issue("n", rest.PoolName, time.Now())
	must(t, err)
	forged.Certificate[1] = ours.authority.Certificate.Raw // which is public
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the impostor got the token")
	}))
	impostor.TLS = &tls.Config{Certificates: []tls.Certificate{*forged}}
	impostor.StartTLS()
	defer impostor.Close()
	wrong := []string{impostor.Listener.Addr().String(), theirs.listen(t)}
	if err := ours.reach(t, wrong...); !errors.Is(err, mgmt.ErrConnection) {
		t.Errorf("other pools: %v", err)
	}
	must(t, ours.reach(t, append(wrong, ours.listen(t))...))
}

// shown is the certificate that a browser gets.
func shown(t *testing.T, address, name string) *x509.Certificate {
	c, err := tls.Dial("tcp", address, &tls.Config{ServerName: name, InsecureSkipVerify: true})
	must(t, err)
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0]
}

func TestCertificate(t *testing.T) {
	s := newSite(t)
	address := s.listen(t)
	must(t, shown(t, address, "s1").VerifyHostname("s1"))
	if names := shown(t, address, "bank.example").DNSNames; names != nil {
		t.Errorf("a stranger gets a certificate for %v", names)
	}
	spring, err := s.authority.issue("n", "s1", time.Date(2030, 3, 1, 0, 0, 0, 0, time.UTC))
	must(t, err)
	restarted, err := NewAuthority(s.State().Web.Key)
	must(t, err)
	autumn, err := restarted.issue("n", "s1", time.Date(2030, 9, 1, 0, 0, 0, 0, time.UTC))
	must(t, err)
	if !reflect.DeepEqual(spring.Certificate, autumn.Certificate) {
		t.Error("the certificate changes within a year: browsers would ask again")
	}
}

func TestOwnCertificate(t *testing.T) {
	s, file := newSite(t), t.TempDir()+"/web.pem"
	write := func(name string) {
		c, err := newSite(t).authority.issue("n", name, time.Now())
		must(t, err)
		key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		must(t, err)
		var text bytes.Buffer
		pem.Encode(&text, &pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})
		pem.Encode(&text, &pem.Block{Type: "PRIVATE KEY", Bytes: key})
		must(t, os.WriteFile(file, text.Bytes(), 0o600))
	}
	write("old.example")
	var err error
	s.Files, err = OpenFiles(file, file)
	must(t, err)
	write("renewed.example")
	address := s.listen(t)
	must(t, shown(t, address, "s1").VerifyHostname("renewed.example"))
	must(t, s.reach(t, address))
}

// A conn is a connection that only knows where it comes from, and whether it is closed.
type conn struct {
	net.Conn
	from   byte
	closed bool
}

func (c *conn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.from)} }
func (c *conn) Close() error         { c.closed = true; return nil }

func TestFlood(t *testing.T) {
	var c connections
	var last *conn
	enters := func(from byte) bool {
		nc := &conn{from: from}
		if c.enter(t.Context(), nc); !nc.closed && from == 1 {
			last = nc
		}
		return !nc.closed
	}
	s := newSite(t)
	login := httptest.NewRequestWithContext(c.enter(t.Context(), &conn{from: 1}), "GET", "/v1/login", nil)
	login.Header.Set("Authorization", "Bearer "+s.token("full").Text())
	s.handler().ServeHTTP(httptest.NewRecorder(), login) // its connection counts no more
	for i := range strangers.Most + 1 {
		if got := enters(1); got != (i < strangers.Most) {
			t.Fatalf("stranger %d enters: %v", i+1, got)
		}
	}
	if !enters(2) {
		t.Error("the flood keeps another address out")
	}
	if c.changed(last, http.StateClosed); !enters(1) {
		t.Error("a connection that has ended still counts")
	}
}
