package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/kubernetes-csi/csi-test/v5/pkg/sanity"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gofs/gofs/tests/demo"
)

func TestDriver(t *testing.T) {
	c := newCluster(t)
	t.Run("sanity", c.sanity)
	t.Run("restarts", c.restarts)
	t.Run("outage", c.outage)
	t.Run("access", c.access)
	t.Run("size", c.size)
	t.Run("snapshots", c.snapshots)
	t.Run("directories", c.directories)
	t.Run("refusals", c.refusals)
	if left := c.pool.Run(t, "volume", "list"); left != "demo" {
		t.Errorf("volumes are left: %s", left)
	}
	t.Run("failover", c.failover)
}

// sanity is all of csi-sanity. It leaves out by itself the calls that the driver does not declare.
func (c *cluster) sanity(t *testing.T) {
	cfg := sanity.NewTestConfig()
	cfg.Address, cfg.ControllerAddress = "unix://"+c.socket("node"), "unix://"+c.socket("controller")
	cfg.TargetPath, cfg.StagingPath = c.dir+"/target", c.dir+"/staging"
	cfg.TestVolumeSize, cfg.TestVolumeExpandSize = claimSize, 2*claimSize
	cfg.TestVolumeMutableParameters = map[string]string{"network.ping-timeout": "30"}
	sanity.Test(t, cfg)
}

// write is durable when it returns.
func write(path, text string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}

func holds(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); string(got) != want {
		t.Errorf("%s holds %q, want %q: %v", path, got, want, err)
	}
}

func refused(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("got %v, want %v", err, want)
	}
}

// restarts checks that a pod does not notice the end of the driver's containers, and that new pods get a working volume
// even if the mount's own processes were killed.
func (c *cluster) restarts(t *testing.T) {
	id := c.create(t, claim("restarts", nil))
	newPod := c.stage(t, id, manyWriters)
	f, err := os.OpenFile(newPod(false)+"/log", os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o644)
	must(t, err)
	defer f.Close()
	for i, step := range []func(){
		func() { c.kill(t, "node") },
		func() { c.start(t, "node") },
		func() { c.kill(t, "mounter") },
		func() { refused(t, c.delete(id), codes.FailedPrecondition) },
	} {
		step()
		_, err := fmt.Fprint(f, i)
		must(t, err)
	}
	killAll(t, "exe", c.dir+"/gofs")
	if _, err := f.WriteString("x"); err == nil {
		t.Error("the test has failed to kill the mount")
	}
	before := c.pool.Run(t, "client", "list")
	c.start(t, "mounter")
	holds(t, newPod(false)+"/log", "0123")
	if now := c.pool.Run(t, "client", "list"); now != before || !strings.Contains(now, "k8s-worker") {
		t.Errorf("the machine's credential was %q, and is %q", before, now)
	}
}

// outage has a pod start while the node's mount answers ENOTCONN, as a dead one does.
func (c *cluster) outage(t *testing.T) {
	id := c.create(t, claim("outage", nil))
	newPod := c.stage(t, id, manyWriters, "outage-timeout=0")
	first := newPod(false)
	c.pool.Run(t, "--mode=script", "volume", "stop", id)
	demo.Eventually(t, func() error {
		if err := syscall.Statfs(first, new(syscall.Statfs_t)); err != syscall.ENOTCONN {
			return fmt.Errorf("statfs gives %v", err)
		}
		return nil
	})
	second := newPod(false)
	c.pool.Run(t, "volume", "start", id)
	demo.Eventually(t, func() error {
		var a, b syscall.Stat_t
		if err := errors.Join(syscall.Stat(first, &a), syscall.Stat(second, &b)); err != nil || a.Dev != b.Dev {
			return fmt.Errorf("the pods have the devices %d and %d: %v", a.Dev, b.Dev, err)
		}
		return nil
	})
}

func (c *cluster) access(t *testing.T) {
	id := c.create(t, claim("access", map[string]string{"volumetype": "arbiter", "gidMin": "2000"}))
	newPod := c.stage(t, id, manyWriters)
	pod := newPod(false)
	writeAs := func(group uint32) error {
		cmd := exec.Command("sh", "-c", fmt.Sprintf("printf shared >%s/%d", pod, group))
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: 1000, Gid: 1000, Groups: []uint32{group}}}
		return cmd.Run()
	}
	must(t, writeAs(2000))
	if writeAs(3000) == nil {
		t.Error("another group may write")
	}
	must(t, os.Chown(pod, -1, 3000)) // as the kubelet does for an fsGroup
	must(t, writeAs(3000))
	for _, reader := range []string{newPod(true), c.stage(t, id, manyReaders)(false)} {
		holds(t, reader+"/2000", "shared")
		if err := write(reader+"/new", ""); !errors.Is(err, syscall.EROFS) {
			t.Errorf("a pod that only reads has written: %v", err)
		}
	}
}

func (c *cluster) size(t *testing.T) {
	var twice errgroup.Group
	for range 2 {
		twice.Go(func() error {
			_, err := c.CreateVolume(t.Context(), claim("size", nil))
			return err
		})
	}
	must(t, twice.Wait())
	id := c.create(t, claim("size", nil))
	pod, large := c.stage(t, id, manyWriters)(false), strings.Repeat("x", 2*claimSize)
	if err := write(pod+"/large", large); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("writing twice the size: %v", err)
	}
	_, err := c.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: id,
		CapacityRange: &csi.CapacityRange{RequiredBytes: 4 * claimSize}})
	must(t, err)
	demo.Eventually(t, func() error { return write(pod+"/large", large) })
	demo.Eventually(t, func() error {
		r, err := c.NodeGetVolumeStats(t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: id, VolumePath: pod})
		if err == nil && (r.Usage[0].Total != 4*claimSize || r.Usage[0].Used < 2*claimSize) {
			err = fmt.Errorf("the statistics are %v", r)
		}
		return err
	})
}

func (c *cluster) snapshots(t *testing.T) {
	t.Run("source", func(t *testing.T) {
		id := c.create(t, claim("source", nil))
		pod := c.stage(t, id, manyWriters)(false)
		must(t, write(pod+"/file", "first"))
		_, err := c.CreateSnapshot(t.Context(), &csi.CreateSnapshotRequest{Name: "snap", SourceVolumeId: id})
		must(t, err)
		must(t, write(pod+"/file", "second"))
		clone := claim("cloned", nil)
		clone.VolumeContentSource = &csi.VolumeContentSource{
			Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: id}}}
		other := c.stage(t, c.create(t, clone), manyWriters)(false)
		holds(t, other+"/file", "second")
		must(t, write(other+"/file", "third"))
		holds(t, pod+"/file", "second")
	})
	must(t, c.delete("snap")) // which is no volume, and stays
	restored := claim("restored", nil)
	restored.VolumeContentSource = &csi.VolumeContentSource{
		Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: "snap"}}}
	id := c.create(t, restored)
	_, err := c.DeleteSnapshot(t.Context(), &csi.DeleteSnapshotRequest{SnapshotId: "snap"})
	must(t, err)
	holds(t, c.stage(t, id, manyWriters)(false)+"/file", "first")
}

func (c *cluster) directories(t *testing.T) {
	for _, onDelete := range []string{"delete", "archive", "retain"} {
		t.Run(onDelete, func(t *testing.T) {
			id := c.create(t, claim(onDelete, map[string]string{"volume": "demo", "onDelete": onDelete}))
			dir := c.stage(t, id, manyWriters)(false)
			must(t, write(dir+"/file", onDelete))
			if err := os.Truncate(dir+"/file", claimSize+1); !errors.Is(err, syscall.EDQUOT) {
				t.Errorf("growing beyond the claim's size: %v", err)
			}
			if onDelete == "delete" {
				_, err := c.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: id,
					CapacityRange: &csi.CapacityRange{RequiredBytes: 2 * claimSize}})
				must(t, errors.Join(err, os.Truncate(dir+"/file", claimSize+1)))
			}
			_, err := c.CreateSnapshot(t.Context(), &csi.CreateSnapshotRequest{Name: "no", SourceVolumeId: id})
			refused(t, err, codes.InvalidArgument)
		})
	}
	must(t, c.delete("demo/archive#archive")) // once more
	whole := c.stage(t, "demo", manyReaders)(true)
	holds(t, whole+"/archived-archive/file", "archive")
	holds(t, whole+"/retain/file", "retain")
	_, err := c.ValidateVolumeCapabilities(t.Context(), &csi.ValidateVolumeCapabilitiesRequest{
		VolumeId: "demo/delete#delete", VolumeCapabilities: []*csi.VolumeCapability{capability(manyWriters)}})
	refused(t, err, codes.NotFound)
}

func (c *cluster) refusals(t *testing.T) {
	huge, elsewhere := claim("huge", nil), claim("elsewhere", nil)
	huge.CapacityRange.RequiredBytes = 1 << 45
	elsewhere.AccessibilityRequirements = &csi.TopologyRequirement{
		Requisite: []*csi.Topology{{Segments: map[string]string{"topology.kubernetes.io/zone": "moon"}}}}
	for q, want := range map[*csi.CreateVolumeRequest]codes.Code{
		huge: codes.ResourceExhausted, elsewhere: codes.ResourceExhausted, claim("demo", nil): codes.AlreadyExists,
		claim("zones", map[string]string{"strictZones": "true"}):         codes.ResourceExhausted,
		claim("option", map[string]string{"volumeoptions": "no.such 1"}): codes.InvalidArgument,
	} {
		_, err := c.CreateVolume(t.Context(), q)
		refused(t, err, want)
	}
	c.pool.Run(t, "volume", "create", "others", "size", "16M")
	refused(t, c.delete("others"), codes.FailedPrecondition)
	c.pool.Run(t, "volume", "set", "others", "user.csi.volume", "gofs.csi")
	must(t, c.delete("others"))
	_, err := c.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: "others",
		StagingTargetPath: t.TempDir(), VolumeCapability: capability(manyWriters)})
	if err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("staging a volume that is gone: %v", err)
	}
}

// failover: claims are served without the server that the driver has talked to.
func (c *cluster) failover(t *testing.T) {
	c.pool.KillDaemon(t, 1)
	os.Remove(c.dir + "/client.json") // a new machine is invited by another server
	q := claim("failover", map[string]string{"volumetype": "replicate:2"})
	demo.Eventually(t, func() error {
		_, err := c.CreateVolume(t.Context(), q)
		return err
	})
	must(t, write(c.stage(t, c.create(t, q), manyWriters)(false)+"/file", "written"))
}
