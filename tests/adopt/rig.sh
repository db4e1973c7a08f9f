#!/bin/bash
# rig.sh runs three GlusterFS servers (s1, s2, s3) and a client (c1), without systemd. Each has its own network, mounts
# and host name.
#
#   rig.sh up GOFS            boot them and form a pool; GOFS is the binary that they know as "gofs"
#   rig.sh on HOST COMMAND    run a shell command there. The machines have this as "ssh"
#   rig.sh pids HOST PATTERN  list its processes, as pgrep -f does. The machines share one PID namespace
#   rig.sh crash HOST         kill all its processes
#   rig.sh boot HOST          switch it on again, with its disks and an empty /run. No daemon is started
#   rig.sh down               destroy everything
#
# Each machine has an XFS filesystem at /srv, and they share the host's /tmp. $RIG is a directory for the rig's files.
set -euo pipefail
export RIG=${RIG:-/tmp/gofs-adopt-rig}
self=$(realpath "$0")

eventually() {
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { "$@"; return; }
		sleep 0.2
	done
}

up() {
	[ ! -e $RIG/site.pid ] || { echo "the rig in $RIG is up already" >&2; exit 1; }
	mkdir -p $RIG/bin $RIG/disks
	ln -sf "$(realpath "$1")" $RIG/bin/gofs
	printf '#!/bin/sh\nexec %s on "$@"\n' "$self" >$RIG/bin/ssh
	printf '#!/bin/sh\necho gsyncd\n' >$RIG/bin/gsyncd
	chmod +x $RIG/bin/{ssh,gsyncd}
	setsid unshare --mount --net --pid --fork "$self" site </dev/null >$RIG/site.log 2>&1 &
	eventually test -s $RIG/site.pid
	"$self" pool
}

down() {
	kill -KILL $(<$RIG/site.pid) || true
	rm $RIG/*.pid
}

# site is the init process. Its namespaces hold the bridge and the disks.
site() {
	read -r outer _ </proc/self/stat
	mount -t proc proc /proc
	mount -t tmpfs -o size=8G tmpfs $RIG/disks
	ip link add br0 up type bridge
	# glusterd sets up geo-replication whenever it starts, which takes 7 s of processor time.
	for f in /usr/lib/*/glusterfs/gsyncd /usr/libexec/glusterfs/gsyncd; do
		[ ! -e $f ] || mount --bind $RIG/bin/gsyncd $f
	done
	printf '127.0.0.1 localhost\n10.97.0.1 s1\n10.97.0.2 s2\n10.97.0.3 s3\n10.97.0.4 c1\n' >$RIG/disks/hosts
	mount --bind $RIG/disks/hosts /etc/hosts
	echo $outer >$RIG/site.pid
	while :; do sleep infinity || true; done
}

pool() {
	for host in s1 s2 s3 c1; do
		mkdir -p $RIG/disks/$host/{srv,mnt,var/lib/glusterd,var/log/glusterfs}
		cp -a /var/lib/glusterd/groups $RIG/disks/$host/var/lib/glusterd/
		truncate -s 4G $RIG/disks/$host.img
		mkfs.xfs -q $RIG/disks/$host.img
		mount -o loop,noatime $RIG/disks/$host.img $RIG/disks/$host/srv
		boot $host
		[ $host = c1 ] || on $host glusterd
	done
	for host in s2 s3; do
		eventually on s1 gluster peer probe $host
		eventually on $host '! gluster peer status | grep State: | grep -v "in Cluster (Connected)"'
	done
	on s2 gluster peer probe s1 >/dev/null
	for host in s1 s2 s3; do eventually on $host 'gluster peer status | grep -c "in Cluster (Connected)" | grep 2'; done
}

boot() {
	setsid unshare --mount --net --uts "$self" machine $1 </dev/null >>$RIG/site.log 2>&1 &
	eventually test -s $RIG/$1.pid
	local address=$(awk -v host=$1 '$2 == host { print $1 }' /etc/hosts)
	ip link add $1 up master br0 type veth peer name eth0 address 02:00:00:00:00:0${address##*.} netns $(<$RIG/$1.pid)
	on $1 "ip link set lo up; ip addr add $address/24 dev eth0; ip link set eth0 up"
}

machine() {
	hostname $1
	mount -t tmpfs -o mode=755 tmpfs /run
	for d in srv mnt var/lib var/log; do mount --bind $RIG/disks/$1/$d /$d; done
	echo $$ >$RIG/$1.pid
	exec sleep infinity
}

on() {
	[ -e $RIG/$1.pid ] || { echo "ssh: $1 is off" >&2; return 255; }
	PATH=$RIG/bin:$PATH nsenter --mount --net --uts --target $(<$RIG/$1.pid) bash -c "${*:2}"
}

pids() { pgrep --ns $(<$RIG/$1.pid) --nslist net -f "$2"; }

crash() {
	kill -STOP $(pids $1 .) || true
	kill -KILL $(pids $1 .) || true
	rm $RIG/$1.pid
	ip link delete $1 2>/dev/null || true # it may have gone with the namespace
}

case ${1:-} in
up | down | site | machine) "$@" ;;
pool | on | pids | crash | boot)
	[ -e $RIG/disks/hosts ] || exec nsenter --mount --net --pid --target $(<$RIG/site.pid) "$self" "$@"
	"$@"
	;;
*) sed -n '2,/^set/s/^# \?//p' "$self" && exit 2 ;;
esac
