package rigs

import (
	"testing"

	"github.com/gofs/gofs/tests/guide"
)

// TestPoolFile follows its page of the guide, after an attempt with a disk that holds data but has no signature.
func TestPoolFile(t *testing.T) {
	s := newSite(t)
	s1, s3 := s.servers[0], s.servers[2]
	for _, m := range s.servers {
		m.addRawDisk(t, "sdb")
		m.addRawDisk(t, "sdc")
		m.reboot(t)
		m.sh(t, "systemctl enable --now gofsd")
	}
	s1.sh(t, "dd if=/shared/payload of=/dev/sdc seek=100 conv=fsync")
	page := guide.Open(t, "pool-file.md", s.shell)
	page.Fill("pool.yaml", "/root/pool.yaml") // the pages run in a read-only directory
	page.Run("Write the file")
	s1.sh(t, "sed s/sdb/sdc/ /root/pool.yaml | gofs apply - --yes 2>&1 | grep 'line 2: .*sdc is not empty'")
	s1.sh(t, "cmp -i 0:51200 -n 500000 /shared/payload /dev/sdc")
	page.Run("Apply it", "Change it")
	s3.sh(t, "gofs pool export | gofs apply - | grep -x 'Nothing to change.'")
	s3.sh(t, "ln -s sdb /dev/other; gofs pool export | sed '/s3:/,$s/sdb/other/' | gofs apply - | grep 'Nothing to'")
	s3.sh(t, "mount -t gofs s3:/vol /mnt; df -h /mnt | grep 1.0G")
}
