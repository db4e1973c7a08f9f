#!/bin/bash
# The only program of a guest with an empty disk: see TestOldKernel. $gofs is the binary.
[ $$ = 1 ] && [ -b /dev/ubda ] || exit 2 # it formats a disk, and powers off
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
trap 'ps -N --ppid 2 -o pid,stat,time,rss,maj_flt,args; free -m; tail -n 20 /run/log/mnt.log; echo o >/proc/sysrq-trigger' EXIT
set -e
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
mkdir -p /run/root/lib /run/mnt /run/disk
ln -s /usr/lib/uml/modules /run/root/lib
modprobe -d /run/root -a fuse loop
hostname guest
ip link set lo up
mkfs.xfs -q /dev/ubda
mount /dev/ubda /run/disk
uname -r

host=127.0.0.2
g() { $gofs --mode=script "$@" >/dev/null; }
fail() { echo "failed: $*" && exit 1; }
eventually() { for ((end = SECONDS + 90; SECONDS < end; )); do "$@" && return; sleep 0.2; done; fail "$@"; }
ended() { ! kill -0 "$@" 2>/dev/null; }
processes() { pgrep "$@" -f "^$gofs mount"; }
none_left() { ! ps -eLo stat=,args= | grep -v '^Z' | grep -q "[ ]$gofs mount"; }
serves() { [ "$(processes -c)" = 2 ] && [ "$(processes -n)" != $1 ]; }
signal_servers() { kill -$1 $servers; }

setsid $gofs daemon --address $host --workdir /run/work --logdir /run/log &
eventually g pool list 2>/dev/null
g volume create v replica 2 arbiter 1 $host:/run/disk/{a,b,c} force
g volume set v cluster.self-heal-daemon off
g volume set v cluster.post-op-delay-secs 600 # or a slow guest would give up its delegations between two commands
g volume start v
servers=$(pgrep -f "^$gofs (daemon|brick)")

attach() {
	$gofs mount -o log-file=/run/log/mnt.log,write-back=always,outage-timeout=2,retry=60${1:+,$1} $host:/v /run/mnt
	[ "$(findmnt -no FSTYPE /run/mnt)" = fuseblk.gofs ] || fail "the mount has no full sync"
}

# buffer_in_outage freezes the servers, and has the mount acknowledge a write to $file and its close.
buffer_in_outage() {
	for _ in {1..5}; do # a delegation is never guaranteed
		file=file$((++files))
		(
			exec >/run/mnt/$file
			for _ in {1..20}; do echo early && sleep 0.1; done
			signal_servers STOP
			echo late
			exec >&-
			touch /run/$file.closed
		) &
		for _ in {1..100}; do [ ! -e /run/$file.closed ] && ! ended $! && sleep 0.2 || break; done
		[ -e /run/$file.closed ] && return
		echo "$SECONDS s: $file was not buffered" && tail -n 8 /run/log/mnt.log
		signal_servers CONT
		wait $! || sleep 15
	done
	fail "no write was buffered"
}

kill_serving() {
	local old=$(processes -n)
	kill -KILL $old
	eventually serves $old
}

# The three calls. sync -f would look up its argument, and umount its attributes, which both need the bricks.
call_sync() { exec 9<&- && sync; }
call_syncfs() { python3 -c 'import ctypes; exit(ctypes.CDLL(None).syncfs(9))'; }
call_umount() { umount -c /run/mnt; }

# begin CALL... starts calls in the background, and lists their processes in $calls.
begin() {
	calls=()
	for how; do call_$how & calls+=($!); done
}

all_wait() {
	sleep $1
	for call in ${calls[@]}; do ! ended $call || fail "a call has returned during the outage"; done
}

# keep_busy appends numbers to a file and renames another, until /run/stop exists.
keep_busy() {
	cd /run/mnt && mkdir $1 && cd $1 && : >0
	for ((i = 1; ; i++)); do
		echo $i >>log && sync log && mv $((i - 1)) $i || return
		[ ! -e /run/stop ] || break
	done
	seq $i | cmp - log
}

echo "$SECONDS s: calls are in progress during upgrades"
attach outage-timeout=120 # a process can take 10 s to start here
exec 9>/run/mnt/lock
flock 9
flock /run/mnt/lock true 9>&- &
calls=($!)
for dir in one two three; do keep_busy $dir 9>&- & calls+=($!); done
for _ in 1 2 3; do sleep 1 && g client upgrade; done
all_wait 1
touch /run/stop
exec 9>&-
for call in ${calls[@]}; do
	eventually ended $call
	wait $call || fail "a call has failed, or has taken effect twice"
done
umount /run/mnt
eventually none_left

for crash in before during; do
	for hows in "sync syncfs" umount; do
		echo "$SECONDS s: $hows, with a crash $crash"
		attach
		[ "$hows" = umount ] || exec 9</run/mnt
		echo "$SECONDS s: mounted"
		buffer_in_outage
		echo "$SECONDS s: buffered"
		[ $crash != before ] || kill_serving
		begin $hows
		all_wait 9 # by then the bricks have been given up, and the outage has timed out
		[ $crash != during ] || { kill_serving && all_wait 2; }
		signal_servers CONT
		for call in ${calls[@]}; do
			eventually ended $call
			wait $call || fail "a call has failed"
			grep -qx late /run/disk/[ab]/$file || fail "a call has returned before the bricks had the write"
		done
		echo "$SECONDS s: delivered"
		exec 9<&-
		[ "$hows" = umount ] || umount -c /run/mnt
		eventually none_left
		sleep 12 # nothing is buffered for so long after the bricks have revoked a delegation
	done
done
! dmesg | grep 'I/O error' || fail "the kernel has logged errors"

echo "$SECONDS s: both processes are killed while sync waits"
attach
buffer_in_outage
begin sync
all_wait 2
kill -KILL $(processes)
eventually ended ${calls[0]}
eventually none_left
umount -c /run/mnt
signal_servers CONT

no_loop_devices() { [ -z "$(losetup -a)" ]; }
eventually no_loop_devices
echo "all is well"
