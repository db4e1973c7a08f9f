package web

import (
	"os"
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

// One pool plays both sites, but they are paired by a token, as two pools would be.
func TestManageGeoReplication(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 61)
	host := p.Hosts[0]
	p.Run(t, "volume", "create", "copy", bricksCalled(p, "copy")[0], "force")
	p.Run(t, "volume", "start", "copy")
	p.Run(t, "volume", "set", "demo", "features.uss", "off") // so that it can have a name which the secondary reserves
	demo.Eventually(t, func() error { return os.Mkdir(p.Dir+"/mnt/.snaps", 0o755) })
	b.open("https://" + host + ":24010/#volumes/copy/geo-replication")
	b.logIn(p.Token)
	b.click("[data-action=receiveFromSite]")
	b.click("#secondary .primary")
	b.sees("Within an hour")
	b.picture("geo-token", 1200, 600)
	invitation := b.dismiss("Within an hour")

	b.value(`location.hash = "volumes/demo/geo-replication"`)
	b.click("[data-action=sendToSite][value=demo]")
	b.fill("#primary [name=peer]", invitation[0])
	b.fill("#primary [name=token]", invitation[1])
	b.click("#primary .primary")
	b.sees("to "+host+"::copy active", " ago")
	metricsShow(t, p, `gofs_geo_late{peer="`+host+`::copy",role="primary",volume="demo"} 0`)
	b.click("[data-action=session][value$=pause]")
	b.sees("::copy paused")
	b.tab("")
	b.click(".finding [data-action=session]")
	b.counts(".finding [data-action=session]", 0)

	b.value(`location.hash = "volumes/copy/geo-replication"`)
	b.click("[data-action=promote]")
	b.sees("Anything written there since will be missing here")
	b.picture("promote", 1200, 600)
	b.fill("#ask input", "copy")
	b.click("#ask .primary")
	b.dismiss("Volume copy is now a primary")
	if text, err := os.ReadFile(p.Dir + "/b1/copy/gluster.txt"); string(text) != "GlusterFS ist cool\n" {
		t.Errorf("the promoted volume has %q: %v", text, err)
	}
	_, err := os.Stat(p.Dir + "/b1/copy/.snaps")
	must(t, err)
}

// The secondary is not told when its primary ends the session, and may have no round that it could be promoted to.
func TestAbandonedSecondary(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 71)
	p.Run(t, "volume", "create", "copy", bricksCalled(p, "copy")[0], "force")
	p.Run(t, "volume", "start", "copy")
	p.Run(t, "volume", "geo-replication", "demo", p.Hosts[0]+"::copy", "create")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/demo/geo-replication")
	b.logIn(p.Token)
	for _, side := range []string{"to", "from"} {
		b.sees(side + " " + p.Hosts[0] + "::")
		b.click("[data-action=deleteSession]")
		b.picture("session-"+side, 1200, 600)
		b.click("#ask .primary")
		b.counts("[data-action=deleteSession]", 0)
		b.value(`location.hash = "volumes/copy/geo-replication"`)
	}
	b.dismiss("Volume copy is writable again")
	p.Run(t, "volume", "stop", "copy")
	p.Run(t, "volume", "delete", "copy")
}
