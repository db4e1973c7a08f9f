package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gofs/gofs/tests/demo"
	"github.com/gofs/gofs/tests/gofsd"
)

var gofs string

// TestMain is the driver, too, if the test has started it as one.
func TestMain(m *testing.M) {
	if os.Getenv("GOFS_CSI_CONTAINER") != "" {
		main()
		return
	}
	os.Chdir("../../..") // gofs is built with the versions of its own module
	os.Exit(gofsd.Main(m, &gofs))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A cluster is the demo's pool, and one machine of Kubernetes with the driver's three containers.
type cluster struct {
	csi.ControllerClient
	csi.NodeClient
	pool       *demo.Pool
	dir        string // the kubelet's
	containers map[string]*exec.Cmd
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{pool: demo.Start(t, gofs, 23), containers: map[string]*exec.Cmd{}}
	c.dir = c.pool.Dir + "/kubelet"
	must(t, os.Chmod(c.pool.Dir, 0o755))
	must(t, os.Mkdir(c.dir, 0o755))
	must(t, syscall.Mount("kubelet", c.dir, "tmpfs", 0, ""))
	t.Cleanup(func() { syscall.Unmount(c.dir, syscall.MNT_DETACH) })
	must(t, syscall.Mount("", c.dir, "", syscall.MS_SHARED, ""))
	for _, role := range []string{"mounter", "node", "controller"} {
		c.start(t, role)
		t.Cleanup(func() { c.kill(t, role) })
	}
	dial := func(role string) *grpc.ClientConn {
		conn, err := grpc.NewClient("unix://"+c.socket(role), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	c.ControllerClient, c.NodeClient = csi.NewControllerClient(dial("controller")), csi.NewNodeClient(dial("node"))
	return c
}

func (c *cluster) socket(role string) string { return c.dir + "/" + role + ".sock" }

// start runs a role as in a container: with its own mount table and no PATH.
func (c *cluster) start(t *testing.T, role string) {
	servers, token := "--servers="+strings.Join(c.pool.Hosts, ","), "--token-file="+c.pool.Dir+"/token"
	mounter, health := "--mounter="+c.socket("mounter"), "--health=127.0.0.1:0"
	cmd := exec.Command("/proc/self/exe", append([]string{role, "--socket=" + c.socket(role)}, map[string][]string{
		"controller": {servers, token, mounter, health, "--topology"},
		"node":       {"--node=worker", mounter, health, "--topology", "--zone=demo"},
		"mounter": {servers, token, "--client=k8s-worker", "--dir=" + c.dir, "--gofs=" + gofs,
			fmt.Sprint("--host-pid=", os.Getpid())},
	}[role]...)...)
	cmd.Env = []string{"GOFS_CSI_CONTAINER=1"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	must(t, gofsd.Start(cmd, c.dir+"/"+role+".log"))
	c.containers[role] = cmd
	demo.Eventually(t, func() error {
		conn, err := net.Dial("unix", c.socket(role))
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// kill ends all processes of a container: those that have its mount table.
func (c *cluster) kill(t *testing.T, role string) {
	killAll(t, "ns/mnt", fmt.Sprintf("/proc/%d/ns/mnt", c.containers[role].Process.Pid))
	c.containers[role].Wait()
}

// killAll kills the processes for which /proc/PID/link is the same file as path.
func killAll(t *testing.T, link, path string) {
	file, err := os.Open(path)
	must(t, err)
	defer file.Close() // until then no other file gets its number
	own, err := file.Stat()
	must(t, err)
	demo.Eventually(t, func() error {
		processes, left := os.ReadDir("/proc")
		for _, p := range processes {
			pid, _ := strconv.Atoi(p.Name())
			if its, err := os.Stat("/proc/" + p.Name() + "/" + link); pid > 0 && err == nil && os.SameFile(its, own) {
				syscall.Kill(pid, syscall.SIGKILL)
				left = fmt.Errorf("process %d does not end", pid)
			}
		}
		return left
	})
}

const (
	manyWriters = csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	manyReaders = csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	claimSize   = 16 << 20
)

func capability(mode csi.VolumeCapability_AccessMode_Mode) *csi.VolumeCapability {
	return &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: mode},
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}}}
}

func claim(name string, parameters map[string]string) *csi.CreateVolumeRequest {
	return &csi.CreateVolumeRequest{Name: name, Parameters: parameters,
		CapacityRange:      &csi.CapacityRange{RequiredBytes: claimSize},
		VolumeCapabilities: []*csi.VolumeCapability{capability(manyWriters)}}
}

// create makes a volume that is deleted at the end of the test, and returns its ID.
func (c *cluster) create(t *testing.T, q *csi.CreateVolumeRequest) string {
	t.Helper()
	r, err := c.CreateVolume(t.Context(), q)
	must(t, err)
	t.Cleanup(func() { demo.Eventually(t, func() error { return c.delete(r.Volume.VolumeId) }) })
	return r.Volume.VolumeId
}

func (c *cluster) delete(id string) error {
	_, err := c.DeleteVolume(context.Background(), &csi.DeleteVolumeRequest{VolumeId: id})
	return err
}

// stage does what a kubelet does for a volume. Each call of the function that it returns does so for a pod, and returns
// the pod's directory. All is undone at the end of the test.
func (c *cluster) stage(t *testing.T, id string, mode csi.VolumeCapability_AccessMode_Mode,
	options ...string) func(readOnly bool) string {

	t.Helper()
	ctx, wanted := context.Background(), capability(mode)
	wanted.GetMount().MountFlags = options
	staging, err := os.MkdirTemp(c.dir, "staging")
	must(t, err)
	_, err = c.NodeStageVolume(ctx,
		&csi.NodeStageVolumeRequest{VolumeId: id, StagingTargetPath: staging, VolumeCapability: wanted})
	must(t, err)
	t.Cleanup(func() {
		_, err := c.NodeUnstageVolume(ctx, &csi.NodeUnstageVolumeRequest{VolumeId: id, StagingTargetPath: staging})
		must(t, err)
	})
	return func(readOnly bool) string {
		t.Helper()
		pod := c.dir + "/pod-" + rand.Text()
		_, err := c.NodePublishVolume(ctx, &csi.NodePublishVolumeRequest{VolumeId: id, StagingTargetPath: staging,
			TargetPath: pod, VolumeCapability: wanted, Readonly: readOnly})
		must(t, err)
		t.Cleanup(func() {
			_, err := c.NodeUnpublishVolume(ctx, &csi.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: pod})
			must(t, err)
		})
		return pod
	}
}
