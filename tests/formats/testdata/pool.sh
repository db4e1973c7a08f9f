#!/bin/bash
# pool.sh record|check GOFS IMAGE DIR, for TestRecordedPools. IMAGE is a compressed ext4 filesystem with the state and
# the bricks of a pool of one server. "record" makes it, and leaves work undone: heals are pending, and the bricks are
# killed. "check" must go on working for the images of all releases. DIR is for scratch files and results.
set -eEu -o pipefail
function=$1 gofs=$2 image=$(realpath "$3") dir=$4
trap 'echo "line $LINENO has failed"; tail -n 8 /run/log/*.log' ERR
disk=/run/disk host=127.0.0.2 release=$(basename "$image" .img.gz)

# since succeeds if the image's release is that one or a later one.
since() { printf '%s\n' $1 $release | sort -CV; }
redundant=arbiter offline="a1 a4"
! since 0.3 || redundant+=" dispersed sharded" offline+=" d1 s1"
volumes="$redundant sized"

g() { $gofs --mode=script "$@"; }
eventually() { for _ in {1..600}; do "$@" &>/dev/null && return; sleep 0.2; done; "$@"; }
attach() { mkdir -p /run/mnt/$1 && eventually $gofs mount -o log-file=/run/log/mnt.log $host:/$1 /run/mnt/$1; }
brick_pid() { pgrep -f "^$gofs brick.*$disk/$1( |\$)"; }
healed() { [ "$(g volume heal $1 info | grep '^Number of entries' | sort -u)" = "Number of entries: 0" ]; }
equal() { (cd $disk && diff -r --no-dereference -x .glusterfs -x fifo "$@"); }
saved() { [ "$(grep -o '"index":[0-9]*' $disk/work/state.json | head -n 1 | cut -d: -f2)" -ge $1 ]; }
start() {
	$gofs daemon --address $host --workdir $disk/work --logdir /run/log &
	daemon=$!
	eventually g pool list
}

# listing prints everything that a user can see of a tree.
listing() (
	export LC_ALL=C
	cd "$1"
	find . -type d -printf '%p %m %U:%G\n' -o -printf '%p %y %m %U:%G %n %s %T@ %l\n' | sort
	find . -type f -exec sha256sum {} + | sort
	find . -type f | sort | xargs getfattr -d
)

# record_kept leaves a deleted tree in a trash, and files that WORM retains for the next ninety years.
record_kept() {
	for v in trash worm; do g volume create $v $host:$disk/$v force && g volume start $v; done
	g volume set trash features.trash on features.trash-max-age 0
	g volume set worm features.worm-file-level on features.retention-mode enterprise \
		features.default-retention-period 33000d
	attach trash && attach worm
	(
		cd /run/mnt/trash
		mkdir -p dir/sub && echo a >dir/file && ln dir/file dir/sub/link && chown 7:8 dir/sub
		echo b >dir/$(printf %0255d 0)
		listing dir >$disk/trash.listing && rm -r dir && sync -f .
		cd ../worm
		echo a >by-time && echo b >by-chmod && chmod a-w by-chmod && sync -f .
	)
	umount /run/mnt/{trash,worm}
}

check_kept() {
	attach trash && attach worm
	g volume trash trash restore /dir
	listing /run/mnt/trash/dir | diff $disk/trash.listing -
	getfattr -n glusterfs.retention /run/mnt/worm/by-chmod | grep 'retained until 21.*enterprise'
	getfattr -n glusterfs.retention /run/mnt/worm/by-time | grep -E '(writable until|retained until 21).*enterprise'
}

record() {
	truncate -s 128M $dir/image && mkfs.ext4 -q -I 512 -m 0 -O ^has_journal $dir/image && mount -o loop $dir/image $disk
	start
	g volume create arbiter replica 2 arbiter 1 $host:$disk/a{1..6} force
	if since 0.3; then
		g volume create dispersed disperse 3 redundancy 1 $host:$disk/d{1..3} force
		g volume create sharded replica 3 $host:$disk/s{1..3} force
		g volume set sharded features.shard on features.shard-block-size 4MB
	fi
	mkdir $disk/device && g device add $host:$disk/device size 16M zone 1 force
	g volume create sized size 8M none
	for v in $redundant; do g volume start $v; done
	! since 0.3 || g volume quota arbiter enable
	g login create admin >/dev/null
	g client invite laptop arbiter ro >/dev/null
	g cluster rekey
	for v in $volumes; do
		attach $v
		(
			cd /run/mnt/$v
			mkdir -p dir/sub && seq 3000 >dir/numbers && echo a >>log && echo b >>log && ln log dir/link
			ln -s ../log dir/symlink && mkfifo fifo && chown 7:8 log && setfattr -n user.key -v value log
			for i in {1..6}; do echo $i >old$i && sync old$i && mv old$i dir/sub/new$i; done # some get linkto files
			[ $v != sharded ] || { truncate -s 5M large && echo end >>large; }
			sync -f .
		)
		since 0.3 || continue
		g snapshot create $v-snap $v no-timestamp
		g snapshot activate $v-snap
		g volume set $v features.uss on
		listing /run/mnt/$v >$disk/$v-snap.listing
	done
	! since 0.3 || g volume quota arbiter limit-usage /dir 1MB
	! since 0.10 || record_kept
	for v in $redundant; do g volume heal $v disable; done
	sleep 1            # for state.json
	kill -STOP $daemon # or it would start the bricks again
	for brick in $offline; do kill $(brick_pid $brick); done
	for v in $volumes; do
		(cd /run/mnt/$v && seq 2000 >dir/numbers && echo later >later && rm dir/sub/new1 && sync -f .)
		listing /run/mnt/$v >$disk/$v.listing
		umount /run/mnt/$v
	done
	since 0.3 || sleep 10 # its bricks kept new times in memory for a while, even after a sync
	kill -KILL $(pgrep -f "^$gofs ")
	eventually umount $disk
	e2image -ra $dir/image $dir/used # without the contents of free blocks
	gzip -9n <$dir/used >"$image"
}

check() {
	gzip -dc "$image" | cp --sparse=always /dev/stdin $dir/image && mount -o loop $dir/image $disk
	mv $disk/work/state.json $dir/recorded.json
	start
	eventually saved $(grep -o '"index":[0-9]*' $dir/recorded.json | head -n 1 | cut -d: -f2) # now from the Raft log
	cp $disk/work/state.json $dir/replayed.json
	for v in $redundant; do g volume heal $v enable; done
	for v in $volumes; do
		attach $v
		eventually listing /run/mnt/$v # after what looks like a power failure, bricks wait for the healer
		listing /run/mnt/$v | diff $disk/$v.listing -
		! since 0.3 || listing /run/mnt/$v/.snaps/$v-snap | diff $disk/$v-snap.listing -
		echo more >>/run/mnt/$v/log && sync /run/mnt/$v/log
	done
	for v in $redundant; do eventually healed $v; done
	equal a1 a2
	equal a4 a5
	! since 0.3 || equal s1 s2
	! since 0.3 || g volume quota arbiter list | grep '^/dir  *1.0MB'
	g pool level | grep -x 'Feature level: 1' # an older pool is migrated, and none is raised any further
	grep -x 1 $disk/a1/.glusterfs/gofs-brick-level
	! since 0.10 || check_kept
	! grep -ri corrupt /run/log || false
}

mount -t tmpfs run /run
mkdir $disk
ip link set lo up
$function
