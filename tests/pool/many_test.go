package pool

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gofs/gofs/protocol/mgmt"
)

var manyVolumes = flag.Int("volumes", 20, "how many volumes TestManyVolumes makes")

// pidOf returns the process of the first brick of a volume, when it serves.
func (p *pool) pidOf(volume string) (pid int) {
	p.T.Helper()
	p.eventually(time.Minute, func() string {
		r, err := call(p.nodes[0], mgmt.VolumeStatus, &mgmt.StatusReq{Name: volume})
		if err != nil || len(r.Volumes[0].Bricks) == 0 || !r.Volumes[0].Bricks[0].Online {
			return fmt.Sprintf("%+v %v", r, err)
		}
		pid = r.Volumes[0].Bricks[0].PID
		return ""
	})
	return pid
}

func TestSharedProcess(t *testing.T) {
	t.Parallel() // it waits most of the time
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("d1", "size", "1T")
	n.Must("volume", "set", "all", "cluster.brick-multiplex", "on")
	n.Must("volume", "set", "all", "cluster.max-bricks-per-process", "3")
	for _, name := range []string{"a", "b", "c", "d"} {
		n.Must("volume", "create", name, "size", "1G", "none")
	}
	first, second := p.pidOf("a"), p.pidOf("d")
	if p.pidOf("b") != first || p.pidOf("c") != first || second == first {
		t.Fatal(n.Must("volume", "status"))
	}
	p.Sh("grep -q 'NoNewPrivs:.1' /proc/%d/status", first)
	p.mountFrom(n.Addr + ":/a")

	n.KillDaemon() // the next daemon has to see that the process is shared
	n.Start()
	for _, name := range []string{"b", "d"} {
		n.Must("volume", "stop", name)
		n.Must("volume", "delete", name)
	}
	p.Sh("echo x | dd of=%s/f conv=fsync", p.mnt)
	if p.pidOf("a") != first {
		t.Fatal("the stop of one brick has ended the others")
	}
	p.eventually(time.Minute, func() string {
		if proc, err := procfs.NewProc(second); err == nil {
			if st, err := proc.Stat(); err == nil && st.State != "Z" {
				return "a process without bricks stays"
			}
		}
		return p.drift()
	})

	syscall.Kill(first, syscall.SIGKILL)
	p.eventually(time.Minute, func() string {
		if pid := p.pidOf("a"); pid == first || pid != p.pidOf("c") {
			return "the bricks are not in one new process"
		}
		return ""
	})
}

// TestManyVolumes: beyond a few, bricks share processes unasked. With -v -volumes 1000 it prints what so
// many cost.
func TestManyVolumes(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	for _, n := range p.nodes {
		n.Must("device", "add", n.Addr+":"+n.loopDisk("20G"), "size", "100T")
	}
	n := p.nodes[0]
	timed := func(what string, do func()) {
		begin := time.Now()
		do()
		t.Logf("%s: %v", what, time.Since(begin).Round(time.Millisecond))
	}
	create := func(name string) { n.Must("volume", "create", name, "size", "10G") }
	use := func(name string) {
		create(name)
		p.mount(name)
		p.Sh("echo x | dd of=%s/f conv=fsync && umount %[1]s", p.mnt)
	}
	timed("the first volume, made, mounted and written", func() { use("first") })
	for made := 2; made < *manyVolumes; {
		timed(fmt.Sprint("up to 100 volumes after ", made), func() {
			for end := min(made+100, *manyVolumes); made < end; made++ {
				create(fmt.Sprint("v", made))
			}
		})
	}
	timed("the last volume, made, mounted and written", func() { use("last") })
	for _, listing := range [][]string{{"volume", "list"}, {"volume", "info"}, {"volume", "status"}} {
		timed(fmt.Sprint(listing), func() { n.Must(listing...) })
	}
	p.eventually(time.Minute, p.notServing)
	timed("doctor", func() {
		out, _ := n.Try("doctor")
		t.Logf("%.600s", out)
	})
	pids := slices.Compact(slices.Sorted(slices.Values(n.Children())))
	if most := 16 + 1 + (*manyVolumes+249)/250; len(pids) > most {
		t.Errorf("%d processes, want %d at most", len(pids), most)
	}
	p.logCosts(append(pids, n.DaemonPID()), time.Duration(*manyVolumes)*30*time.Millisecond)
	p.healsAfterRest("first")
}

// healsAfterRest waits until the healers have closed their connections to a volume. Then a brick misses a file, and
// gets it without a command or a mount.
func (p *pool) healsAfterRest(volume string) {
	n, away := p.nodes[0], mgmt.BrickState{}
	p.eventually(2*time.Minute, func() string {
		r, err := call(n, mgmt.VolumeStatus, &mgmt.StatusReq{Name: volume})
		if err != nil || len(r.Away) > 0 || len(r.Volumes[0].Bricks[2].Clients) > 0 {
			return fmt.Sprintf("%+v %v", r, err)
		}
		away = r.Volumes[0].Bricks[2]
		return ""
	})
	p.healed(volume)
	p.mount(volume)
	n.Must("volume", "reset-brick", volume, away.Name(), "start")
	p.Sh("echo x | dd of=%s/missed conv=fsync && umount %[1]s", p.mnt)
	n.Must("volume", "start", volume, "force")
	p.eventually(2*time.Minute, func() string {
		if text, err := os.ReadFile(away.Path + "/missed"); string(text) != "x\n" {
			return fmt.Sprintf("not healed: %q %v", text, err)
		}
		return ""
	})
}

// logCosts prints what processes take while they are idle for some time, by their kind.
func (p *pool) logCosts(pids []int, idle time.Duration) {
	memory, busy := map[string]int{}, map[string]float64{}
	look := func(sign float64) {
		clear(memory)
		for _, pid := range pids {
			proc, _ := procfs.NewProc(pid)
			st, _ := proc.Stat()
			if args, _ := proc.CmdLine(); len(args) > 2 {
				memory[args[1]+" "+args[2]] += st.ResidentMemory()
				busy[args[1]+" "+args[2]] += sign * st.CPUTime()
			}
		}
	}
	look(-1)
	time.Sleep(idle)
	look(1)
	for kind := range memory {
		p.T.Logf("%s: %d MiB, %.0f %% of a processor", kind, memory[kind]>>20, 100*busy[kind]/idle.Seconds())
	}
}
