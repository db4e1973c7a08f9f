package heketi

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

type deviceInfo struct {
	Name    string            `json:"name"`
	Tags    map[string]string `json:"tags,omitempty"`
	Storage map[string]uint64 `json:"storage"` // KiB
	ID      string            `json:"id"`
	Paths   []string          `json:"paths"`
	State   string            `json:"state"`
	Bricks  []brickInfo       `json:"bricks"`
}

func (s *Server) device(id string) *store.Device { return s.Pool.State().Devices[uuidOf(id)] }

func describeDevice(s *store.State, d *store.Device) deviceInfo {
	used := min(s.Uses()[d.ID].Promised, d.Size)
	info := deviceInfo{Name: d.Path, Tags: d.Tags, ID: idOf(d.ID), Paths: []string{d.Path}, State: stateOf(d.Labels),
		Storage: map[string]uint64{"total": d.Size >> 10, "used": used >> 10, "free": (d.Size - used) >> 10},
		Bricks:  []brickInfo{}}
	for _, name := range s.Names() {
		for _, b := range s.Volumes[name].Bricks {
			if b.Device == d.ID {
				info.Bricks = append(info.Bricks, describeBrick(s.Volumes[name], &b))
			}
		}
	}
	return info
}

func (s *Server) deviceInfo(_ *http.Request, d *store.Device) (any, error) {
	return describeDevice(s.Pool.State(), d), nil
}

// addDevice takes directories too. For them destroydata means force, and destroys nothing.
func (s *Server) addDevice(r *http.Request) (any, error) {
	var q struct {
		Name, Node  string
		DestroyData bool
		Tags        map[string]string
	}
	if err := read(r, &q); err != nil {
		return nil, err
	}
	n := s.node(q.Node)
	if n == nil {
		return nil, refuse(http.StatusNotFound, "Node id does not exist")
	}
	if !strings.HasPrefix(q.Name, "/") {
		return nil, invalid("name: must be the path of a disk or directory")
	}
	add := &mgmt.DeviceAddReq{Device: n.Storage[0] + ":" + q.Name, Tags: q.Tags, Wipe: q.DestroyData,
		Force: q.DestroyData}
	return change(func(ctx context.Context) (string, error) {
		err := do(ctx, s, mgmt.DeviceAdd, add)
		if err != nil {
			const option = "--destroy-existing-data"
			err = mgmt.Errorf("%s", strings.NewReplacer("'wipe'", option, "'force'", option).Replace(err.Error()))
		}
		return "", err
	}), nil
}

func (s *Server) setDeviceState(r *http.Request, d *store.Device) (any, error) {
	state, err := readState(r, "Device", d.Labels)
	return change(func(ctx context.Context) (string, error) {
		if state == mgmt.Drained {
			return "", do(ctx, s, mgmt.DeviceDrain, &mgmt.NameReq{Name: d.ID})
		}
		return "", do(ctx, s, mgmt.DeviceSet, &mgmt.DeviceSetReq{Device: d.ID, State: state})
	}), err
}

func (s *Server) setDeviceTags(r *http.Request, d *store.Device) (any, error) {
	tags, err := readTags(r)
	if err == nil {
		err = do(r.Context(), s, mgmt.DeviceSet, &mgmt.DeviceSetReq{Device: d.ID, Tags: tags})
	}
	return cmp.Or(s.Pool.State().Devices[d.ID], d).Tags, err
}

// resync has nothing to do: each node follows the sizes of its filesystems by itself.
func resync(*http.Request, *store.Device) (any, error) {
	return change(func(context.Context) (string, error) { return "", nil }), nil
}

func (s *Server) deleteDevice(r *http.Request, d *store.Device) (any, error) {
	var q struct{ ForceForget bool }
	if err := read(r, &q); err != nil && r.ContentLength != 0 {
		return nil, err
	}
	if d.State != mgmt.Drained {
		return nil, refuse(http.StatusBadRequest, "device: %s is not in failed state; disable and remove it first",
			idOf(d.ID))
	}
	return change(func(ctx context.Context) (string, error) {
		return "", do(ctx, s, mgmt.DeviceRemove, &mgmt.DeviceRemoveReq{Device: d.ID, Force: q.ForceForget})
	}), nil
}
