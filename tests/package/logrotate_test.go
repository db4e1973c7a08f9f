package package_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// TestLogrotate: after logrotate has run with the packaged configuration, the same processes are running, and none has
// a rotated log open. They use their default directories and the command line of gofsd.service, so the test has
// namespaces of its own, in which the mounts of other tests must not live on.
func TestLogrotate(t *testing.T) {
	tier.Root(t)
	tier.Needs(t, "logrotate")
	dir := t.TempDir()
	if _, err := gofsd.Build(dir); err != nil {
		t.Fatal(err)
	}
	script := `
awk '$2 ~ "^/tmp/" { print $2 }' /proc/mounts | while read -r m; do umount -l "$m"; done 2>/dev/null
set -e
await() { i=0; until "$@" >/dev/null 2>&1; do i=$((i+1)); [ $i -lt 300 ] || { echo "in vain: $*"; "$@"; exit 1; }; sleep 0.1; done; }
install -m 644 ../../dist/gofs.logrotate $1/conf
cd $1; PATH=$1:$PATH
for d in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 none $d; done
ip link set lo up; ip addr add 10.97.0.1/32 dev lo
$1/gofs daemon &
await gofs pool list
gofs volume create v replica 2 10.97.0.1:$1/a 10.97.0.1:$1/b force
gofs volume set v gluster-clients on nfs.disable off
gofs volume start v
mkdir device; gofs device add 10.97.0.1:$1/device force
gofs volume set all cluster.brick-multiplex on
gofs volume create small size 100M none
gofs s3 bucket create bucket v
mkdir mnt; gofs mount 10.97.0.1:/v mnt
await sh -c 'cat /var/log/gofs/heald*.log | grep .'
await test -S /run/gofs/gofs.nfs.socket -a -S /run/gofs/gofs.gateway.socket -a -S /run/gofs/gofs.s3.socket
ls /var/log/gofs/bricks/shared-*.log
for log in /var/log/gofs/*.log /var/log/gofs/bricks/*.log; do echo "an empty log is not rotated" >>$log; done
before=$(pgrep -f 'gofs (daemon|brick|heald|mount|gateway|nfs)|gofs-s3 s3')
logrotate -f -s state conf
await sh -c '! ls -l /proc/[0-9]*/fd/* | grep "log[.]1"'
kill -0 $before
umount mnt
kill -TERM $!; wait $!
grep -q "is ready" /var/log/gofs/gofsd.log.1
grep -q "the daemon is stopping" /var/log/gofs/gofsd.log
`
	if err := os.WriteFile(dir+"/script", []byte(script), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
		"sh", dir+"/script", dir).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
