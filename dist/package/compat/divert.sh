#!/bin/sh
# The .deb's preinst and postrm. GlusterFS's programs are set aside instead of removed, because "gofs adopt --undo" needs
# glusterfs-server, which depends on them.
set -e
case "$1" in
install) action=--add ;;
remove | abort-install | disappear) action=--remove ;;
*) exit 0 ;;
esac
divert() { dpkg-divert --package gofs-gluster-compat "$1" --divert "$2$3" $action "$2"; }

# Depending on the release, dpkg knows the mount helper in /sbin or in /usr/sbin, which are one directory. The two need
# different suffixes, or an upgrade from one to the other would delete the new file along with the old.
rename=--no-rename
if dpkg-query --search /sbin/mount.glusterfs >/dev/null 2>&1; then rename=--rename; fi
divert $rename /sbin/mount.glusterfs .distrib-sbin
divert --rename /usr/sbin/mount.glusterfs .distrib
divert --rename /usr/sbin/gluster .distrib
