#!/bin/bash
# used_bricks.sh GOFS: which bricks of real GlusterFS gofs accepts, and what it leaves of the old volume.
GOFS=$1
. "$(dirname "$0")/setup.sh"

old() { gluster --mode=script volume "$@"; }
new() { $GOFS --mode=script volume "$@"; }

populate() { # populate VOLUME
	old start $1
	eventually mount -t glusterfs $A:/$1 $M
	echo text >$M/file
	eventually umount $M
	old stop $1
}

refused() { # refused REASON ARGUMENT...
	if new create "${@:2}" force >$W/out 2>&1 || ! grep "$1" $W/out; then
		echo "not refused because of $1: $(cat $W/out)"
		exit 1
	fi
}

glusterd -N >$W/glusterd.out 2>&1 &
GLUSTERD=$!
eventually gluster --mode=script pool list
old create e disperse 3 $A:$W/b{1,2,3}/e force
for v in s w v; do old create $v $A:$W/b1/$v force; done
old set s features.shard on
old set w features.worm on
for v in e s w; do populate $v; done
old start v
old quota v enable
eventually mount -t glusterfs $A:/v $M
mkdir $M/limited
echo text | tee $M/file >$M/limited/file
eventually old quota v limit-usage /limited 10MB 70
old quota v limit-objects /limited 5
eventually umount $M
old stop v
kill $GLUSTERD
wait $GLUSTERD || true

TYPE="" BRICKS=$A:$W/b1/v
gofs_up
grep -q text $M/file
inherited() { new quota v list | grep -E '^/limited +10.0MB +70%.* 4.0KB'; }
enforced() { ! truncate -s +11M $M/limited/file 2>$W/out && grep 'quota exceeded' $W/out; }
eventually inherited
new quota v list-objects | grep -E '^/limited +5 +80%\(4\) +1 +1 +3 '
eventually enforced
refused dispersed e replica 3 $A:$W/b{1,2,3}/e
new create s $A:$W/b1/s force 2>&1 | grep "features.shard has been turned on"
refused WORM renamed $A:$W/b1/w
echo more >>$M/file
gofs_down

# The old glusterd, with its old configuration, still accepts the brick.
glusterd -N >$W/glusterd.out 2>&1 &
eventually gluster --mode=script pool list
old start v
eventually mount -t glusterfs $A:/v $M
grep -q more $M/file
eventually umount $M
echo checked
