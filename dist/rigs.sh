#!/bin/sh
# rigs.sh [debian] [kubernetes] [sidecars] [applications] [s3clients] downloads and builds what tests/rigs needs, and the
# S3 clients of tests/pool; by default all of it. The tests cannot do it themselves, because they have no network.
# rigs.sh s3servers downloads the peers of make bench-s3.
#
# The first run takes about ten minutes. The results (2 GB) are kept in ~/.cache/gofs, which all working trees share
# and which is safe to delete, and are linked from bin/rigs.
set -eu
cd "$(dirname "$0")/.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/gofs

debian_release=bookworm
debian_packages=systemd,systemd-sysv,libpam-systemd,dbus,ifupdown,iproute2,fuse3,xfsprogs,procps,logrotate,openssl
debian_packages=$debian_packages,containerd,runc,containernetworking-plugins,iptables,busybox-static,buildah,docker.io
conda_packages="kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16 kubernetes-helm=4.2.0"
applications="cryptsetup kmod udev libvirt-daemon-system openssh-server qemu-system-x86 qemu-utils"
applications="$applications acl attr postgresql restic s3cmd sqlite3"
s3_clients="awscli=2.36.47 boto3=1.43.107 rclone=1.73.3 restic=0.18.1 s3cmd=2.4.0"
s3_servers="garage=2.2.0 minio-server=2025.01.20.14.49.07 seaweedfs=4.18"

# The root filesystem of the machines. The mount namespace keeps an interrupted run from leaving /proc mounted in it.
debian() {
	unshare --mount debootstrap --variant=minbase --include="$debian_packages" "$debian_release" "$1"
	rm "$1"/var/cache/apt/archives/*.deb
}

# from_conda_forge DIR PACKAGES
from_conda_forge() {
	if ! command -v micromamba; then
		echo "these come from conda-forge: $2; install micromamba and try again" && exit 1
	fi
	micromamba create --yes --prefix "$1" --override-channels --channel conda-forge $2
}

kubernetes() { from_conda_forge "$1" "$conda_packages"; }

# Debian's awscli and boto3 are too old to send checksums in trailers, as current ones do by default.
s3clients() { from_conda_forge "$1" "$s3_clients"; }

s3servers() { from_conda_forge "$1" "$s3_servers"; }

# The chart's sidecar programs, compiled without optimization to save time, and the definitions of snapshot resources.
sidecars() {
	CGO_ENABLED=0 go -C dist/sidecars build -gcflags='all=-N -l -dwarf=false' -ldflags=-s -o "$1/" tool
	client=$(go -C dist/sidecars list -m -f '{{.Dir}}' github.com/kubernetes-csi/external-snapshotter/client/v8)
	install -D -m 0644 -t "$1/crd" "$client"/config/crd/snapshot.*.yaml
}

# The packages that pages of the guide install, with what they depend on, in the form of apt's cache. Needs debian.
applications() {
	mkdir -p "$1/archives/partial"
	root=$PWD/bin/rigs/debian
	apt-get -o Dir="$root" -o Dir::State::status="$root/var/lib/dpkg/status" -o Dir::Cache="$1" -o Debug::NoLocking=1 \
		install --yes --download-only --no-install-recommends $applications
}

# prepare PART INPUTS calls the function PART, unless the cache already has its result for these inputs.
prepare() (
	dir=$cache/$1-$(echo "$2" | sha256sum | cut -c-12)
	exec 9>"$dir.lock"
	flock 9
	if [ ! -e "$dir.done" ]; then
		echo "rigs: preparing $dir" >&2
		rm -rf "$dir"
		trap '[ -e "$dir.done" ] || tail "$dir.log" >&2' EXIT
		("$1" "$dir") >"$dir.log" 2>&1
		touch "$dir.done"
	fi
	ln -sfn "$dir" "bin/rigs/$1"
)

mkdir -p "$cache" bin/rigs
[ $# -gt 0 ] || set -- debian kubernetes sidecars applications s3clients
for part; do
	case $part in
	debian) prepare debian "$debian_release $debian_packages" ;;
	kubernetes) prepare kubernetes "$conda_packages" ;;
	sidecars) prepare sidecars "$(cat dist/sidecars/go.mod)" ;;
	applications) prepare applications "$applications $(readlink bin/rigs/debian)" ;;
	s3clients) prepare s3clients "$s3_clients" ;;
	s3servers) prepare s3servers "$s3_servers" ;;
	*) echo "usage: rigs.sh [debian] [kubernetes] [sidecars] [applications] [s3clients] [s3servers]" >&2 && exit 2 ;;
	esac
done
