package rigs

import (
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

func (s *site) installGluster(t *testing.T, on ...*machine) {
	tier.Needs(t, "glusterd", "dpkg")
	// The machines have no network, so they get the host's GlusterFS.
	onHost(t, `files=$(dpkg -L glusterfs-server glusterfs-common glusterfs-client glusterfs-cli attr | grep -v share/)
libraries=$(ldd $(echo "$files" | grep -E 'bin/|[.]so') 2>/dev/null | awk '$3 ~ "^/" { print $3 }' | sort -u)
tar -c --no-recursion -f `+s.shared+`/gluster.tar $files $libraries $(realpath $libraries)`)
	for _, m := range on {
		m.sh(t, `tar -x -C / --skip-old-files --keep-directory-symlink -f /shared/gluster.tar; mkdir -p /var/log/glusterfs
for f in /usr/lib/*/glusterfs/gsyncd; do printf '#!/bin/sh\necho gsyncd\n' >$f; done # the real one needs Python
getent group gluster || useradd --system gluster`)
	}
}

// TestAdopt has glusterd run from Debian's unit, which would kill the bricks along with it. tests/adopt has the rest.
func TestAdopt(t *testing.T) {
	s := newSite(t)
	s1 := s.servers[0]
	s.installGluster(t, s1, s.client)
	s1.sh(t, "systemctl enable --now glusterd; gluster volume create vol s1:/brick/vol; gluster volume start vol")
	s.client.await(t, "mount -t glusterfs s1:/vol /mnt")
	s.client.sh(t, `systemd-run --unit=writer sh -ec \
		'for i in $$(seq 9999); do [ ! -e /run/enough ] || break; echo $$i; sleep 0.1; done >/mnt/file; touch /run/done'`)
	s.client.await(t, "test -s /mnt/file")

	s1.sh(t, "gofs adopt --yes; systemctl is-active gofsd; systemctl is-system-running")
	s.client.await(t, "touch /run/enough; test -e /run/done")
	const intact = "seq $(wc -l </mnt/file) | cmp - /mnt/file"
	s.client.sh(t, intact)

	s1.reboot(t)
	s1.sh(t, "systemctl start glusterd; systemctl is-active gofsd; ! pgrep gluster")
	s.client.await(t, intact)

	s1.sh(t, "gofs adopt --yes --undo; systemctl is-active glusterd")
	s.client.sh(t, intact)
	s1.reboot(t)
	s1.sh(t, "systemctl is-active glusterd; ! pgrep gofs")
	s.client.await(t, intact)
}

// TestGlusterClients reboots a server under a GlusterFS mount that holds a lock, and under one that uses its machine's
// own gateway.
func TestGlusterClients(t *testing.T) {
	s := newSite(t)
	s.followReadme(t)
	s.installGluster(t, s.client)
	s.servers[0].sh(t, "gofs volume set vol gluster-clients on auth.allow '*'")
	unit := onHost(t, `grep -A1 '^printf .SERVERS' docs/manual/gluster-clients.md |
sed 's/server\([123]\)/s\1/g; s/"VOL"/vol/'`)
	s.client.sh(t, unit+`
mkdir /srv/own; mount -t glusterfs localhost:/vol /srv/own; mount -t glusterfs s2:/vol /mnt
for dir in /mnt /srv/own; do systemd-run --unit=writer-${dir##*/} flock $dir/${dir##*/} \
	sh -ec "while sleep 0.1; do date; done >>$dir/${dir##*/}"; done`)
	s.servers[0].await(t, "test -s /mnt/mnt -a -s /mnt/own; gofs peer maintenance s2 check")
	s.servers[1].reboot(t)
	s.servers[0].await(t, "for f in /mnt/mnt /mnt/own; do n=$(wc -l <$f); sleep 2; test $(wc -l <$f) -gt $n; done")
	s.client.sh(t, "systemctl is-active writer-mnt; systemctl is-active writer-own")
	s.servers[0].sh(t, "for f in mnt own; do test $(flock -n -E 99 /mnt/$f true || echo $?) = 99; done")
}
