package web

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/gofs/gofs/tests/demo"
)

func TestManageSnapshots(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 29)
	brick := bricksCalled(p, "one")[0]
	p.Run(t, "volume", "create", "one", brick, "force")
	p.Run(t, "volume", "start", "one")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/one/snapshots")
	b.logIn(p.Token)
	b.sees("No snapshots")
	put := func() { // 3 MiB, which a snapshot has to keep when they are overwritten
		mountVolume(t, p, "one", func(mnt string) {
			must(t, os.WriteFile(mnt+"/file", bytes.Repeat([]byte("x"), 3<<20), 0o644))
		})
	}
	put()
	b.click("[data-action=snapshot]")
	b.fill("#snapshot [name=snapshot]", "monday")
	b.click("#snapshot .primary")
	b.sees("monday_GMT", "Deactivate", "in the hidden .snaps")
	b.counts("#snapshot[open]", 0)
	b.value(`document.querySelector("#notice").close() ?? ""`) // a warning, if the bricks have no reflinks
	mountVolume(t, p, "one", func(mnt string) {
		must(t, exec.Command("sh", "-c", "cmp $0/file $0/.snaps/monday*/file", mnt).Run())
	})
	b.click("[data-action=deactivateSnapshot]")
	b.click("#ask .primary")
	b.click("[data-action=activateSnapshot]")
	b.sees("Deactivate")
	put()
	b.tab("")
	b.tab("snapshots")
	b.sees("3 MiB active")

	b.click("[data-action=snapshotSchedule]")
	b.click("#snapshot-schedule .primary")
	b.sees("daily @daily 7")
	b.picture("snapshots", 1200, 520)
	b.click("[data-action=snapshotSchedule]")
	b.click("#snapshot-schedule .primary")
	b.sees("Schedule daily exists")
	b.click("#snapshot-schedule [name=cancel]")
	b.click("[data-action=deleteSchedule]")
	b.click("#ask .primary")
	b.counts("[data-action=deleteSchedule]", 0)

	b.click("[data-action=cloneSnapshot]")
	b.fill("#clone [name=volume]", "two")
	b.click("#clone .primary")
	b.sees("two healthy")

	p.Run(t, "--mode=script", "volume", "stop", "one")
	b.value(`location.hash = "volumes/one/snapshots"`)
	b.sees("one stopped", "monday_GMT")
	b.click("[data-action=restoreSnapshot]")
	b.fill("#ask input", "one")
	b.click("#ask .primary")
	b.counts("dialog[open]", 0)
	must(t, has(p.Run(t, "audit", "list"), "snapshot restore"))
	b.click("[data-action=deleteSnapshot]")
	b.click("#ask .primary")
	b.sees("No snapshots")
}
