package rigs

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/guide"
	"github.com/gofs/gofs/tests/tier"
)

// TestApplications follows the pages of the guide about other programs. They begin with a pool of three, whose volume
// vol is mounted at /mnt on s1 and s2.
func TestApplications(t *testing.T) {
	s := newSite(t)
	onHost(t, fmt.Sprintf("cp -r %s/applications/archives %s", s.prepared, s.shared))
	for _, m := range s.servers {
		m.sh(t, "systemctl enable --now gofsd")
	}
	s.servers[0].sh(t, `gofs peer probe s2; gofs peer probe s3
gofs volume create vol replica 2 arbiter 1 s1:/brick/vol s2:/brick/vol s3:/brick/vol; gofs volume start vol`)
	for _, m := range s.servers[:2] {
		m.sh(t, "echo 's1,s2,s3:/vol /mnt gofs _netdev 0 0' >>/etc/fstab; systemctl daemon-reload; mount /mnt")
	}
	for _, m := range []*machine{s.servers[0], s.servers[1], s.client} {
		m.sh(t, useArchives)
	}
	t.Run("restic", s.restic)
	t.Run("s3", s.s3)
	t.Run("databases", s.databases)
	t.Run("libvirt", s.libvirt)
	t.Run("luks", s.luks)
}

// useArchives lets apt-get install the packages that dist/rigs.sh has downloaded, without a network.
const useArchives = `ln -s /shared/archives/*.deb /var/cache/apt/archives
echo 'APT::Install-Recommends no; APT::Get::Download no;' >/etc/apt/apt.conf.d/archives
echo 'debconf debconf/frontend select Noninteractive' | debconf-set-selections`

func (s *site) restic(t *testing.T) {
	s1, s2 := s.servers[0], s.servers[1]
	s1.sh(t, `apt-get install -y restic acl attr
mount --mkdir -t gofs -o acl s1:/vol /run/acl; mkdir /run/acl/projects; cd /run/acl/projects
cp /shared/payload big; echo one >changing; ln big link; ln -s big symlink
setfattr -n user.color -v red big; setfacl -m user:nobody:rw big`)
	page := guide.Open(t, "restic.md", s.shell)
	page.Run("Set it up")
	s2.sh(t, "echo two >>/mnt/projects/changing")
	s1.sh(t, "gofs snapshot create restic vol no-timestamp") // as an interrupted run leaves it
	page.Run("Back up again", "Restore")
	s1.sh(t, `describe() (cd $1; stat -c '%N %A %h %u %y' *; getfattr -d big; getfacl big; cksum *)
describe /run/acl/projects >/run/original; describe /run/acl/restored/snapshot/projects | diff /run/original -
umount /run/acl; ! gofs snapshot list vol | grep -x restic`)
}

func (s *site) s3(t *testing.T) {
	s1, s2 := s.servers[0], s.servers[1]
	s.client.sh(t, "apt-get install -y s3cmd; head -c 20M /dev/urandom >~/film.mp4")
	page := guide.Open(t, "s3.md", s.shell)
	said := page.Run("Create a bucket and a key")
	key := regexp.MustCompile(`ID: +(\S+)\nSecret access key: +(\S+)`).FindStringSubmatch(said)
	page.Fill("YOUR-ID", key[1])
	page.Fill("YOUR-SECRET", key[2])
	page.RunBlock("Set up a client")
	s.client.sh(t, "echo '"+s1.sh(t, "cat ~/gofs-ca.pem")+"' >/etc/gofs-ca.pem")
	page.Run("Set up a client", "Try it")
	s2.sh(t, "cksum </mnt/photos/2026/film.mp4 | grep -x '"+s.client.sh(t, "cksum <~/film.mp4")+"'")
	page.Fill("10.0.0.100", "10.55.0.100")
	page.Run("Survive the loss of a server")
	s.client.sh(t, "s3cmd get s3://photos/2026/film.mp4 - | cmp ~/film.mp4")

	s1.sh(t, "cd /mnt; mkdir -p s3/.vgwlocks s3/backups/.sgwtmp; cd s3/backups; echo old | tee object .sgwtmp/part")
	for _, m := range []*machine{s1, s2} {
		m.sh(t, likeVersitygw)
	}
	page.Run("If you ran versitygw")
	const asBefore = "s3cmd --no-ssl --host s2:7070 --host-bucket s2:7070 --access_key admin --secret_key old-secret "
	s.client.await(t, asBefore+"get s3://backups/object - | grep -x old")
	if list := s.client.sh(t, asBefore+"ls --recursive s3://backups"); strings.Contains(list, "sgwtmp") {
		t.Errorf("the gateway's working files have become objects:\n%s", list)
	}
}

// likeVersitygw sets up the mount, the key and the unit of a gateway. Its program only waits.
const likeVersitygw = `echo 's1,s2,s3:/vol/s3 /srv/s3 gofs _netdev,write-back=never 0 0' >>/etc/fstab; mkdir /srv/s3
printf 'ROOT_ACCESS_KEY=admin\nROOT_SECRET_KEY=old-secret\n' >/etc/versitygw.env
printf '[Unit]\nRequiresMountsFor=/srv/s3\n[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n' \
	>/etc/systemd/system/s3.service
systemctl daemon-reload; systemctl enable --now s3`

func (s *site) databases(t *testing.T) {
	s1, s2 := s.servers[0], s.servers[1]
	for _, m := range []*machine{s1, s2} {
		m.sh(t, "apt-get install -y sqlite3")
	}
	page := guide.Open(t, "databases.md", s.shell)
	page.Run("SQLite")
	const insert = `yes 'INSERT INTO visits VALUES(0);' | head -n 100 | sqlite3 -bail -cmd '.timeout 200000' /mnt/app.db`
	other := make(chan error, 1)
	go func() { _, err := s2.try(insert); other <- err }()
	s1.sh(t, insert)
	must(t, <-other)
	if got := s1.sh(t, "sqlite3 /mnt/app.db 'SELECT count(*) FROM visits; PRAGMA integrity_check'"); got != "202\nok" {
		t.Errorf("after two machines have inserted 101 rows each, the count and the integrity check are %q", got)
	}

	page.Run("PostgreSQL")
	s1.sh(t, "cd /; su postgres -c 'pgbench -q -i && pgbench -n -c 2 -t 50'")
	s1.reboot(t)
	s1.await(t, "pg_isready")
	s1.sh(t, `cd /; su postgres -c "psql -Atc 'SELECT count(*) FROM pgbench_history'" | grep -x 100
! grep 'not properly shut down' /var/log/postgresql/*.log`)
}

// libvirt moves a guest to s2 and back while it writes to a growing image (testdata/guest.s).
func (s *site) libvirt(t *testing.T) {
	tier.Needs(t, "gcc")
	onHost(t, fmt.Sprintf("gcc -nostdlib -static -Wl,-Ttext=0x7c00,-e0,--oformat=binary,--build-id=none "+
		"-Wa,-mx86-used-note=no -o %[1]s/guest %[1]s/guest.s", s.shared))
	s1, s2 := s.servers[0], s.servers[1]
	for _, m := range []*machine{s1, s2} {
		m.sh(t, `apt-get install -y libvirt-daemon-system qemu-system-x86 qemu-utils openssh-server
ssh-keygen -q -N '' -t ed25519 -f ~/.ssh/id_ed25519; echo 'StrictHostKeyChecking no' >~/.ssh/config`)
	}
	for m, other := range map[*machine]*machine{s1: s2, s2: s1} {
		m.sh(t, "echo '"+other.sh(t, "cat ~/.ssh/id_ed25519.pub")+"' >~/.ssh/authorized_keys")
	}
	page := guide.Open(t, "libvirt.md", s.shell)
	page.Run("Create and mount a volume")
	const image = "/var/lib/libvirt/images/vm1.qcow2"
	s1.sh(t, "gofs volume set vms features.shard-block-size 4MB") // so that the guest soon needs new shards
	const template = "/var/lib/libvirt/images/template.qcow2"
	s1.sh(t, "qemu-img convert -f raw -O qcow2 /shared/guest "+template+"; qemu-img resize "+template+" 4G")
	page.Run("Clone a template")
	s1.sh(t, "virsh define /shared/vm1.xml; virsh start vm1")

	const blocks = 80 // on each host
	writes := fmt.Sprintf(`[ "$(virsh domblkstat vm1 vda | sed -n 's/.* wr_req //p')" -gt %d ]`, blocks)
	s1.await(t, writes)
	page.Run("Move a running guest")
	s2.await(t, writes)
	s2.sh(t, "virsh migrate --live vm1 qemu+ssh://s1/system")
	s1.await(t, writes)
	if _, err := s2.try("virsh start vm1"); err == nil || !strings.Contains(err.Error(), `"write" lock`) {
		t.Errorf("starting the guest a second time: %v", err)
	}
	s1.sh(t, "virsh suspend vm1; virsh destroy vm1")

	allocated, err := strconv.Atoi(s2.sh(t, "qemu-img check "+image+" >/run/check; grep -oP '^\\d+(?=/)' /run/check"))
	if err != nil || allocated <= 3*blocks {
		t.Fatalf("the image has %d blocks, want more than %d: %v", allocated, 3*blocks, err)
	}
	s2.sh(t, fmt.Sprintf(`for n in $(seq %d); do echo "read -q -P $((n %% 256)) $((n * 65536)) 512"; done |
qemu-io -r %s`, allocated-1, image))

	// The guest's host is cut off, and another host starts the guest. The first copy must never write again.
	s2.sh(t, "virsh start vm1")
	s2.await(t, writes)
	s2.sh(t, "ip link set eth0 down")
	s1.await(t, "virsh create /shared/vm1.xml")
	s2.sh(t, "ip link set eth0 up")
	s2.await(t, "virsh domstate --reason vm1 | grep -F 'paused (I/O error)'; virsh destroy vm1")
	s1.await(t, writes+"; virsh destroy vm1")
}
