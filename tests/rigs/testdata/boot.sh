#!/bin/sh
# boot.sh DIR NAME NUMBER PREPARED SHARED becomes the systemd of a test machine. It must be the first process of new
# PID, mount, network, UTS, IPC and cgroup namespaces. DIR holds the machine's disks, which survive a reboot.
set -eu
dir=$1 name=$2 number=$3 prepared=$4 shared=$5
[ $$ = 1 ]
read -r _ || true # the test closes standard input when it has plugged in eth0
mount --make-rprivate /

cd "$dir"
rm -rf work # a volatile overlay, which ignores fsync, refuses to reuse its work directory
mkdir -p upper work root
mount -t overlay -o "lowerdir=$prepared/debian,upperdir=upper,workdir=work,volatile" overlay root
if [ ! -e brick.img ]; then
	truncate -s 32G brick.img
	mkfs.xfs -q brick.img
	echo "$name" >root/etc/hostname
	printf '127.0.0.1 localhost\n10.55.0.1 s1\n10.55.0.2 s2\n10.55.0.3 s3\n10.55.0.4 client\n10.55.0.5 s4\n' >root/etc/hosts
	printf 'auto eth0\niface eth0 inet static\naddress 10.55.0.%s/24\n' "$number" >root/etc/network/interfaces
	: >root/etc/resolv.conf
	: >root/etc/machine-id
	# These would act on the kernel and the disks that we share with the host, or waste its time.
	for unit in systemd-sysctl.service systemd-binfmt.service systemd-modules-load.service e2scrub_reap.service \
		proc-sys-fs-binfmt_misc.automount cron.service timers.target getty.target; do
		ln -s /dev/null "root/etc/systemd/system/$unit"
	done
	rm root/etc/systemd/system/*.wants/containerd.service root/etc/systemd/system/*.wants/docker.*
fi
mount --mkdir -o loop brick.img root/brick
for state in containerd kubelet; do # they cannot keep their state on an overlay
	mkdir -p $state
	mount --mkdir --bind $state root/var/lib/$state
done
mount --mkdir --bind -o ro "$shared" root/shared
mount --mkdir --bind -o ro "$prepared/kubernetes" root/opt/kubernetes
mount --mkdir --bind -o ro "$prepared/sidecars" root/opt/sidecars

# Only the network's kernel settings belong to this machine. The others are the host's, and must not change.
cd root
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
cat /proc/sys/kernel/random/uuid >../boot_id
mount --bind ../boot_id proc/sys/kernel/random/boot_id
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup

mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/fuse /dev/loop-control dev
cp -a /dev/null dev/kmsg
if [ -d ../dev ]; then # its raw disks, which are loop devices that the other machines must not find
	cp -a ../dev/* dev
else
	for i in $(seq 0 255); do mknod -m 600 dev/loop$i b 7 $i; done # no devtmpfs creates them on demand
fi
mount --mkdir -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
exec env -i container=gofs-test setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog /lib/systemd/systemd
