#!/bin/bash
# The only program of a guest with an empty disk: see TestLinuxNFSClient. $gofs is the binary.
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
forget() { sync -f /run/mnt && echo 3 >/proc/sys/vm/drop_caches; }
describe() { (cd $1 && find . -printf '%p %y %m %U %G %l %T@\n' | sort); }

setsid $gofs daemon --address $host --workdir /run/work --logdir /run/log &
eventually g pool list
g volume create v $host:/run/disk/{a,b} force
g volume set v nfs.disable off auth.allow $host
g volume start v
eventually showmount -e $host
showmount -e $host | grep '^/v '
mount -o nolock $host:/v /run/mnt
grep /run/mnt /proc/mounts | grep vers=3

echo "$SECONDS s: a tree with every kind of inode"
mkdir /run/tree
cp -a /usr/share/common-licenses /run/tree
(cd /run/tree && mkfifo fifo && mknod null c 1 3 && date >$'caf\xe9' && ln $'caf\xe9' linked && chown -h 7:8 * && chmod 4750 linked)
cp -a /run/tree /run/mnt
forget
describe /run/tree >/run/wanted
describe /run/mnt/tree | diff /run/wanted -
diff -r /run/tree/common-licenses /run/mnt/tree/common-licenses
[ "$(stat -c '%t %T' /run/mnt/tree/null) $(stat -c %h /run/mnt/tree/linked)" = '1 3 2' ]
df /run/mnt

echo "$SECONDS s: unsynced writes, an open file and a listing outlive the server"
python3 - <<'END'
import os, random, sqlite3
def kill():
    os.kill(int(open('/run/gofs/vols/gofs.nfs/gofs.nfs.pid').read()), 9)
os.chdir('/run/mnt')
want, fd = bytearray(), os.open('random', os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o444)
for step in range(150):
    at, n, kind = random.randrange(3 << 20), random.randrange(1, 200000), random.random()
    if kind < 0.6:
        data = random.randbytes(n)
        want.extend(bytes(max(0, at - len(want))))
        want[at:at + n] = data
        os.pwrite(fd, data, at)
    elif kind < 0.7:
        want = want[:at].ljust(at, b'\0')
        os.ftruncate(fd, at)
    else:
        os.fsync(fd)
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        assert os.pread(fd, n, at) == want[at:at + n], step
    if step == 70:
        kill()
        os.fsync(fd)
os.close(fd)
assert open('random', 'rb').read() == want

db = sqlite3.connect('db')
db.execute('create table t(x)')
for i in range(10):
    db.executemany('insert into t values(?)', [('x' * 500,)] * 50)
    db.commit()
assert db.execute('pragma integrity_check').fetchone() == ('ok',)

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
umount /run/mnt
mount -o nolock $host:/v /run/mnt
date >/run/mnt/file
echo "all is well"
