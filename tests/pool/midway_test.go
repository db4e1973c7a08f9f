package pool

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

// TestNodeDiesMidway holds each command at its step on the disks, as the third node's disk is frozen. Then the node
// that took the command dies, or another one. Nothing is left behind, and the command can be given again.
func TestNodeDiesMidway(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	asked, disk := p.nodes[0], p.nodes[2].Path("d1")
	p.Sh("mkfs.xfs -q %s && mkdir %s && mount %[1]s %[2]s", p.nodes[2].loopDisk("1G"), disk)
	t.Cleanup(func() { exec.Command("fsfreeze", "-u", disk).Run() })
	for _, n := range p.nodes {
		n.addDevice("d1", "size", "10G")
	}
	for _, dies := range p.nodes[:2] {
		for _, command := range []string{"create v size 1G", "clone v w unstarted", "delete w"} {
			args := strings.Fields("volume " + command)
			p.Sh("fsfreeze -f %s", disk)
			var wg sync.WaitGroup
			wg.Go(func() { asked.Try(args...) })
			p.eventually(time.Minute, func() string {
				if p.drift() == "" {
					return command + " has not begun"
				}
				return ""
			})
			dies.End()
			p.Sh("fsfreeze -u %s", disk)
			wg.Wait()
			dies.Start()
			p.connected()
			p.eventually(time.Minute, p.drift)
			p.eventually(time.Minute, func() string {
				if out, err := asked.Try(args...); err != nil && !strings.Contains(out, "w does not exist") {
					return fmt.Sprint(command, " again: ", out)
				}
				return p.notServing()
			})
			p.eventually(time.Minute, p.drift)
		}
		asked.Must("volume", "stop", "v")
		asked.Must("volume", "delete", "v")
		p.eventually(time.Minute, p.drift)
	}
}

// A clone that is held up, because another process has the brick of its source, is among the jobs.
func TestCloneIsAJob(t *testing.T) {
	t.Parallel()
	p := newPool(t, 1)
	n := p.nodes[0]
	n.addDevice("d1")
	n.Must("volume", "create", "v", "size", "10M", "none")
	p.mountFrom(n.Addr + ":/v")
	p.Sh("head -c 1M /dev/urandom >%s/f && umount %[1]s", p.mnt)
	n.Must("volume", "stop", "v")
	hidden, _ := filepath.Glob(n.Path("d1/v-*/.glusterfs"))
	brick, err := os.Open(hidden[0])
	if err = cmp.Or(err, syscall.Flock(int(brick.Fd()), syscall.LOCK_EX)); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer brick.Close()
	wg.Go(func() { t.Log(n.Try("volume", "clone", "v", "w")) })
	p.eventually(time.Minute, func() string {
		jobs, err := call(n, mgmt.JobList, &mgmt.NameReq{Name: "w"})
		if len(jobs) != 1 || jobs[0].Kind != jobkind.Clone {
			return fmt.Sprintf("%+v, %v", jobs, err)
		}
		return ""
	})
}
