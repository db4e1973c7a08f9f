#!/bin/bash
# dispersed.sh GOFS BRICKS REDUNDANCY: GlusterFS writes a dispersed volume without its first bricks. gofs reads, changes
# and heals it. GlusterFS then reads it without its last bricks, so that it needs the fragments that gofs has rebuilt.
GOFS=$1 WIDTH=$2 R=$3
TYPE="disperse $WIDTH redundancy $R"
. "$(dirname "$0")/setup.sh"
. "$(dirname "$0")/changes.sh"

fail() { echo "$@"; cat $W/info; tail -20 $W/glog/heald*.log $W/mount.log; exit 1; }

connected() { [ $(cat $M/.meta/graphs/active/v-client-*/private | grep -c '^connected = 1') = $1 ]; }

kill_bricks() { # kill_bricks FIRST: R of GlusterFS's
	eventually connected $WIDTH
	for i in $(seq $1 $(($1 + R - 1))); do kill -9 $(pgrep -f "glusterfsd .*$W/b$i/v"); done
	eventually connected $((WIDTH - R))
}

refused() { # refused REASON ARGUMENT...
	if $GOFS --mode=script volume create v "${@:2}" force >$W/info 2>&1 || ! grep -q "$1" $W/info; then
		fail "not refused because of $1: ${*:2}"
	fi
}

# twin NAME writes the same file under either system.
twin() { seq 30000 >$M/$1; echo middle | dd of=$M/$1 bs=7 seek=999 conv=notrunc status=none; truncate -s 99999 $M/$1; }
stored() { sha256sum <$1; getfattr --absolute-names -d -e hex -m '^trusted.(afr|ec.[^vd])' $1 | tail -n +2; }

gluster_up
eventually connected $WIDTH
before 1; twin theirs
eventually unmarked
kill_bricks 1; missed 1
sleep 2 # GlusterFS stores sizes and versions a second after the last change
gluster_again; show >$W/1
[ $(marks) -gt 20 ] || fail "GlusterFS left nothing to heal"
gluster_down

gofs_daemon
set -- $BRICKS
refused "wrong order" $TYPE $(printf '%s\n' $BRICKS | tac)
refused "wrong order" $TYPE $1 $3 $2 ${@:4}
refused "dispersed volume" replica 3 $BRICKS
[ $R = 1 ] || refused "another disperse count" disperse $WIDTH redundancy 1 $BRICKS
kill $DAEMON; wait $DAEMON || true

gofs_up cluster.disperse-self-heal-daemon off
show >$W/2; same "gofs before healing" $W/1 $W/2
also 1; show >$W/1
$GOFS --mode=script volume heal v enable
eventually zero $GOFS && eventually unmarked || fail "gofs does not heal what GlusterFS left"
show >$W/2; same "gofs after healing" $W/1 $W/2
before 2; missed 2; twin ours; show >$W/1
eventually unmarked
gofs_down
for b in $W/b?/v; do
	same "$b/ours" <(stored $b/theirs) <(stored $b/ours)
	[ -z "$(ls $b/.glusterfs/gofs-redo)" ] || fail "$b keeps redo logs"
done

gluster_up
kill_bricks $((WIDTH - R + 1))
show >$W/2; same "GlusterFS" $W/1 $W/2
also 2; sleep 2; gluster_again; show >$W/1
gluster_down
gofs_up; eventually zero $GOFS || fail "gofs does not heal the second time"
show >$W/2; same "gofs, the second time," $W/1 $W/2
gofs_down
echo exchanged
