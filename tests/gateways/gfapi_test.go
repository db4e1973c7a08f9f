package gateways

import (
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// Programs with libgfapi use a gateway on their own machine, as docs/manual/gluster-clients.md describes.
func TestGlusterPrograms(t *testing.T) {
	s := newSite(t)
	tier.Needs(t, "qemu-img", "fio", "smbclient", "nfs-cat")
	g := s.newGateway("h", "10.78.0.10")
	t.Cleanup(func() {
		if log, _ := s.try("tail -n 30 " + g.dir + "/*.log"); t.Failed() {
			t.Log(log)
		}
	})
	page, err := os.ReadFile("../../docs/manual/gluster-clients.md")
	if err != nil {
		t.Fatal(err)
	}
	s.page = string(page)
	on := "cd " + g.dir + "; " + in(g.name)
	soon := func(line string) { s.eventually(func() error { _, err := s.try(on + line); return err }) }
	s.sh("ip -n %s link set eth0 up && head -c 20M /dev/urandom >%s/data", g.name, g.dir)
	s.sh("%s", on+"../gofs gateway --servers 10.78.0.2,10.78.0.3 demo >gateway.log 2>&1 &")
	soon("bash -c ': </dev/tcp/127.0.0.1/24007'")

	const image = "gluster://127.0.0.1/demo/image"
	s.sh(on+"qemu-img convert -O qcow2 data %s && qemu-img compare data %s/image", image, s.vol)
	s.sh(on+"qemu-io -f raw -d unmap -c 'write -P 7 0 16M' -c 'write -z 0 1M' -c 'discard 1M 1M' -c map "+
		"-c 'read -P 0 0 2M' -c 'read -P 7 2M 14M' %s", image)
	s.sh("%s", on+"fio --name=fio --ioengine=gfapi --volume=demo --brick=127.0.0.1 --size=8M --bs=32k --rw=randwrite "+
		"--verify=crc32c --verify_fatal=1")

	global, _, _ := strings.Cut(s.sh("cat %s/smb.conf", g.dir), "[vol]")
	s.sh(on+"tee smb.conf <<'END'\n%s%sEND", global, s.block("samba", "VOL", "demo"))
	s.sh(on+"tee ganesha.conf <<'END'\nNFSv4 { Graceless = true; RecoveryRoot = %s; }\n%sEND", g.dir,
		s.block("ganesha", "VOL", "demo", "SecType", "Attr_Expiration_Time = 3600; SecType"))
	s.sh("%s", on+"./systemctl start >servers.log 2>&1")
	const smb = "smbclient -s smb.conf -U root%pw //127.0.0.1/vol -c "
	soon(smb + "ls")
	s.sh("%s 'mkdir d; put data d/Put; rename d/put d/moved; get D/MOVED got' && cmp data got && cmp data %s/d/moved",
		on+smb, s.vol)

	soon("nfs-ls 'nfs://127.0.0.1/vol?version=4'")
	s.sh("%s", on+"nfs-cat 'nfs://127.0.0.1/vol/d/moved?version=4' | cmp data")
	s.sh(on+"nfs-cp ganesha.conf 'nfs://127.0.0.1/vol/nfs?version=4' && cmp ganesha.conf %s/nfs", s.vol)
	// Ganesha would not look again by itself while the test runs.
	soon("nfs-ls 'nfs://127.0.0.1/vol/d?version=4' | grep moved")
	s.sh("cd %s/d && truncate -s 12345 moved && touch added", s.vol)
	soon("nfs-ls 'nfs://127.0.0.1/vol/d?version=4' | grep -c -e '12345 moved' -e added | grep -x 2")
}
