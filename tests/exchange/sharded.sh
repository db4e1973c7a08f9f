#!/bin/bash
# sharded.sh GOFS VOLUME-TYPE...: a volume with "group virt" goes from GlusterFS to gofs and back, each time with heals
# and deletions pending. A local directory gets the same changes.
GOFS=$1; shift
TYPE="$*"
GROUP_VIRT=$(cat /var/lib/glusterd/groups/virt) # setup.sh hides it
. "$(dirname "$0")/setup.sh"
set -E; trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
mkdir $W/twin
head -c 14M /dev/urandom >$W/data

both() { for d in $M $W/twin; do (cd $d; "$@"); done; }
put() { dd if=$W/data of=$1 bs=1M seek=$2 count=$3 oflag=seek_bytes iflag=count_bytes conv=notrunc,fsync status=none; }
matches() { diff -r $W/twin $M || { ls -l $W/twin $M; false; }; }
shards() { [ "$(find $W/b1/v/.shard -type f -name "$1*" | wc -l)" = $2 ]; } # shards GFID COUNT, with the queue
gfid() { getfattr --absolute-names --only-values -n glusterfs.gfid.string $M/$1 | tr -d '\0'; }

create() { # create N
	for f in grows shrinks gone; do put $f$1 0 10M; done
	echo small >small$1
	truncate -s 40M sparse$1; put sparse$1 17000000 1
}

change() { # change N
	put grows$1 4000000 13M
	put new$1 0 5M
	put sparse$1 30000000 5000
	truncate -s 5000000 shrinks$1
	echo more >>small$1
	rm gone$1
}

gluster_virt() {
	gluster_up
	mkdir -p /var/lib/glusterd/groups; echo "$GROUP_VIRT" >/var/lib/glusterd/groups/virt
	gluster volume set v group virt
	gluster volume set v features.shard-block-size 4MB
	gluster_again
}

# GlusterFS turns its dirty marks into blame a second after the last write.
blamed() { [ -z "$(find $W/b[13]/v/.glusterfs/indices/dirty -type f ! -name 'dirty-*')" ]; }

kill_brick() { kill -9 $(pgrep -f "(glusterfsd|brick) .*$W/b2/v" | head -1); }

gluster_virt
both create 1; both create 2; GONE=$(gfid gone1)
eventually blamed # a mark that GlusterFS is clearing when the brick dies may stay
kill_brick; both change 1
eventually blamed
[ $(marks) -gt 3 ]
gluster_down

gofs_up features.shard-block-size 4MB # gofs turns features.shard on by itself
matches
eventually zero $GOFS
eventually shards $GONE 0
both create 3; GONE=$(gfid gone2)
shards $(gfid grows3) 2
eventually unmarked # GlusterFS would merge a directory that is dirty on the killed brick, and bring deleted files back
kill_brick; eventually umount $W/b2
both change 2; matches
shards $GONE 3 # the offline brick could have it open
kill -STOP $DAEMON; both truncate -s 9M grows1 # this leaves a file in the queue that is not deleted
LIVE=$(gfid grows1)
eventually umount $M
while pgrep -f "$A:/v" >/dev/null; do sleep 0.05; done
kill -9 $DAEMON; kill $(pgrep -f "^$GOFS ") || true
while pgrep -f "^$GOFS " >/dev/null; do sleep 0.05; done
shards $LIVE 3
[ $(marks) -gt 3 ]
mount -o loop,noatime $W/2.img $W/b2

gluster_virt; matches
gluster volume heal v
eventually zero gluster
both change 3
eventually shards $GONE 0
gluster_again; matches
setpriv --reuid 7 --regid 7 --clear-groups cmp $M/new2 $W/twin/new2 # although gofs's shards have mode 600
gluster_down

gofs_up
eventually shards $LIVE 2
matches
eventually zero $GOFS
gofs_down
echo exchanged
