#!/bin/sh
# deps.sh demo|test|test-all|bench|bench-all|bench-s3|model|site installs the programs which that target of the Makefile uses, and no others.
# It does nothing if they are all present. Where it cannot install them (no apt-get, or not root) it names them,
# prints the command that would, and fails. No service of a package that it installs is started or left enabled.
set -eu

# Each row has a program (or the pattern of an absolute path), its Debian package, its Fedora package ("-" if there is
# none) and the targets that use it. test-all also uses everything that test does.
table='
mount            mount                    util-linux                     demo,test,bench,bench-all,bench-s3
setsid           util-linux               util-linux                     demo,test,bench,bench-all,bench-s3
mkfs.xfs         xfsprogs                 xfsprogs                       demo,test,bench,bench-all,bench-s3
mkfs.btrfs       btrfs-progs              btrfs-progs                    test
getfattr         attr                     attr                           demo,test,bench,bench-all
fusermount3      fuse3                    fuse3                          test,bench,bench-all,bench-s3
fio              fio                      fio                            test,bench-all
git              git                      git                            test,bench,bench-all
glusterd         glusterfs-server         glusterfs-server               test,bench,bench-all
ip               iproute2                 iproute                        test,bench,bench-all,bench-s3
ps               procps                   procps-ng                      test,bench,bench-all
rsync            rsync                    rsync                          test,bench-all
sqlite3          sqlite3                  sqlite                         test,bench,bench-all
tc               iproute2                 iproute-tc                     bench
ceph             ceph-common              ceph-common                    bench
ceph-fuse        ceph-fuse                ceph-fuse                      bench
ceph-mds         ceph-mds                 ceph-mds                       bench
ceph-mon         ceph-mon                 ceph-mon                       bench
ceph-osd         ceph-osd                 ceph-osd                       bench
mfschunkserver   moosefs-chunkserver      -                              bench
mfsmaster        moosefs-master           -                              bench
mfsmount         moosefs-client           -                              bench
sshd             openssh-server           openssh-server                 bench-all
logrotate        logrotate                logrotate                      test
mkfs.ext4        e2fsprogs                e2fsprogs                      test
chattr           e2fsprogs                e2fsprogs                      bench-s3
python3          python3                  python3                        test
setfacl          acl                      acl                            test
chromedriver     chromium-driver          chromedriver                   test-all
chromium         chromium                 chromium                       test-all
dbench           dbench                   dbench                         test
curl             curl                     curl                           test-all
debootstrap      debootstrap              debootstrap                    test-all
dmsetup          dmsetup                  device-mapper                  test-all
dockerd          docker.io                moby-engine                    test-all
exportfs         nfs-kernel-server        nfs-utils                      test-all
ganesha.nfsd     nfs-ganesha              nfs-ganesha                    test-all,bench-all
gcc              gcc                      gcc                            test,model
keepalived       keepalived               keepalived                     test-all
linux.uml        user-mode-linux          -                              test-all
lvm              lvm2                     lvm2                           test-all
mkdocs           mkdocs                   mkdocs                         test-all,site
modprobe         kmod                     kmod                           test-all
nfs-cat          libnfs-utils             libnfs-utils                   test
promtool         prometheus               golang-github-prometheus       test-all
qemu-arm-static  qemu-user-static         qemu-user-static               test-all
qemu-img         qemu-utils               qemu-img                       test-all
rpcbind          rpcbind                  rpcbind                        test-all,bench-all
rpm              rpm                      rpm                            test-all
smbclient        smbclient                samba-client                   test-all
smbd             samba                    samba                          test-all
spin             spin                     -                              test,model
systemd-analyze  systemd                  systemd                        test-all
thin_check       thin-provisioning-tools  device-mapper-persistent-data  test-all
/usr/include/stdio.h                       libc6-dev        glibc-devel  test,model
/usr/lib/*/ganesha/libfsalvfs.so           nfs-ganesha-vfs  -            test-all
/usr/lib/*/ganesha/libfsalgluster.so       nfs-ganesha-gluster  -        test-all,bench-all
/usr/lib/*/qemu/block-gluster.so           qemu-block-extra     -        test-all
/usr/lib/*/samba/vfs/glusterfs.so          samba-vfs-modules    -        test-all
/usr/lib/postgresql/*/bin/initdb           postgresql       -            test-all
/usr/libexec/ctdb/ctdb_mutex_fcntl_helper  ctdb             ctdb         test-all
/usr/share/mkdocs/themes/material          mkdocs-material  -            test-all,site
'

say() { echo "deps: $*" >&2; }

present() {
	case $1 in
	/*) ls $1 >/dev/null 2>&1 ;; # unquoted: it is a pattern
	*) command -v "$1" >/dev/null 2>&1 ;;
	esac
}

target=${1:-}
case $target in
demo | test | test-all | bench | bench-all | bench-s3 | model | site) ;;
*) say "usage: deps.sh demo|test|test-all|bench|bench-all|bench-s3|model|site" && exit 2 ;;
esac

programs="" debian="" fedora="" debian_only=""
while read -r program deb rpm targets; do
	case "$target:,$targets," in
	*",$target,"* | test-all:*,test,*) ;;
	*) continue ;;
	esac
	present "$program" && continue
	programs="$programs ${program##*/}" debian="$debian $deb"
	if [ "$rpm" = - ]; then debian_only="$debian_only $deb"; else fedora="$fedora $rpm"; fi
done <<END
$table
END
[ -n "$programs" ] || exit 0

if ! present apt-get; then
	say "make $target needs programs that are not installed:$programs"
	[ -z "$fedora" ] || say "on Fedora, RHEL and their relatives, install them with: dnf install$fedora"
	[ -z "$debian_only" ] || say "the tests know these only as Debian packages them:$debian_only"
	exit 1
fi
if [ "$(id -u)" != 0 ]; then
	say "make $target needs programs that are not installed:$programs"
	say "run it as root, or install them with: sudo apt-get install$debian"
	exit 1
fi

# Debian's packages start their services and enable them for the next boot. policy-rc.d prevents the first. The second
# is undone by removing the links that the installation added, which also covers packages that came as dependencies.
# DPKG_ROOT is dpkg's own name for the root of the system that it installs into.
policy=${DPKG_ROOT:-}/usr/sbin/policy-rc.d
enabled() { find "${DPKG_ROOT:-}/etc/systemd/system" -type l \( -path '*.wants/*' -o -path '*.requires/*' \) 2>/dev/null || true; }
before=$(enabled)
own_policy=""
finish() {
	[ -z "$own_policy" ] || rm -f "$policy"
	enabled | grep -vxF "$before" | while read -r link; do rm -f "$link"; done
}
trap finish EXIT
trap 'exit 130' HUP INT TERM
if [ ! -e "$policy" ]; then
	own_policy=yes
	printf '#!/bin/sh\nexit 101\n' >"$policy"
	chmod +x "$policy"
fi

say "installing$debian"
install() { DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends $debian >/dev/null; }
install 2>/dev/null && exit 0
apt-get update >/dev/null || true # a new machine has no package lists, or outdated ones
install || { say "apt-get could not install$debian; fix the error above and try again" && exit 1; }
