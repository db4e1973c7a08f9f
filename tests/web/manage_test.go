package web

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

func TestManageVolume(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 27)
	p.Run(t, "volume", "bitrot", "demo", "disable")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/demo/bitrot")
	b.logIn(p.Token)
	b.sees("demo healthy", "Checksums are off")
	b.click("[value='demo enable']")
	b.sees("Scrubs are biweekly and lazy; the last completed on")

	writeUntilGraphed(b, p)
	scrubAndRepair(b, p)
	changeOptions(b, p)
	stopStartDelete(b, p)

	b.click("nav [href='#events']")
	b.sees("volume delete spare done", "scrub of demo completed", "refused")
	b.picture("events", 1200, 700)
	b.fill("[type=search]", "delete spare")
	b.counts("tbody tr", 1)
}

func writeUntilGraphed(b *browser, p *demo.Pool) {
	writeUntil := func(condition string) {
		demo.Eventually(b.t, func() error {
			for _, name := range []string{"repairable", "lost"} {
				must(b.t, os.WriteFile(p.Dir+"/mnt/"+name, bytes.Repeat([]byte("x"), 1<<20), 0o644))
			}
			if b.value(condition) != "true" {
				return errors.New("false in the browser: " + condition)
			}
			return nil
		})
	}
	b.tab("activity")
	b.click("[value=live]")
	writeUntil(`[...document.querySelectorAll("polyline.written, polyline.operations, polyline.latency")]
		.filter(line => line.getBBox().height > 0).length === 3`)
	writeUntil(`/Busy clients.*` + strings.ReplaceAll(p.Dir, "/", ".") + `.mnt.*Busy files.*repairable/s
		.test(document.body.innerText)`)
	b.picture("activity", 1200, 1000)
	must(b.t, exec.Command("sync", p.Dir+"/mnt/repairable", p.Dir+"/mnt/lost").Run())
	doctorSays(b.t, p, 0, "No problems found")
}

func scrubAndRepair(b *browser, p *demo.Pool) {
	const corrupt = `for f in $0/b1/*/repairable $0/b[12]/*/lost; do echo rot | dd of=$f conv=notrunc; done`
	must(b.t, exec.Command("sh", "-ec", corrupt, p.Dir).Run())
	b.tab("bitrot")
	b.click("[value='demo ondemand']")
	b.sees("demo corrupt files", "1 block repaired", "/lost beyond repair")
	metricsShow(b.t, p, `state="lost",volume="demo"} 1`)
	b.picture("bitrot", 1200, 620)
	b.tab("")
	b.sees("Its disk may be failing")
	b.tab("bitrot")

	b.click("[data-action=schedule]")
	b.click("#schedule [name=frequency] :nth-child(2)")
	b.click("#schedule .primary")
	b.sees("Scrubs are daily and lazy")

	brick := secondBrick(b.t, p) // without it the scrub cannot end by itself
	p.Run(b.t, "--mode=script", "volume", "reset-brick", "demo", brick.Name(), "start")
	b.click("[value='demo ondemand']")
	b.sees("scrub of demo waits") // until then the page may show an earlier scrub, with its button
	b.click("[data-action=job][value$=pause]")
	b.sees("scrub of demo paused")
	b.click("[data-action=job][value$=stop]")
	b.click("#ask .primary")
	b.sees("scrub of demo stopped")
	b.click("[value='demo disable']")
	b.click("#ask .primary")
	b.sees("Checksums are off")
}

func changeOptions(b *browser, p *demo.Pool) {
	b.tab("options")
	b.sees("options without effect")
	b.counts("button[value$='storage.fips-mode-rchecksum']", 0)
	b.picture("options", 1200, 500)
	b.click(".more")
	b.sees("storage.fips-mode-rchecksum (no effect)")
	b.click("[data-action=option][value=demo]")
	b.fill("#option [name=key]", "network.ping-timeout")
	keys := b.value(`document.querySelector("#keys").textContent`)
	if !strings.Contains(keys, "network.ping-timeout") || strings.Contains(keys, "client.event-threads") {
		b.t.Errorf("the suggestions are not just the options that have an effect: %s", keys)
	}
	b.fill("#option [name=setting]", "soon")
	b.click("#option .primary")
	b.sees("invalid time format")
	b.picture("option", 375, 760)
	b.fill("#option [name=setting]", "17")
	b.click("#option .primary")
	b.sees("network.ping-timeout 17")
	must(b.t, has(p.Run(b.t, "volume", "info", "demo"), "network.ping-timeout: 17"))
	b.click("[data-action=reset][value$=ping-timeout]")
	b.click("#ask .primary")
	b.counts("button[value$=ping-timeout]", 0)
}

func stopStartDelete(b *browser, p *demo.Pool) {
	p.Run(b.t, "volume", "create", "spare", bricksCalled(p, "spare")[0], "force")
	b.click("nav [href='#volumes']")
	b.click("a[href='#volumes/spare']")
	b.click("[data-action=start]")
	b.sees("spare healthy")
	b.click("[data-action=stop]")
	b.click("#ask .primary")
	b.sees("spare stopped")
	b.click("[data-action=delete]")
	b.fill("#ask input", "demo")
	b.click("#ask .primary")
	b.sees("Type spare to confirm", "Its bricks will keep their files")
	b.fill("#ask input", "spare")
	b.click("#ask .primary")
	b.sees("New volume")
	b.counts("a[href='#volumes/spare']", 0)
}
