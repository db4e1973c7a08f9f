package driver

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A kind is what a volume of the pool is to Kubernetes.
type kind string

const (
	claimed  kind = "volume"
	snapshot kind = "snapshot"
)

// label marks what this driver has made. It lists and deletes nothing else.
func (c *controller) label(k kind) mgmt.Option {
	return mgmt.Option{Key: labels + string(k), Value: c.Name}
}

func (c *controller) is(v *mgmt.Volume, k kind) bool { return slices.Contains(v.Options, c.label(k)) }

func (c *controller) get(ctx context.Context, name string) (*mgmt.Volume, error) {
	v := new(mgmt.Volume)
	return v, c.Pool.Do(ctx, http.MethodGet, "/v1/volumes/"+name, nil, v)
}

// post sends a request that is answered with a volume. path follows /v1/volumes.
func (c *controller) post(ctx context.Context, path string, request any) (*mgmt.Volume, error) {
	v := new(mgmt.Volume)
	return v, c.Pool.Do(ctx, http.MethodPost, "/v1/volumes"+path, request, v)
}

// whole returns the volume that an ID names, for work that cannot be done to a directory. Any volume that is no
// snapshot may be claimed, by a PersistentVolume that was written by hand.
func (c *controller) whole(ctx context.Context, id string, k kind) (*mgmt.Volume, error) {
	h, err := parseHandle(id)
	if err != nil {
		return nil, err
	}
	v, err := c.get(ctx, h.volume)
	switch {
	case err != nil:
		return nil, err
	case c.is(v, snapshot) != (k == snapshot):
		return nil, notFound("%s is not a %s", id, k)
	case h.directory != "":
		return nil, invalid("%s is a directory: only whole volumes have options, snapshots and clones",
			h.source())
	}
	return v, nil
}

// leaving is how long a delete waits for mounts: the process of one ends a moment after it was unmounted.
const leaving = 3 * time.Second

// destroy deletes a volume with its files, if this driver has made it and it is not mounted.
func (c *controller) destroy(ctx context.Context, id string, k kind) error {
	v, err := c.whole(ctx, id, k)
	if err != nil {
		return err
	}
	if !c.is(v, k) {
		return status.Errorf(codes.FailedPrecondition,
			"volume %s was not created by this driver and was not deleted; use 'gofs volume delete'", v.Name)
	}
	for end := time.Now().Add(leaving); ; time.Sleep(leaving / 10) {
		_, err := c.post(ctx, "/"+v.Name+"/destroy", &mgmt.DestroyReq{ID: v.ID})
		if mgmt.ErrorCode(err) != mgmt.CodeInUse || time.Now().After(end) {
			return err
		}
	}
}

// A pageRequest asks for a part of a list.
type pageRequest interface {
	GetMaxEntries() int32
	GetStartingToken() string
}

// list returns a page of the volumes that are wanted. Its token has the last name, so it stays good when volumes come
// and go.
func (c *controller) list(
	ctx context.Context, q pageRequest, wanted func(*mgmt.Volume) bool) (page []*mgmt.Volume, next string, err error) {

	last, ours := strings.CutPrefix(q.GetStartingToken(), "after:")
	if !ours && last != "" {
		return nil, "", status.Errorf(codes.Aborted, "%q is not a valid starting token; restart the listing", last)
	}
	if q.GetMaxEntries() < 0 {
		return nil, "", invalid("the number of entries is negative")
	}
	if err := c.Pool.Do(ctx, http.MethodGet, "/v1/volumes", nil, &page); err != nil {
		return nil, "", err
	}
	page = slices.DeleteFunc(page, func(v *mgmt.Volume) bool { return v.Name <= last || !wanted(v) })
	if most := int(q.GetMaxEntries()); most > 0 && len(page) > most {
		return page[:most], "after:" + page[most-1].Name, nil
	}
	return page, "", nil
}
