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

	b.click("[data-action=limit][value$=team]")
	b.fill("#limit [name=size]", "")
	b.click("#limit .primary")
	b.sees("/a team within limits")
	b.click("[data-action=unlimit]")
	b.click("#ask .primary")
	b.sees("No directory has a limit")
	b.click("[data-action=disableQuota]")
	b.click("#ask .primary")
	b.sees("Quotas are disabled")
}
