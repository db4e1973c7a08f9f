#!/bin/bash
# rebalanced.sh GOFS WHO VOLUME-TYPE...: a rebalance that WHO (gluster or gofs) began is cut short in the middle of
# files. The other one reads everything, finishes it, and adds bricks; then the first one reads everything again.
#
# Runs in namespaces as exchange.sh does, and ends with "rebalanced".
GOFS=$1; WHO=$2; shift 2
TYPE="$*"
. "$(dirname "$0")/setup.sh"

bricks() { # bricks SET...: those of some replica sets
	for s in "$@"; do for i in 1 2 3; do echo -n " $A:$W/b$i/v$s"; done; done
}

fill() {
	mkdir -p $M/d/sub $M/large
	for i in $(seq 100); do echo "file $i" >$M/d/file$i; done
	for i in $(seq 12); do head -c 2000000 /dev/urandom >$M/large/f$i; done
	for i in $(seq 30); do mv $M/d/file$i $M/d/renamed$i; done # most leave linkto files
	for i in $(seq 31 40); do mv $M/d/file$i $M/d/sub/; done
	for i in $(seq 41 45); do ln $M/d/file$i $M/d/sub/hard$i; done
	ln -s ../file50 $M/d/sub/soft; mkfifo $M/d/fifo
	chmod 4751 $M/d/file51 $M/large/f1; chmod 2770 $M/d/file52; chmod 1770 $M/large/f2; chown 12:34 $M/d/file53 $M/large/f3
	setfattr -n user.note -v text $M/d/file54 $M/large/f4 $M/d/sub
	touch -d '2001-02-03 04:05:06' $M/d/file55 $M/large/f5
	sync -f $M
	[ $(linktos) -gt 10 ] || fail "there are no linkto files"
}

linktos() { find $W/b1/v? -name .glusterfs -prune -o -type f -perm 1000 -size 0 -print | wc -l; }

# moving: the copies that are marked as on the move, on any brick. A file's own mode may have both bits, too.
moving() {
	find $W/b?/v? -name .glusterfs -prune -o -type f -perm -3000 -print0 |
		xargs -0r getfattr -h -n trusted.glusterfs.dht.linkto 2>/dev/null | sed -n 's/^# file: /\//p' || true
}

# moving_on_all: the names, from the volume's root, of files that are marked on all three bricks of their set. A
# process that is stopped may have sent the mark to two bricks only.
moving_on_all() { moving | sed "s|^$W/b./v./||" | sort | uniq -c | awk '$1 == 3 { print $2 }'; }

# at_least_moving N: a request that is on its way to the bricks may end a migration, so the files are counted twice.
at_least_moving() { [ $(moving_on_all | wc -l) -ge $1 ] && sleep 0.2 && [ $(moving_on_all | wc -l) -ge $1 ]; }

fail() { echo "$@"; moving; tail -n 30 $W/glog/*rebalance*.log $W/mount.log /var/log/glusterfs/v-rebalance.log 2>/dev/null; exit 1; }

# movers: the process that moves files. GlusterFS's is started by another one of that name.
movers() { pgrep -f '(--process-name|gofs) rebalance' || true; }

# cut_short N COMMAND...: rebalances, and kills the process that moves files when at least N are on the move. It runs
# for 2 ms at a time, so that this is not missed: gofs needs less than a second for all. GlusterFS's command returns
# after 5 s, when all could be over.
cut_short() {
	local n=$1 pids now; shift
	"$@" volume rebalance v start force &
	until pids=$(movers); [ -n "$pids" ]; do sleep 0.01; done
	while kill -STOP $pids; do
		now=$(movers)
		[ "$now" = "$pids" ] || { pids=$now; continue; }
		! at_least_moving $n || break
		kill -CONT $pids
		read -t 0.002 <>$W/never || true
	done
	[ -n "$pids" ] || fail "the rebalance was not cut short"
	[ -z "${DAEMON:-}" ] || kill -9 $DAEMON # else it starts another one
	kill -9 $pids
	echo "on the move:"; moving
}
mkfifo $W/never

# second_phase NAME: makes of a file on the move what GlusterFS leaves if it dies a moment later. The new copy is
# complete, but names the old one still. The old one is empty, and leads to the new one.
second_phase() {
	local name=$1 i old new
	for i in 1 2 3; do
		old=$(find $W/b$i/v?/$name -perm -3000)
		new=$W/b$i/v$(getfattr --only-values -n trusted.glusterfs.dht.linkto $old | tr -d '\0' | sed 's/.*-//')/$name
		cat $old >$new
		chown --reference=$old $new
		chmod $(printf %o $((0$(stat -c %a $old) & ~03000))) $new
		setfattr -n trusted.glusterfs.mdata -v $(getfattr -e hex -n trusted.glusterfs.mdata $old | sed -n 's/.*mdata=//p') $new
		truncate -s 0 $old
		chmod 1000 $old
	done
}

# crash: nothing is ended in order.
crash() {
	umount -l $M
	for p in $(pgrep -x glusterd) $(pgrep -x glusterfs) $(pgrep -x glusterfsd) $(pgrep -f "^$GOFS "); do kill -9 $p 2>/dev/null || true; done
	while pgrep -x glusterfsd >/dev/null || pgrep -f "^$GOFS " >/dev/null; do sleep 0.05; done
}

completed() { "$@" volume rebalance v status | tee $W/status | grep -q ' completed '; }

no_movers() { [ -z "$(movers)" ]; }

finish() { # finish COMMAND...: a whole rebalance
	"$@" volume rebalance v start force
	# GlusterFS, asked for the status just as its rebalance ended, never said completed. So it is asked afterwards.
	[ $other = gofs ] || eventually no_movers || fail "the rebalance does not end"
	eventually completed "$@" || { cat $W/status; fail "the rebalance does not end"; }
	awk '$NF ~ /^[0-9]+:/ && $5 > 0 { exit 1 }' $W/status || { cat $W/status; fail "files could not be moved"; }
	[ -z "$(moving)" ] || fail "files are still on the move"
}

case $WHO in
gluster) first() { gluster --mode=script "$@"; }; other() { $GOFS --mode=script "$@"; }; other=gofs ;;
gofs) first() { $GOFS --mode=script "$@"; }; other() { gluster --mode=script "$@"; }; other=gluster ;;
esac

BRICKS=$(bricks 0 1)
# By default gofs would keep each directory on one set, where renames leave no linkto files.
if [ $WHO = gofs ]; then gofs_up cluster.subvols-per-directory 100; else gluster_up; fi
fill; [ $WHO = gofs ] || gluster_again; show >$W/1
first volume add-brick v $(bricks 2) force
cut_short 2 first
# GlusterFS does not mend what is left of a migration, not even of its own (docs/design/disk-format.md). A client of gofs does.
[ $WHO = gluster ] || { find $M -ls >/dev/null; [ -z "$(moving)" ] || fail "files are on the move after a client has looked"; }
crash
[ $WHO = gofs ] || second_phase $(moving_on_all | head -1)

BRICKS=$(bricks 0 1 2); ${other}_up
# The crash can leave a file dirty. While GlusterFS heals it, it can show the disk's mtime instead of the xattr's.
settled() { show | cmp - $W/1; }
[ $other = gofs ] || eventually settled || true
show >$W/2
same "$other, after a rebalance that was cut short," $W/1 $W/2
finish other; show >$W/3
same "$other, after it finished the rebalance," $W/1 $W/3
other volume add-brick v $(bricks 3) force; finish other; show >$W/4
same "$other, with another replica set," $W/1 $W/4
[ $(find $W/b1/v3/d $W/b1/v3/large -type f -size +0 | wc -l) -gt 5 ] || fail "the new bricks have no files"
${other}_down

BRICKS=$(bricks 0 1 2 3); ${WHO}_up; show >$W/5
same "$WHO, in the end," $W/1 $W/5
${WHO}_down
echo rebalanced
