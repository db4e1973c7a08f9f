#!/bin/bash
# unhealed.sh GOFS GRANULAR BRICK VOLUME-TYPE...: what a brick missed under GlusterFS is
# healed by gofs, and the reverse. BRICK (0 to 2) is killed while others work; GRANULAR
# (enable, disable) is how GlusterFS records the names that it missed.
#
# Runs in namespaces as exchange.sh does, and ends with "healed".
GOFS=$1; GRANULAR=$2; BRICK=$3; shift 3
TYPE="$*"
. "$(dirname "$0")/setup.sh"
. "$(dirname "$0")/changes.sh"
VICTIM=$W/b$((BRICK + 1))/v

kill_brick() { # the process that serves the victim
	local pid=$(pgrep -f "(glusterfsd|brick) .*$VICTIM" | head -1)
	[ -n "$pid" ] || { echo "no process serves $VICTIM"; exit 1; }
	kill -9 $pid
	while [ -e /proc/$pid ]; do sleep 0.05; done
}

# lose_brick: gofs starts a killed brick again, but not without its disk.
lose_brick() {
	kill_brick
	eventually umount $W/b$((BRICK + 1))
}
return_disk() { mount -o loop,noatime $W/$((BRICK + 1)).img $W/b$((BRICK + 1)); }

tidied() { # GlusterFS's healer has removed what it kept in its own directory
	gluster volume heal v
	[ -z "$(find $W/b?/v/.glusterfs-anonymous-inode-* -mindepth 1 2>/dev/null)" ]
}

fail() { echo "$@"; cat $W/info; find $W/b?/v/.glusterfs/indices -type f; tail -20 $W/glog/heald*.log 2>/dev/null; exit 1; }

gluster_up
gluster --mode=script volume heal v granular-entry-heal $GRANULAR
before 1; kill_brick; missed 1; show >$W/1
[ $(marks) -gt 20 ] || fail "GlusterFS left nothing to heal"
gluster_down

gofs_up cluster.self-heal-daemon off
lose_brick; also 1; show >$W/1
return_disk
$GOFS --mode=script volume set v cluster.self-heal-daemon on
$GOFS volume start v force
eventually zero $GOFS || fail "gofs does not heal what GlusterFS left"
show >$W/2; same "gofs after healing" $W/1 $W/2
[ $(marks) = 0 ] || fail "gofs left entries in the index"
before 2; gofs_down
all_equal "healed by gofs"
gluster_up; zero gluster || fail "GlusterFS sees entries after gofs has healed"
show >/dev/null; gluster_down

gofs_up; lose_brick; missed 2; show >$W/3
[ $(marks) -gt 20 ] || fail "gofs left nothing to heal"
gofs_down; return_disk
gluster_up; gluster volume heal v
eventually unmarked && eventually zero gluster || fail "GlusterFS does not heal what gofs left"
eventually tidied
show >$W/4; same "GlusterFS after healing" $W/3 $W/4
gluster_down
all_equal "healed by GlusterFS"
gofs_up; eventually zero $GOFS || fail "gofs sees entries after GlusterFS has healed"
show >$W/5; same "gofs, the second time," $W/3 $W/5
[ $(marks) = 0 ] || fail "entries are left in the index"
gofs_down
echo healed
