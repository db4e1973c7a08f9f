package rigs

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/tests/guide"
)

// shell is the guide.Shell of a site. Like a reader of the guide, it is in the directory with the packages, and answers
// yes when a command asks.
func (s *site) shell(name, script string) (string, error) {
	all := append([]*machine{s.client}, s.servers...)
	i := slices.IndexFunc(all, func(m *machine) bool { return m.name == name })
	if i < 0 {
		return "", fmt.Errorf("the site has no machine %q; begin the block with a line such as \"# On s1:\"", name)
	}
	return all[i].try("cd /shared; yes | {\n" + script + "}")
}

// TestGuide follows the guide's pages about running a pool, on machines that have never had gofs. Each page begins
// where the one before has ended.
func TestGuide(t *testing.T) {
	s := newFreshSite(t)
	for _, page := range []struct {
		name   string
		follow func(*testing.T)
	}{
		{"first pool", s.firstPool},
		{"getting a file back", s.gettingAFileBack},
		{"slow volume", s.slowVolume},
		{"dead disk", s.deadDisk},
		{"growing", s.growing},
		{"upgrading", s.upgrading},
		{"removing", s.removing},
		{"one to three", s.oneToThree},
		{"lost system disks", s.lostSystemDisks},
		{"dead server", s.deadServer},
	} {
		if !t.Run(page.name, page.follow) {
			return
		}
	}
}

// writeFiles fills a directory of the volume at /mnt, and hasFiles is the script that finds them in a mount or brick.
const writeFiles = "mkdir /mnt/files; for i in $(seq 20); do cp /shared/payload /mnt/files/$i; done; sync -f /mnt"

func hasFiles(root string) string {
	return "for i in $(seq 20); do cmp /shared/payload " + root + "/files/$i; done"
}

// isHealthy is the script for which the test waits where the reader is told to wait for doctor.
const isHealthy = "gofs doctor | grep 'No problems'"

// addDisk mounts a new XFS filesystem at dir.
func (m *machine) addDisk(t *testing.T, dir string) {
	t.Helper()
	m.sh(t, fmt.Sprintf("truncate -s 32G %[1]s.img; mkfs.xfs -q %[1]s.img; mount --mkdir %[1]s.img %[1]s", dir))
}

// firstPool follows the first page, but names the bricks.
func (s *site) firstPool(t *testing.T) {
	page, named := s.install(t), guide.Open(t, "named-bricks.md", s.shell)
	page.Skip("Create the volume")
	named.Run("Create the volume")
	s.servers[1].await(t, isHealthy)
	named.Run("Let it repair itself")
	s.mountEverywhere(t, page)
	for _, m := range s.servers {
		m.await(t, "grep hello /brick/vol/hello.txt")
	}
}

// install begins the first page.
func (s *site) install(t *testing.T) *guide.Page {
	for _, m := range append([]*machine{s.client}, s.servers...) { // they have no network to fetch more from
		m.sh(t, `echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/offline`)
	}
	page := guide.Open(t, "first-pool.md", s.shell)
	page.Run("Install")
	return page
}

// mountEverywhere ends the first page.
func (s *site) mountEverywhere(t *testing.T, page *guide.Page) {
	page.Run("Mount it")
	page.Fill("invite=TOKEN", regexp.MustCompile(`invite=\S+`).FindString(page.RunBlock("Add a client")))
	page.Run("Add a client", "Mount at boot")
	s.client.reboot(t)
	s.client.checkNetworkMounts(t, 1)
	s.client.sh(t, "grep hello /mnt/hello.txt; "+writeFiles)
}

func (s *site) gettingAFileBack(t *testing.T) {
	page := guide.Open(t, "getting-a-file-back.md", s.shell)
	page.Run("Beforehand")
	s.client.sh(t, "rm /mnt/hello.txt /mnt/files/7")
	s.client.await(t, "test -d /mnt/.snaps/monday")
	page.Run("One file or directory")
	s.client.sh(t, "grep hello /mnt/hello.txt")
	page.Run("The whole volume")
	s.client.sh(t, hasFiles("/mnt"))
	page.RunBlock("The trash")
	s.client.await(t, "cd /mnt; touch probe; rm probe; sync .; ls .trashcan/user-0/probe_*")
	page.Run("The trash")
	s.client.await(t, "grep text /mnt/drafts/letter")
	s.servers[0].sh(t, "gofs --mode=script volume trash vol empty; gofs volume reset vol features.trash force")
	s.servers[0].sh(t, "gofs snapshot schedule delete vol hourly") // or later pages would depend on the time of day
}

func (s *site) slowVolume(t *testing.T) {
	page := guide.Open(t, "slow-volume.md", s.shell)
	s.servers[0].await(t, isHealthy)
	page.Run("Is something broken or being repaired?")
	s.client.sh(t, `systemd-run -u load sh -c \
	'while dd if=/shared/payload of=/mnt/vm1.img bs=64k conv=fsync,notrunc status=none; do sleep 0.1; done'`)
	s.client.await(t, "test -s /mnt/vm1.img")
	page.Run("Who keeps it busy?", "Does the mount wait for every file?", "What is the application asking for?")
	s.client.sh(t, "systemctl stop load; rm /mnt/vm1.img; sync -f /mnt")
}

func (s *site) deadDisk(t *testing.T) {
	s1, s2 := s.servers[0], s.servers[1]
	page := guide.Open(t, "dead-disk.md", s.shell)
	s2.sh(t, "xfs_io -x -c shutdown /brick; truncate -s 32G /new.img; ln -s /new.img /dev/sdb")
	s.client.sh(t, "cp /shared/payload /mnt/meanwhile; sync /mnt/meanwhile")
	s1.await(t, "gofs doctor | grep -F 'umount /brick'")
	page.Run("Find out what has failed")
	page.RunBlock("Replace the disk")
	s2.sh(t, `echo '/dev/sdb /brick xfs nofail 0 0' >>/etc/fstab
gofs volume reset-brick vol s2:/brick/vol s2:/brick/vol commit force 2>&1 | grep "Run 'mount /brick' on s2"`)
	page.Run("Replace the disk")
	page.RunBlock("Wait for healing")
	s2.await(t, isHealthy)
	page.Run("Wait for healing")
	s2.sh(t, hasFiles("/brick/vol")+"; cmp /shared/payload /brick/vol/meanwhile")
}

func (s *site) growing(t *testing.T) {
	s1 := s.servers[0]
	page := guide.Open(t, "growing.md", s.shell)
	for _, m := range s.servers {
		m.addDisk(t, "/brick2")
		m.addDisk(t, "/disk1")
	}
	s1.addDisk(t, "/disk2")
	s1.sh(t, `gofs device add s1:/disk1 size 12G; gofs device add s2:/disk1; gofs device add s3:/disk1
gofs volume create data size 10G
gofs volume expand data size 20G 2>&1 | grep 'No space:'`)
	page.Run("By one disk")
	s1.sh(t, `mount --mkdir -t gofs s1:/data /srv/data; df -BG --output=size /srv/data | grep -w 20G; umount /srv/data
gofs --mode=script volume stop data; gofs --mode=script volume delete data`)

	page.Run("By naming more bricks")
	s1.sh(t, "find /brick2/vol -path '*/.glusterfs' -prune -o -type f -size +0 -print | grep .")
	s.client.sh(t, hasFiles("/mnt")+"; [ $(df -BG --output=size /mnt | tr -dc 0-9) -gt 60 ]")

	page.Run("Shrinking")
	s1.sh(t, hasFiles("/brick/vol"))
}

// verifyingWriter holds a lock and an open file on the volume, and syncs and reads back one file after another. It ends
// at the first error, or with success once /run/stop exists.
const verifyingWriter = `mkdir /mnt/written; cd /mnt/written; exec 9>>log; flock 9
for ((i = 0; ; i++)); do
	cp /shared/payload $i; sync $i; echo $i >&9; cmp /shared/payload $((i / 2)); sleep 0.2
	[ ! -e /run/stop ] || break
done
seq 0 $i | cmp - log; for f in $(seq 0 $i); do cmp /shared/payload $f; done; touch /run/verified`

// upgrading goes to a package whose only difference is that it has the next version and feature level.
func (s *site) upgrading(t *testing.T) {
	s1, next := s.servers[0], feature.Newest+1
	onHost(t, fmt.Sprintf("make package VERSION=0.11.0 BIN=%[1]s/next/bin/gofs OUT=%[1]s/next "+
		"STAMP='-X main.version=0.11.0 -X github.com/gofs/gofs/internal/rules/feature.pretended=0-%v'", s.shared, next))
	must(t, os.WriteFile(s.shared+"/writer.sh", []byte(verifyingWriter), 0o644))
	page := guide.Open(t, "upgrading.md", func(machine, script string) (string, error) {
		return s.shell(machine, "cd next; "+script)
	})
	page.Fill("amd64", runtime.GOARCH)
	s.client.sh(t, "systemd-run -u writer bash -e /shared/writer.sh")
	s.client.await(t, "test -s /mnt/written/log")
	page.RunBlock("Upgrade the servers")
	s1.await(t, "gofs doctor | grep 'servers support level "+next.String()+"'")
	page.Run("Upgrade the servers", "Upgrade the clients", "Finish the upgrade")
	for _, m := range s.servers {
		m.await(t, "grep -x "+next.String()+" /brick/vol/.glusterfs/gofs-brick-level")
	}
	s1.sh(t, "! flock -n /mnt/written/log true")
	s.client.sh(t, "touch /run/stop")
	s.client.await(t, "! systemctl is-active writer")
	s.client.sh(t, "test -e /run/verified || { journalctl -u writer; false; }")
}

func (s *site) removing(t *testing.T) {
	page := guide.Open(t, "removing.md", s.shell)
	s.servers[0].sh(t, "gofs snapshot create last vol")
	s.servers[0].await(t, isHealthy)
	page.Run("Check where the files are", "Delete the volumes", "Remove the package", "Keep or delete the files")
	s.servers[0].sh(t, hasFiles("/brick/vol"))
	for _, m := range append([]*machine{s.client}, s.servers...) {
		m.await(t, "! pgrep gofs")
		left := m.sh(t, "find /etc /usr /var/lib /var/log -name '*gofs*'; grep gofs /etc/fstab || true")
		if left != "" {
			t.Errorf("%s still has:\n%s", m.name, left)
		}
	}
}

func (s *site) oneToThree(t *testing.T) {
	const install = installPackage + "; systemctl enable --now gofsd"
	s1 := s.servers[0]
	page := guide.Open(t, "one-to-three.md", s.shell)
	for _, m := range s.servers { // or an import would find two pools
		m.sh(t, "rm -rf /disk[12]/.gofs-device* /brick2/vol")
	}
	s1.sh(t, "rm -r /brick/vol; "+install)
	page.Run("Begin with one")
	s1.sh(t, writeFiles)
	for _, m := range s.servers[1:] {
		m.sh(t, install)
	}
	page.Run("Add two more")
	page.RunBlock("Wait for the copies")
	for _, m := range s.servers {
		m.sh(t, hasFiles("/brick/vol"))
	}
	s1.await(t, "gofs status | grep 'healthy  *3 of 3'") // it may show a report that is some seconds old
	page.Run("Wait for the copies")
}

func (s *site) lostSystemDisks(t *testing.T) {
	const settings = "gofs volume get vol all; gofs snapshot info; gofs volume quota vol list | awk '{print $1, $2}'"
	s1 := s.servers[0]
	page := guide.Open(t, "lost-system-disks.md", s.shell)
	s1.sh(t, `gofs volume quota vol enable; gofs volume quota vol limit-usage /files 1GB; gofs login create anna
gofs snapshot create before vol no-timestamp`)
	s1.await(t, "gofs volume quota vol list | grep /files")
	page.Run("Beforehand")
	before := s1.sh(t, settings)
	s1.sh(t, "umount /mnt")
	for _, m := range s.servers {
		m.sh(t, "systemctl stop gofsd gofs-bricks")
	}
	for _, m := range s.servers {
		m.sh(t, "rm -r /var/lib/gofs /run/gofs; systemctl start gofsd")
	}
	page.Run("Form a new pool", "Import the disks", "Let the clients in again")
	s1.await(t, isHealthy)
	if after := s1.sh(t, settings); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	s1.sh(t, "gofs login list | grep anna; mount -t gofs s1:/vol /mnt; "+hasFiles("/mnt"))
	s1.sh(t, "mount --mkdir -t gofs s1:/snaps/before/vol /old; "+
		hasFiles("/old")+"; umount /old; gofs --yes snapshot delete before")
}

func (s *site) deadServer(t *testing.T) {
	s1, s3 := s.servers[0], s.servers[2]
	page := guide.Open(t, "dead-server.md", s.shell)
	must(t, s3.init.Process.Kill())
	s3.awaitOff(t)
	s1.sh(t, "cp /shared/payload /mnt/meanwhile; sync /mnt/meanwhile")
	s1.await(t, "gofs pool list | grep s3 | grep Disconnected")
	s4 := s.newMachine(t, "s4", 5)
	s4.sh(t, installPackage+"; systemctl enable --now gofsd")
	page.Run("See what is missing", "Move its bricks to a new server")
	page.RunBlock("Remove the old one")
	s1.await(t, isHealthy)
	page.Run("Remove the old one")
	s4.sh(t, hasFiles("/brick/vol")+"; cmp /shared/payload /brick/vol/meanwhile")
	s1.sh(t, hasFiles("/mnt"))
}
