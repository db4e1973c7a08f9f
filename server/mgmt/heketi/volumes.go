package heketi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	gib = 1 << 30
	// mostGiB keeps a size in bytes from overflowing.
	mostGiB = 1 << 26
)

type volumeRequest struct {
	Size       int64    `json:"size"` // GiB
	Name       string   `json:"name"`
	Clusters   []string `json:"clusters,omitempty"`
	Durability struct {
		Type      string `json:"type"`
		Replicate struct {
			Replica int `json:"replica,omitempty"`
		} `json:"replicate"`
		Disperse struct {
			Data       int `json:"data,omitempty"`
			Redundancy int `json:"redundancy,omitempty"`
		} `json:"disperse,omitzero"`
	} `json:"durability"`
	GID     int64    `json:"gid,omitempty"`
	Options []string `json:"glustervolumeoptions,omitempty"` // "key value"
	Block   bool     `json:"block,omitempty"`
	// Snapshot asks for space beside the bricks. None is reserved: a clone takes its own when it is created.
	Snapshot struct {
		Enable bool    `json:"enable"`
		Factor float64 `json:"factor"`
	} `json:"snapshot"`
}

type volumeInfo struct {
	volumeRequest
	ID      string `json:"id"`
	Cluster string `json:"cluster"`
	Mount   struct {
		GlusterFS mountInfo `json:"glusterfs"`
	} `json:"mount"`
	BlockInfo struct{}    `json:"blockinfo"`
	Bricks    []brickInfo `json:"bricks"`
}

type mountInfo struct {
	Hosts   []string          `json:"hosts"`
	Device  string            `json:"device"`
	Options map[string]string `json:"options"`
}

type brickInfo struct {
	ID     string `json:"id"`
	Path   string `json:"path"`
	Device string `json:"device"`
	Node   string `json:"node"`
	Volume string `json:"volume"`
	Size   uint64 `json:"size"` // KiB
}

func describeBrick(v *store.Volume, b *store.Brick) brickInfo {
	id := sha256.Sum256([]byte(v.ID + b.Name()))
	return brickInfo{fmt.Sprintf("%x", id[:16]), b.Path, idOf(b.Device), idOf(b.Node), idOf(v.ID), b.Size >> 10}
}

func (s *Server) volume(id string) *store.Volume { return s.Pool.State().VolumeWithID(uuidOf(id)) }

func (s *Server) volumeIDs() []string {
	ids := []string{}
	for _, v := range s.Pool.State().Volumes {
		ids = append(ids, idOf(v.ID))
	}
	slices.Sort(ids)
	return ids
}

func (s *Server) listVolumes(*http.Request) (any, error) {
	return map[string][]string{"volumes": s.volumeIDs()}, nil
}

// volumeInfo shows volumes whose bricks were named by hand too, with size 0.
func (s *Server) volumeInfo(_ *http.Request, v *store.Volume) (any, error) {
	info := &volumeInfo{ID: idOf(v.ID), Cluster: s.Pool.State().HeketiCluster.ID}
	info.Name, info.Size, info.Snapshot.Factor = v.Name, int64((v.Size()+gib/2)/gib), 1
	if info.Durability.Type = "none"; v.Redundancy > 0 {
		d := &info.Durability
		d.Type, d.Disperse.Data, d.Disperse.Redundancy = "disperse", v.Replica-v.Redundancy, v.Redundancy
	} else if v.Replica > 1 {
		info.Durability.Type, info.Durability.Replicate.Replica = "replicate", v.Replica
	}
	if v.Provision != nil {
		info.GID = int64(v.Provision.GID)
	}
	for _, o := range v.Options {
		info.Options = append(info.Options, o.Key+" "+o.Value)
	}
	var hosts []string
	for _, b := range v.Bricks {
		if info.Bricks = append(info.Bricks, describeBrick(v, &b)); !slices.Contains(hosts, b.Host) {
			hosts = append(hosts, b.Host)
		}
	}
	info.Mount.GlusterFS = mountInfo{hosts, hosts[0] + ":" + v.Name,
		map[string]string{"backup-volfile-servers": strings.Join(hosts[1:], ",")}}
	return info, nil
}

func noBlockVolumes() error {
	return refuse(http.StatusBadRequest, "gofs does not support block volumes; create a file volume")
}

// identify returns the UUID, name and label of a new volume. name is "" for one made of the id.
func identify(name string) (uuid, _ string, label mgmt.Option) {
	uuid = fop.NewGFID().String()
	return uuid, cmp.Or(name, "vol_"+idOf(uuid)), mgmt.Option{Key: "user.heketi.id", Value: idOf(uuid)}
}

// copies checks the request and returns the number of bricks in a set.
func (q *volumeRequest) copies() (int, error) {
	switch kind, replica := q.Durability.Type, q.Durability.Replicate.Replica; {
	case q.Size < 1 || q.Size > mostGiB:
		return 0, invalid(fmt.Sprint("size: must be between 1 and ", mostGiB))
	case q.GID < 0 || q.GID > math.MaxInt32:
		return 0, invalid(fmt.Sprint("gid: must be between 0 and ", math.MaxInt32))
	case q.Snapshot.Enable && (q.Snapshot.Factor < 1 || q.Snapshot.Factor > 100):
		return 0, refuse(http.StatusBadRequest, "Invalid snapshot factor")
	case q.Block:
		return 0, noBlockVolumes()
	case kind == "" || kind == "none":
		return 1, nil
	case kind == "disperse" && min(q.Durability.Disperse.Data, q.Durability.Disperse.Redundancy) < 0:
		return 0, invalid("durability: the disperse counts cannot be negative")
	case kind == "disperse":
		return cmp.Or(q.Durability.Disperse.Data, 4) + q.redundancy(), nil
	case kind != "replicate":
		return 0, invalid("durability: must be replicate, disperse or none")
	case replica < 0 || replica > 3:
		return 0, refuse(http.StatusBadRequest, "Invalid replica value")
	default:
		return cmp.Or(replica, 2), nil
	}
}

// redundancy returns mgmt.Placement.Redundancy. heketi's client sends the counts whatever the type is.
func (q *volumeRequest) redundancy() int {
	if q.Durability.Type != "disperse" {
		return 0
	}
	return cmp.Or(q.Durability.Disperse.Redundancy, 2)
}

// translate makes gofs's request of heketi's.
func (q *volumeRequest) translate(c *Config) (*mgmt.ProvisionReq, error) {
	replica, err := q.copies()
	if err != nil {
		return nil, err
	}
	uuid, name, label := identify(q.Name)
	p := &mgmt.ProvisionReq{Name: name, ID: uuid, Size: uint64(q.Size) * gib, GID: uint32(q.GID)}
	set := map[string]string{}
	for _, text := range slices.Concat(parse.List(c.GlusterFS.OptionsBefore), q.Options,
		parse.List(c.GlusterFS.OptionsAfter)) {
		if key, value, _ := strings.Cut(strings.TrimSpace(text), " "); key != "" {
			set[key] = strings.TrimSpace(value)
			p.Options = append(p.Options, mgmt.Option{Key: key, Value: set[key]})
		}
	}
	p.Options = append(p.Options, label)
	p.Placement = mgmt.Placement{Replica: replica, Redundancy: q.redundancy(),
		Tags:        strings.Fields(set["user.heketi.device-tag-match"]),
		StrictZones: cmp.Or(set["user.heketi.zone-checking"], c.GlusterFS.ZoneChecking) == "strict"}
	if parse.IsOn(set["user.heketi.arbiter"]) {
		p.Arbiter = 1
	}
	return p, nil
}

func (s *Server) createVolume(r *http.Request) (any, error) {
	var q volumeRequest
	if err := read(r, &q); err != nil {
		return nil, err
	}
	switch cluster := s.Pool.State().HeketiCluster; {
	case cluster.ID == "":
		return nil, refuse(http.StatusBadRequest, "No clusters configured")
	case len(q.Clusters) > 0 && !slices.Contains(q.Clusters, cluster.ID):
		return nil, refuse(http.StatusBadRequest, "Cluster id %s not found", q.Clusters[0])
	case !cluster.File:
		return nil, refuse(http.StatusBadRequest, "The cluster does not allow file volumes; see cluster setflags")
	}
	p, err := q.translate(s.Config)
	return change(func(ctx context.Context) (string, error) {
		return "/volumes/" + idOf(p.ID), s.allocated(ctx, p.Name, p.ID, do(ctx, s, mgmt.VolumeProvision, p))
	}), err
}

// allocated words the outcome of making a volume. Clients ask again under a new name after a failure. So a volume that
// was made and does not serve would be left behind, and is deleted.
func (s *Server) allocated(ctx context.Context, name, uuid string, err error) error {
	switch {
	case err == nil:
		return nil
	case mgmt.ErrorCode(err) == mgmt.CodeExists:
		err = fmt.Errorf("Volume name '%s' already in use", name)
	case s.volume(idOf(uuid)) != nil && do(ctx, s, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: name, ID: uuid}) == nil:
		err = fmt.Errorf("%w; the new volume was deleted", err)
	}
	return fmt.Errorf("Failed to allocate new volume: %w", err)
}

func (s *Server) expandVolume(r *http.Request, v *store.Volume) (any, error) {
	var q struct {
		By int64 `json:"expand_size"`
	}
	if err := read(r, &q); err != nil || q.By < 1 || q.By > mostGiB {
		return nil, cmp.Or(err, invalid(fmt.Sprint("expand_size: must be between 1 and ", mostGiB)))
	}
	if v.Provision == nil { // the pool would give it its first size, which heketi's clients do not expect
		return nil, mgmt.BadRequest("Volume %s has no size: its bricks were specified manually", v.Name)
	}
	expand := &mgmt.ExpandReq{Name: v.Name, By: uint64(q.By) * gib}
	return change(func(ctx context.Context) (string, error) {
		return "/volumes/" + idOf(v.ID), do(ctx, s, mgmt.VolumeExpand, expand)
	}), nil
}

func (s *Server) cloneVolume(r *http.Request, v *store.Volume) (any, error) {
	var q struct{ Name string }
	err := read(r, &q)
	uuid, name, label := identify(q.Name)
	clone := &mgmt.CloneReq{Name: name, ID: uuid, Source: v.Name, Options: []mgmt.Option{label}}
	return change(func(ctx context.Context) (string, error) {
		return "/volumes/" + idOf(uuid), s.allocated(ctx, name, uuid, do(ctx, s, mgmt.VolumeClone, clone))
	}), err
}

func (s *Server) deleteVolume(_ *http.Request, v *store.Volume) (any, error) {
	return change(func(ctx context.Context) (string, error) {
		return "", do(ctx, s, mgmt.VolumeDestroy, &mgmt.DestroyReq{Name: v.Name, ID: v.ID})
	}), nil
}
