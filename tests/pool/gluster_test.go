package pool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A glusterPool serves the volume vol to GlusterFS's clients, which fetch their volfiles from the first node. The
// pool's own mount is their rival for locks.
type glusterPool struct {
	*pool
	programs []string    // those of testdata/gluster_programs.py that are running
	process  *os.Process // theirs
}

func newGlusterPool(t *testing.T, options string) *glusterPool {
	tier.Needs(t, "mount.glusterfs", "python3")
	p := &glusterPool{pool: newPool(t, 3)}
	p.probeAll()
	p.createAs("vol", "replica 3")
	p.nodes[0].Do("volume set vol gluster-clients on auth.allow 10.99.0.100")
	p.mount("vol")
	p.Sh("chmod 777 %s", p.mnt)
	if options != "" {
		p.nodes[0].Do("volume set vol %s", options)
	}
	t.Cleanup(func() {
		for _, n := range p.nodes {
			if t.Failed() {
				t.Logf("log of gateway %d:\n%s", n.number, tail(n.Path("log/gofs.gateway.log")))
			}
		}
	})
	return p
}

// mountGluster mounts the volume with GlusterFS's client, in a directory with this name.
func (p *glusterPool) mountGluster(name string) string {
	dir := p.Dir + "/" + name
	p.T.Cleanup(func() {
		if exec.Command("umount", "-flc", dir).Run(); p.T.Failed() {
			p.T.Logf("log of GlusterFS's mount:\n%s", tail(dir+".log"))
		}
	})
	p.Sh("mkdir %s && nsenter --net=/run/netns/%s-100 mount -t glusterfs -o log-file=%[1]s.log %[3]s:/vol %[1]s", dir,
		p.name, p.nodes[0].Addr)
	return dir
}

// run starts programs on a new mount and through libgfapi, and waits until they work.
func (p *glusterPool) run(programs ...string) {
	cmd := gofsd.In(context.Background(), p.name+"-100", append([]string{"python3", "testdata/gluster_programs.py",
		p.nodes[0].Addr, "vol", p.mountGluster("busy")}, programs...)...)
	p.check(gofsd.Start(cmd, p.Dir+"/programs.log"))
	p.T.Cleanup(func() { p.switchOffClient(); cmd.Wait() })
	p.programs, p.process = programs, cmd.Process
	p.await("ok", programs...)
}

// results returns what a program has printed about each round.
func (p *glusterPool) results(program string) (results []string) {
	text, _ := os.ReadFile(p.Dir + "/programs.log")
	for _, m := range regexp.MustCompile(`(?m)^[0-9.]+ `+program+` (.*)$`).FindAllSubmatch(text, -1) {
		results = append(results, string(m[1]))
	}
	return results
}

// await waits until each of the programs has had a few more rounds, of which the last matches a pattern.
func (p *glusterPool) await(pattern string, programs ...string) {
	p.T.Helper()
	for _, program := range programs {
		before := len(p.results(program))
		p.eventually(patience, func() string {
			if r := p.results(program); len(r) < before+3 || !regexp.MustCompile(pattern).MatchString(r[len(r)-1]) {
				return fmt.Sprintf("%s does not report %q:\n%s", program, pattern, tail(p.Dir+"/programs.log"))
			}
			return ""
		})
	}
}

// flawless checks that the programs go on, and have had no error.
func (p *glusterPool) flawless(after string) {
	p.T.Helper()
	p.await("", p.programs...)
	for _, program := range p.programs {
		r := p.results(program)
		if i := slices.IndexFunc(r, func(r string) bool { return !strings.HasPrefix(r, "ok") }); i >= 0 {
			p.T.Fatalf("%s: %s reports %s", after, program, r[i])
		}
	}
}

// hasItsLines checks that a program's file has each round at most once, and all that were acknowledged.
func (p *glusterPool) hasItsLines(program string) {
	p.T.Helper()
	results := p.results(program)
	text, err := os.ReadFile(p.mnt + "/" + program)
	p.check(err)
	lines := strings.Fields(string(text))
	for i, r := range results {
		if n := strconv.Itoa(i + 1); len(lines) > 0 && lines[0] == n {
			lines = lines[1:]
		} else if r == "ok "+n {
			p.T.Fatalf("%s lacks line %s, and goes on with %.5q", program, n, lines[:min(len(lines), 5)])
		}
	}
}

// rivalGets reports whether the pool's own mount can lock a file, in either way. It may fail in an outage.
func (p *glusterPool) rivalGets(name string) bool {
	return withFile(p.mnt+"/"+name, os.O_RDWR, func(f *os.File) error {
		if strings.HasSuffix(name, "flock") {
			return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		}
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK, Len: 1})
	}) == nil
}

func (p *glusterPool) rivalWillGet(names ...string) {
	p.T.Helper()
	p.eventually(patience, func() string {
		return strings.Join(slices.DeleteFunc(slices.Clone(names), p.rivalGets), " is still locked; ")
	})
}

// rivalNeverGets fails the test if one of the files is unlocked before stop is called.
func (p *glusterPool) rivalNeverGets(names ...string) (stop func()) {
	ctx, cancel := context.WithCancel(p.T.Context())
	var trying sync.WaitGroup
	trying.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			if i := slices.IndexFunc(names, p.rivalGets); i >= 0 {
				p.T.Errorf("the lock on %s was free", names[i])
				return
			}
		}
	})
	stop = func() { cancel(); trying.Wait() }
	p.T.Cleanup(stop)
	return stop
}

// shutDown stops a node in systemd's order.
func (n *node) shutDown() {
	n.Stop()
	n.p.Sh("../../dist/stop-bricks %s", n.Path("run"))
}

func (n *node) gatewayPid() int { return gofsd.Running(n.Path("run/vols/gofs.gateway/*.pid"))[0] }

// awaitClients waits until the node's gateway has so many clients that have not moved on.
func (n *node) awaitClients(want int) {
	n.p.eventually(patience, func() string {
		r, err := mgmt.AskHandover.CallAt(n.p.T.Context(), n.Path("run/gofs.gateway.socket"), &mgmt.NameReq{})
		hasMoved := func(c mgmt.GlusterClient) bool { return c.Moved }
		if err == nil && len(slices.DeleteFunc(r.Clients, hasMoved)) == want {
			return ""
		}
		return fmt.Sprintf("node %d does not have %d clients", n.number, want)
	})
}

// isReady waits until stopping the node would cost no volume its quorum.
func (n *node) isReady() { n.prints("peer maintenance "+n.Addr+" check", "can be stopped now") }

// holdFlock locks a file in a process that makes no call until finish. That reports whether it could write to the file.
// A descriptor of this process would be flushed whenever it runs a command.
func (p *glusterPool) holdFlock(path string) (finish func() error) {
	cmd := exec.CommandContext(p.T.Context(), "bash", "-c", `exec 3>"$0" && flock 3 && echo && read && echo >&3`, path)
	goOn, _ := cmd.StdinPipe()
	locked, _ := cmd.StdoutPipe()
	p.check(cmd.Start())
	_, err := locked.Read(make([]byte, 1))
	p.check(err)
	return func() error { fmt.Fprintln(goOn); return cmd.Wait() }
}

// Busy clients notice neither maintenance nor two rounds of reboots, although they reopen files as a squashed root.
func TestGlusterClientsOutlastReboots(t *testing.T) {
	p := newGlusterPool(t, "server.root-squash on")
	p.run("flock", "ranges", "fcntl", "plain", "deleted")
	p.Sh("chmod 400 %s/plain", p.mnt)
	stop := p.rivalNeverGets("flock", "ranges", "fcntl")
	first := p.nodes[0]
	first.isReady()
	if out := first.Do("peer maintenance %s on force", first.Addr); strings.Contains(out, "GlusterFS client") {
		t.Error(out)
	}
	syscall.Kill(first.gatewayPid(), syscall.SIGKILL)
	p.flawless("maintenance")
	first.Do("peer maintenance %s off", first.Addr)
	for _, i := range []int{0, 1, 2, 2, 0, 1} {
		n := p.nodes[i]
		n.isReady()
		n.shutDown()
		p.flawless(fmt.Sprint("node ", n.number, " has stopped"))
		n.Start()
		p.connected()
	}
	p.flawless("all have been rebooted")
	p.hasItsLines("flock")
	p.hasItsLines("fcntl")
	stop()
	p.process.Kill()
	p.rivalWillGet("flock", "ranges", "fcntl")
}

// A daemon that has just started sees no other node. Its gateway has outlived the last one, and has clients to steer.
func TestGlusterClientsOutlastRestarts(t *testing.T) {
	p := newGlusterPool(t, "")
	p.run("flock", "ranges", "fcntl", "plain")
	p.rivalNeverGets("flock", "ranges", "fcntl")
	first := p.nodes[0]
	for _, maintenance := range []string{"off", "on force"} {
		first.Do("peer maintenance %s %s", first.Addr, maintenance)
		for range 4 {
			first.Stop()
			first.Start()
			if p.connected(); maintenance == "off" {
				first.awaitClients(2)
			}
			p.flawless("a restart with maintenance " + maintenance)
		}
	}
}

// A mount switches only at its next call, so its locks have to move without it.
func TestIdleGlusterMountKeepsItsLock(t *testing.T) {
	p := newGlusterPool(t, "")
	first := p.nodes[0]
	late := p.holdFlock(p.mountGluster("late") + "/late-flock")
	early := p.holdFlock(p.mountGluster("early") + "/early-flock")
	stop, stopEarly := p.rivalNeverGets("late-flock"), p.rivalNeverGets("early-flock")
	first.isReady()
	out, err := first.Try("peer", "maintenance", first.Addr, "on")
	if err == nil || strings.Count(out, "is idle and has locks") != 2 {
		t.Error(out, err)
	}
	first.End()
	time.Sleep(35 * time.Second) // the bricks would have dropped locks that nobody has reclaimed
	stopEarly()
	if early() == nil {
		t.Error("the client has switched without its old gateway; the documents say that it cannot")
	}
	p.rivalWillGet("early-flock")

	first.Start()
	p.logSays(p.Dir+"/late.log", "last fd open'd")
	stop()
	p.check(late())
	p.rivalWillGet("late-flock")
}

// Two programs of one mount have the file open, so nothing but the lockinfo tells whose close ends the flock.
func TestGlusterFlockEndsWithItsHolder(t *testing.T) {
	p := newGlusterPool(t, "")
	dir := p.mountGluster("mount")
	finish := p.holdFlock(dir + "/flock")
	other, err := os.Open(dir + "/flock")
	p.check(err)
	defer other.Close()
	waiting := make(chan error, 1)
	go func() { waiting <- syscall.Flock(int(other.Fd()), syscall.LOCK_EX) }()
	var stopping sync.WaitGroup
	stopping.Go(p.nodes[0].shutDown)
	if err := <-waiting; err != syscall.ENOLCK {
		t.Errorf("a wait for the lock has ended with %v", err)
	}
	if err := syscall.Flock(int(other.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != syscall.EAGAIN {
		t.Errorf("another attempt gives %v", err)
	}
	stopping.Wait()
	p.check(finish())
	p.rivalWillGet("flock")
}

// The locks have moved once when their gateway dies, so the clients themselves no longer know of them.
func TestGlusterClientsHearOfLostLocks(t *testing.T) {
	for _, death := range []string{"crash", "power"} {
		t.Run(death, func(t *testing.T) {
			p := newGlusterPool(t, "")
			p.run("flock", "ranges", "fcntl", "plain", "api")
			first := p.nodes[0]
			first.Do("peer maintenance %s on force", first.Addr)
			first.Do("peer maintenance %s off", first.Addr)
			first.awaitClients(3)
			p.flawless("maintenance")
			if death == "crash" {
				syscall.Kill(first.gatewayPid(), syscall.SIGKILL)
			} else {
				p.link(first, "down")
				first.End()
				p.await("ENOTCONN", "api")
				p.await("ok", "plain") // the mount has moved on
				p.link(first, "up")
				first.Start()
			}
			p.await("EBADF", "flock", "ranges", "fcntl")
			p.await("ok", "plain", "api")
			p.rivalWillGet("flock", "ranges", "fcntl")

			first.isReady()
			for _, n := range p.nodes { // a switch makes a mount try its failed descriptors again
				n.Do("peer maintenance %s on force", n.Addr)
				n.Do("peer maintenance %s off", n.Addr)
			}
			p.await("ok", "plain", "api")
			for _, program := range p.programs {
				p.hasItsLines(program)
			}
			for _, program := range []string{"flock", "ranges", "fcntl"} {
				r := p.results(program)
				r = r[slices.IndexFunc(r, func(r string) bool { return strings.Contains(r, "EBADF") }):]
				if i := slices.IndexFunc(r, func(r string) bool { return strings.HasPrefix(r, "ok") }); i >= 0 {
					t.Errorf("%s has written without its lock: %s", program, r[i])
				}
			}
		})
	}
}

// A client that is cut off for longer than its ping-timeout gets errors meanwhile, and then has its locks again.
func TestGlusterClientsKeepLocksThroughShortCut(t *testing.T) {
	p := newGlusterPool(t, "")
	p.run("fcntl")
	p.rivalNeverGets("fcntl")
	const cut = "ip -n %s-100 rule %s ipproto tcp dport 24007 blackhole"
	p.Sh(cut, p.name, "add")
	p.await("EBADFD", "fcntl")
	p.Sh(cut, p.name, "del")
	p.await("ok", "fcntl")
	p.hasItsLines("fcntl")
}
