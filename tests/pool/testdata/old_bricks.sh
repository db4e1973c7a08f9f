#!/bin/bash
# The only program of a guest with two empty disks: see TestBricksOnOldKernel. $gofs is the binary, and $fs the type of
# the bricks' filesystems.
[ $$ = 1 ] && [ -b /dev/ubda ] || exit 2 # it formats disks, and powers off
export PATH=/usr/sbin:/usr/bin:/sbin:/bin DM_DISABLE_UDEV=1
trap '[ $? = 0 ] || tail -n 20 /run/log/*.log /run/log/bricks/*.log; echo o >/proc/sysrq-trigger' EXIT
set -e
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
mkdir -p /run/root/lib /run/mnt /run/weak /run/sound
ln -s /usr/lib/uml/modules /run/root/lib
modprobe -d /run/root -a fuse loop dm-mod
hostname guest
ip link set lo up
echo "$fs on Linux $(uname -r)"

host=127.0.0.2
g() { $gofs --mode=script "$@"; }
fail() { echo "failed: $*" && exit 1; }
eventually() { for ((end = SECONDS + 90; SECONDS < end; )); do "$@" && return; sleep 0.5; done; fail "$@"; }
attach() { $gofs mount -o log-file=/run/log/$1.log,write-back=$2,retry=60 $host:/$1 /run/mnt; }
online() { [ "$(g volume status $1 | grep -c '^Brick.* Y ')" = $2 ]; }
weak_brick() { pgrep -f "^$gofs brick.*weak.$1"; }

# One disk is behind device mapper, which can make it fail every request.
sectors=$(blockdev --getsz /dev/ubda)
dmsetup create weak --table "0 $sectors linear /dev/ubda 0"
connect() { dmsetup load weak --table "0 $sectors $*" && dmsetup suspend --nolockfs weak && dmsetup resume weak; }
for disk in /dev/mapper/weak /dev/ubdb; do mkfs.$fs -q $disk >/dev/null; done
mount /dev/mapper/weak /run/weak
mount /dev/ubdb /run/sound

# The faults. Each takes the name of a volume.
kill_brick() {
	local old=$(weak_brick $1)
	kill -KILL $old
	eventually eval "[ ! -e /proc/$old ]"
}
drop_disk() {
	connect error
	eventually umount /run/weak 2>/dev/null # once the brick has noticed
	connect linear /dev/ubda 0
	mount /dev/mapper/weak /run/weak
}

create() {
	g volume create "$@" force
	g volume set $1 storage.health-check-interval 2
	g volume start $1
} >/dev/null

# stall_copy FAULT copies a file with dd, whose input stalls during the fault. It sets $status to that of dd.
stall_copy() {
	touch /run/mnt/$1
	sync /run/mnt/$1 /run/mnt # or the file would be lost as a whole, which is easy to notice
	dd if=/run/pipe of=/run/mnt/$1 bs=64k iflag=fullblock conv=notrunc,fsync status=none &
	local dd=$!
	exec 9>/run/pipe
	head -c 64k /run/data >&9
	eventually cmp -s -n 64k /run/data /run/weak/one/$1
	$1 one
	eventually online one 1
	eventually cmp -s /run/data /run/mnt/synced
	tail -c 64k /run/data >&9
	exec 9>&-
	status=0
	wait $dd || status=$?
	echo "$SECONDS s: after $1, dd has status $status"
	[ $status != 0 ] || cmp /run/data /run/weak/one/$1 || fail "fsync has succeeded over lost data"
}

# keep_writing overwrites a file and creates others, with a sync for each, until /run/stop exists.
keep_writing() {
	for ((i = 1; ; i++)); do
		dd if=/run/data of=/run/mnt/$1-$i bs=64k conv=fsync status=none
		echo $i | dd of=/run/mnt/$1-last conv=notrunc,fsync status=none
		echo $i >/run/count.new && mv /run/count.new /run/count
		[ ! -e /run/stop ] || return 0
	done
}
has_written() { [ "$(</run/count)" -ge $1 ]; }
await_writes() { eventually has_written $(($(</run/count) + 3)); }
healed() { [ "$(g volume heal three info | grep -c '^Number of entries: 0$')" = 3 ]; }

head -c 128k /dev/urandom >/run/data
mkfifo /run/pipe
setsid $gofs daemon --address $host --workdir /run/work --logdir /run/log &
eventually g pool list &>/dev/null

create one $host:/run/weak/one
attach one never
dd if=/run/data of=/run/mnt/synced conv=fsync bs=64k status=none
stall_copy drop_disk
stall_copy kill_brick
[ $status = 0 ] || [ $fs = btrfs ] || fail "a killed brick counts as a crash" # see mountName in server/brick
umount /run/mnt
g volume stop one >/dev/null

create three replica 2 arbiter 1 $host:/run/{weak/three,sound/three,sound/arbiter}
attach three always
for fault in kill_brick drop_disk; do
	rm -f /run/stop
	echo 0 >/run/count
	keep_writing $fault &
	writer=$!
	await_writes
	$fault three
	await_writes
	touch /run/stop
	wait $writer || fail "a write has failed although two bricks were well"
	eventually online three 3
	eventually healed
	count=$(</run/count)
	for brick in /run/{weak,sound}/three; do
		for ((i = 1; i <= count; i++)); do cmp /run/data $brick/$fault-$i; done
		[ "$(<$brick/$fault-last)" = $count ] || fail "$brick has an old $fault-last"
	done
	echo "$SECONDS s: after $fault, both copies have all $count files"
done
umount /run/mnt
echo "all is well"
