#!/bin/bash
# The only program of a guest with two empty disks: see TestThinDiskWithQuota. $gofs is the binary.
[ $$ = 1 ] && [ -b /dev/ubda ] || exit 2 # it formats disks, and powers off
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LVM_SYSTEM_DIR=/run/etc
trap 'tail -n 20 /run/log/gofsd.log /run/log/bricks/*.log; echo o >/proc/sysrq-trigger' EXIT
set -ex
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
mkdir -p /run/root/lib /run/etc /run/lock /run/mnt /run/ext4
ln -s /usr/lib/uml/modules /run/root/lib
modprobe -d /run/root -a fuse dm-thin-pool quota_v2
echo 'activation { monitoring = 0 udev_sync = 0 udev_rules = 0 } devices { types = ["ubd", 16] }' >/run/etc/lvm.conf
hostname guest
ip link set lo up

host=127.0.0.2
g() { $gofs --mode=script "$@"; }
eventually() { for ((end = SECONDS + 60; SECONDS < end; )); do "$@" && return; sleep 0.2; done; false; }
start() {
	setsid $gofs daemon --address $host --workdir /run/work --logdir /run/log &
	daemon=$!
	eventually g pool list
}
bound() { [ "$(df -BM --output=size $1 | tail -n 1 | tr -dc 0-9)" = $2 ]; } # of a brick, as the kernel has it

start
mkswap /dev/ubda
g device add $host:/dev/ubda thin 2>&1 | grep 'has data (swap)'
g device add $host:/dev/ubda thin wipe
lvs --noheadings -o segtype | grep thin-pool
ln -s /dev/ubda /run/alias
g device add $host:/run/alias wipe 2>&1 | grep 'it is device .* already'

# Programs meet the brick's limit, and what goes past the brick meets the kernel's.
g volume create v size 8M none
g volume set v storage.reserve 1GB # of the disk, not of the project
g volume stop v
g volume start v
brick=$(echo /run/work-devices/*/v-*)
eventually bound $brick 329
$gofs mount -o log-file=/run/log/mnt.log $host:/v /run/mnt
(cd /run/mnt && mkdir d && echo kept >f && mv f d && ln d/f g && ln -s g s && mkfifo p)
dd if=/dev/zero of=/run/mnt/large bs=1M count=9 2>&1 | grep 'quota exceeded'
umount /run/mnt
fallocate -l 400M $brick/.glusterfs/past 2>&1 | grep 'No space'
rm $brick/.glusterfs/past
g volume clone v w unstarted
g volume expand v size 80M
eventually bound $brick 410
eventually bound /run/work-devices/*/w-* 329

# As after a reboot.
g volume stop v
kill $daemon
wait $daemon
eventually umount /run/work-devices/*
vgchange -an
start
eventually grep kept $brick/d/f

g volume delete v
g volume delete w
eventually eval '[ -z "$(xfs_quota -xc "report -pN" /run/work-devices/* | grep -v "^#0 ")" ]'
g device remove $host:/dev/ubda
dmsetup ls | grep 'No devices'

# A daemon died when it had made the pool.
lvremove -y -S lv_name=bricks
g device add $host:/dev/ubda thin
g device remove $host:/dev/ubda

# The filesystem's superblock is damaged.
vgchange -ay
dd if=/dev/zero of="$(lvs --noheadings -o lv_dm_path -S lv_name=bricks | xargs)" bs=512 count=1 conv=fsync
g device add $host:/dev/ubda thin 2>&1 | grep 'may have data'
g device add $host:/dev/ubda thin wipe
g device remove $host:/dev/ubda

# A directory on a disk that the administrator has mounted with quota.
mkfs.ext4 -q -O quota,project /dev/ubdb
mount -o prjquota /dev/ubdb /run/ext4
g device add $host:/run/ext4
g volume create e size 8M none
eventually bound /run/ext4/e-* 329
echo "all is" well
