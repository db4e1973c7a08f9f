package store

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// Import tells the pool where devices and bricks are now. It is one command, so that a crash leaves all of an import
// or nothing.
type Import struct {
	// Configuration, if set, is the Portable state of a lost pool, which a pool without volumes first takes over. Its
	// nodes count as offline, and keep what has not been found.
	Configuration *State `json:"configuration,omitempty"`

	Devices []FoundDevice `json:"devices,omitempty"`
	Bricks  []FoundBrick  `json:"bricks,omitempty"`
	// Retire are nodes that leave the pool unless they still have a brick.
	Retire []string  `json:"retire,omitempty"`
	At     time.Time `json:"at,omitzero"`
}

// A FoundDevice has the new values of these fields of a Device.
type FoundDevice struct {
	ID   string `json:"id"`
	Node string `json:"node"`
	Host string `json:"host"`
	Path string `json:"path"`
	Dir  string `json:"dir"`
	Raw  bool   `json:"raw,omitempty"`
}

// A FoundBrick has the new values of these fields of a Brick. A Disk above that of the directory keeps an old copy from
// serving until it has been rebuilt.
type FoundBrick struct {
	Volume string `json:"volume"` // its ID
	Was    Holder `json:"was"`
	Node   string `json:"node"`
	Host   string `json:"host"`
	Path   string `json:"path"`
	Disk   uint64 `json:"disk,omitempty"`
}

// LostName is what a node is called once its own name may lead to another server. It resolves nowhere (RFC 6761).
func (n *Node) LostName() string {
	if strings.HasSuffix(n.Name(), ".invalid") {
		return n.Name()
	}
	name := strings.NewReplacer(".", "-", ":", "-").Replace(n.Name())
	return fmt.Sprintf("%.40s-lost-%.4s.invalid", strings.TrimLeft(name, "-"), n.UUID)
}

func (s *State) importDisks(c *Import) (next *State, err error) {
	if err := s.CheckImportLevel(); err != nil {
		return nil, err
	}
	before := s
	if c.Configuration != nil {
		if before, err = s.takeOver(c.Configuration); err != nil {
			return nil, err
		}
	}
	if len(before.Reservations) > 0 {
		return nil, refuse("a volume is being created or expanded; try again when that is done")
	}
	next = before.withoutMoves(c.At, "its disk was imported", func(v *Volume, m *Move) bool {
		isSource := func(b FoundBrick) bool { return b.Volume == v.ID && b.Was.ID == m.From.ID }
		return slices.ContainsFunc(c.Bricks, isSource) ||
			slices.ContainsFunc(c.Devices, func(d FoundDevice) bool { return d.ID == m.To.Device })
	})
	for _, d := range c.Devices {
		err = cmp.Or(err, next.relocateDevice(d))
	}
	for _, b := range c.Bricks {
		err = cmp.Or(err, next.relocateBrick(b))
	}
	if err := cmp.Or(err, next.checkPlacesDiffer()); err != nil {
		return nil, err
	}
	before.reviewPairs(next)
	for _, id := range c.Retire {
		if without, err := next.removeNode(&RemoveNode{UUID: id, At: c.At}); err == nil {
			next = without
		}
	}
	if c.Configuration != nil { // those nodes have never known this pool's secret
		next.Secrets = s.Secrets
	}
	return next, nil
}

// takeOver returns a copy of s with the configuration of a lost pool.
func (s *State) takeOver(old *State) (*State, error) {
	switch {
	case len(s.Volumes) > 0:
		return nil, refuse("this pool has volumes of its own")
	case old.Level > s.Level:
		return nil, refuse("the disks are from a pool at feature level %v, and this one is at level %v; upgrade it "+
			"first, and see 'gofs pool level'", old.Level, s.Level)
	}
	next := s.clone()
	next.Lineage, next.Options = old.Lineage, setOptions(old.Options, s.Options)
	next.SnapshotSettings = s.SnapshotSettings.or(old.SnapshotSettings)
	next.HeketiCluster = cmp.Or(s.HeketiCluster, old.HeketiCluster)
	next.Devices, next.NodeLabels = union(old.Devices, s.Devices), union(old.NodeLabels, s.NodeLabels)
	next.HeketiNodes, next.Jobs = union(old.HeketiNodes, s.HeketiNodes), restarted(old.Jobs)
	next.Buckets = old.Buckets // s has no volumes, and so none of its own
	for name, v := range old.Volumes {
		next.Volumes[name] = v.imported(s)
	}
	for _, a := range old.Addresses {
		if with, err := next.addAddress(&a); err == nil && !a.Removed {
			next.Addresses = with.Addresses
		}
	}
	for id, n := range old.Nodes {
		if _, member := s.Nodes[id]; member {
			return nil, refuse("node %s has joined the pool in the meantime; try again", n.Name())
		}
		lost := n.LostName()
		n.Hosts, n.Addr = []string{lost}, ""
		next.Nodes[id] = n
		for _, host := range next.HostsOf(id) {
			next.renameHost(RenameHost{Node: id, Old: host, New: lost})
		}
	}
	return next, nil
}

// union returns the entries of both maps, of which the second counts more.
func union[V any](a, b map[string]V) map[string]V {
	out := map[string]V{}
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

// restarted returns the jobs of a lost pool, whose unfinished ones have to be divided among the new nodes.
// Geo-replication stays stopped, since it has no key.
func restarted(jobs map[string]*Job) map[string]*Job {
	out := map[string]*Job{}
	for slot, j := range jobs {
		if j = new(*j); j.Active() {
			j.State, j.Parts = JobWaits, nil
		}
		if j.Kind != jobkind.Geo {
			out[slot] = j
		}
	}
	return out
}

// imported returns v as the pool s takes it over, without what a later change may have made untrue.
func (v *Volume) imported(s *State) *Volume {
	v = v.withSessions(func(e *Session) {
		if e.Verifier = ""; e.Role == Secondary { // a round may have begun, so the next one compares everything
			e.Receiving = Attempt{Round: e.ID}
		}
	})
	v.Level, v.Bricks, v.Pairs = s.Level, slices.Clone(v.Bricks), maps.Clone(v.Pairs)
	for i, b := range v.Bricks {
		if b.Held != HeldReset { // the command that held it is gone
			v.Bricks[i].Held = ""
		}
	}
	return v
}

// relocateDevice changes s, which is a copy. The bricks in the device's directory go with it.
func (s *State) relocateDevice(to FoundDevice) error {
	was := s.Devices[to.ID]
	if _, member := s.Nodes[to.Node]; was == nil || !member {
		return refuse("device %s:%s or its node has left the pool in the meantime; try again", to.Host, to.Path)
	}
	d := *was
	d.Node, d.Host, d.Path, d.Dir, d.Raw, d.Thin = to.Node, to.Host, to.Path, to.Dir, to.Raw, d.Thin && to.Raw
	s.Devices = put(s.Devices, d.ID, &d)
	s.inheritLabels(was.Node, d.Node)
	isInside := func(b Brick) bool { return b.Device == d.ID && path.Dir(b.Path) == was.Dir }
	follow := func(b *Brick) {
		if isInside(*b) {
			b.Node, b.Host, b.FirstHost, b.Path = d.Node, d.Host, "", path.Join(d.Dir, path.Base(b.Path))
		}
	}
	s.Discards = slices.Clone(s.Discards)
	for i := range s.Discards {
		follow(&s.Discards[i].Brick)
	}
	for _, v := range s.Volumes {
		if slices.ContainsFunc(v.Bricks, isInside) {
			v = s.ownBricks(v)
			for i := range v.Bricks {
				follow(&v.Bricks[i])
			}
		}
	}
	return nil
}

// relocateBrick changes s, which is a copy.
func (s *State) relocateBrick(to FoundBrick) error {
	v := s.VolumeWithID(to.Volume)
	if _, member := s.Nodes[to.Node]; v == nil || v.Index(to.Was) < 0 || !member {
		return refuse("brick %s:%s or its node has left the pool in the meantime; try again", to.Host, to.Path)
	}
	b := &s.ownBricks(v).Bricks[v.Index(to.Was)]
	s.inheritLabels(b.Node, to.Node)
	b.Node, b.Host, b.FirstHost, b.Path, b.Disk = to.Node, to.Host, "", to.Path, to.Disk
	if d := s.Devices[b.Device]; d != nil && d.Node != b.Node { // a named brick, without the device beside it
		b.Device, b.Named = "", false
	}
	return nil
}

// ownBricks replaces v in s, which is a copy, by a volume whose Bricks may be changed.
func (s *State) ownBricks(v *Volume) *Volume {
	c := *v
	c.Bricks, c.Starts = slices.Clone(v.Bricks), v.Starts+1
	s.Volumes[v.Name] = &c
	return &c
}

// inheritLabels gives a node the zone, tags and heketi's names of the one whose disks it has got, unless it has any.
func (s *State) inheritLabels(from, to string) {
	if _, has := s.NodeLabels[to]; !has {
		if l, ok := s.NodeLabels[from]; ok {
			s.NodeLabels = put(s.NodeLabels, to, l)
		}
	}
	if _, has := s.HeketiNodes[to]; !has {
		if _, ok := s.HeketiNodes[from]; ok {
			hosts := s.Nodes[to].Hosts
			s.HeketiNodes = put(s.HeketiNodes, to, HeketiNode{UUID: to, Manage: hosts, Storage: hosts})
		}
	}
}

// checkPlacesDiffer refuses two bricks or two devices in one directory. That happens if a disk is mounted where another
// one is expected that has not been found.
func (s *State) checkPlacesDiffer() error {
	taken := map[[2]string]bool{}
	take := func(node, host, dir string) error {
		if taken[[2]string{node, dir}] {
			return refuse("%s:%s is also the place of a disk that was not found; mount this one elsewhere", host, dir)
		}
		taken[[2]string{node, dir}] = true
		return nil
	}
	var err error
	for _, d := range s.DeviceList() {
		err = cmp.Or(err, take(d.Node, d.Host, d.Dir))
	}
	for _, name := range s.Names() {
		for _, b := range s.Volumes[name].Bricks {
			err = cmp.Or(err, take(b.Node, b.Host, b.Path))
		}
	}
	return err
}
