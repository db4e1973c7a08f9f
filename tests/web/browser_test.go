package web

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/tier"
)

// "go test ./tests/web -screenshots $PWD/docs/images" renews the pictures in the documents.
var screenshots = flag.String("screenshots", "", "`directory` for pictures of the page")

type object = map[string]any

// A browser is chromium, driven through chromedriver by the W3C's WebDriver protocol.
type browser struct {
	t       *testing.T
	session string // its URL
}

func newBrowser(t *testing.T) *browser {
	tier.All(t)
	tier.Needs(t, "chromedriver")
	driver := exec.Command("chromedriver", "--port=0")
	driver.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := driver.StdoutPipe()
	must(t, err)
	must(t, driver.Start())
	t.Cleanup(func() {
		syscall.Kill(-driver.Process.Pid, syscall.SIGKILL)
		driver.Wait()
	})
	b := &browser{t: t}
	for lines := bufio.NewScanner(out); b.session == "" && lines.Scan(); {
		if _, port, ok := strings.Cut(lines.Text(), "successfully on port "); ok {
			b.session = "http://127.0.0.1:" + strings.TrimSuffix(port, ".") + "/session"
		}
	}
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
		"--hide-scrollbars", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE ::1"}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	var session struct{ SessionID string }
	must(t, b.call("POST", "", object{"capabilities": object{"alwaysMatch": object{"acceptInsecureCerts": true,
		"goog:chromeOptions": object{"args": args}}}}, &session))
	b.session += "/" + session.SessionID
	t.Cleanup(b.quit)
	b.resize(1200, 800)
	return b
}

// quit fails the test if a script has thrown, or was stopped by the page's security policy.
func (b *browser) quit() {
	var log []struct{ Level, Source, Message string }
	if err := b.call("POST", "/se/log", object{"type": "browser"}, &log); err != nil {
		b.t.Error(err)
	}
	for _, line := range log {
		if line.Level == "SEVERE" && line.Source != "network" {
			b.t.Errorf("the browser's console: %s", line.Message)
		}
	}
	b.call("DELETE", "", object{}, nil)
}

func (b *browser) call(verb, path string, in, out any) error {
	body, err := json.Marshal(in)
	must(b.t, err)
	q, err := http.NewRequest(verb, b.session+path, bytes.NewReader(body))
	must(b.t, err)
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	if body, err = io.ReadAll(r.Body); err != nil || r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %v: %v %.300s", path, in, err, body)
	}
	return json.Unmarshal(body, &struct{ Value any }{out})
}

func (b *browser) open(url string) { must(b.t, b.call("POST", "/url", object{"url": url}, nil)) }

func (b *browser) devtools(command string, params object, out any) {
	must(b.t, b.call("POST", "/goog/cdp/execute", object{"cmd": command, "params": params}, out))
}

func (b *browser) resize(width, height int) {
	b.devtools("Emulation.setDeviceMetricsOverride",
		object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// act does something to an element as a person would, as soon as that is possible.
func (b *browser) act(selector, action string, with object) {
	b.t.Helper()
	demo.Eventually(b.t, func() error {
		var element map[string]string
		err := b.call("POST", "/element", object{"using": "css selector", "value": selector}, &element)
		for _, id := range element {
			err = b.call("POST", "/element/"+id+"/"+action, with, nil)
		}
		return err
	})
}

func (b *browser) click(selector string) {
	b.t.Helper()
	b.act(selector, "click", object{})
}

func (b *browser) fill(selector, text string) {
	b.t.Helper()
	b.act(selector, "clear", object{})
	b.act(selector, "value", object{"text": text})
}

func (b *browser) logIn(token string) {
	b.t.Helper()
	b.fill("#login input", token)
	b.click("#login button")
}

// tab opens a tab of the volume that is shown. The name of its overview is empty.
func (b *browser) tab(name string) {
	b.t.Helper()
	b.click(".tabs [href$='/" + name + "']")
}

// dismiss waits for a notice, and closes it. It returns what the notice offers to copy.
func (b *browser) dismiss(text string) []string {
	b.t.Helper()
	b.sees(text)
	offered := b.value(`[...document.querySelectorAll("#notice code")].map(e => e.textContent).join("\n")`)
	b.click("#notice .primary")
	return strings.Split(offered, "\n")
}

// value evaluates an expression.
func (b *browser) value(expression string) (out string) {
	b.t.Helper()
	must(b.t, b.call("POST", "/execute/sync", object{"script": "return String(" + expression + ")", "args": []int{}},
		&out))
	return out
}

// sees waits until the page shows all of texts.
func (b *browser) sees(texts ...string) {
	b.t.Helper()
	demo.Eventually(b.t, func() error { return has(b.value("document.body.innerText"), texts...) })
}

// counts waits until n elements match.
func (b *browser) counts(selector string, n int) {
	b.t.Helper()
	demo.Eventually(b.t, func() error {
		if got := b.value(fmt.Sprintf("document.querySelectorAll(%q).length", selector)); got != fmt.Sprint(n) {
			return fmt.Errorf("%s elements are %s, want %d", got, selector, n)
		}
		return nil
	})
}

// picture checks that nothing reaches beyond a screen of that size, and takes a screenshot if that is asked for.
func (b *browser) picture(name string, width, height int) {
	b.t.Helper()
	b.resize(width, height)
	b.value("scrollTo(0, 0)")
	const tooWide = `[...document.querySelectorAll("body *")]
		.filter(e => e.getBoundingClientRect().right > innerWidth).slice(0, 3).map(e => e.outerHTML.slice(0, 99))`
	if got := b.value(tooWide); got != "" {
		b.t.Errorf("%s does not fit %d pixels: %s", name, width, got)
	}
	if *screenshots != "" {
		var png struct{ Data []byte }
		b.devtools("Page.captureScreenshot", object{}, &png)
		must(b.t, os.WriteFile(filepath.Join(*screenshots, "web-"+name+".png"), png.Data, 0o644))
	}
	b.resize(1200, 800)
}
