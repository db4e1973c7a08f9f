#!/bin/bash
# checksums.sh GOFS VOLUME-TYPE...: GlusterFS does not notice gofs's checksums, and what it changes is not taken for rot.
GOFS=$1; shift
TYPE="$*"
. "$(dirname "$0")/setup.sh"
set -E; trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
mkdir $W/twin
head -c 2M /dev/urandom >$W/twin/large
echo small >$W/twin/small
scrubbed() { $GOFS job list v | grep 'scrub  *completed'; }

gofs_up features.bitrot on
cp $W/twin/* $M
sync -f $M
eventually unmarked
gofs_down
getfattr -m gofs $W/b1/v/large | grep gofs

gluster_up
getfattr -m - $M/* >$W/xattrs
if grep gofs $W/xattrs; then false; fi
for f in $M/* $W/twin/*; do # neither the size nor the time gives it away
	touch -r $f $W/time
	echo new | dd of=$f conv=notrunc,fsync status=none
	touch -r $W/time $f
done
eventually unmarked
gluster_down

gofs_up features.bitrot on
diff -r $W/twin $M
eventually scrubbed
$GOFS volume bitrot v scrub status | grep -x 'Error count: 0'
gofs_down
echo exchanged
