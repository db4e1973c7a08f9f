// Package web looks at the demo's pool as an operator does: in a browser, by REST, with gofs doctor and Prometheus.
package web

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/gofsd"
)

var gofs string

func TestMain(m *testing.M) { os.Exit(gofsd.Main(m, &gofs)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// has complains unless text has all of parts, however they are spaced.
func has(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			return fmt.Errorf("%q is not in:\n%s", part, text)
		}
	}
	return nil
}

func client(t *testing.T, token string, hosts ...string) *rest.Client {
	c, err := rest.NewClient(hosts, token)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func get(t *testing.T, c *http.Client, url string) string {
	t.Helper()
	r, err := c.Get(url)
	must(t, err)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	must(t, err)
	return string(text)
}

// doctorSays waits until gofs doctor exits with status and prints texts.
func doctorSays(t *testing.T, p *demo.Pool, status int, texts ...string) {
	t.Helper()
	demo.Eventually(t, func() error {
		cmd := p.Command("doctor")
		out, _ := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != status {
			return fmt.Errorf("gofs doctor exits with %d, want %d:\n%s", got, status, out)
		}
		return has(string(out), texts...)
	})
}

// metricsShow waits until the first node's metrics have lines.
func metricsShow(t *testing.T, p *demo.Pool, lines ...string) {
	t.Helper()
	demo.Eventually(t, func() error {
		return has(get(t, http.DefaultClient, "http://"+p.Hosts[0]+":24009/metrics"), lines...)
	})
}

// secondBrick is that of the volume demo.
func secondBrick(t *testing.T, p *demo.Pool) (b mgmt.BrickState) {
	c := client(t, p.Token, p.Hosts[1])
	demo.Eventually(t, func() error {
		var status mgmt.StatusReply
		must(t, c.Do(t.Context(), "GET", "/v1/volumes/demo/status", nil, &status))
		for _, b = range status.Volumes[0].Bricks {
			if b.Host == p.Hosts[1] && b.PID > 0 {
				return nil
			}
		}
		return fmt.Errorf("the second brick does not run: %+v", status)
	})
	return b
}

func bricksCalled(p *demo.Pool, name string) (out []string) {
	for i, host := range p.Hosts {
		out = append(out, fmt.Sprintf("%s:%s/b%d/%s", host, p.Dir, i+1, name))
	}
	return out
}

// mountVolume mounts a volume for the duration of use.
func mountVolume(t *testing.T, p *demo.Pool, name string, use func(mnt string)) {
	mnt := t.TempDir()
	options := "log-file=" + p.Dir + "/log/" + name + ".log,run-dir=" + p.Dir + "/n1/run"
	must(t, exec.Command(gofs, "mount", "-o", options, p.Hosts[0]+":/"+name, mnt).Run())
	defer syscall.Unmount(mnt, syscall.MNT_DETACH)
	use(mnt)
	must(t, exec.Command("sync", "-f", mnt).Run())
}

func TestPage(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 21)
	b.open("https://" + p.Hosts[0] + ":24010/")
	b.logIn(p.Token + "X")
	b.sees("This token is wrong")
	b.logIn(p.Token)
	b.sees("All is well", "Nodes connected 3 / 3", "demo healthy 2 copies + arbiter 3 of 3 online 1")
	b.sees("Largest new volume", "GiB with 3 copies")

	createAndGrowBySize(b)
	p.Run(t, "volume", "set", "photos", "user.csi.claim", "shop/pictures")
	b.sees("claim shop/pictures")
	createAndGrowByBricks(b, p)
	killAndHeal(t, b, p)

	b.click("[data-action=logout]")
	b.logIn(p.Run(t, "login", "create", "guest", "read-only"))
	b.sees("guest (read-only)", "Bricks")
	b.counts("main .primary, main .tool", 0)
	p.Run(t, "login", "revoke", "guest")
	b.sees("it was revoked")
	b.counts("main *", 0)
}

func createAndGrowBySize(b *browser) {
	b.click("[data-action=create]")
	b.fill("#create [name=volume]", "photos")
	b.fill("#create [name=size]", "5000")
	b.click("#create .primary")
	b.sees("No space")
	b.picture("create", 375, 760)
	b.fill("#create [name=size]", "10")
	b.click("#create .primary")
	b.sees("photos healthy", "Size 10 GiB")
	b.click("[data-action=grow]")
	b.fill("#grow [name=size]", "25")
	b.click("#grow .primary")
	b.sees("Size 25 GiB")
}

func createAndGrowByBricks(b *browser, p *demo.Pool) {
	b.click("nav [href='#volumes']")
	b.counts("[type=search]", 1)
	b.click("[data-action=create]")
	b.fill("#create [name=volume]", "archive")
	b.click("#create [value=bricks]")
	b.fill("#create textarea", strings.Join(bricksCalled(p, "archive"), "\n"))
	b.click("#create [name=force]")
	b.click("#create .primary")
	b.sees("archive healthy", "Sets 1 of 3 copies")
	b.click("[data-action=grow]")
	b.fill("#grow textarea", strings.Join(bricksCalled(p, "archive2"), "\n"))
	b.click("#grow [name=force]")
	b.click("#grow .primary")
	b.sees("Sets 2 of 3 copies", "rebalance of archive completed")
	b.click("[data-action=grow]")
	b.click("#grow [value=size]")
	b.fill("#grow [name=size]", "1")
	b.click("#grow .primary")
	b.sees("Size 1 GiB size limit")
}

// killAndHeal touches nothing in the browser while it waits: the page has to follow by itself.
func killAndHeal(t *testing.T, b *browser, p *demo.Pool) {
	b.click("nav [href='#']")
	brick := secondBrick(t, p)
	must(t, os.Rename(brick.Path, brick.Path+".away")) // else the daemon has it back within a second
	syscall.Kill(brick.PID, syscall.SIGKILL)
	for i := range 20 {
		must(t, os.WriteFile(fmt.Sprintf("%s/mnt/file%d", p.Dir, i), []byte("missed"), 0o644))
	}
	mend := "gofs volume reset-brick demo " + brick.Name() + " start" // a missing directory may mean a new disk
	offline := "Brick " + brick.Name() + " of volume demo is offline"
	b.sees("1 problem", offline, mend, "demo degraded", "heal of demo waits")
	doctorSays(t, p, 1, "WARNING: "+offline, mend, "entries to heal")
	metricsShow(t, p, `gofs_set_copies_missing{set="0",volume="demo"} 1`, `gofs_set_quorum{set="0",volume="demo"} 1`,
		`gofs_volume_heal_entries{volume="demo"} 2`, `gofs_findings{check="brick-down",severity="warning"} 1`)
	b.picture("overview", 1200, 1040)
	b.picture("phone", 375, 1100)

	b.click("a[href='#volumes/demo']")
	b.sees(brick.Name() + " offline")
	must(t, os.Rename(brick.Path+".away", brick.Path))
	p.Run(t, "volume", "start", "demo", "force")
	b.sees("All is well", "demo healthy", brick.Name()+" online")
	b.counts(".finding", 0)
	b.picture("volume", 1200, 680)
	doctorSays(t, p, 0, "No problems found")
	if out, err := exec.Command("cat", brick.Path+"/file19").CombinedOutput(); string(out) != "missed" {
		t.Errorf("all is said to be well, and the brick has %q: %v", out, err)
	}
}

func TestPool(t *testing.T) {
	t.Parallel()
	p := demo.Start(t, gofs, 22)
	t.Run("logins hold on all nodes at once", func(t *testing.T) {
		token := p.Run(t, "login", "create", "script")
		if out, err := p.Command("login", "create", "script").CombinedOutput(); err == nil {
			t.Errorf("a login is made twice: %s", out)
		}
		set := &mgmt.SetReq{Options: []mgmt.Option{{Key: "network.ping-timeout", Value: "20"}}}
		for _, host := range p.Hosts {
			must(t, client(t, token, host).Do(t.Context(), "PATCH", "/v1/volumes/demo/options", set, nil))
		}
		must(t, has(p.Run(t, "login", "list"), "demo full", "script full"))
		must(t, has(p.Run(t, "audit", "list"), "(login script) demo network.ping-timeout=20"))
		if out, _ := exec.Command("grep", "-rlF", token[len(token)-20:], p.Dir+"/n1").Output(); len(out) > 0 {
			t.Errorf("the token is in %s", out)
		}
		p.Run(t, "login", "revoke", "script")
		for _, host := range p.Hosts {
			err := client(t, token, host).Do(t.Context(), "GET", "/v1/volumes", nil, nil)
			if mgmt.ErrorCode(err) != mgmt.CodeNotAllowed {
				t.Errorf("%s answers a revoked token with %v", host, err)
			}
		}
	})
	t.Run("one authority verifies all nodes", func(t *testing.T) {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(p.Run(t, "login", "authority")))
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
		for _, host := range p.Hosts {
			must(t, has(get(t, c, "https://"+host+":24010/"), "Log in"))
		}
	})
	t.Run("answers are as described", func(t *testing.T) { checkDescription(t, p) })
	t.Run("what the command line never sends", func(t *testing.T) {
		c := client(t, p.Token, p.Hosts[0])
		for _, q := range []struct {
			path string
			body any
		}{
			{"remove-brick", &mgmt.RemoveReq{What: "commit"}},
			{"remove-brick", &mgmt.RemoveReq{What: "force", Replica: -1, Bricks: bricksCalled(p, "demo")}},
			{"add-brick", &mgmt.AddReq{}},
			{"add-brick", &mgmt.AddReq{Arbiter: 2, Bricks: bricksCalled(p, "more")}},
		} {
			err := c.Do(t.Context(), "POST", "/v1/volumes/demo/"+q.path, q.body, nil)
			if mgmt.ErrorCode(err) != mgmt.CodeBadRequest {
				t.Errorf("%s %+v: %v", q.path, q.body, err)
			}
		}
	})
	t.Run("the remedy for a full volume works", func(t *testing.T) {
		p.Run(t, "volume", "create", "small", "size", "16M")
		mountVolume(t, p, "small", func(mnt string) {
			must(t, os.WriteFile(mnt+"/large", []byte(strings.Repeat("x", 15<<20)), 0o644))
		})
		const mend = "gofs volume expand small size 32M"
		doctorSays(t, p, 1, "Volume small has used 9", mend)
		p.Run(t, strings.Fields(mend)[1:]...)
		doctorSays(t, p, 0)
	})
	t.Run("a frozen brick", func(t *testing.T) {
		brick := secondBrick(t, p)
		must(t, syscall.Kill(brick.PID, syscall.SIGSTOP))
		defer syscall.Kill(brick.PID, syscall.SIGCONT)
		doctorSays(t, p, 1, "Brick "+brick.Name()+" of volume demo is offline", "is not responding")
	})
	t.Run("no majority", func(t *testing.T) {
		p.KillDaemon(t, 2)
		p.KillDaemon(t, 3)
		doctorSays(t, p, 2, "CRITICAL: The pool has no majority", "gofs cluster recover", "Node "+p.Hosts[2])
		metricsShow(t, p, "gofs_pool_quorum 0", "gofs_pool_nodes_away 2")
		must(t, client(t, p.Token, p.Hosts[2], p.Hosts[1], p.Hosts[0]).Do(t.Context(), "GET", "/v1/health", nil, nil))
	})
}
