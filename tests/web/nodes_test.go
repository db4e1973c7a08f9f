package web

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/gofsd"
)

func TestManagePool(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 63)
	b.open("https://" + p.Hosts[0] + ":24010/#nodes")
	b.logIn(p.Token)
	maintain(b, p)
	disableAndEnableDevice(b)
	moveRunningBrick(b, p)
	inviteAndRevokeClient(b, p)
	addNodes(b, p)
}

func maintain(b *browser, p *demo.Pool) {
	doctorSays(b.t, p, 0, "No problems found") // the dialog asks only once
	b.click("tbody tr:nth-child(3) a")
	b.click("[data-action=beginMaintenance]")
	b.sees(p.Hosts[2] + " can be stopped now")
	b.click("#maintenance .primary")
	b.sees(p.Hosts[2] + " in maintenance")

	b.click("nav [href='#nodes']")
	b.click("tbody tr:nth-child(3) a") // the one in maintenance has moved to the top
	b.click("[data-action=beginMaintenance]")
	b.sees("Stopping "+p.Hosts[1]+" now would interrupt service", "Set 0 of volume demo would have no quorum")
	b.picture("maintenance", 1200, 700)
	b.counts("#maintenance [name=force]:invalid", 1)
	b.click("#maintenance [name=cancel]")
	b.click("nav [href='#']")
	b.click(".finding [data-action=endMaintenance]")
	b.counts(".finding", 0)
}

func disableAndEnableDevice(b *browser) {
	b.click(".tile")
	b.click("[data-action=deviceState]")
	b.sees("/device disabled")
	b.click("[data-action=deviceState]")
	b.sees("/device enabled")
}

func moveRunningBrick(b *browser, p *demo.Pool) {
	b.click("[data-action=replaceBrick]")
	b.sees("It is copied while it serves")
	b.fill("#replace [name=path]", p.Dir+"/unmounted")
	b.click("#replace .primary")
	b.sees("Or tick Force")
	b.fill("#replace [name=path]", p.Dir+"/b1/moved")
	b.click("#replace .primary")
	b.sees(p.Hosts[0] + ":" + p.Dir + "/b1/moved online")
}

func inviteAndRevokeClient(b *browser, p *demo.Pool) {
	b.click("a[href='#volumes/demo']")
	b.act(".tabs [href$=clients]", "value", object{"text": "\uE007"}) // the Enter key
	b.sees("Invited machines")
	if got := b.value("document.activeElement.textContent"); got != "Clients" {
		b.t.Errorf("the focus has left the tab for %.50q", got)
	}
	b.click("[data-action=inviteClient]")
	b.fill("#invite [name=client]", "laptop")
	b.click("#invite [name=readOnly]")
	b.click("#invite .primary")
	b.sees("Run this as root on laptop")
	b.picture("invite", 375, 760)
	words := strings.Fields(b.dismiss("Run this as root on laptop")[0]) // mount -t gofs -o OPTION SOURCE /mnt
	b.sees("laptop invitation unused")
	b.picture("invitation", 1200, 600)
	must(b.t, has(p.Run(b.t, "client", "invitations"), "laptop until", "demo ro"))
	mnt := b.t.TempDir()
	options := words[4] + ",credential=" + p.Dir + "/laptop.json,log-file=" + p.Dir + "/log/laptop.log,run-dir=" +
		p.Dir + "/laptop"
	if out, err := exec.Command(gofs, "mount", "-o", options, words[5], mnt).CombinedOutput(); err != nil {
		b.t.Fatalf("%v: %v: %s", words, err, out)
	}
	must(b.t, syscall.Unmount(mnt, 0))
	b.sees("laptop", "demo (read-only)")
	b.counts("td code", 1) // its key
	b.picture("clients", 375, 900)
	b.click("[data-action=inviteClient]")
	b.fill("#invite [name=client]", "laptop")
	b.click("#invite .primary")
	b.sees("A machine called laptop has access already")
	b.picture("invite-again", 1200, 700)
	b.click("#invite [name=cancel]")
	b.counts("[data-action=revokeClient]", 1)
	b.click("[data-action=revokeClient]")
	b.click("#ask .primary")
	b.sees("Invite client None.")
}

// startDaemon starts that of a server which is in no pool yet, at an address next to the demo's.
func startDaemon(t *testing.T, p *demo.Pool, last string) (host, socket string) {
	n := &gofsd.Node{Home: p.Dir + "/n" + last, Addr: strings.TrimSuffix(p.Hosts[0], "2") + last, CLI: gofs}
	must(t, n.Launch())
	t.Cleanup(n.KillDaemon)
	must(t, n.Await())
	return n.Addr, n.Socket()
}

func addNodes(b *browser, p *demo.Pool) {
	probed, _ := startDaemon(b.t, p, "5")
	b.click("nav [href='#nodes']")
	b.click("[data-action=addNode]")
	b.fill("#node [name=host]", probed)
	b.picture("add-node", 1200, 700)
	b.click("#node .primary")
	b.dismiss(probed + " has joined the pool")
	b.sees(probed + " connected")

	invited, socket := startDaemon(b.t, p, "6")
	b.click("[data-action=addNode]")
	b.click("#node [value=invite]")
	b.click("#node .primary")
	words := strings.Fields(b.dismiss("Run this as root on the new server")[0])
	if out, err := exec.Command(gofs, append(words[1:], "--gofsd-sock="+socket)...).CombinedOutput(); err != nil {
		b.t.Fatalf("%v: %v: %s", words, err, out)
	}
	b.sees(invited + " connected")
}
