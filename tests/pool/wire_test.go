package pool

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
)

// A tap reads what crosses the pool's network.
type tap struct {
	fd int
	wg sync.WaitGroup

	mu    sync.Mutex
	flows map[string][]byte // guarded by mu; TCP payload by addresses and ports, in the order in which it was seen
}

// inside calls f in a thread that is in a network namespace. Sockets that f makes stay there.
func inside(namespace string, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		ns, err := os.Open("/run/netns/" + namespace)
		if err == nil {
			defer ns.Close()
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// listen begins to read on the pool's bridge.
func (p *pool) listen() *tap {
	p.T.Helper()
	w := &tap{flows: map[string][]byte{}}
	if err := inside(p.name+"-sw", func() (err error) {
		all := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.ETH_P_ALL))
		w.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(all))
		return err
	}); err != nil {
		p.T.Fatal(err)
	}
	unix.SetsockoptTimeval(w.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100_000})
	unix.SetsockoptInt(w.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20)
	done := make(chan struct{})
	w.wg.Go(func() {
		buf := make([]byte, 1<<16)
		for {
			n, _, err := unix.Recvfrom(w.fd, buf, 0)
			select {
			case <-done:
				return
			default:
			}
			if err == nil {
				w.take(buf[:n])
			}
		}
	})
	p.T.Cleanup(func() {
		close(done)
		w.wg.Wait()
		unix.Close(w.fd)
	})
	return w
}

// take notes the payload of an IPv4 packet.
func (w *tap) take(ip []byte) {
	if len(ip) < 20 || ip[0]>>4 != 4 || ip[9] != unix.IPPROTO_TCP {
		return
	}
	head := int(ip[0]&15) * 4
	end := int(binary.BigEndian.Uint16(ip[2:]))
	if head+20 > len(ip) || end > len(ip) {
		return
	}
	tcp := ip[head:end]
	flow := string(ip[12:20]) + string(tcp[:4])
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flows[flow] = append(w.flows[flow], tcp[min(len(tcp), int(tcp[12]>>4)*4):]...)
}

// between returns all that was sent to or from a port.
func (w *tap) between(port uint16) (out [][]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for flow, data := range w.flows {
		if binary.BigEndian.Uint16([]byte(flow[8:])) == port || binary.BigEndian.Uint16([]byte(flow[10:])) == port {
			out = append(out, data)
		}
	}
	return out
}

// TestDaemonsAreNotOverheard: a pool is made, gets a volume, and loses a node. On the network between the daemons there
// is neither the pool's secret nor a name.
func TestDaemonsAreNotOverheard(t *testing.T) {
	p := newPool(t, 3)
	w := p.listen()
	p.probeAll()
	p.create("hidden")
	p.nodes[0].Must("volume", "set", "hidden", "user.note", "overheard")

	text, err := os.ReadFile(p.nodes[0].Path("work/pool.json"))
	if err != nil {
		t.Fatal(err)
	}
	var saved struct{ Key []byte }
	if err := json.Unmarshal(text, &saved); err != nil || len(saved.Key) == 0 {
		t.Fatalf("the pool has no secret: %v", err)
	}
	heard := 0
	for _, data := range w.between(24007) {
		heard += len(data)
		for what, needle := range map[string][]byte{
			"the pool's secret":      saved.Key,
			"the secret, as in JSON": []byte(base64.StdEncoding.EncodeToString(saved.Key)),
			"a volume's name":        []byte("hidden"),
			"an option":              []byte("overheard"),
			"a brick's directory":    []byte(filepath.Base(p.Dir)),
			"a request":              []byte(`"method"`),
		} {
			if bytes.Contains(data, needle) {
				t.Errorf("the network hears %s", what)
			}
		}
	}
	if heard < 10_000 {
		t.Errorf("only %d bytes were heard", heard)
	}
}

// TestClosedVolume: bricks of a new volume let only servers and invited machines in. What the client writes and
// reads is not heard on the network. When the invitation is taken back, the mount ends.
func TestClosedVolume(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("closed")
	first := p.nodes[0]
	w := p.listen()
	source := first.Addr + ":/closed"
	if out, err := p.tryMount(source, ""); err == nil || !strings.Contains(out, "gofs client invite") {
		t.Errorf("a machine that was not invited: %v, %q", err, out)
	}

	invite := p.invite()
	if out, err := p.tryMount(source, invite); err != nil {
		t.Fatalf("mount -o %s: %v\n%s", invite, err, out)
	}
	text := bytes.Repeat([]byte("what nobody is to hear "), 50_000)
	file := p.mnt + "/hidden-name"
	if err := os.WriteFile(file, text, 0o644); err != nil {
		t.Fatal(err)
	}
	p.Sh("umount %s", p.mnt)
	if out, err := p.tryMount(source, invite); err == nil {
		t.Errorf("an invitation was used twice: %s", out)
	}
	if out, err := p.tryMount(source, ""); err != nil { // by what the invitation gave
		t.Fatalf("the second mount: %v\n%s", err, out)
	}
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, text) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
	heard := 0
	for port := range uint16(1000) {
		for _, data := range w.between(49152 + port) {
			heard += len(data)
			if bytes.Contains(data, text[:23]) || bytes.Contains(data, []byte("hidden-name")) {
				t.Fatalf("the network hears what is in a file, or its name, on port %d", 49152+port)
			}
		}
	}
	if heard < 2*len(text) {
		t.Errorf("only %d bytes were heard", heard)
	}

	if out := first.Must("client", "list"); !strings.Contains(out, "laptop") {
		t.Errorf("client list: %q", out)
	}
	first.Must("client", "revoke", "laptop")
	defer func(revoked time.Time) { t.Logf("the mount failed after %v", time.Since(revoked)) }(time.Now())
	p.eventually(10*time.Second, func() string {
		if _, err := os.ReadDir(p.mnt); err == nil {
			return "the mount goes on after the invitation was taken back"
		}
		return ""
	})
}

// TestImpostor: another daemon answers at the address of a server, and has an open volume of the same name. A machine
// that was invited to the pool does not write to it.
func TestImpostor(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("v")
	first := p.nodes[0]
	source := first.Addr + ":/v"
	p.mountFrom(source)
	p.Sh("umount %s", p.mnt)
	first.KillDaemon()

	impostor := p.newNode(9)
	impostor.Namespace, impostor.Addr = first.Namespace, first.Addr
	p.Sh("mkdir -p %s", impostor.Path("bricks"))
	impostor.Start()
	t.Cleanup(impostor.End)
	impostor.Must("volume", "create", "v", first.Addr+":"+impostor.Path("bricks/v"), "force")
	impostor.Must("volume", "set", "v", "auth.allow", "*")
	impostor.Must("volume", "start", "v")
	out, err := p.tryMount(source, ",retry=0")
	if err == nil || !strings.Contains(out, "cannot prove") {
		t.Errorf("a mount from an impostor: %v, %q", err, out)
	}
	if out, err := p.tryMount(source, ",credential="+p.Dir+"/none"); err != nil {
		t.Errorf("a machine that knows no pool: %v\n%s", err, out)
	}
}

// A volume is closed while a program on a server writes to it. It notices nothing.
func TestVolumeIsClosedAtWork(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("v")
	n := p.nodes[1]
	n.Must("volume", "set", "v", "client.ssl", "off", "auth.allow", "*")
	p.mnt = n.Path("mnt")
	os.Mkdir(p.mnt, 0o755)
	if out, err := gofsd.In(t.Context(), n.Namespace, gofs, "mount", "-o",
		"log-file="+p.Dir+"/mnt.log,run-dir="+n.Path("run"),
		p.nodes[0].Addr+":/v", p.mnt).CombinedOutput(); err != nil {
		t.Fatalf("mount: %v\n%s", err, out)
	}
	defer p.work()()
	for _, option := range []string{"client.ssl", "server.ssl"} {
		p.nodes[0].Must("volume", "set", "v", option, "on")
		time.Sleep(3 * time.Second)
	}
}

// work has a program write and read on the mount until end is called. It must not meet an error.
func (p *pool) work() (end func()) {
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				done <- nil
				return
			default:
			}
			text := []byte(strconv.Itoa(i))
			name := filepath.Join(p.mnt, strconv.Itoa(i%50))
			err := os.WriteFile(name, text, 0o644)
			if got, e := os.ReadFile(name); err == nil && (e != nil || !bytes.Equal(got, text)) {
				err = fmt.Errorf("read %q, %w", got, e)
			}
			if err != nil {
				done <- err
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	return func() {
		close(stop)
		if err := <-done; err != nil {
			p.T.Errorf("a program at work: %v", err)
		}
	}
}
