package web

import (
	"os"
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

func TestManageQuotas(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 41)
	must(t, os.Mkdir(p.Dir+"/mnt/a team", 0o755))
	must(t, os.WriteFile(p.Dir+"/mnt/a team/file", make([]byte, 900<<10), 0o644))
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/demo/quotas")
	b.logIn(p.Token)
	b.click("[data-action=enableQuota]")
	b.click("[data-action=limit][value=demo]")
	b.fill("#limit [name=path]", "/nowhere")
	b.fill("#limit [name=size]", "0.0009765625")
	b.fill("#limit [name=inodes]", "100")
	b.click("#limit .primary")
	b.sees("No such file or directory")
	b.fill("#limit [name=path]", "/a team")
	b.click("#limit .primary")
	b.sees("/a team over soft limit", "900 KiB of 1 MiB", "2 of 100")
	b.tab("")
	b.sees("passed a soft limit")
	b.tab("quotas")

	must(t, os.Mkdir(p.Dir+"/mnt/a team too", 0o755))
	b.click("[data-action=limit][value=demo]")
	b.fill("#limit [name=path]", "/a team too") // which is the other path for a moment
	b.fill("#limit [name=size]", "0.1")
	b.click("#limit .primary")
	b.sees("/a team too within limits")
	b.click("tbody tr:last-child [data-action=limit]")
	if got := b.value(`[...new FormData(document.querySelector("#limit form")).values()].slice(2)`); got != "0.1," {
		t.Errorf("the form shows the limits as %s", got)
	}
	b.picture("limit", 1200, 700)
	b.click("#limit [name=cancel]")
	p.Run(t, "volume", "quota", "demo", "remove", "/a team too")
	b.counts("tbody tr", 1)

	b.click("tbody [data-action=limit]")
	b.fill("#limit [name=size]", "")
	b.click("#limit .primary")
	b.sees("/a team within limits")
	b.click("[data-action=unlimit]")
	b.click("#ask .primary")
	b.sees("No directory has a limit")

	b.click("[data-action=limit][value=demo]")
	b.fill("#limit [name=path]", "/")
	b.fill("#limit [name=size]", "2")
	b.fill("#limit [name=inodes]", "50")
	b.click("#limit [name=each]")
	b.click("#limit .primary")
	b.sees("Each directory in / has a default limit of 2 GiB and 50 inodes.", "/a team within limits", "of 2 GiB")
	b.picture("default", 1200, 600)
	b.counts("[data-action=unlimit]", 0)
	b.click("[data-action=removeDefault]")
	b.click("#ask .primary")
	b.sees("No directory has a limit")
	b.click("[data-action=disableQuota]")
	b.click("#ask .primary")
	b.sees("Quotas are disabled")
}
