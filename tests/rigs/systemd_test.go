package rigs

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestSystemd(t *testing.T) {
	s := newSite(t)
	s.followReadme(t)
	t.Run("logrotate", s.rotateLogs)
	t.Run("upgrade", s.upgrade)
	t.Run("poweroff", s.poweroff)
	t.Run("mount from a service", s.mountFromService)
	t.Run("fstab", s.fstab)
	t.Run("compat", s.compat)
}

// followReadme runs the commands of the README's "On three servers" with named bricks, which leave the volume mounted
// on s1. It then invites the client. TestFirstDayAndWorstDay takes the other way, which needs raw disks.
func (s *site) followReadme(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	must(t, err)
	found := regexp.MustCompile("(?s)## On three servers.*?```sh\n(gofs peer probe .*?\n).*?\n(mount .*?\n)```" +
		".*?```sh\n(.*?)```").FindStringSubmatch(string(readme))
	if found == nil {
		t.Fatal("the README has other commands under \"On three servers\"")
	}
	for _, m := range s.servers {
		m.sh(t, "systemctl enable --now gofsd")
	}
	s1, probe, mount, create := s.servers[0], found[1], found[2], found[3]
	s1.sh(t, probe+create+mount)
	s1.checkNetworkMounts(t, 1)
	s1.sh(t, "grep -E 'barriers=false|systemd-scope=true close-waits=false' /var/log/gofs/mnt.log")
	s1.sh(t, "cp /shared/payload /mnt/first; sync /mnt/first")
	s.servers[1].await(t, "cmp /shared/payload /brick/vol/first")

	invitation := regexp.MustCompile(`invite=\S+`).FindString(s1.sh(t, "gofs client invite client"))
	s.client.sh(t, installPackage)
	s.client.sh(t, "mount -t gofs -o "+invitation+" s1:/vol /mnt; cmp /shared/payload /mnt/first; umount /mnt")
}

// rotateLogs runs the distribution's logrotate.service, with its sandbox. Every process must survive and let go of its
// old log.
func (s *site) rotateLogs(t *testing.T) {
	s1 := s.servers[0]
	pids := s1.sh(t, "pgrep -d ' ' gofs")
	s1.sh(t, `mkdir /run/systemd/system/logrotate.service.d
printf '[Unit]\nConditionACPower=\n[Service]\nNice=0\nExecStart=\nExecStart=logrotate --force /etc/logrotate.conf\n' \
	>/run/systemd/system/logrotate.service.d/force.conf
systemctl daemon-reload
systemctl start logrotate
cd /var/log/gofs; ls gofsd.log.1 mnt.log.1 heald*.log.1 bricks/*.log.1`)
	s1.await(t, `! ls -l /proc/[0-9]*/fd/ | grep 'gofs/.*log[.]1'`)
	s1.sh(t, "kill -0 "+pids+"; cmp /shared/payload /mnt/first")
}

// upgrade installs the package again, which must restart the daemon but neither the brick nor the mount.
func (s *site) upgrade(t *testing.T) {
	s.servers[0].sh(t, `daemon=$(systemctl show -p MainPID gofsd)
others="$(cat /run/gofs/vols/vol/*.pid) $(pgrep -f '^[^ ]*mount.gofs')"
`+installPackage+`
systemctl is-active gofsd
[ "$daemon" != "$(systemctl show -p MainPID gofsd)" ]
kill -0 $others
cp /shared/payload /mnt/upgraded`)
}

// poweroff shuts the client down while a service writes over a slow link.
func (s *site) poweroff(t *testing.T) {
	const plain = "mount -t gofs s1,s2,s3:/vol /mnt"
	const writeBack = "mount -t gofs -o write-back=always s1,s2,s3:/vol /mnt"
	for _, c := range []struct {
		name, mount string
		service     string // a property of the writer's unit
		finishes    bool   // the writer must be able to complete its last writes
	}{
		{"plain", plain, "RequiresMountsFor=/mnt", true},
		// Without a loop device, as on an older kernel, umount returns while the mount is still sending.
		{"no-full-sync", "rm /dev/loop-control; " + writeBack, "RequiresMountsFor=/mnt", true},
		// systemd tries to unmount while this service is still running, fails, and goes on.
		{"busy", writeBack, "After=basic.target", true},
		// Nothing stops this one before the network goes, as with the containers of a Kubernetes node.
		{"unstopped", writeBack, "DefaultDependencies=no", false},
		// An fstab line without _netdev makes systemd treat the mount as local, whatever the mount says.
		{"local", "echo 's1:/vol /mnt gofs noauto,write-back=always' >/etc/fstab; systemctl daemon-reload; mount /mnt",
			"RequiresMountsFor=/mnt", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.client.sh(t, "rm -f /root/finished; : >/root/copied; "+slowLink+"; "+c.mount)
			t.Log("the type is", s.client.sh(t, "findmnt -no FSTYPE /mnt"))
			s.client.sh(t, "systemd-run -u writer -p KillMode=mixed -p "+c.service+" /shared/writer.sh /mnt/"+c.name)
			s.rebootWhileWriting(t, "/mnt/"+c.name)
			s.client.sh(t, ": >/etc/fstab; systemctl daemon-reload")
			if _, err := s.client.try("ls /root/finished"); c.finishes && err != nil {
				t.Error("the service lost the volume before it had stopped")
			}
		})
	}
}

// rebootWhileWriting reboots the client once testdata/writer.sh is at work there. Every file whose cp succeeded must
// then be whole in dir on s1.
func (s *site) rebootWhileWriting(t *testing.T, dir string) {
	s.client.await(t, "grep -x 10 /root/copied")
	s.client.reboot(t)
	copied := s.client.sh(t, "xargs </root/copied")
	t.Logf("%d files were copied", len(strings.Fields(copied)))
	compare := fmt.Sprintf(`for f in %s; do cmp -s /shared/payload %s/$f || printf "$f "; done`, copied, dir)
	if lost := s.servers[0].sh(t, compare); lost != "" {
		t.Errorf("these files are missing or damaged: %s", lost)
	}
}

// mountFromService checks that a mount outlives the unit that made it, and leaves nothing behind when it is unmounted.
func (s *site) mountFromService(t *testing.T) {
	s.client.sh(t, `dir='/srv/my data-1'; mkdir "$dir"
systemd-run --wait mount -t gofs s1:/vol/ "$dir"
cmp /shared/payload "$dir/first"
mount -o remount,ro "$dir"
systemctl daemon-reload
systemctl show -p After "$dir" | grep network-online.target | grep 'gofs-mount-.*scope'
umount "$dir"`)
	s.client.await(t, "! { pgrep gofs || grep /srv /run/mount/utab || systemctl --all | grep gofs-mount; }")
}

// fstab uses the line of docs/guide/first-pool.md on the client, and on a server that mounts its own volume.
func (s *site) fstab(t *testing.T) {
	line := onHost(t, `grep -o "[^']* gofs defaults[^']*" docs/guide/first-pool.md`)
	for _, m := range []*machine{s.client, s.servers[1]} {
		m.sh(t, "echo '"+line+"' >/etc/fstab; systemctl daemon-reload; mount -a; mount -a")
		m.checkNetworkMounts(t, 1)
		m.sh(t, "cp /shared/payload /mnt/"+m.name)
		m.reboot(t)
		m.checkNetworkMounts(t, 1)
		m.sh(t, "mount -a; cmp /shared/payload /mnt/"+m.name)
	}
	s.servers[0].sh(t, "cp /shared/payload /mnt/last")
	s.servers[1].await(t, "cmp /shared/payload /brick/vol/last")
}

// compat installs gofs-gluster-compat on a server, and uses fstab lines and a hook script written for GlusterFS.
func (s *site) compat(t *testing.T) {
	m := s.servers[2]
	m.sh(t, `dpkg -i /shared/gofs-gluster-compat_*.deb
gluster --version | grep '^glusterfs [0-9]'
mkdir /srv/lock /srv/hook
echo 'gone.invalid:/vol /mnt glusterfs defaults,_netdev,backup-volfile-servers=s1:s2 0 0
s3:vol /srv/lock glusterfs transport=tcp,xlator-option=*client*.ping-timeout=10 0 0' >/etc/fstab
systemctl daemon-reload`)
	if out := m.sh(t, "mount -a 2>&1; mount -a 2>&1"); out != "" {
		t.Errorf("mount -a says: %s", out)
	}
	m.checkNetworkMounts(t, 2)
	m.reboot(t)
	m.checkNetworkMounts(t, 2)
	m.await(t, `[ "$(pidof glusterd)" = "$(cat /run/glusterd.pid)" ] && pidof glusterfsd`)
	m.sh(t, `mount -o remount,ro /mnt; findmnt -O ro /mnt; mount -o remount,rw /mnt
cp /shared/payload /mnt/compat; cmp /shared/payload /srv/lock/compat; umount /mnt /srv/lock`)

	// Like CTDB's script, this one mounts, which the daemon's own unit forbids. A server that was probed in its
	// first hour runs no hook until it is confirmed.
	m.sh(t, "gofs peer confirm")
	m.sh(t, `echo 'mount -t glusterfs s3:/vol /srv/hook; echo "got $3" >&2; exit 1' |
install -D /dev/stdin /var/lib/glusterd/hooks/1/set/post/S50mount`)
	s.servers[0].await(t, "gofs pool list | grep s3 | grep -w Connected")
	s.servers[0].sh(t, "gofs volume set vol user.note '${PATH}%n'")
	m.await(t, "grep -F 'got user.note=${PATH}%n' /var/log/gofs/gofsd.log | grep 'script failed'")
	m.sh(t, "cmp /shared/payload /srv/hook/compat; umount /srv/hook")
}
