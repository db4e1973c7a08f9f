package pool

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
)

// fragmentedDisk gives a node a hard disk for its bricks, whose free space is in pieces of 64 KiB. It returns the
// device.
func (n *node) fragmentedDisk() string {
	const piece, apart = 64 << 10, 512 << 10
	dir := n.Path("bricks")
	n.p.Sh("truncate -s 8G %[1]s.img && mkfs.ext4 -q -m 0 -E lazy_itable_init=0 %[1]s.img && mkdir -p %[1]s", dir)
	device := slowdisk.New(n.p.T, dir+".img", slowdisk.HardDisk())
	n.p.Sh("mount %s %s", device, dir)
	n.p.T.Cleanup(func() { n.End(); n.p.Sh("umount -l %s", dir) })
	f, err := os.Create(dir + "/filler")
	if err != nil {
		n.p.T.Fatal(err)
	}
	defer f.Close()
	var fs unix.Statfs_t
	err = unix.Statfs(dir, &fs)
	size := int64(fs.Bavail)*int64(fs.Bsize) - 8<<20
	if err == nil {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	for off := int64(0); off < size && err == nil; off += apart {
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, piece)
	}
	if err != nil {
		n.p.T.Fatal(err)
	}
	n.p.Sh("sync -f %s", dir)
	return device
}

// speeds returns the application's synced writes a second, if there is one, and the MiB a second that are read from the
// devices meanwhile.
func (p *pool) speeds(application *os.File, devices []string, long time.Duration) (writes, mebibytes float64) {
	read := func() (sum float64) {
		for _, device := range devices {
			var requests, merged, sectors float64
			text, _ := os.ReadFile("/sys/block/" + filepath.Base(device) + "/stat")
			if _, err := fmt.Sscan(string(text), &requests, &merged, &sectors); err != nil {
				p.T.Fatal(err)
			}
			sum += sectors / 2048
		}
		return sum
	}
	before, began := read(), time.Now()
	if application == nil {
		time.Sleep(long)
	}
	for ; time.Since(began) < long; writes++ {
		if _, err := application.WriteAt(make([]byte, 4096), 0); err != nil {
			p.T.Fatal(err)
		}
		if err := application.Sync(); err != nil {
			p.T.Fatal(err)
		}
	}
	return writes / time.Since(began).Seconds(), (read() - before) / time.Since(began).Seconds()
}

// An application makes small synced writes, while a job reads fragmented files from the same hard disks. The figures in
// docs/reference/benchmarks.md come from this test. Its limits leave room for a busy machine.
func TestJobsOnHardDisks(t *testing.T) {
	tier.All(t)
	for _, job := range []string{"heal", "scrub", "scrub of another volume", "rebalance"} {
		t.Run(job, func(t *testing.T) {
			p := newPool(t, 3)
			admin, devices := p.nodes[0], []string{p.nodes[0].fragmentedDisk(), p.nodes[1].fragmentedDisk()}
			p.probeAll()
			p.create("vol")
			p.mount("vol")
			application, err := os.Create(p.mnt + "/application")
			if err != nil {
				t.Fatal(err)
			}
			defer application.Close()

			start := p.prepareJob(job)
			p.Sh("sync -f %s %s", admin.Path("bricks"), p.nodes[1].Path("bricks"))
			for _, n := range p.nodes[:2] {
				p.Sh("find %s/*/ -type f -size +1M -exec dd if={} iflag=nocache count=0 status=none ';'",
					n.Path("bricks"))
			}
			p.speeds(application, devices, 3*time.Second)
			alone, _ := p.speeds(application, devices, 10*time.Second)

			admin.Must(strings.Fields(start)...)
			p.eventually(time.Minute, func() string {
				if _, read := p.speeds(nil, devices, time.Second/2); read < 1 {
					return "the job does not read"
				}
				return ""
			})
			_, full := p.speeds(nil, devices, 3*time.Second)
			p.speeds(application, devices, 3*time.Second)
			long := 20 * time.Second
			if job == "rebalance" { // its eight workers take seconds together, and then rest for up to 30 s
				long = 70 * time.Second
			}
			beside, yielding := p.speeds(application, devices, long)
			t.Logf("the application keeps %.0f %% of %.1f writes/s, and the job %.0f %% of %.1f MiB/s",
				100*beside/alone, alone, 100*yielding/full, full)
			if beside < alone/2 || yielding < full/20 {
				t.Error("one of them is too slow")
			}
		})
	}
}

// prepareJob writes the files that a job works on, and returns the command that starts it.
func (p *pool) prepareJob(job string) (start string) {
	admin := p.nodes[0]
	write := func(dir string, files, mebibytes int) {
		p.Sh("for n in $(seq %d); do yes | head -c %dM | dd of=%s/f$n bs=1M iflag=fullblock conv=fsync; done", files,
			mebibytes, dir)
	}
	switch job {
	case "heal":
		admin.Must("volume", "heal", "vol", "disable")
		brick := p.nodes[1].brickPid()
		p.nodes[1].KillDaemon()
		syscall.Kill(brick, syscall.SIGTERM)
		write(p.mnt, 1, 300)
		p.nodes[1].Start()
		admin.showsBricks(3)
		return "volume heal vol enable"
	case "scrub":
		write(p.mnt, 1, 300)
		return "volume bitrot vol scrub ondemand"
	case "scrub of another volume":
		p.create("other")
		p.Sh("cd %s && mkdir other && nsenter --net=/run/netns/%s %s mount -o log-file=$PWD/other.log,"+
			"run-dir=$PWD/run %s:/other other", admin.Path(""), admin.Namespace, gofs, admin.Addr)
		defer p.Sh("umount %s", admin.Path("other"))
		write(admin.Path("other"), 1, 300)
		return "volume bitrot other scrub ondemand"
	}
	admin.Must("volume", "set", "vol", "cluster.min-free-disk", "1%")
	write(p.mnt, 24, 16)
	args := []string{"volume", "add-brick", "vol"}
	for _, n := range p.nodes {
		args = append(args, n.Addr+":"+n.Path("bricks/more"))
	}
	admin.Must(append(args, "force")...)
	return "volume rebalance vol start force"
}
