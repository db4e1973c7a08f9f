package web

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/gofsd"
)

// oddNames have what a listing escapes, JSON replaces or a form drops. Two differ only in a byte that is not UTF-8.
var oddNames = []string{`say "hi"`, `back\slash`, "two\r\nlines", "caf\xe9", "caf\xe8", " <b> 100% "}

func TestOddNames(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 70)
	p.Run(t, "volume", "set", "demo", "features.trash", "on")
	p.Run(t, "volume", "quota", "demo", "enable")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/demo/quotas")
	b.logIn(p.Token)
	limitOddNames(b, p)
	showDefault(b, p)
	restoreOddNames(b, p)
}

// A directory cannot remove the default of its parent, so it has no button for that.
func showDefault(b *browser, p *demo.Pool) {
	must(b.t, os.MkdirAll(p.Dir+"/mnt/homes/ann", 0o755))
	p.Run(b.t, "volume", "quota", "demo", "default-usage", "/homes", "1GB")
	b.sees("Each directory in /homes has a default limit of 1 GiB.", "/homes/ann within")
	b.counts("[data-action=unlimit]", 0)
}

func limitOddNames(b *browser, p *demo.Pool) {
	deep := strings.Repeat(strings.Repeat("d", 200)+"/", 3) // which a listing shortens
	for _, name := range append([]string{deep, "gone\xff"}, oddNames...) {
		must(b.t, os.MkdirAll(p.Dir+"/mnt/"+name, 0o755))
		p.Run(b.t, "volume", "quota", "demo", "limit-usage", "/"+name, "1GB")
	}
	must(b.t, has(p.Run(b.t, "volume", "quota", "demo", "list", "/caf\xe9"), `caf\xe9`, "1.0GB"))
	must(b.t, os.Remove(p.Dir+"/mnt/gone\xff"))
	b.sees(`/say "hi" within`, `/back\slash within`, `/two\r\nlines`, `/caf\xe9`, `/gone\xff deleted`)
	b.picture("odd-quotas", 1200, 800)
	for left := len(oddNames) + 2; left > 0; left-- {
		if left > 1 { // the deleted one is last
			b.click("tbody [data-action=limit]")
			b.fill("#limit [name=inodes]", "77")
			b.click("#limit .primary")
			b.sees("of 77")
		}
		b.click("[data-action=unlimit]")
		b.click("#ask .primary")
		b.counts("dialog[open]", 0)
		b.counts("[data-action=unlimit]", left-1)
	}
}

func restoreOddNames(b *browser, p *demo.Pool) {
	for _, name := range oddNames {
		file := p.Dir + "/mnt/" + name + ".txt"
		must(b.t, os.WriteFile(file, []byte(name), 0o644))
		must(b.t, os.Remove(file))
	}
	must(b.t, exec.Command("sync", "-f", p.Dir+"/mnt").Run())
	p.Run(b.t, "volume", "trash", "demo", "restore", "/caf\xe8.txt")
	b.tab("trash")
	b.click("[data-action=findDeleted]")
	b.click("#findDeleted .primary")
	b.sees(`/say "hi".txt`, `"/caf\xe9.txt"`, fmt.Sprint(os.Geteuid(), "@"))
	b.picture("odd-trash", 1200, 800)
	const restore = `[data-action=restoreDeleted][value*='.txt']`
	for left := len(oddNames) - 1; left > 0; left-- {
		b.counts(restore, left)
		b.click(restore)
		b.click("#restoreDeleted .primary")
		b.counts("dialog[open]", 0)
	}
	for _, name := range oddNames {
		demo.Eventually(b.t, func() error {
			if text, err := os.ReadFile(p.Dir + "/mnt/" + name + ".txt"); string(text) != name {
				return fmt.Errorf("%q has %q: %v", name, text, err)
			}
			return nil
		})
	}
}

// The page is served on an IPv6 address, sends it in names, and shows commands that work with it.
func TestIPv6(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	if l, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skip("needs IPv6:", err)
	} else {
		l.Close()
	}
	dir, err := os.MkdirTemp("", "six") // t.TempDir is too long for a socket's name
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	n := &gofsd.Node{Home: dir + "/n1", Addr: "::1", CLI: gofs}
	must(t, n.Launch())
	t.Cleanup(n.KillDaemon)
	must(t, n.Await())
	p := &demo.Pool{Gofs: gofs, Dir: dir}
	must(t, os.Mkdir(dir+"/device", 0o700))
	b.open("https://[::1]:24010/#volumes")
	b.logIn(p.Run(t, "login", "create", "anna"))

	b.click("[data-action=create]")
	b.fill("#create [name=volume]", "six")
	b.click("#create [value='1 0']")
	b.fill("#create textarea", "::1:"+dir+"/brick")
	b.click("#create [name=force]")
	b.click("#create .primary")
	t.Cleanup(func() { p.Command("volume", "stop", "six").Run() })
	b.sees("six healthy")
	b.click("a[href^='#nodes/']")
	b.click("[data-action=addDevice]")
	b.fill("#device [name=path]", dir+"/device")
	b.click("#device [name=force]")
	b.click("#device .primary")
	b.sees(dir + "/device enabled")
	b.click("[data-action=beginMaintenance]")
	b.sees("Stopping ::1 now would interrupt service")

	b.open("https://[::1]:24010/#volumes/six/clients")
	b.click("#maintenance [name=cancel]")
	b.sees("mount -t gofs [::1]:/six /mnt")
	p.Hosts = []string{"[::1]"}
	mountVolume(t, p, "six", func(string) {
		b.counts("a[href='#volumes/six']", 1)
		b.picture("ipv6", 1200, 600)
	})
}
