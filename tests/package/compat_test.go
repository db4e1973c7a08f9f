package package_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// TestCompat checks how gofs-gluster-compat gets along with GlusterFS's packages. tests/rigs puts it to use.
func TestCompat(t *testing.T) {
	tier.Root(t)
	built := packages(t) + "/gofs-gluster-compat"
	for _, sbin := range [][]string{{"sbin", "usr/sbin"}, {"usr/sbin", "usr/sbin"}, {"sbin", "sbin"}} {
		cmd := exec.Command("sh", "-exc", besideGlusterFS, "sh", built, sbin[0], sbin[1])
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("mount.glusterfs in %v: %v\n%s", sbin, err, out)
		}
	}
	rpm := output(t, "sh", "-c", `rpm -qlvp "$0"*.rpm; rpm -qp --conflicts "$0"*.rpm`, built)
	for _, want := range []string{"/usr/sbin/gluster -> ../bin/gofs", "/usr/sbin/mount.glusterfs -> ../bin/gofs",
		"/var/lib/gofs/hooks/glusterd -> /var/lib/glusterd/hooks", "glusterfs-cli", "glusterfs-fuse"} {
		if !strings.Contains(rpm, want+"\n") {
			t.Errorf("no %q in\n%s", want, rpm)
		}
	}
}

// besideGlusterFS installs the package $1 in a directory that has a stand-in for GlusterFS, with its mount helper in
// $2. It removes it again, once right away and once after GlusterFS has been upgraded and has the helper in $3.
const besideGlusterFS = `mkdir -p root/var/lib/dpkg root/usr/sbin; ln -s usr/sbin root/sbin
pkg() { dpkg --root="$PWD/root" --force-depends --force-script-chrootless --log=/dev/null "$@"; }
glusterfs() {
	mkdir -p $1/DEBIAN $1/usr/sbin $1/sbin
	printf 'Package: glusterfs\nVersion: %s\nArchitecture: all\nMaintainer: -\nDescription: -\n' $1 >$1/DEBIAN/control
	echo $1 | tee $1/usr/sbin/gluster $1/$2/mount.glusterfs
	dpkg-deb --build $1; pkg --install $1.deb
}
glusterfs 10 $2
for version in 10 11; do
	pkg --install "$1"*.deb; pkg --install "$1"*.deb
	[ $version = 10 ] || glusterfs 11 $3
	grep -x $version root/sbin/gluster.distrib
	[ "$(readlink root/var/lib/gofs/hooks/glusterd)" = /var/lib/glusterd/hooks ]
	for f in gluster mount.glusterfs; do [ "$(readlink root/sbin/$f)" = ../bin/gofs ]; done
	pkg --purge gofs-gluster-compat
	for f in gluster mount.glusterfs; do grep -x $version root/sbin/$f; done
	[ $(ls root/sbin/ | wc -l) = 2 ]; [ ! -s root/var/lib/dpkg/diversions ]
done`
