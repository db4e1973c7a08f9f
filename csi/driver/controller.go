package driver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gofs/gofs/csi/mounter"
	"github.com/gofs/gofs/protocol/mgmt"
)

// Sizes of volumes, in bytes.
const (
	leastSize = 1 << 20
	usualSize = 1 << 30 // if a request names none
)

// controller needs no locks: the pool gives requests that come at the same time one outcome.
type controller struct {
	csi.UnimplementedControllerServer
	*Config
}

func (c *controller) ControllerGetCapabilities(
	context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {

	r := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES,
		csi.ControllerServiceCapability_RPC_GET_CAPACITY,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_MODIFY_VOLUME,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		csi.ControllerServiceCapability_RPC_GET_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		r.Capabilities = append(r.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}})
	}
	return r, nil
}

func (c *controller) CreateVolume(ctx context.Context, q *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if q.Name == "" {
		return nil, invalid("the name is missing")
	}
	class, err := parseClass(q.Parameters)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkCapabilities(q.VolumeCapabilities...), class.setMutable(q.MutableParameters)); err != nil {
		return nil, err
	}
	create := c.createWhole
	if class.parent != "" {
		create = c.createDirectory
	}
	v, err := create(ctx, q, class)
	if err != nil {
		return nil, err
	}
	v.ContentSource, v.AccessibleTopology = q.VolumeContentSource, q.AccessibilityRequirements.GetRequisite()
	return &csi.CreateVolumeResponse{Volume: v}, nil
}

// createWhole creates the volume unless it exists, and checks that it is what was asked for.
func (c *controller) createWhole(ctx context.Context, q *csi.CreateVolumeRequest, cl *class) (*csi.Volume, error) {
	name, required := cl.name(q.Name), q.CapacityRange.GetRequiredBytes()
	source, _ := sourceOf(q)
	v, err := c.get(ctx, name)
	switch {
	case isNotFound(err):
		v, err = c.provision(ctx, name, q, cl)
	case err == nil && source != "" && v.Source == source && c.is(v, claimed) && int64(v.Size) < required:
		// A clone exists before it has grown. The pool finishes it, or refuses if it was asked for with another size.
		v, err = c.post(ctx, "/"+source+"/clone", &mgmt.CloneReq{Name: name, Size: uint64(required)})
	}
	if err != nil {
		return nil, err
	}
	sameCopies := source != "" || v.Replica == cmp.Or(cl.Replica, 3) && v.Arbiter == cl.Arbiter &&
		v.Redundancy == cl.Redundancy
	if !c.is(v, claimed) || v.Source != source || !sameCopies || !fits(int64(v.Size), q.CapacityRange) {
		return nil, status.Errorf(codes.AlreadyExists,
			"volume %s already exists with a different size, source or replica count, or was not created "+
				"by this driver", name)
	}
	return &csi.Volume{VolumeId: v.Name, CapacityBytes: int64(v.Size)}, nil
}

// provision creates an empty volume, or a clone.
func (c *controller) provision(
	ctx context.Context, name string, q *csi.CreateVolumeRequest, cl *class) (*mgmt.Volume, error) {

	options := append(cl.options, c.label(claimed))
	if cl.claim != "" {
		options = append(options, mgmt.Option{Key: labels + "claim", Value: cl.namespace + "/" + cl.claim})
	}
	if q.VolumeContentSource == nil {
		size, err := sizeFor(q.CapacityRange, leastSize, usualSize)
		if err != nil {
			return nil, err
		}
		return c.post(ctx, "", &mgmt.ProvisionReq{Name: name, Size: size, Options: options, GID: cl.gid,
			Placement: placed(cl, q.AccessibilityRequirements.GetRequisite()...)})
	}
	id, kind := sourceOf(q)
	source, err := c.whole(ctx, id, kind)
	if err != nil {
		return nil, err
	}
	size, err := sizeFor(q.CapacityRange, int64(source.Size), int64(source.Size))
	if err != nil {
		return nil, err
	}
	return c.post(ctx, "/"+source.Name+"/clone", &mgmt.CloneReq{Name: name, Size: size, Options: options})
}

// sourceOf returns the ID of what is to be cloned; "": nothing.
func sourceOf(q *csi.CreateVolumeRequest) (string, kind) {
	if s := q.VolumeContentSource.GetSnapshot(); s != nil {
		return s.SnapshotId, snapshot
	}
	return q.VolumeContentSource.GetVolume().GetVolumeId(), claimed
}

// placed is the class's placement, in the zones that Kubernetes allows unless the class names its own.
func placed(cl *class, allowed ...*csi.Topology) mgmt.Placement {
	p := cl.Placement
	for _, t := range allowed {
		if zone := t.GetSegments()[zoneKey]; cl.Zones == nil && zone != "" && !slices.Contains(p.Zones, zone) {
			p.Zones = append(p.Zones, zone)
		}
	}
	return p
}

// sizeFor chooses a size within r.
func sizeFor(r *csi.CapacityRange, least, usual int64) (uint64, error) {
	if r.GetRequiredBytes() < 0 || r.GetLimitBytes() < 0 {
		return 0, invalid("the size must not be negative")
	}
	size := max(least, cmp.Or(r.GetRequiredBytes(), min(usual, r.GetLimitBytes()), usual))
	if !fits(size, r) {
		return 0, status.Errorf(codes.OutOfRange, "the volume needs %d bytes, and the limit is %d", size, r.LimitBytes)
	}
	return uint64(size), nil
}

func fits(size int64, r *csi.CapacityRange) bool {
	return size >= r.GetRequiredBytes() && (r.GetLimitBytes() == 0 || size <= r.GetLimitBytes())
}

func (c *controller) DeleteVolume(ctx context.Context, q *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	h, err := parseHandle(q.VolumeId)
	switch {
	case err != nil:
	case h.directory == "":
		err = c.destroy(ctx, h.volume, claimed)
	case h.onDelete != "":
		err = c.deleteDirectory(ctx, h)
	}
	if isNotFound(err) {
		err = nil
	}
	return &csi.DeleteVolumeResponse{}, err
}

func (c *controller) ValidateVolumeCapabilities(
	ctx context.Context, q *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {

	unfit := checkCapabilities(q.VolumeCapabilities...)
	if len(q.VolumeCapabilities) == 0 {
		return nil, unfit
	}
	if err := c.checkExists(ctx, q.VolumeId); err != nil {
		return nil, err
	}
	if unfit != nil {
		return &csi.ValidateVolumeCapabilitiesResponse{Message: status.Convert(unfit).Message()}, nil
	}
	return &csi.ValidateVolumeCapabilitiesResponse{
		Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: q.VolumeCapabilities}}, nil
}

func (c *controller) checkExists(ctx context.Context, id string) error {
	h, err := parseHandle(id)
	if err != nil {
		return err
	}
	if _, err := c.whole(ctx, h.volume, claimed); err != nil || h.directory == "" {
		return err
	}
	found, err := askMounter(ctx, c.Config, mounter.FindDirectory,
		&mounter.DirectoryReq{Volume: h.volume, Name: h.directory})
	if err == nil && !found {
		return notFound("volume %s has no directory %s", h.volume, h.directory)
	}
	return err
}

// ListVolumes leaves directories out: only their StorageClass knows in which volume they are.
func (c *controller) ListVolumes(ctx context.Context, q *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	page, next, err := c.list(ctx, q, func(v *mgmt.Volume) bool { return c.is(v, claimed) })
	r := &csi.ListVolumesResponse{NextToken: next}
	for _, v := range page {
		r.Entries = append(r.Entries,
			&csi.ListVolumesResponse_Entry{Volume: &csi.Volume{VolumeId: v.Name, CapacityBytes: int64(v.Size)}})
	}
	return r, err
}

func (c *controller) GetCapacity(ctx context.Context, q *csi.GetCapacityRequest) (*csi.GetCapacityResponse, error) {
	class, err := parseClass(q.Parameters)
	if err != nil {
		return nil, err
	}
	if class.parent != "" {
		return c.spaceIn(ctx, class.parent)
	}
	p := placed(class, q.AccessibleTopology)
	query := url.Values{"replica": {fmt.Sprint(p.Replica)}, "arbiter": {fmt.Sprint(p.Arbiter)}, "tags": p.Tags,
		"redundancy": {fmt.Sprint(p.Redundancy)},
		"zones":      p.Zones, "strictZones": {fmt.Sprint(p.StrictZones)}}
	var r mgmt.CapacityReply
	err = c.Pool.Do(ctx, http.MethodGet, "/v1/capacity?"+query.Encode(), nil, &r)
	return &csi.GetCapacityResponse{AvailableCapacity: int64(r.Size),
		MaximumVolumeSize: wrapperspb.Int64(int64(r.Size))}, err
}

// spaceIn is the capacity for directories of a volume.
func (c *controller) spaceIn(ctx context.Context, volume string) (*csi.GetCapacityResponse, error) {
	var h mgmt.Health
	err := c.Pool.Do(ctx, http.MethodGet, "/v1/health", nil, &h)
	r := &csi.GetCapacityResponse{}
	for _, v := range h.Volumes {
		if v.Name == volume {
			r.AvailableCapacity = int64(v.Total - min(v.Used, v.Total))
		}
	}
	return r, err
}

func (c *controller) ControllerExpandVolume(
	ctx context.Context, q *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {

	if q.CapacityRange == nil {
		return nil, invalid("the size is missing")
	}
	if h, err := parseHandle(q.VolumeId); err == nil && h.directory != "" {
		size, err := c.expandDirectory(ctx, h, q.CapacityRange)
		return &csi.ControllerExpandVolumeResponse{CapacityBytes: size}, err
	}
	v, err := c.whole(ctx, q.VolumeId, claimed)
	if err != nil {
		return nil, err
	}
	size, err := sizeFor(q.CapacityRange, int64(v.Size), int64(v.Size))
	if err != nil {
		return nil, err
	}
	v, err = c.post(ctx, "/"+v.Name+"/expand", &mgmt.ExpandReq{Size: size})
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: int64(v.Size)}, err
}

func (c *controller) ControllerModifyVolume(
	ctx context.Context, q *csi.ControllerModifyVolumeRequest) (*csi.ControllerModifyVolumeResponse, error) {

	v, err := c.whole(ctx, q.VolumeId, claimed)
	if err != nil {
		return nil, err
	}
	var cl class
	if err = cl.setMutable(q.MutableParameters); err == nil && cl.options != nil {
		err = c.Pool.Do(ctx, http.MethodPatch, "/v1/volumes/"+v.Name+"/options", &mgmt.SetReq{Options: cl.options}, nil)
	}
	if mgmt.ErrorCode(err) == mgmt.CodeInternal { // volume set has no other code for a wrong option
		err = invalid("%v", err)
	}
	return &csi.ControllerModifyVolumeResponse{}, err
}
