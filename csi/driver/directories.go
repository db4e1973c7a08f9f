package driver

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gofs/gofs/csi/mounter"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A directory claim lives in a shared volume, and its size is the directory's quota.

func hasQuota(v *mgmt.Volume) bool {
	return slices.Contains(v.Options, mgmt.Option{Key: "features.quota", Value: "on"})
}

// quota performs a quota command on a claim's directory.
func (c *controller) quota(ctx context.Context, h handle, op string, size int64) error {
	return c.Pool.Do(ctx, http.MethodPost, "/v1/volumes/"+h.volume+"/quota",
		&mgmt.QuotaReq{Op: op, Path: "/" + h.directory, Hard: size}, nil)
}

// enableQuota turns quotas on in a claim's volume, unless this or a concurrent request has done so already.
func (c *controller) enableQuota(ctx context.Context, h handle) error {
	if v, err := c.get(ctx, h.volume); err != nil || hasQuota(v) {
		return err
	}
	refusal := c.quota(ctx, h, mgmt.QuotaEnable, 0)
	if v, err := c.get(ctx, h.volume); err != nil || hasQuota(v) {
		return err
	}
	return refusal
}

// sizeOf returns the limit of a claim's directory in bytes, or 0 if it has none of its own.
func (c *controller) sizeOf(ctx context.Context, h handle) (int64, error) {
	var r mgmt.Quotas
	query := url.Values{"paths": {"/" + h.directory}}.Encode()
	if err := c.Pool.Do(ctx, http.MethodGet, "/v1/volumes/"+h.volume+"/quota?"+query, nil, &r); err != nil {
		return 0, err
	} else if len(r.Limits) == 0 || r.Limits[0].Missing {
		return 0, notFound("volume %s has no directory %s", h.volume, h.directory)
	} else if r.Limits[0].Bytes.Default {
		return 0, nil
	}
	return r.Limits[0].Bytes.Hard, nil
}

// createDirectory creates the directory and sets its limit, as far as an earlier attempt has not.
func (c *controller) createDirectory(ctx context.Context, q *csi.CreateVolumeRequest, cl *class) (*csi.Volume, error) {
	if q.VolumeContentSource != nil || cl.options != nil {
		return nil, invalid("a subdirectory of volume %s cannot be a clone or have options; use another StorageClass",
			cl.parent)
	}
	wanted, err := sizeFor(q.CapacityRange, leastSize, usualSize)
	if err != nil {
		return nil, err
	}
	h := handle{cl.parent, cl.name(q.Name), cl.onDelete}
	if err := c.enableQuota(ctx, h); err != nil {
		return nil, err
	}
	if _, err := askMounter(ctx, c.Config, mounter.MakeDirectory,
		&mounter.DirectoryReq{Volume: h.volume, Name: h.directory, GID: cl.gid}); err != nil {
		return nil, err
	}
	size, err := c.sizeOf(ctx, h)
	switch {
	case err != nil:
	case size == 0:
		size, err = int64(wanted), c.quota(ctx, h, mgmt.QuotaLimitUsage, int64(wanted))
	case !fits(size, q.CapacityRange):
		err = status.Errorf(codes.AlreadyExists, "%s already exists with a size of %d bytes", h.source(), size)
	}
	return &csi.Volume{VolumeId: h.String(), CapacityBytes: size}, err
}

// expandDirectory raises the limit, and returns the new one.
func (c *controller) expandDirectory(ctx context.Context, h handle, r *csi.CapacityRange) (int64, error) {
	if err := c.enableQuota(ctx, h); err != nil { // the claim may predate quotas
		return 0, err
	}
	old, err := c.sizeOf(ctx, h)
	if err != nil {
		return 0, err
	}
	size, err := sizeFor(r, max(old, leastSize), old)
	if err != nil {
		return 0, err
	}
	return int64(size), c.quota(ctx, h, mgmt.QuotaLimitUsage, int64(size))
}

// deleteDirectory removes the limit first, because that would follow an archived directory to its new name.
func (c *controller) deleteDirectory(ctx context.Context, h handle) error {
	v, err := c.get(ctx, h.volume)
	if err == nil && hasQuota(v) {
		err = c.quota(ctx, h, mgmt.QuotaRemove, 0)
	}
	if err != nil && mgmt.ErrorCode(err) != mgmt.CodeNoFile {
		return err
	}
	method := mounter.RemoveDirectory
	if h.onDelete == "archive" {
		method = mounter.ArchiveDirectory
	}
	_, err = askMounter(ctx, c.Config, method, &mounter.DirectoryReq{Volume: h.volume, Name: h.directory})
	return err
}
