#!/bin/sh
# uml-disk.sh DIR PREPARED SHARED creates DIR/root.img, the root filesystem of a server that boots systemd under User
# Mode Linux. It needs a mount namespace of its own.
set -eu
dir=$1 prepared=$2 shared=$3
cd "$dir"
mkdir upper work root
mount -t overlay -o "lowerdir=$prepared/debian,upperdir=upper,workdir=work,volatile" overlay root
mount --mkdir --bind -o ro "$shared" root/shared
mount -t proc proc root/proc
chroot root sh -ec 'cp -s /shared/archives/*.deb /var/cache/apt/archives
	DEBIAN_FRONTEND=noninteractive apt-get install -y --no-download --no-install-recommends cryptsetup kmod udev
	dpkg -i /shared/gofs_*.deb'
umount root/shared root/proc
cp -a /usr/lib/uml/modules root/usr/lib

cd root/etc
echo s1 >hostname
printf '127.0.0.1 localhost\n10.55.0.1 s1\n' >hosts
printf 'auto lo\niface lo inet loopback\nup ip address add 10.55.0.1 dev lo\n' >network/interfaces
: >resolv.conf
# Each line on tty1 is a script in base64. The answer is "@", its exit status, and its output in base64.
cat >commands.sh <<'END'
stty -echo
echo @ready
while read -r line; do
	sh -ec "$(echo "$line" | base64 -d)" >/run/output 2>&1 </dev/null
	echo "@$? $(base64 -w0 /run/output)"
done
END
cat >systemd/system/commands.service <<'END'
[Unit]
After=multi-user.target
[Service]
ExecStart=sh /etc/commands.sh
StandardInput=tty
TTYPath=/dev/tty1
[Install]
WantedBy=multi-user.target
END
cd "$dir"
chroot root systemctl enable gofsd commands
chroot root systemctl mask containerd cron getty.target timers.target e2scrub_reap
mkfs.ext4 -q -O ^has_journal -d root root.img 2G
