package pool

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/tests/gofsd"
)

// In a plan with upgrades, all machines run gofs from one path. Each episode with an upgrade installs the other of two
// releases there, so every second one goes back. Whatever another fault restarts gets that release too.

// releases are the two that a trial changes between.
type releases struct {
	installed, other string       // paths of binaries
	changed          bool         // in this episode
	restart          *poolRestart // nil unless the episode has begun one
}

// A poolRestart is the command of that name, running in the background.
type poolRestart struct {
	cmd       *exec.Cmd
	out       strings.Builder
	interrupt context.CancelFunc
}

// prepareUpgrades has to be called before any machine has joined.
func (t *trial) prepareUpgrades() {
	if t.plan.causes("upgrade") || t.plan.causes("upgrade-mount") {
		t.releases = releases{installed: t.program, other: t.release("next", 0, 1)}
		t.program = t.Dir + "/gofs"
		t.Sh("cp %s %s", t.releases.installed, t.program)
	}
}

func (t *trial) installOtherRelease() {
	if r := &t.releases; !r.changed {
		r.installed, r.other, r.changed = r.other, r.installed, true
		t.Sh("cp %s %s.new && mv %[2]s.new %[2]s", r.installed, t.program)
	}
}

// upgradeMount hands a mount over to a new process. Its programs must not notice.
func (t *trial) upgradeMount(i int) func() {
	c := t.clients[i]
	t.installOtherRelease()
	out, err := gofsd.In(t.T.Context(), c.Namespace, t.program, "--gofsd-sock="+c.Socket(), "client", "upgrade",
		c.mountPoint()).CombinedOutput()
	if t.note("client upgrade: %v: %s", err, out); err != nil && t.episode.spares(i) {
		t.broke(contained, "", "client %d cannot be upgraded", i)
	}
	return nil
}

// upgrade begins to restart the servers in turn. That goes on during the other faults and the repairs.
func (t *trial) upgrade(int) func() {
	t.installOtherRelease()
	t.releases.restart = t.beginRestart()
	return nil
}

func (t *trial) beginRestart() *poolRestart {
	n, r := t.healthy(), &poolRestart{}
	var ctx context.Context
	ctx, r.interrupt = context.WithCancel(t.T.Context())
	r.cmd = gofsd.In(ctx, n.Namespace, t.program, "--gofsd-sock="+n.Socket(), "--mode=script", "pool", "restart")
	r.cmd.Stdout, r.cmd.Stderr = &r.out, &r.out
	if err := r.cmd.Start(); err != nil {
		t.T.Fatal(err)
	}
	return r
}

// endRestart waits for the command, and interrupts it at the limit.
func (t *trial) endRestart(r *poolRestart, limit time.Duration) error {
	defer time.AfterFunc(limit, r.interrupt).Stop()
	err := r.cmd.Wait()
	t.note("pool restart: %v: %s", err, &r.out)
	return err
}

// finishUpgrade waits for the episode's upgrade. If it was refused for another fault, the same command has to succeed
// now. Beyond the redundancy it would wait for ever for heals, so it is given up.
func (t *trial) finishUpgrade() {
	r := t.releases.restart
	if t.releases.restart, t.releases.changed = nil, false; r == nil {
		return
	}
	if t.destroyed {
		t.endRestart(r, 0)
		t.endMaintenance()
		return
	}
	err := t.endRestart(r, 2*patience)
	if err != nil && len(t.episode.servers()) > 0 && r.cmd.ProcessState.Exited() {
		err = t.endRestart(t.beginRestart(), 2*patience)
	}
	if err != nil {
		t.broke(repairable, "", "the upgrade cannot be completed: %+v%s", t.askDoctor(), t.healInfo())
		t.T.FailNow()
	}
	t.repair()
	for _, n := range t.nodes {
		for _, pid := range append(n.Children(), n.DaemonPID()) {
			// pool restart leaves the gateway alone (docs/manual/maintenance.md).
			if t.plan.has("gluster") && pid == n.gatewayPid() {
				continue
			}
			program := t.program
			if pid == n.s3Pid() {
				program = child.S3Program(program)
			}
			if exec.Command("cmp", "-s", fmt.Sprintf("/proc/%d/exe", pid), program).Run() != nil {
				t.T.Errorf("process %d of server %d does not run the installed release", pid, n.number-1)
			}
		}
	}
}

// endMaintenance clears up after an interrupted restart, as docs/guide/upgrading.md says.
func (t *trial) endMaintenance() {
	for _, n := range slices.Concat(t.nodes, t.spares) {
		t.eventually(patience, func() string {
			if _, err := call(n, mgmt.PeerMaintenance, &mgmt.MaintenanceReq{Name: n.Addr, What: "off"}); err != nil {
				return err.Error()
			}
			return ""
		})
	}
}
