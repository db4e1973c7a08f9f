package provision

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

func TestNewVolumeHasThePoolsLevel(t *testing.T) {
	q := &mgmt.ProvisionReq{Name: "v", Size: 1 << 30, Options: []mgmt.Option{{Key: volgen.AllowInsecure, Value: "off"}}}
	if _, err := define(t.Context(), feature.PrivilegedPorts, q); err != nil {
		t.Errorf("at the option's level: %v", err)
	}
	if _, err := define(t.Context(), feature.PrivilegedPorts-1, q); err == nil {
		t.Error("the option is accepted below its level")
	}
}

const gib = 1 << 30

// A site is the configuration of three nodes with a device of 10 GiB each. Node 0 is in zone a and has a tag. Volume v
// takes 6 GiB of each device.
type site struct {
	t *testing.T
	*store.State
}

func newSite(t *testing.T) *site {
	s := &site{t, &store.State{Nodes: map[string]store.Node{}, Volumes: map[string]*store.Volume{}}}
	for i := range 3 {
		id := fmt.Sprint(i)
		s.must(&store.Command{SetNode: &store.Node{UUID: id, Hosts: []string{"h" + id}}})
		s.must(&store.Command{AddDevice: &store.Device{ID: "d" + id, Node: id, Host: "h" + id, Path: "/d", Dir: "/d",
			Size: 10 * gib}})
	}
	s.must(&store.Command{SetLabels: &store.SetLabels{ID: "0",
		Labels: store.Labels{Zone: "a", Tags: map[string]string{"tier": "gold"}}}})
	if err := s.create(mgmt.ProvisionReq{Name: "v", Size: 6 * gib}); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *site) must(c *store.Command) {
	s.t.Helper()
	next, err := s.Apply(c)
	if err != nil {
		s.t.Fatal(err)
	}
	s.State = next
}

func (s *site) devices() []mgmt.Device {
	return describeDevices(s.State, map[string]mgmt.Survey{"d0": {}, "d1": {}, "d2": {}})
}

// create takes the steps of Provisioner.create that need no node.
func (s *site) create(q mgmt.ProvisionReq) error {
	v, err := define(s.t.Context(), feature.Newest, &q)
	if err != nil {
		return err
	}
	r, err := creating(v, &q)(s.State, s.devices())
	if r != nil && err == nil {
		r.Volume, r.Order, r.Node = v.Name, v.ID, "0"
		s.must(&store.Command{Reserve: r})
		s.must(&store.Command{CreateVolume: v})
	}
	return err
}

// says reports whether err has this text, or is nil if the text is "".
func says(err error, text string) bool {
	return err == nil && text == "" || err != nil && text != "" && strings.Contains(err.Error(), text)
}

func TestCreate(t *testing.T) {
	type q = mgmt.ProvisionReq
	type rule = mgmt.Placement
	gold := []string{"tier=gold"}
	for _, c := range []struct {
		q
		refusal string
	}{
		{q{Name: "w", Size: 4 * gib}, ""},
		{q{Name: "w", Size: 5 * gib}, "free space for 4GiB"},
		{q{Name: "w", Size: gib, Placement: rule{StrictZones: true}}, "needs 3 zones, the pool has 2"},
		{q{Name: "w", Size: gib, Placement: rule{Tags: gold}}, "matches tier=gold, the pool has 1"},
		{q{Name: "w", Size: gib, Placement: rule{Tags: gold, Replica: 1}}, ""},
		{q{Name: "w", Size: gib, Placement: rule{Replica: 4}}, "needs 4 node(s)"},
		{q{Name: "w", Size: gib, Placement: rule{Replica: 9}}, "1 to 8 copies"},
		{q{Name: "w", Size: gib, Placement: rule{Replica: 2, Arbiter: 1}}, "use replica 3 arbiter 1"},
		{q{Name: "w", Size: 1}, "the size must be between"},
		{q{Name: "w", Size: gib, GID: 1 << 31}, "the gid must not exceed"},
		{q{Name: "w", Size: gib, ID: "7"}, "not a lowercase UUID"},

		{q{Name: "v", Size: 6 * gib}, ""}, // a request may be repeated
		{q{Name: "v", Size: gib}, "already exists"},
		{q{Name: "v", Size: 6 * gib, Placement: rule{Replica: 2}}, "already exists"},
		{q{Name: "v", Size: 6 * gib, Placement: rule{Tags: gold}}, "already exists"},
		{q{Name: "v", Size: 6 * gib, Placement: rule{Zones: []string{"a"}}}, "already exists"},
		{q{Name: "v", Size: 6 * gib, Placement: rule{StrictZones: true}}, "already exists"},
		{q{Name: "v", Size: 6 * gib, GID: 2000}, "already exists"},
	} {
		if err := newSite(t).create(c.q); !says(err, c.refusal) {
			t.Errorf("%+v: %v, want %q", c.q, err, c.refusal)
		}
	}
}

func TestMaxTakesNoCrumbs(t *testing.T) {
	for left, refusal := range map[uint64]string{3 << 20: "No space", 63 << 20: "only have free space for 63MiB",
		64 << 20: ""} {
		s, q := newSite(t), mgmt.ProvisionReq{Name: "rest", Max: true}
		v, err := define(t.Context(), feature.Newest, &q)
		if err := cmp.Or(err, s.create(mgmt.ProvisionReq{Name: "w", Size: 4*gib - left})); err != nil {
			t.Fatal(err)
		}
		sp := newSpace(s.State, v, s.devices(), nil)
		q.Size = placement.Max(sp.devices, sp.rule, sp.bricks, sp.reachable, nil)
		if _, err := creating(v, &q)(s.State, s.devices()); !says(err, refusal) {
			t.Errorf("with %d bytes left: %v, want %q", left, err, refusal)
		}
	}
}

func TestCheckClone(t *testing.T) {
	s := newSite(t)
	if err := s.create(mgmt.ProvisionReq{Name: "small", Size: gib}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		source  string
		size    uint64
		refusal string
	}{
		{"v", 0, "No space: the clone needs 6GiB"},
		{"small", 0, ""},
		{"small", 3 * gib, ""},
		{"small", 4 * gib, "No space"},
		{"small", gib / 2, "needs a size of at least 1GiB"},
	} {
		if err := checkClone(s.Volumes[c.source], s.devices(), c.size); !says(err, c.refusal) {
			t.Errorf("%s with %d bytes: %v, want %q", c.source, c.size, err, c.refusal)
		}
	}
	if err := checkClone(s.Volumes["small"], describeDevices(s.State, nil), 0); !says(err, "is not connected") {
		t.Errorf("without the nodes: %v", err)
	}
}

func TestExpandGrowsBricksInPlace(t *testing.T) {
	s := newSite(t)
	v := s.Volumes["v"]
	bricks, err := newSpace(s.State, v, s.devices(), nil).expanded(8 * gib)
	if err != nil {
		t.Fatal(err)
	}
	if r := resizing(s.State, v, bricks); len(r.Growth) != 3 || r.Growth[0].Size != 2*gib ||
		len(r.Bricks)+len(r.Shrinkage) > 0 {
		t.Errorf("the reservation is %+v", r)
	}
	if _, err := newSpace(s.State, v, s.devices(), nil).expanded(11 * gib); mgmt.ErrorCode(err) != mgmt.CodeNoSpace {
		t.Errorf("beyond the devices: %v", err)
	}
}
