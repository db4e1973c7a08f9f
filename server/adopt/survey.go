package adopt

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/disk/brickfs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/adopt/glusterd"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// This file has an agent's answers that leave no change. None of them takes longer on a brick with more files.

// facts describe a node at the start of a command.
type facts struct {
	Version, Hostname string
	State             *glusterd.State // while glusterd is fenced, as it was before
	Record            *record
	Snapshots, Hooks  []string

	Glusterd    []int // its PID, if it is running
	Installed   bool  // GlusterFS's daemon and command line are
	Rebalancing bool
	TLS         bool // for management connections
	GofsInUse   bool // a daemon is running, or has a configuration that matters
	Unit        bool // systemd can run gofs's daemon
}

func (a *agent) facts(ctx context.Context, _ *mgmt.None) (f *facts, err error) {
	if err := a.load(); err != nil {
		return nil, err
	}
	f = &facts{Version: a.Version, Record: a.record, Snapshots: a.Gluster.Snapshots(), Hooks: a.Gluster.OwnHooks(),
		Glusterd: glusterd.Processes(glusterd.Daemon), Rebalancing: glusterd.Processes(glusterd.Rebalancer) != nil,
		GofsInUse: a.daemonPID() != 0 || a.record == nil && store.InUse(a.WorkDir), Unit: hasUnit(ctx, "gofsd")}
	f.Hostname, _ = os.Hostname()
	_, err = os.Stat(a.Gluster.Path("secure-access"))
	f.TLS = err == nil
	version, _ := runGluster(ctx, "--version")
	_, err = exec.LookPath("glusterd")
	f.Installed = err == nil && strings.HasPrefix(version, "glusterfs") && !strings.Contains(version, "gofs")
	if a.Gluster.Fenced() {
		f.State, err = a.record.Original, nil
	} else {
		f.State, err = a.Gluster.Read()
	}
	if err == nil {
		a.uuid = f.State.UUID
	}
	return f, err
}

// brickFacts are what a brick's disk shows. The counts stop at about fewEntries.
type brickFacts struct {
	Problem        string // why it is not the volume's brick
	Sharded        bool
	Pending, Dirty int // inodes in the two heal indexes
	Unlinked       int // deleted files that are still open
	Corrupt        int // according to GlusterFS's scrubber
	Rotten         int // according to gofs's checksums
}

const fewEntries = 1000

// bricks describes this node's bricks in a configuration, by name.
func (a *agent) bricks(_ context.Context, s *store.State) (map[string]brickFacts, error) {
	found := map[string]brickFacts{}
	for _, v := range s.Volumes {
		for _, b := range v.Bricks {
			if b.Node != a.uuid {
				continue
			}
			count := func(dir string) int { return countGFIDs(filepath.Join(b.Path, fop.HiddenDir, dir)) }
			_, err := os.Lstat(fop.HandlePath(b.Path, fop.ShardDir))
			f := brickFacts{Sharded: err == nil, Pending: count("indices/xattrop"), Unlinked: count("unlink"),
				Dirty: count("indices/dirty"), Corrupt: count("quarantine"), Rotten: count("gofs-rotten")}
			if err := bricks.CheckRoot(v, b.Host, b.Path); err != nil {
				f.Problem = err.Error()
			}
			found[b.Name()] = f
		}
	}
	return found, nil
}

// unfit returns a sentence for each of this node's bricks whose filesystem lacks something.
func (a *agent) unfit(_ context.Context, s *store.State) (out []string, _ error) {
	for _, name := range s.Names() {
		for _, b := range s.Volumes[name].Bricks {
			if b.Node != a.uuid {
				continue
			}
			if err := brickfs.Check(filepath.Join(b.Path, fop.HiddenDir)); err != nil {
				out = append(out, fmt.Sprintf("gofs cannot use brick %s: %v", b.Name(), err))
			}
		}
	}
	return out, nil
}

func countGFIDs(dir string) int {
	f, err := os.Open(dir)
	if err != nil {
		return 0
	}
	defer f.Close()
	names, _ := f.Readdirnames(fewEntries)
	return len(slices.DeleteFunc(names, func(name string) bool { _, err := fop.ParseGFID(name); return err != nil }))
}

// oldSide returns what GlusterFS's bricks are doing.
func (a *agent) oldSide(ctx context.Context, _ *mgmt.None) (activity *glusterd.Activity, err error) {
	err = until(ctx, handshakeTime, func() (err error) {
		activity, err = glusterd.Observe(ctx)
		return err
	})
	return activity, err
}

// gateway is the state of a node's gateway. Its PID is 0 if none is running.
type gateway struct {
	mgmt.GatewayClients
	PID int
}

func gatewaySpec() *brickproc.Spec {
	return &brickproc.Spec{Role: child.Gateway, Path: child.GatewayPath}
}

// gateway passes mgmt.AskHandover on.
func (a *agent) gateway(ctx context.Context, q *mgmt.NameReq) (*gateway, error) {
	pid, err := child.Holder(brickproc.PidFile(a.RunDir, gatewaySpec()))
	if err != nil || pid == 0 {
		return &gateway{}, err
	}
	r, err := call(ctx, brickproc.Socket(a.RunDir, gatewaySpec()), mgmt.AskHandover, q)
	if err != nil {
		return nil, err
	}
	return &gateway{*r, pid}, nil
}
