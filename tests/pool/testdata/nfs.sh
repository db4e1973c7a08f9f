#!/bin/bash
# The only program of a guest with an empty disk: see TestNFSOnOneMachine. $gofs is the binary.
[ $$ = 1 ] && [ -b /dev/ubda ] || exit 2 # it formats a disk, and powers off
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
trap 'tail -n 20 /run/log/gofs.nfs.log; dmesg | tail -n 5; echo o >/proc/sysrq-trigger' EXIT
trap 'echo "failed in line $LINENO"' ERR
set -e
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
mkdir -p /run/root/lib /run/mnt /run/disk
ln -s /usr/lib/uml/modules /run/root/lib
modprobe -d /run/root -a nfsv3 nfsv4
hostname guest
ip link set lo up
mkfs.xfs -q /dev/ubda
mount /dev/ubda /run/disk

host=10.0.0.1
ip address add $host/24 dev lo # rpcbind tells clients only of such addresses
g() { $gofs --mode=script "$@" >/dev/null; }
eventually() { for ((end = SECONDS + 90; SECONDS < end; )); do "$@" &>/dev/null && return; sleep 0.5; done; "$@"; }

setsid $gofs daemon --address $host --workdir /run/work --logdir /run/log &
eventually g pool list
g volume create v $host:/run/disk/{a,b} force
g volume set v nfs.disable off auth.allow $host
g volume start v
eventually showmount -e $host
showmount -e $host | grep '^/v '
mount -o nolock $host:/v /run/mnt
grep /run/mnt /proc/mounts | grep vers=3

echo "$SECONDS s: a listing outlives the server"
python3 - <<'END'
import os
def kill():
    os.kill(int(open('/run/gofs/vols/gofs.nfs/gofs.nfs.pid').read()), 9)
os.chdir('/run/mnt')
os.mkdir('many')
names = sorted('%0200d' % i for i in range(300))
for name in names:
    os.mkfifo('many/' + name)
open('/proc/sys/vm/drop_caches', 'w').write('3')
listing = os.scandir('many')
first = next(listing).name
kill()
assert sorted([first] + [e.name for e in listing]) == names
END
rm -r /run/mnt/*
[ -z "$(ls -A /run/mnt)" ]

echo "$SECONDS s: with rpcbind"
g volume set v nfs.disable on
eventually eval "! pgrep -f '^$gofs nfs'"
mkdir /run/rpcbind
chown _rpc /run/rpcbind
rpcbind
g volume set v nfs.disable off
eventually showmount -e $host
eventually rpcinfo -d 100021 4 # as the machine's own lockd does after its last unmount
eventually eval "rpcinfo -p $host | grep ' 4 *tcp *2049 *nlockmgr'"
umount /run/mnt
mount -o nolock $host:/v /run/mnt
date >/run/mnt/file
echo "all is well"
