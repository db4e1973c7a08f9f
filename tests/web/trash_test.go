package web

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/gofsd"
)

func TestRestoreFromTrash(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 67)
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/demo/trash")
	b.logIn(p.Token)
	b.click("[data-action=keepDeleted]")
	b.sees("Deleted files are kept for 7 days")
	file := p.Dir + "/mnt/a <b> file"
	must(t, os.WriteFile(file, []byte("text"), 0o644))
	must(t, os.Remove(file))
	must(t, exec.Command("sync", "-f", p.Dir+"/mnt").Run())
	b.click("[data-action=findDeleted]")
	b.click("#findDeleted .primary")
	b.sees("/a <b> file")
	b.click("[data-action=restoreDeleted]")
	b.click("#restoreDeleted .primary")
	b.sees("The trash has nothing there")
	must(t, gofsd.Eventually(time.Minute, func() error {
		text, _ := os.ReadFile(file)
		return has(string(text), "text")
	}))

	p.Run(t, "volume", "reset", "demo", "features.trash", "force")
	p.Run(t, "volume", "set", "demo", "features.worm-file-level", "on")
	b.sees("New files are sealed")
	doctorSays(t, p, 0, "for only 120 s")
}
