package web

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/tier"
)

// The second node's disk dies under the volume demo, whose bricks were named, and under one by size. Both are rebuilt
// from the browser.
func TestReplaceDeadDisk(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p, data := poolOnXFS(t, 62)
	p.Run(t, "volume", "create", "photos", "size", "100M")
	mountVolume(t, p, "photos", func(mnt string) { must(t, os.WriteFile(mnt+"/file", data, 0o644)) })
	spare := p.Dir + "/spare"
	must(t, os.Mkdir(spare, 0o700))
	must(t, os.Mkdir(spare+"/device", 0o700))
	b.open("https://" + p.Hosts[0] + ":24010/")
	b.logIn(p.Token)
	b.sees("All is well")

	killSecondDisk(t, p)
	b.sees("of volume demo is offline", "of volume photos is offline", "Repair of photos")
	b.picture("dead-disk", 1200, 1300)
	b.picture("dead-disk-phone", 375, 1500)
	b.click(".finding [data-action=replaceBrick]")
	b.fill("#replace [name=path]", spare+"/demo")
	b.click("#replace .primary")
	b.sees("Or tick Force") // no disk is mounted there
	b.picture("replace", 1200, 700)
	b.click("#replace [name=force]")
	b.click("#replace .primary")
	b.sees("demo healthy")

	b.click(".tile.warning")
	b.sees("of volume photos is offline: its disk has failed")
	b.click(".finding [data-action=drainDevice]")
	b.click("#ask .primary")
	b.sees("drain the device again")
	b.picture("no-spare", 1200, 800)
	b.click("#ask [name=cancel]")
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
	b.click("nav [href='#events']")
	b.sees("device remove " + p.Hosts[1] + ":" + p.Dir + "/b2/device")
	b.picture("disk-events", 1200, 1300)
	awaitCopy(t, spare+"/demo/file", data)
	awaitCopy(t, spare+"/device/*/file", data)
}

// The dead disk is swapped for a new one, which is mounted in the same place.
func TestRebuildOnSwappedDisk(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p, data := poolOnXFS(t, 64)
	b.open("https://" + p.Hosts[0] + ":24010/")
	b.logIn(p.Token)
	killSecondDisk(t, p)
	b.sees("of volume demo is offline")
	demo.Eventually(t, func() error { return syscall.Unmount(p.Dir+"/b2", 0) })
	must(t, exec.Command("sh", "-ec", "mkfs.xfs -qf $0/2.img; mount -o loop,nosuid,nodev $0/2.img $0/b2", p.Dir).Run())
	b.click(".finding [data-action=resetBrick]")
	b.click("#ask .primary")
	b.sees("demo healthy")
	awaitCopy(t, p.Dir+"/b2/demo/file", data)
}

// poolOnXFS starts a demo whose disks can be killed. It returns the contents of a file in its volume.
func poolOnXFS(t *testing.T, network int) (*demo.Pool, []byte) {
	tier.Needs(t, "xfs_io")
	p := demo.Start(t, gofs, network)
	if _, err := os.Stat(p.Dir + "/plain"); err == nil {
		t.Skip("needs XFS on loop devices") // xfs_io would shut down the machine's own filesystem
	}
	data := []byte(strings.Repeat(rand.Text(), 40000))
	must(t, os.WriteFile(p.Dir+"/mnt/file", data, 0o644))
	must(t, exec.Command("sync", p.Dir+"/mnt/file").Run())
	doctorSays(t, p, 0, "No problems found")
	return p, data
}

// killSecondDisk shuts a filesystem down, as XFS does on a dying disk.
func killSecondDisk(t *testing.T, p *demo.Pool) {
	must(t, exec.Command("xfs_io", "-x", "-c", "shutdown", p.Dir+"/b2").Run())
}

// awaitCopy waits until the one file that matches pattern has data.
func awaitCopy(t *testing.T, pattern string, data []byte) {
	t.Helper()
	demo.Eventually(t, func() error {
		if got, err := exec.Command("sh", "-c", "cat "+pattern).Output(); !bytes.Equal(got, data) {
			return fmt.Errorf("%s has %d bytes that differ from the %d written: %v", pattern, len(got), len(data), err)
		}
		return nil
	})
}
