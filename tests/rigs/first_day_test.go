package rigs

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/guide"
)

// addRawDisk gives a machine an empty disk, /dev/NAME, from its next boot on. It then sees no other machine's.
func (m *machine) addRawDisk(t *testing.T, name string) {
	t.Helper()
	loop := onHost(t, fmt.Sprintf("truncate -s 2G %[1]s/%[2]s.img; losetup --find --show %[1]s/%[2]s.img", m.dir, name))
	t.Cleanup(func() { onHost(t, "losetup --detach "+loop) })
	must(t, os.MkdirAll(m.dir+"/dev", 0o755))
	onHost(t, fmt.Sprintf("cp -a %s %s/dev/%s", loop, m.dir, name))
}

// TestFirstDayAndWorstDay follows the guide on servers with two empty disks each. One disk dies, and then all system
// disks are lost.
func TestFirstDayAndWorstDay(t *testing.T) {
	s := newFreshSite(t)
	s1, s2 := s.servers[0], s.servers[1]
	for _, m := range s.servers {
		for _, name := range []string{"sdb", "sdc", "sdd"} {
			m.addRawDisk(t, name)
		}
		m.reboot(t)
		m.sh(t, "dd if=/shared/payload of=/dev/sdd seek=100 conv=fsync") // data without a signature
	}
	page := s.install(t)
	page.RunBlock("Create the volume")
	s2.await(t, isHealthy)
	page.Run("Create the volume")
	s.mountEverywhere(t, page)
	for _, m := range s.servers {
		m.sh(t, "gofs device add "+m.name+":/dev/sdd 2>&1 | grep 'data of an unknown kind'")
		m.sh(t, "cmp -i 0:51200 -n 500000 /shared/payload /dev/sdd")
		m.sh(t, "systemctl show gofsd -p DeviceAllow | grep -x 'DeviceAllow=block-\\* m'")
	}
	s2.reboot(t)
	s1.await(t, isHealthy)

	s1.sh(t, `gofs volume quota vol enable; gofs volume quota vol limit-usage /files 1GB
gofs snapshot create before vol no-timestamp; rm /mnt/hello.txt; sync -f /mnt`)
	s.loseRawDisk(t, s2)
	s.loseSystemDisks(t)
}

// loseRawDisk lets the disk of a server's brick die for good, and waits until the pool has rebuilt that.
func (s *site) loseRawDisk(t *testing.T, m *machine) {
	brick := "$(gofs volume info vol | sed -n 's/^Brick.*: " + m.name + "://p')"
	m.sh(t, "gofs volume set vol cluster.auto-repair-disk-delay 5") // instead of five minutes
	disk := m.sh(t, "findmnt -no SOURCE -T "+brick)
	m.sh(t, "xfs_io -x -c shutdown "+brick)
	must(t, os.Remove(m.dir+disk))
	m.await(t, "gofs events | grep 'is rebuilt'")
	m.sh(t, hasFiles(brick))
	s.client.sh(t, hasFiles("/mnt"))
}

// loseSystemDisks cuts the power, installs all servers anew, and imports the pool.
func (s *site) loseSystemDisks(t *testing.T) {
	const everything = `gofs volume get vol all; gofs snapshot info; gofs volume quota vol list
cd /mnt; find . .snaps/before -type f -exec sha256sum {} + | sort`
	s1, page := s.servers[0], guide.Open(t, "lost-system-disks.md", s.shell)
	s1.await(t, "gofs volume quota vol list | grep '/files.* 9.6MB'")
	before := s1.sh(t, everything)
	page.Run("Beforehand")
	backup := s1.sh(t, "base64 -w0 /root/gofs.backup")
	for _, m := range s.servers {
		must(t, m.init.Process.Kill())
	}
	for _, m := range s.servers {
		m.awaitOff(t)
		onHost(t, fmt.Sprintf("cd %s; rm -r upper brick.img", m.dir))
		m.boot(t)
		m.sh(t, "! [ -e /var/lib/gofs ] && "+installPackage+" && systemctl enable --now gofsd")
	}
	s1.sh(t, "echo "+backup+" | base64 -d >/root/gofs.backup")
	page.Run("Form a new pool", "Import the disks", "Let the clients in again")
	s1.sh(t, "mount -t gofs s1,s2,s3:/vol /mnt")
	s1.await(t, "gofs volume quota vol list | grep '/files.* 9.6MB'")
	if after := s1.sh(t, everything); after != before || !strings.Contains(after, ".snaps/before/hello.txt") {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	t.Log(s1.sh(t, "gofs status; gofs doctor || true"))
	s.client.reboot(t)
	s.client.sh(t, hasFiles("/mnt"))
}
