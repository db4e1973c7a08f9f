package driver

import (
	"context"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A snapshot is a clone that is never started. So it has no processes, and outlives its source.

func describeSnapshot(v *mgmt.Volume) *csi.Snapshot {
	created, _ := time.Parse(time.RFC3339, v.Created)
	return &csi.Snapshot{SnapshotId: v.Name, SourceVolumeId: v.Source, SizeBytes: int64(v.Size),
		CreationTime: timestamppb.New(created), ReadyToUse: true}
}

func (c *controller) CreateSnapshot(
	ctx context.Context, q *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {

	if q.Name == "" || q.SourceVolumeId == "" {
		return nil, invalid("the name or the source is missing")
	}
	name := nameFor(q.Name)
	v, err := c.get(ctx, name)
	if isNotFound(err) {
		if v, err = c.whole(ctx, q.SourceVolumeId, claimed); err == nil {
			v, err = c.post(ctx, "/"+v.Name+"/clone",
				&mgmt.CloneReq{Name: name, Unstarted: true, Options: []mgmt.Option{c.label(snapshot)}})
		}
	}
	if err != nil {
		return nil, err
	}
	if !c.is(v, snapshot) || v.Source != q.SourceVolumeId {
		return nil, status.Errorf(codes.AlreadyExists, "%s already exists and is not a snapshot of %s",
			name, q.SourceVolumeId)
	}
	return &csi.CreateSnapshotResponse{Snapshot: describeSnapshot(v)}, nil
}

func (c *controller) DeleteSnapshot(
	ctx context.Context, q *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {

	if err := c.destroy(ctx, q.SnapshotId, snapshot); err != nil && !isNotFound(err) {
		return nil, err
	}
	return &csi.DeleteSnapshotResponse{}, nil
}

func (c *controller) GetSnapshot(ctx context.Context, q *csi.GetSnapshotRequest) (*csi.GetSnapshotResponse, error) {
	v, err := c.whole(ctx, q.SnapshotId, snapshot)
	if err != nil {
		return nil, err
	}
	return &csi.GetSnapshotResponse{Snapshot: describeSnapshot(v)}, nil
}

func (c *controller) ListSnapshots(
	ctx context.Context, q *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {

	page, next, err := c.list(ctx, q, func(v *mgmt.Volume) bool {
		return c.is(v, snapshot) && (q.SnapshotId == "" || q.SnapshotId == v.Name) &&
			(q.SourceVolumeId == "" || q.SourceVolumeId == v.Source)
	})
	r := &csi.ListSnapshotsResponse{NextToken: next}
	for _, v := range page {
		r.Entries = append(r.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: describeSnapshot(v)})
	}
	return r, err
}
