package mgmt

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
)

// A memS3 stands in for a node's S3 server. It follows its configuration as that does, a little late.
type memS3 struct {
	config  atomic.Pointer[mgmt.S3Config]
	problem atomic.Pointer[string]
}

// nodesWithS3 returns a pool with the started volume v, and its nodes' S3 servers.
func nodesWithS3(t *testing.T, network, count int) (nodes []*testNode, servers []*memS3) {
	nodes = testNodes(t, network, count)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for _, n := range nodes {
		n.kill()
		n.configure = func(c *Config) { c.Exe = filepath.Join(n.dir, "gofs") }
		n.start()
		if err := os.WriteFile(filepath.Join(n.dir, "gofs-s3"), nil, 0o755); err != nil {
			t.Fatal(err)
		}
		s := &memS3{}
		s.config.Store(&mgmt.S3Config{})
		s.problem.Store(new(""))
		n.bricks.mu.Lock()
		n.bricks.answer = s.answer
		n.bricks.mu.Unlock()
		wg.Go(func() { mgmt.Watch(t.Context(), nil, []string{n.runSocket()}, mgmt.S3ConfigID, s.use, nil) })
		servers = append(servers, s)
	}
	mustProbe(t, nodes[0], nodes[1:]...)
	if err := nodes[0].create("v", 0, nodes[0].brick("v")); err != nil {
		t.Fatal(err)
	} else if _, err := nodes[0].startVolume("v"); err != nil {
		t.Fatal(err)
	}
	return nodes, servers
}

func (n *testNode) runSocket() string { return filepath.Join(n.dir, "run", mgmt.SocketName) }

func (s *memS3) use(text string) {
	time.Sleep(100 * time.Millisecond)
	if c := new(mgmt.S3Config); json.Unmarshal([]byte(text), c) == nil {
		s.config.Store(c)
	}
}

func (s *memS3) answer(path, method string, _ json.RawMessage) (json.RawMessage, error) {
	if path != child.S3Path || method != mgmt.AskS3Status.Name {
		return nil, fmt.Errorf("%s does not answer %q", path, method)
	}
	return json.Marshal(&mgmt.S3Status{Revision: s.config.Load().Revision, Problem: *s.problem.Load(),
		Buckets: map[string]mgmt.S3Counters{"photos": {Requests: map[string]uint64{"GetObject": 3, "PutObject": 4}}}})
}

func createPhotos(n *testNode) *mgmt.NewKey {
	mustCall(n, mgmt.BucketCreate, &mgmt.BucketReq{Name: "photos", Volume: "v", Path: "/photos"})
	return mustCall(n, mgmt.KeyCreate, &mgmt.KeyReq{Name: "app", Buckets: []string{"photos"}})
}

func TestS3ChangesHoldEverywhereAtOnce(t *testing.T) {
	n, servers := nodesWithS3(t, 201, 3)
	everywhere := func(what string, holds func(*mgmt.S3Config) bool) {
		t.Helper()
		for i, s := range servers {
			if c := s.config.Load(); !holds(c) {
				t.Errorf("after %s, node %d has the buckets %+v and the keys %+v", what, i, c.Buckets, c.Keys)
			}
		}
	}
	key := createPhotos(n[1])
	if len(key.ID) != 20 || len(key.Secret) != 40 || key.Warnings != nil {
		t.Errorf("the new key is %+v", key)
	}
	everywhere("key create", func(c *mgmt.S3Config) bool { return len(c.Keys) == 1 && c.Keys[0].Secret == key.Secret })
	mustCall(n[2], mgmt.KeySet, &mgmt.KeySetReq{Name: "app", ReadOnly: new(true), User: "7:8"})
	everywhere("key set", func(c *mgmt.S3Config) bool {
		return c.Keys[0].ReadOnly && c.Keys[0].GID == 8 && len(c.Keys[0].Buckets) == 1
	})
	if err := n[0].set("all", "s3.plain-port", "9000"); err != nil {
		t.Fatal(err)
	}
	everywhere("volume set", func(c *mgmt.S3Config) bool { return c.Port == 24011 && c.PlainPort == 9000 })
	if r := mustCall(n[0], mgmt.S3Overview, nil); len(r.Servers) != 3 || !r.Servers[2].Online ||
		r.Servers[2].Requests != 7 || r.Servers[2].PlainEndpoint != "http://"+n[2].host+":9000" {
		t.Errorf("the status is %+v", r)
	}
	mustCall(n[0], mgmt.KeyRevoke, &mgmt.NameReq{Name: "app"})
	everywhere("key revoke", func(c *mgmt.S3Config) bool { return len(c.Keys) == 0 })

	servers[1].problem.Store(new("the port is taken"))
	n[2].kill()
	key = mustCall(n[0], mgmt.KeyCreate, &mgmt.KeyReq{Name: "app", Buckets: []string{"photos"}})
	if got := strings.Join(key.Warnings, "\n"); key.Secret == "" || len(key.Warnings) != 2 ||
		!strings.Contains(got, n[1].host+" is not ready: the port is taken") || !strings.Contains(got, n[2].host) {
		t.Errorf("with two servers missing, the new key is %+v", key)
	}
	_, err := mgmt.KeyRevoke.CallAt(t.Context(), n[0].runSocket(), &mgmt.NameReq{Name: "app"})
	if !strings.Contains(fmt.Sprint(err), "may still work on "+n[2].host+", which") {
		t.Errorf("a revocation that one node has missed: %v", err)
	}
}

func TestS3CertificatesAreFromThePoolsAuthority(t *testing.T) {
	n, servers := nodesWithS3(t, 202, 1)
	createPhotos(n[0])
	if err := n[0].set("all", "s3.names", "s3.example.com"); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(mustCall(n[0], mgmt.LoginAuthority, nil).Text))
	for name, want := range map[string]int{n[0].host: 1, "localhost": 1, "s3.example.com": 1, "example.com": 0} {
		fitting := 0
		for _, c := range servers[0].config.Load().Certificates {
			pair, err := tls.X509KeyPair([]byte(c.Chain), []byte(c.Key))
			if err != nil {
				t.Fatal(err)
			} else if _, err := pair.Leaf.Verify(x509.VerifyOptions{DNSName: name, Roots: roots}); err == nil {
				fitting++
			}
		}
		if fitting != want {
			t.Errorf("%d certificates are valid for %s, want %d", fitting, name, want)
		}
	}
}

func TestS3ShowsTheOperatorsCertificate(t *testing.T) {
	n, servers := nodesWithS3(t, 204, 1)
	createPhotos(n[0])
	file := filepath.Join(n[0].dir, "own.pem")
	install := func(c mgmt.S3Certificate) {
		if err := os.WriteFile(file, []byte(c.Chain+c.Key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	awaitShown := func(c mgmt.S3Certificate) {
		eventually(t, func() string {
			if shown := servers[0].config.Load().Certificates; len(shown) != 1 || shown[0] != c {
				return "the server has other certificates than the operator's"
			}
			return ""
		})
	}
	pairs := servers[0].config.Load().Certificates // any two will do
	install(pairs[0])
	n[0].kill()
	n[0].configure = func(c *Config) { c.Web.Certificate = file }
	n[0].start()
	awaitShown(pairs[0])
	install(pairs[1])
	awaitShown(pairs[1])
}

// checkS3ConfigRefused fails unless the daemon refuses to give c the configuration, or to let it watch that.
func checkS3ConfigRefused(t *testing.T, c *mgmt.Client, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, fetching := mgmt.Volfile.Call(t.Context(), c, &mgmt.VolfileReq{Name: mgmt.S3ConfigID})
	_, watching := c.Subscribe(t.Context(), mgmt.S3ConfigID)
	if mgmt.ErrorCode(fetching) != mgmt.CodeNotAllowed || mgmt.ErrorCode(watching) != mgmt.CodeNotAllowed {
		t.Errorf("asking for the configuration: %v, %v", fetching, watching)
	}
}

// asAnotherServer connects to n as a process of another node does.
func (n *testNode) asAnotherServer(other *testNode) (*mgmt.Client, error) {
	self, _ := other.saved()
	nc := n.dial()
	if _, err := nc.Write([]byte(mgmt.Magic + string(mgmt.KindSecure))); err != nil {
		return nil, err
	}
	secure, _, err := self.Encrypt(n.t.Context(), nc)
	if err != nil {
		return nil, err
	}
	c, err := mgmt.NewClient(secure)
	if err == nil {
		err = mgmt.PoolList.Do(n.t.Context(), c, nil) // which a stranger may not
	}
	return c, err
}

func TestOnlyLocalRootGetsS3Secrets(t *testing.T) {
	const socketVariable = "GOFS_TEST_SOCKET"
	if socket := os.Getenv(socketVariable); socket != "" { // like a brick, it connects without root's rights
		nc, err := net.Dial("unix", socket)
		if err = cmp.Or(err, syscall.Setuid(65534)); err != nil {
			t.Fatal(err)
		}
		c, err := mgmt.NewClient(nc)
		checkS3ConfigRefused(t, c, err)
		return
	}
	n, _ := nodesWithS3(t, 203, 2)
	key := createPhotos(n[0])
	stranger, err := mgmt.NewClient(n[0].dial())
	checkS3ConfigRefused(t, stranger, err)
	server, err := n[0].asAnotherServer(n[1])
	checkS3ConfigRefused(t, server, err)
	user := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	user.Env = append(os.Environ(), socketVariable+"="+n[0].runSocket())
	if out, err := user.CombinedOutput(); err != nil {
		t.Errorf("without root's rights: %v\n%s", err, out)
	}
	for what, reply := range map[string]any{"the list": mustCall(n[0], mgmt.KeyList, nil),
		"the audit log": mustCall(n[0], mgmt.AuditList, nil), "an export": mustCall(n[0], mgmt.PoolExport, nil),
		"the history": mustCall(n[0], mgmt.EventList, nil)} {
		if text, _ := json.Marshal(reply); strings.Contains(string(text), key.Secret) ||
			!strings.Contains(string(text), "app") {
			t.Errorf("%s has the secret, or lacks the key: %s", what, text)
		}
	}
}
