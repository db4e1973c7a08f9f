package pool

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/tier"
)

// heketiClient sends what heketi-cli 10 does with --server http://HOST:8080/, whose last slash doubles the first of
// each path. It is on the client's machine.
type heketiClient struct {
	p      *pool
	secret string // "": it does not sign
}

// dial connects from a thread in the client's namespace. The thread ends with its goroutine.
func (c *heketiClient) dial(_ context.Context, network, address string) (net.Conn, error) {
	ns, err := os.Open("/run/netns/" + c.p.name + "-100")
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	done := make(chan net.Conn)
	go func() {
		var conn net.Conn
		runtime.LockOSThread()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = net.Dial(network, address)
		}
		done <- conn
	}()
	conn := <-done
	return conn, err
}

// send sends a request and follows the queue. It returns the statuses that came, but for pending ones, and the body.
func (c *heketiClient) send(method, path, body string) string {
	q, _ := http.NewRequest(method, "http://"+c.p.nodes[0].Addr+":8080"+path, strings.NewReader(body))
	if now := time.Now().Unix(); c.secret != "" {
		token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": "admin", "iat": now,
			"exp": now + 300, "qsh": fmt.Sprintf("%x", sha256.Sum256([]byte(method+"&"+path)))}).
			SignedString([]byte(c.secret))
		q.Header.Set("Authorization", "bearer "+token)
	}
	r, err := (&http.Transport{DialContext: c.dial, DisableKeepAlives: true}).RoundTrip(q)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	if r.Header.Get("X-Pending") == "true" {
		time.Sleep(400 * time.Millisecond)
		return c.send(method, path, "")
	}
	if next := r.Header.Get("Location"); next != "" {
		return fmt.Sprint(r.StatusCode, " ", c.send("GET", next, ""))
	}
	text, _ := io.ReadAll(r.Body)
	return fmt.Sprint(r.StatusCode, " ", string(text))
}

type heketiAnswer struct {
	ID      string
	Devices []heketiAnswer
	Bricks  []heketiAnswer
	Mount   struct {
		GlusterFS struct {
			Device  string
			Options map[string]string
		}
	}
}

// ask sends "METHOD PATH BODY". What send returns must begin with begins, and have all of has.
func (c *heketiClient) ask(request, begins string, has ...string) (a heketiAnswer) {
	c.p.T.Helper()
	words := strings.SplitN(request+" ", " ", 3)
	got := c.send(words[0], "/"+words[1], strings.TrimSpace(words[2]))
	for _, want := range append(has, begins) {
		if !strings.HasPrefix(got, begins) || !strings.Contains(got, want) {
			c.p.T.Fatalf("%s: %s\nwant %s with %s", request, got, begins, want)
		}
	}
	json.Unmarshal([]byte(strings.TrimLeft(got, "0123456789 ")), &a)
	return a
}

const (
	fetched   = "202 303 200"
	finished  = "202 204"
	newVolume = `POST /volumes {"size":%d,"name":"","durability":{"type":"replicate","replicate":{"replica":3},` +
		`"disperse":{"data":4,"redundancy":2}},"snapshot":{"enable":false,"factor":1}}`
)

// loadTopology switches the API on, and makes a cluster of three lone daemons with a raw disk each.
func loadTopology(t *testing.T, secret string, flags ...string) (c *heketiClient, nodes []string) {
	p := newPool(t, 3)
	p.Sh(`echo '{"port": "8080", "jwt": {"admin": {"key": "My Secret"}}, "glusterfs": {"executor": "ssh"}}' >%s/h`,
		p.Dir)
	p.nodes[0].KillDaemon()
	p.nodes[0].Flags = append(flags, "--heketi-config", p.Dir+"/h")
	p.nodes[0].Start()
	if secret == "" {
		p.probeAll() // only an authenticated client can add peers
	}
	c = &heketiClient{p, secret}
	c.ask("GET /clusters", `200 {"clusters":[]}`)
	c.ask(fmt.Sprintf(newVolume, 1), "400 No clusters configured")
	cluster := c.ask(`POST /clusters {"block":true,"file":true}`, "201").ID
	for _, n := range p.nodes {
		c.ask(fmt.Sprintf(newVolume, 1), "202 500 Failed to allocate new volume: No space")
		node := fmt.Sprintf(`{"zone":%d,"hostnames":{"manage":["server%[1]d"],"storage":[%q]},"cluster":%q`, n.number,
			n.Addr, cluster)
		id, disk := c.ask("POST /nodes "+node+"}", fetched, node).ID, n.loopDisk("4G")
		c.ask("POST /nodes "+node+"}", "409 Hostname")
		c.ask(fmt.Sprintf(`POST /devices {"name":%q,"node":%q}`, disk, id), finished)
		c.ask("GET /nodes/"+id, "200", node, `"name":"`+disk+`"`) // by these a second load finds them
		nodes = append(nodes, id)
	}
	c.ask(`POST /clusters {"block":true,"file":true}`, "201", append(nodes, cluster)...)
	return c, nodes
}

func TestDispersedHeketi(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c, _ := loadTopology(t, "My Secret")
	const counts = `"disperse":{"data":2,"redundancy":1}`
	v := c.ask(`POST /volumes {"size":2,"durability":{"type":"disperse",`+counts+"}}", fetched, `"size":2,`, counts)
	c.p.mountWith(v.Mount.GlusterFS.Device, c.p.invite())
	v = c.ask("POST /volumes/"+v.ID+`/expand {"expand_size":3}`, fetched, `"size":5,`) // more than one disk holds
	if size, _ := c.p.df(); size != 5<<30 || len(v.Bricks) != 3 {
		t.Errorf("%d bytes on %d bricks", size, len(v.Bricks))
	}
}

// useVolume creates, lists, shows, mounts, expands and deletes a volume.
func (c *heketiClient) useVolume() {
	p, v := c.p, c.ask(fmt.Sprintf(newVolume, 1), fetched, `"size":1,`, `"replica":3`)
	c.ask("GET /volumes", `200 {"volumes":["`+v.ID+`"]}`)
	c.ask("GET /volumes/"+v.ID, "200", `"name":"vol_`+v.ID, `"size":1048576`)
	const backups = "backup-volfile-servers"
	how := v.Mount.GlusterFS
	p.mountWith(how.Device, ","+backups+"="+how.Options[backups]+p.invite())
	v = c.ask("POST /volumes/"+v.ID+`/expand {"expand_size":1}`, fetched, `"size":2,`)
	if size, _ := p.df(); size != 2<<30 || len(v.Bricks) != 3 {
		p.T.Fatalf("%d bytes on %d bricks", size, len(v.Bricks))
	}
	p.unmount()
	p.nodes[0].Must("volume", "expand", "vol_"+v.ID, "by", "1G")
	c.ask("GET /volumes/"+v.ID, "200", `"size":3,`)
	c.ask("DELETE /volumes/"+v.ID, finished)
	c.ask("DELETE /volumes/"+v.ID, "404 Id not found")
}

func TestHeketiWithoutAuthentication(t *testing.T) {
	c, nodes := loadTopology(t, "", "--heketi-disable-auth")
	c.useVolume()
	node := "/nodes/" + nodes[2]
	device := "/devices/" + c.ask("GET "+node, "200").Devices[0].ID
	c.ask("POST "+device+`/tags {"tags":{"a":"b"},"change_type":"update"}`, `200 {"a":"b"}`)
	c.ask("DELETE "+node, "409")
	c.ask("DELETE "+device, "400")
	c.ask("POST "+node+`/state {"state":"failed","healcheck":""}`, "400 Node must be offline")
	c.ask("POST "+node+`/state {"state":"offline","healcheck":""}`, finished)
	c.ask("POST "+node+`/state {"state":"failed","healcheck":""}`, finished)
	c.ask("GET "+device, "200", `"state":"failed"`, `"used":0`)
	c.ask("DELETE "+device, finished)
	c.ask("DELETE "+node, finished)
	c.ask("GET "+node, "404")
}

func TestHeketiWithAuthentication(t *testing.T) {
	c, _ := loadTopology(t, "My Secret")
	c.useVolume()
	c.ask("POST /volumes {", "422")
	c.ask(fmt.Sprintf(newVolume, -1), "400 validation failed")
	c.secret = "a guess"
	c.ask(fmt.Sprintf(newVolume, 1), "401 Invalid JWT token")
	c.secret = ""
	c.ask("GET /clusters", "401 Required authorization token not found")
	c.ask("GET /hello", "200 Hello from Heketi")
}

// Kubernetes takes "Id not found" for a delete that is done. A daemon that has missed a volume must not say so.
func TestHeketiAtStaleDaemon(t *testing.T) {
	t.Parallel() // it waits most of the time
	p := withDevices(t, "1G")
	stale := p.nodes[0]
	stale.KillDaemon()
	v, err := call(p.nodes[1], mgmt.VolumeProvision,
		&mgmt.ProvisionReq{Name: "v", Size: 1 << 20, Placement: mgmt.Placement{Replica: 1}})
	if err != nil {
		t.Fatal(err)
	}
	p.nodes[1].KillDaemon()
	p.nodes[2].KillDaemon()
	p.Sh(`echo '{"port": "8080", "jwt": {"admin": {"key": "K"}}}' >%s/h`, p.Dir)
	stale.Flags = []string{"--heketi-config", p.Dir + "/h"}
	stale.Start()
	c := &heketiClient{p, "K"}
	c.ask("DELETE /volumes/"+strings.ReplaceAll(v.ID, "-", ""), "500", "majority")
}
