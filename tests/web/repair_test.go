package web

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/tier"
)

// The second node's disk dies under the volume demo, whose bricks were named, and under one by size. Both are rebuilt
// from the browser.
func TestReplaceDeadDisk(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	tier.Needs(t, "xfs_io")
	p := demo.Start(t, gofs, 62)
	if _, err := os.Stat(p.Dir + "/plain"); err == nil {
		t.Skip("needs XFS on loop devices") // xfs_io would shut down the machine's own filesystem
	}
	p.Run(t, "volume", "create", "photos", "size", "100M")
	data := []byte(strings.Repeat(rand.Text(), 40000))
	must(t, os.WriteFile(p.Dir+"/mnt/file", data, 0o644))
	must(t, exec.Command("sync", p.Dir+"/mnt/file").Run())
	mountVolume(t, p, "photos", func(mnt string) { must(t, os.WriteFile(mnt+"/file", data, 0o644)) })
	spare := p.Dir + "/spare"
	must(t, os.Mkdir(spare, 0o700))
	must(t, os.Mkdir(spare+"/device", 0o700))
	b.open("https://" + p.Hosts[0] + ":24010/")
	b.logIn(p.Token)
	b.sees("All is well")

	must(t, exec.Command("xfs_io", "-x", "-c", "shutdown", p.Dir+"/b2").Run())
	b.sees("of volume demo is offline", "of volume photos is offline", "Repair of photos")
	b.picture("dead-disk", 1200, 1300)
	b.picture("dead-disk-phone", 375, 1500)
	b.click(".finding [data-action=replaceBrick]")
	b.fill("#replace [name=path]", spare+"/demo")
	b.picture("replace", 1200, 700)
	b.click("#replace .primary")
	b.sees("demo healthy")

	b.click(".tile.warning")
	b.click("[data-action=addDevice]")
	b.fill("#device [name=path]", spare+"/device")
	b.fill("#device [name=size]", "1")
	b.click("#device [name=force]")
	b.picture("device", 375, 760)
	b.click("#device .primary")
	b.sees(spare + "/device enabled")
	b.picture("node", 1200, 1200)
	b.click(".finding [data-action=drainDevice]")
	b.click("#ask .primary")
	b.sees("/b2/device", "drained")
	b.click(".finding [data-action=removeDevice]")
	b.click("#ask .primary")
	b.click("nav [href='#']")
	b.sees("All is well", "demo healthy", "photos healthy")
	for _, copy := range []string{spare + "/demo/file", spare + "/device/*/file"} {
		demo.Eventually(t, func() error {
			if got, err := exec.Command("sh", "-c", "cat "+copy).Output(); !bytes.Equal(got, data) {
				return fmt.Errorf("%s has %d bytes that differ from the %d written: %v", copy, len(got), len(data), err)
			}
			return nil
		})
	}
}
