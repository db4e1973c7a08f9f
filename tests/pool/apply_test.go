package pool

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestApply builds a pool from a file, after a refusal and a failure on the way.
func TestApply(t *testing.T) {
	p := newPool(t, 3)
	first, third, file := p.nodes[0], p.nodes[2], p.Dir+"/pool.yaml"
	first.Patience = patience
	text, bricks := "servers:\n", ""
	for i, n := range p.nodes {
		n.addDisk("disk", "400m")
		text += fmt.Sprintf("  %s: {zone: z%d, devices: [%s]}\n", n.Addr, i, n.Path("disk"))
		bricks += n.Addr + ":" + n.Path("named") + ", "
	}
	text += `options: {cluster.daemon-log-level: INFO}
snapshots: {snap-max-soft-limit: 80%}
webhooks: {chat: {url: $CHAT, severity: critical}}
volumes:
  named: {bricks: [` + bricks + `], force: yes, started: no, options: {network.ping-timeout: 1min}}
  vol:
    size: 100M
    options: {features.trash: yes, storage.create-mask: 0770, features.quota-deem-statfs: off}
    quotas: {/: {files: 10000}, /home: {size: 50M, size-soft: 90%, each: {size: 10M}}}
    schedules: {daily: {when: "@daily", keep: 7}}
`
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	says := func(want, command string) {
		t.Helper()
		if out := first.Do("%s", command); !strings.Contains(out, want) {
			t.Fatalf("gofs %s does not say %q:\n%s", command, want, out)
		}
	}
	write(text)
	first.Refuses("put CHAT in the environment", "apply", file)
	os.Setenv("CHAT", "http://127.0.0.1:9/SECRET") // no event is critical, so nothing is posted
	defer os.Unsetenv("CHAT")
	says("create volume vol", "apply --dry-run "+file)
	says("Number of Peers: 0", "peer status")

	p.Sh("touch %s/photo", third.Path("disk"))
	first.Refuses("has data (photo)", "apply", file)
	if out := first.Do("device list"); strings.Contains(out, "enabled") {
		t.Fatalf("a device was added although another was refused:\n%s", out)
	}
	p.Sh("rm %s/photo; mount --mkdir -t tmpfs -o ro tmpfs %s", third.Path("disk"), third.Path("named"))
	first.Refuses("Apply the file again", "apply", file)
	p.Sh("umount %[1]s; rmdir %[1]s", third.Path("named"))
	says("/home in volume vol gets its quota only once it exists", "apply "+file)
	says("Nothing to change", "apply "+file)

	p.mount("vol")
	p.Sh("mkdir -p %s/home/ann", p.mnt)
	says("limit each directory in /home", "apply "+file)
	p.Sh("! dd if=/dev/zero of=%s/home/ann/big bs=1M count=20 conv=fsync", p.mnt)
	p.Sh("mv %[1]s/home %[1]s/users", p.mnt)
	says("Nothing to change", "apply "+file)

	first.Do("volume start named")
	exported := first.Do("pool export")
	if other := third.Do("pool export"); other != exported || strings.Contains(other, "SECRET") ||
		!strings.Contains(other, "/users:") {
		t.Fatalf("two servers export\n%s\nand\n%s", exported, other)
	}
	os.Unsetenv("CHAT")
	write(exported)
	if out := p.Sh("%s --gofsd-sock=%s apply - <%s", gofs, third.Socket(), file); strings.TrimSpace(out) !=
		"Nothing to change." {
		t.Fatalf("its own export gives:\n%s", out)
	}

	write(strings.NewReplacer("100MiB", "150M", "storage.create-mask", "#").Replace(exported))
	p.Sh("! echo n | %s --gofsd-sock=%s apply %s", gofs, first.Socket(), file)
	says("grow volume vol from 100MiB to 150MiB", "apply "+file)
	says("0777", "volume get vol storage.create-mask")
	write(exported)
	first.Refuses("volumes cannot shrink", "apply", file)
	says("0777", "volume get vol storage.create-mask")
}
