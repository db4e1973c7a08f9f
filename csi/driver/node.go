package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gofs/gofs/csi/mounter"
)

type node struct {
	csi.UnimplementedNodeServer
	*Config
	busy sync.Map // by volume ID: a channel that is closed when the call that changes its mounts has ended
}

// inTurn runs change when no other call changes the mounts of a volume. path is the one that the request must have.
func (n *node) inTurn(ctx context.Context, id, path string, change func() error) error {
	if id == "" || path == "" {
		return invalid("the volume's ID or the path is missing")
	}
	done := make(chan struct{})
	defer close(done)
	for {
		other, taken := n.busy.LoadOrStore(id, done)
		if !taken {
			defer n.busy.Delete(id)
			return change()
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return status.Errorf(codes.Aborted, "another operation on %s is in progress", id)
		}
	}
}

func (n *node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	r := &csi.NodeGetInfoResponse{NodeId: n.Node}
	if n.Topology {
		r.AccessibleTopology = &csi.Topology{Segments: map[string]string{zoneKey: n.Zone}}
	}
	return r, nil
}

func (n *node) NodeGetCapabilities(
	context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {

	r := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		r.Capabilities = append(r.Capabilities, &csi.NodeServiceCapability{
			Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}})
	}
	return r, nil
}

func (n *node) NodeStageVolume(
	ctx context.Context, q *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {

	h, err := parseHandle(q.VolumeId)
	if err := cmp.Or(checkCapabilities(q.VolumeCapability), err); err != nil {
		return nil, err
	}
	return &csi.NodeStageVolumeResponse{}, n.inTurn(ctx, q.VolumeId, q.StagingTargetPath, func() error {
		return n.stage(ctx, h, q.StagingTargetPath, q.VolumeCapability)
	})
}

// stage makes sure that h is mounted at path. Without a mount there, a pod would write to the machine's own disk.
func (n *node) stage(ctx context.Context, h handle, path string, c *csi.VolumeCapability) error {
	m, err := liveMountAt(path)
	if err != nil || shows(m, h) {
		return err
	}
	if m != nil {
		return status.Errorf(codes.AlreadyExists, "%s is mounted at %s", m.Source, path)
	}
	q := &mounter.MountReq{Source: h.source(), Target: path, Options: c.GetMount().MountFlags}
	if onlyReads(c) {
		q.Options = append(q.Options, "ro")
	}
	if _, err := askMounter(ctx, n.Config, mounter.Mount, q); err != nil {
		return err
	}
	if m, err = mountAt(path); err == nil && !shows(m, h) {
		err = fmt.Errorf("the mount at %s is not visible in this pod, which needs the kubelet's directory with "+
			"mountPropagation Bidirectional", path)
	}
	return err
}

func onlyReads(c *csi.VolumeCapability) bool {
	return c.AccessMode.Mode == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY ||
		c.AccessMode.Mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
}

func (n *node) NodeUnstageVolume(
	ctx context.Context, q *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {

	return &csi.NodeUnstageVolumeResponse{}, n.inTurn(ctx, q.VolumeId, q.StagingTargetPath, func() error {
		return unmount(q.StagingTargetPath)
	})
}

func (n *node) NodePublishVolume(
	ctx context.Context, q *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {

	h, err := parseHandle(q.VolumeId)
	if err := cmp.Or(checkCapabilities(q.VolumeCapability), err); err != nil {
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, n.inTurn(ctx, q.VolumeId, q.TargetPath, func() error {
		return n.publish(ctx, h, q)
	})
}

// publish stages again first: the kubelet does not know of a mount that has died since.
func (n *node) publish(ctx context.Context, h handle, q *csi.NodePublishVolumeRequest) error {
	if q.StagingTargetPath == "" {
		return status.Error(codes.FailedPrecondition, "the staging path is missing")
	}
	if err := n.stage(ctx, h, q.StagingTargetPath, q.VolumeCapability); err != nil {
		return err
	}
	staged, err := mountAt(q.StagingTargetPath)
	if staged == nil {
		return cmp.Or(err, fmt.Errorf("%s was unmounted just now", q.StagingTargetPath))
	}
	readOnly := q.Readonly || onlyReads(q.VolumeCapability) || isReadOnly(staged)
	switch m, err := liveMountAt(q.TargetPath); {
	case err != nil, shows(m, h) && isReadOnly(m) == readOnly:
		return err
	case m != nil:
		return status.Errorf(codes.AlreadyExists, "%s is mounted at %s with %s", m.Source, q.TargetPath, m.Options)
	}
	if q.VolumeCapability.AccessMode.Mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		if others, err := bindsOf(staged); err != nil || len(others) > 0 {
			return cmp.Or(err, status.Errorf(codes.FailedPrecondition,
				"%s is limited to one pod and is already in use by another", h))
		}
	}
	if err := os.MkdirAll(q.TargetPath, 0o750); err != nil {
		return err
	}
	// systemd has a separate unit for the bind mount, and would take that one for a local filesystem.
	if err := markNetwork(staged.Source, q.TargetPath); err != nil {
		return fmt.Errorf("cannot mark %s as a network filesystem: %w", q.TargetPath, err)
	}
	if err := bind(q.StagingTargetPath, q.TargetPath, readOnly); err != nil {
		return fmt.Errorf("cannot bind %s to %s: %w", q.StagingTargetPath, q.TargetPath, err)
	}
	return nil
}

func (n *node) NodeUnpublishVolume(
	ctx context.Context, q *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {

	return &csi.NodeUnpublishVolumeResponse{}, n.inTurn(ctx, q.VolumeId, q.TargetPath, func() error {
		if err := unmount(q.TargetPath); err != nil {
			return err
		}
		if err := os.Remove(q.TargetPath); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

func (n *node) NodeGetVolumeStats(
	_ context.Context, q *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {

	if q.VolumePath == "" {
		return nil, invalid("the path is missing")
	}
	h, err := parseHandle(q.VolumeId)
	if err != nil {
		return nil, err
	}
	if m, err := mountAt(q.VolumePath); !shows(m, h) {
		return nil, cmp.Or(err, notFound("%s is not mounted at %s", h, q.VolumePath))
	}
	var st unix.Statfs_t
	if err := unix.Statfs(q.VolumePath, &st); err != nil {
		return nil, &os.PathError{Op: "statfs", Path: q.VolumePath, Err: err}
	}
	bytes := func(blocks uint64) int64 { return int64(blocks) * int64(st.Frsize) }
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		{Unit: csi.VolumeUsage_BYTES, Total: bytes(st.Blocks), Available: bytes(st.Bavail),
			Used: bytes(st.Blocks - st.Bfree)},
		{Unit: csi.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree),
			Used: int64(st.Files - st.Ffree)},
	}}, nil
}
