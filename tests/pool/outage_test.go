package pool

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// cutClientFor returns a script that takes the client's link down for some seconds. It has to be one script, because
// starting another would close the test's open files in the child, and so wait for the link.
func (p *pool) cutClientFor(seconds int) string {
	return fmt.Sprintf("ip -n %s-sw link set v100 down && sleep %d && ip -n %[1]s-sw link set v100 up", p.name, seconds)
}

func (p *pool) plugInClient() { p.Sh("ip -n %s-sw link set v100 up", p.name) }

// mountAsUnderSystemd mounts the volume vol in the mode that a machine with this kernel and systemd has by default. Our
// namespaces have no systemd, so close would always wait.
func (p *pool) mountAsUnderSystemd() {
	p.mount("vol")
	if log, _ := os.ReadFile(p.Dir + "/mnt.log"); bytes.Contains(log, []byte("barriers=true")) {
		p.unmount()
		p.nodes[0].Must("volume", "set", "vol", "performance.write-back", "always")
		p.mount("vol")
	}
}

// mountOther mounts a volume on a second client machine, and returns the mount point.
func (p *pool) mountOther(vol string) string {
	p.T.Helper()
	machine, dir := p.join(101), p.Dir+"/other"
	p.T.Cleanup(func() { p.Sh("ip netns pids %s | xargs -r kill -9; umount -lc %s; true", machine.Namespace, dir) })
	p.Sh("mkdir %s && nsenter --net=/run/netns/%s %s mount -o log-file=%[1]s.log,"+
		"credential=%[4]s/credential %s:/%s %[1]s", dir, machine.Namespace, gofs, p.Dir, p.nodes[0].Addr, vol)
	return dir
}

// restartClientAfter runs a script, switches the client off right after it, and mounts the volume vol again. The link
// goes first, since the kernel would deliver what a killed process has left in its sockets.
func (p *pool) restartClientAfter(script string) {
	p.T.Helper()
	p.Sh("%s && ip -n %s-sw link set v100 down", script, p.name)
	p.switchOffClient()
	p.Sh("nsenter --net=/run/netns/%s-100 ss -Kt state connected; true", p.name)
	p.plugInClient()
	p.mountWith(p.nodes[0].Addr+":/vol", ",_netdev")
}

// chores does round i of a job that uses every kind of change, many of which must not be carried out twice.
func chores(dir string, i int) error {
	at := func(format string) string { return dir + "/" + fmt.Sprintf(format, i) }
	data := bytes.Repeat(fmt.Appendf(nil, "%9d\n", i), []int{1, 400, 9000}[i%3])
	log, err := os.OpenFile(dir+"/log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	write := func(f *os.File, data []byte) error { _, err := f.Write(data); return err }
	open, err := os.OpenFile(at("open%d"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	return errors.Join(err,
		write(open, data), write(log, []byte("the same line\n")),
		os.WriteFile(at("tmp%d"), data, 0o644), os.Chmod(at("tmp%d"), 0o600), os.Rename(at("tmp%d"), dir+"/state"),
		os.Mkdir(at("d%d"), 0o755), os.WriteFile(at("d%d/f"), data, 0o644), os.Rename(at("d%d/f"), at("moved%d")),
		os.WriteFile(at("d%d/g"), data, 0o644), syscall.Unlink(at("d%d/g")), syscall.Rmdir(at("d%d")),
		write(log, []byte("the same line\n")), log.Close(), os.Symlink("state", at("link%d")),
		write(open, data), open.Close())
}

// TestOutagePauses: while programs are at work, the client's link is down for longer than any brick waits, and then its
// connections are reset again and again. No call fails, and the result is the same as on a local disk.
func TestOutagePauses(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		mode     string
		sets     int
		degraded bool // a data brick is offline all the time
	}{{"always", 2, false}, {"always", 1, true}, {"always", 1, false}, {"never", 2, false}, {"never", 2, true}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			if i > 1 {
				tier.All(t)
			}
			t.Parallel()
			p := newPool(t, 3)
			p.probeAll()
			p.create("vol")
			if c.sets == 2 {
				p.nodes[0].addSet("second", p.nodes...)
			}
			p.mountWith(p.nodes[0].Addr+":/vol", p.invite()+",write-back="+c.mode)
			p.Sh("mkdir -p {%s,%s/local}/{0,1}", p.mnt, p.Dir)
			if c.degraded {
				p.nodes[1].End()
			}
			var programs sync.WaitGroup
			var stop atomic.Bool
			finish := func() { stop.Store(true); programs.Wait() }
			defer finish()
			for _, dir := range []string{"/0", "/1"} {
				programs.Go(func() {
					for i := 0; !stop.Load(); i++ {
						if err := errors.Join(chores(p.mnt+dir, i), chores(p.Dir+"/local"+dir, i)); err != nil {
							t.Error(err)
							return
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
			}
			time.Sleep(3 * time.Second) // long enough to be granted delegations
			p.Sh(`exec 3>%s/temp 4<%[1]s/temp && rm %[1]s/temp && echo before >&3 && sleep 0.5 && (exec 3>&-; %s) &&
				echo after >&3 && test "$(xargs <&4)" = "before after"`, p.mnt, p.cutClientFor(18))
			for range tier.Size(4, 20) {
				p.Sh("sleep 1.5; nsenter --net=/run/netns/%s-100 ss -Kt 'dport >= 49152'", p.name)
			}
			finish()
			p.unmount()
			p.mount("vol")
			p.Sh("diff -rq --no-dereference %s/local %s", p.Dir, p.mnt)
		})
	}
}

// TestFullSyncs: files are copied over a slow link, and the client is switched off right after a full sync.
func TestFullSyncs(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.Sh("tc -n %s-100 qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 200ms", p.name)
	p.Sh("mkdir %s/local && cd %[1]s/local && head -c 2400000 /dev/urandom | split -b 8000", p.Dir)
	p.mountAsUnderSystemd()
	// Plain sync waits for every filesystem of the machine, including those of other tests.
	syncs := []string{"sync -f " + p.mnt, "umount -c " + p.mnt, "sync"}[:tier.Size(2, 3)]
	for i, command := range syncs {
		p.restartClientAfter(fmt.Sprintf("sleep 3 && cp -r %s/local %s/%d && %s", p.Dir, p.mnt, i, command))
		p.Sh("diff -rq %s/local %s/%d", p.Dir, p.mnt, i)
	}
}

// TestConflictAfterOutage: a client acknowledges a new file while its link is down, and another client creates the same
// name. Both versions are kept, and the log and gofs doctor name their paths. Nothing else is affected: a directory
// that both have created is merged, and a file that only one has replaced is replaced.
func TestConflictAfterOutage(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.mountWith(p.nodes[0].Addr+":/vol", p.invite()+",write-back=always,outage-timeout=0")
	other, dir := p.mountOther("vol"), ""
	p.eventually(3*time.Minute, func() string { // a delegation is never guaranteed, so it may take several tries
		p.plugInClient()
		if dir += "d"; dir != "d" {
			time.Sleep(20 * time.Second) // nothing is buffered for 12 s after the bricks have revoked a delegation
		}
		p.Sh("cd / && until mkdir -p %s/%s; do sleep 0.2; done", p.mnt, dir)
		d, err := os.OpenRoot(p.mnt + "/" + dir) // a path through the volume's root would need the bricks
		if err != nil {
			return err.Error()
		}
		defer d.Close()
		if out, err := gofsd.In(t.Context(), p.name+"-sw", "bash", "-ec", "cd "+p.mnt+"/"+dir+`
			for i in $(seq 60); do sleep 0.05; echo >$i; mkdir sub$i; done
			ip link set v100 down`).CombinedOutput(); err != nil {
			return string(out)
		}
		// The cache lasts for a second now, which is too short for starting programs.
		put := func(name, text string) error { return d.WriteFile(name, []byte(text), 0o644) }
		if err := errors.Join(put("report", "ours\n"), d.Mkdir("day", 0o777), put("day/a", "ours\n"),
			put("tmp", "new\n"), d.Rename("tmp", "60"), d.Remove("59")); err != nil {
			return "a change was not buffered: " + err.Error()
		}
		return ""
	})
	p.Sh("cd %s/%s && echo theirs >report && mkdir day && echo theirs >day/b", other, dir)
	p.plugInClient()
	var kept []string
	p.eventually(time.Minute, func() string {
		kept, _ = filepath.Glob(other + "/" + dir + "/report*")
		var got []byte
		for _, path := range kept {
			text, _ := os.ReadFile(path)
			got = append(got, text...)
		}
		if string(got) != "theirs\nours\n" {
			return fmt.Sprintf("%v contain %q", kept, got)
		}
		return ""
	})
	for _, mnt := range []string{p.mnt, other} {
		p.eventually(time.Minute, func() string {
			out, _ := gofsd.In(t.Context(), p.name+"-sw", "bash", "-c",
				"cd "+mnt+"/"+dir+" && echo day* 59* $(cat day/* 60)").CombinedOutput()
			if string(out) != "day 59* ours theirs new\n" {
				return fmt.Sprintf("%s has %q", mnt, out)
			}
			return ""
		})
	}
	p.Sh("grep 'path=/%s/report conflict-file=%s' %s/mnt.log", dir, strings.TrimPrefix(kept[1], other), p.Dir)
	p.doctorNamesConflict(strings.TrimPrefix(kept[1], other), "/"+dir+"/report")
	p.Sh("rm %s", kept[1])
	p.doctorNamesNoConflict()
}

// TestOneClientTakesTheJob: a client removes or renames a file just as its link goes down, and another does the same.
// When the first comes back, the names look as if its call had arrived.
func TestOneClientTakesTheJob(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	// With shorter timeouts, a slow machine would pause in a lookup, and never send the two requests.
	p.mountWith(p.nodes[0].Addr+":/vol", p.invite()+",write-back=never,entry-timeout=600,attribute-timeout=600")
	other := p.mountOther("vol")
	p.Sh("cd %s && mkdir rm mv && sleep 3 && touch rm/job mv/job mv/taken && stat rm/* mv/* && "+
		"ip -n %s-sw link set v100 down", p.mnt, p.name)
	results := make(chan error, 2)
	go func() { results <- syscall.Unlink(p.mnt + "/rm/job") }()
	go func() { results <- syscall.Rename(p.mnt+"/mv/job", p.mnt+"/mv/taken") }()
	p.Sh("cd %s && sleep 7 && rm rm/job && mv mv/job mv/taken", other)
	p.plugInClient()
	if a, b := <-results, <-results; a != syscall.ENOENT || b != syscall.ENOENT {
		t.Errorf("the calls returned %v and %v, but the other client has taken both jobs", a, b)
	}
}

// TestConflictFilesAreTracked: on a volume without replication, gofs doctor follows a conflict file through a rename of
// its directory, a drain of its brick and a restart.
func TestConflictFilesAreTracked(t *testing.T) {
	t.Parallel()
	const name = "f.gofs-conflict-0123abcd"
	p := newPool(t, 1)
	n := p.nodes[0]
	first, second := n.Addr+":"+n.Path("bricks/first"), n.Addr+":"+n.Path("bricks/second")
	n.Must("volume", "create", "vol", first, "force")
	n.Must("volume", "start", "vol")
	p.mountFrom(n.Addr + ":/vol")
	p.Sh("cd %s && mkdir old && echo ours >old/%s && sync old && mv old new", p.mnt, name)
	p.doctorNamesConflict("/new/"+name, "/new/f")

	n.Must("volume", "add-brick", "vol", second, "force")
	n.Must("volume", "remove-brick", "vol", first, "start")
	p.eventually(2*time.Minute, func() string {
		if out, err := n.Try("volume", "remove-brick", "vol", first, "commit"); err != nil {
			return fmt.Sprint(err, out)
		}
		return ""
	})
	n.End()
	n.Start()
	p.doctorNamesConflict("/new/"+name, "/new/f")
	p.Sh("cd %s/new && mv %s resolved", p.mnt, name)
	p.doctorNamesNoConflict()
}

// doctorNamesConflict waits until gofs doctor reports just this conflict file, as text and as JSON.
func (p *pool) doctorNamesConflict(path, original string) {
	p.T.Helper()
	p.eventually(time.Minute, func() string {
		text, _ := p.nodes[0].Try("doctor")
		data, _ := p.nodes[0].Try("--json", "doctor")
		data = strings.Join(strings.Fields(data), "")
		if !strings.Contains(text, fmt.Sprintf(": %q (original: %q).", path, original)) ||
			!strings.Contains(data, fmt.Sprintf(`[{"path":%q,"original":%q}]`, path, original)) {
			return fmt.Sprintf("doctor does not name %s:\n%s\n%s", path, text, data)
		}
		return ""
	})
}

func (p *pool) doctorNamesNoConflict() {
	p.T.Helper()
	p.eventually(time.Minute, func() string {
		if out, err := p.nodes[0].Try("--json", "doctor"); !strings.Contains(out, `"findings"`) ||
			strings.Contains(out, "conflict") {
			return fmt.Sprint(err, out)
		}
		return ""
	})
}

// TestPowerLossIsReported: a program that is paused while all servers lose power is told that its unsynced writes may
// be gone. Nobody is troubled about a file that was synced, or when one server alone loses power.
func TestPowerLossIsReported(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	for _, n := range p.nodes {
		n.ownDisk("400M")
	}
	p.probeAll()
	p.create("vol")
	p.mountWith(p.nodes[0].Addr+":/vol", p.invite()+",write-back=never,hard")
	p.Sh("cd %s && echo >synced && echo >unsynced && sync -f . && echo more >>unsynced", p.mnt)
	p.nodes[0].losePower()
	p.Sh(`until [ $(grep -c 'child=vol-client-0 up=true' %s/mnt.log) -gt 1 ]; do sleep 0.2; done`, p.Dir)
	p.nodes[0].getsCopy("unsynced", "\nmore\n")
	p.Sh("cd %s && sync unsynced && echo more | tee -a synced unsynced && sync synced", p.mnt)

	for _, n := range p.nodes {
		p.Sh("xfs_io -x -c shutdown %s", n.Path("bricks"))
		n.End()
		p.Sh("until umount %[1]s; do sleep 0.1; done && mount -o loop %[1]s.img %[1]s", n.Path("bricks"))
	}
	for _, n := range p.nodes {
		n.Start()
	}
	p.Sh("cd %s && sync synced && ! sync unsynced && grep 'lost power.*path=/unsynced' %s/mnt.log", p.mnt, p.Dir)
}

// The mount's next process reports a power failure that the one before it did not live to see.
func TestPowerLossIsReportedAfterRestart(t *testing.T) {
	t.Parallel()
	p := newPool(t, 1)
	n := p.nodes[0]
	n.ownDisk("400M")
	n.Must("volume", "create", "vol", n.Addr+":"+n.Path("bricks/vol"), "force")
	n.Must("volume", "start", "vol")
	p.mountWith(n.Addr+":/vol", p.invite()+",write-back=never,hard")
	p.Sh(`cd %s && exec 3>>f && touch closed && sync . f closed && echo unsynced | tee closed >&3
		sleep 600 >/dev/null 2>&1 & echo $! >%s/holder`, p.mnt, p.Dir)
	defer p.Sh("kill $(cat %s/holder)", p.Dir)
	p.Sh("xfs_io -x -c shutdown %s", n.Path("bricks"))
	n.End()
	p.Sh("kill -9 $(pgrep -nf '^%s/mount.gofs ')", p.Dir) // the newer of the mount's two processes serves
	p.Sh("until umount %[1]s; do sleep 0.1; done && mount -o loop %[1]s.img %[1]s", n.Path("bricks"))
	n.Start()
	p.Sh("sync %s/f 2>&1 | grep 'Input/output error'", p.mnt)
	p.Sh("sync %s/closed 2>&1 | grep 'Input/output error'", p.mnt)
}
