# The package that gives gofs GlusterFS's names; see docs/manual/gluster-scripts.md.
name: gofs-gluster-compat
version: ${VERSION}
release: ${REVISION}
arch: all
platform: linux
section: admin
priority: optional
maintainer: gofs maintainers <maintainers@gofs.example>
vendor: gofs
license: Apache-2.0
description: |
  gofs under the names gluster and mount.glusterfs
  Lets scripts, fstab lines and hook scripts that were written for GlusterFS
  work with gofs.
depends: [gofs]

contents:
  - {src: ../bin/gofs, dst: /usr/sbin/gluster, type: symlink}
  - {src: ../bin/gofs, dst: /usr/sbin/mount.glusterfs, type: symlink}
  - {dst: /var/lib/gofs/hooks, type: dir, file_info: {mode: 0755}}
  # Without a mode, nfpm turns this into a directory if the build machine has GlusterFS.
  - {src: /var/lib/glusterd/hooks, dst: /var/lib/gofs/hooks/glusterd, type: symlink, file_info: {mode: 0777}}

rpm:
  buildhost: localhost # the default is the name of the machine

overrides:
  deb:
    scripts:
      preinstall: ./compat/divert.sh
      postremove: ./compat/divert.sh
  rpm:
    conflicts: [glusterfs-cli, glusterfs-fuse] # rpm has no diversions
