# What the .deb and the .rpm hold; "make package" fills $ROOT with "make install".
name: gofs
version: ${VERSION}
release: ${REVISION}
arch: ${ARCH}
platform: linux
section: admin
priority: optional
maintainer: gofs maintainers <maintainers@gofs.example>
vendor: gofs
license: Apache-2.0
description: |
  distributed filesystem in the format of GlusterFS
  Combines directories on ordinary servers into volumes, optionally replicated.
  One program provides the daemon, the bricks, the client and the command line, and another
  the S3 server.

contents:
  - {src: "${ROOT}/usr/bin/gofs", dst: /usr/bin/gofs, expand: true}
  - {src: "${ROOT}/usr/bin/gofs-s3", dst: /usr/bin/gofs-s3, expand: true}
  - {src: ../bin/gofs, dst: /usr/sbin/mount.gofs, type: symlink}
  - {src: ../bin/gofs, dst: /usr/sbin/mount.fuse.gofs, type: symlink}
  - {src: ../bin/gofs, dst: /usr/sbin/mount.fuseblk.gofs, type: symlink}
  - {src: "${ROOT}/usr/lib/gofs/stop-bricks", dst: /usr/lib/gofs/stop-bricks, expand: true}
  - {src: "${ROOT}/usr/lib/systemd/system/*.service", dst: /usr/lib/systemd/system/, expand: true}
  - {src: "${ROOT}/etc/logrotate.d/gofs", dst: /etc/logrotate.d/gofs, type: config|noreplace, expand: true}
  - {src: "${ROOT}/usr/share/man/man8/*.8.gz", dst: /usr/share/man/man8/, expand: true}
  - {src: "${ROOT}/usr/share/doc/gofs/*", dst: /usr/share/doc/gofs, expand: true} # a final / would flatten it
  - {src: "${ROOT}/usr/share/bash-completion/completions/gofs", dst: /usr/share/bash-completion/completions/gofs, expand: true}
  - {src: "${ROOT}/usr/share/fish/vendor_completions.d/gofs.fish", dst: /usr/share/fish/vendor_completions.d/gofs.fish, expand: true}
  - {src: "${ROOT}/usr/share/zsh/site-functions/_gofs", dst: /usr/share/zsh/vendor-completions/_gofs, packager: deb, expand: true}
  - {src: "${ROOT}/usr/share/zsh/site-functions/_gofs", dst: /usr/share/zsh/site-functions/_gofs, packager: rpm, expand: true}
  - {dst: /var/lib/gofs, type: dir, file_info: {mode: 0755}}
  - {dst: /var/log/gofs, type: dir, file_info: {mode: 0755}}

scripts:
  postinstall: ./postinstall.sh
  preremove: ./preremove.sh
  postremove: ./postremove.sh

rpm:
  buildhost: localhost # the default is the name of the machine

overrides:
  deb:
    depends: [fuse3]
    recommends: [xfsprogs, dbus, attr, logrotate, procps]
  rpm:
    depends: [fuse3]
    recommends: [xfsprogs, dbus, attr, logrotate, procps-ng]
