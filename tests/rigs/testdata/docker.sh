#!/bin/sh
# Starts Docker on a test machine, now and at boot, and gives it the image busybox. Containers get no networks.
set -eu
mkdir -p /etc/docker
echo '{"iptables": false, "bridge": "none"}' >/etc/docker/daemon.json
systemctl enable --now docker

mkdir -p /run/busybox/bin
cp /bin/busybox /run/busybox/bin
chroot /run/busybox /bin/busybox --install -s /bin
tar -cC /run/busybox . | docker import - busybox
