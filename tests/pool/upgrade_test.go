package pool

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

var earlier = flag.String("earlier", "", "gofs 0.2, for TestUpgrade; see make upgrade-test")

// TestUpgrade follows both procedures under "Upgrading" in docs/operations.md, and then secures the volume as in
// docs/security.md while a program works on a server. Without -earlier it begins with this version.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	p := newPool(t, 0)
	install := func(n *node, program string) {
		p.sh("cp %s %s.new && mv %[2]s.new %[2]s", program, n.program)
	}
	for i := range 3 {
		n := p.join(i + 1)
		n.program = gofs + "-" + n.ns
		install(n, cmp.Or(*earlier, gofs))
		p.nodes = append(p.nodes, n)
		n.start()
	}
	p.probeAll()
	p.create("vol")
	first := p.nodes[0]
	first.must("volume", "set", "vol", "client.ssl", "off", "auth.allow", "*")
	p.mnt = first.path("mnt")
	os.Mkdir(p.mnt, 0o755)
	mount := func(program string) string {
		return fmt.Sprintf("nsenter --net=/run/netns/%s %s mount -o log-file=%s/mnt.log %s:/vol %s", first.ns, program,
			p.dir, first.addr, p.mnt)
	}
	wantRefused := func(program string) {
		if *earlier == "" {
			return
		}
		out, err := exec.Command("sh", "-c", mount(program)).CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte("of the protocol")) {
			t.Errorf("the mount of %s does not say why it failed: %s", program, out)
		}
	}
	p.sh("cd / && %s && mkdir %s/d && echo kept >%[2]s/d/old && sync %[2]s/d/old && umount %[2]s", mount(first.program),
		p.mnt)
	wantRefused(gofs)
	first.must("volume", "stop", "vol")
	for _, n := range p.nodes {
		install(n, gofs)
		n.kill()
		n.start()
	}
	p.connected()
	first.must("volume", "start", "vol")
	wantRefused(*earlier)
	p.sh("cd / && %s", mount(first.program))
	p.wantSays("0", "cat d/old", "kept")

	overheard := func() bool {
		w := p.listen()
		p.wantSays("0", "echo overheard >f; sync f; cat f", "overheard")
		time.Sleep(300 * time.Millisecond) // for the tap
		return bytes.Contains(bytes.Join(w.between(49152), nil), []byte("overheard"))
	}
	healed := func() string {
		out, _, _ := first.try("volume", "heal", "vol", "info", "summary")
		if strings.Count(out, "in heal pending: 0") != 3 {
			return out
		}
		return ""
	}
	defer p.work()()
	if !overheard() {
		t.Error("the data is encrypted before the upgrade")
	}
	for _, n := range p.nodes {
		n.end()
		n.start()
		p.connected()
		n.showsBricks(3)
		time.Sleep(2 * time.Second) // mounts look for a brick once a second
		p.eventually(time.Minute, healed)
	}
	p.sh("kill -USR2 $(pgrep -nf '^%s mount ')", first.program) // the newer of the mount's two processes serves
	p.eventually(30*time.Second, func() string {                // once all have told their version
		if out, _, err := first.try("volume", "set", "vol", "client.ssl", "on"); err != nil {
			return out
		}
		return ""
	})
	p.eventually(30*time.Second, func() string {
		if overheard() {
			return "the data is not encrypted"
		}
		return ""
	})
	first.must("volume", "set", "vol", "auth.allow", "none")
	first.must("cluster", "rekey")
	p.eventually(time.Minute, healed)
	if answered, _ := p.tryMethods(nil, "vol"); answered != "greeting, node" || overheard() {
		t.Errorf("after the upgrade a stranger hears the data, or may use %s", answered)
	}
}
