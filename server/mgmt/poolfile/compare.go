package poolfile

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Facts are what the configuration does not say about the things that a file names.
type Facts struct {
	// Nodes has the UUIDs of those of File.Hosts that are in the pool.
	Nodes map[string]string
	// Disks describes the file's devices on those servers, by HOST:/PATH, unless the pool has them under that path.
	Disks map[string]Disk
	// Devices are the pool's, with their free space.
	Devices []mgmt.Device
	// BadBricks says why bricks of new volumes cannot be used, by their names in the file.
	BadBricks map[string]string
	// Dirs has the GFIDs of the directories that the file limits, by volume and path; "" if one does not exist. It
	// lacks the volumes that cannot tell.
	Dirs map[string]map[string]string
	// Variables has the secrets that the file refers to.
	Variables map[string]string
	// Users has those of the file's S3 keys, by their text.
	Users map[string]User
}

// A Disk is what a server has said about a disk or directory.
type Disk struct {
	mgmt.DiskCheck
	Err error
}

// comparison is the work of Compare.
type comparison struct {
	problems
	state *store.State
	facts *Facts
	file  *File
	steps []mgmt.Step
	notes []string

	// after is state with the snapshot settings of the file.
	after store.State
	// space has the devices as they will be, less what the new volumes so far take. It is only good if spaceKnown.
	space      []mgmt.Device
	spaceKnown bool
	newDevices bool
}

// Compare says how to make the pool as the file describes it.
func Compare(f *File, s *store.State, facts *Facts) *mgmt.Comparison {
	c := &comparison{state: s, facts: facts, file: f, after: *s, spaceKnown: true, steps: []mgmt.Step{}}
	if c.members() {
		c.servers()
		c.poolOptions()
		c.snapshotSettings()
		c.volumes()
		c.addresses()
		c.s3()
		c.webhooks()
	}
	if c.problems != nil {
		return &mgmt.Comparison{Steps: []mgmt.Step{}, Refusals: c.problems.list()}
	}
	return &mgmt.Comparison{Steps: c.steps, Notes: c.notes}
}

func (c *comparison) take(s mgmt.Step) { c.steps = append(c.steps, s) }

// takeRevealing is take for a step after which more can be checked.
func (c *comparison) takeRevealing(s mgmt.Step) {
	s.Reveals = true
	c.take(s)
}

// warn adds to the last step what its command would say before it asks, since apply asks only once.
func (c *comparison) warn(text string) {
	last := &c.steps[len(c.steps)-1]
	last.Detail = strings.TrimSpace(last.Detail + " (" + text + ")")
}

func (c *comparison) note(format string, a ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, a...))
}

// members adds the servers that the pool lacks. It reports whether the file is meant for this pool.
func (c *comparison) members() bool {
	names, first := map[string]string{}, 0 // by UUID
	for name, s := range sorted(c.file.Servers) {
		switch node := c.facts.Nodes[name]; {
		case node == "":
			c.takeRevealing(mgmt.PeerProbe.Step("add server "+name, &mgmt.NameReq{Name: name}))
			c.spaceKnown = false
		case names[node] != "":
			c.refuse(s.line, "%s is the same server as %s; keep one of them", name, names[node])
		default:
			names[node] = name
		}
		if first == 0 || s.line < first {
			first = s.line
		}
	}
	if len(names) == 0 {
		c.refuse(first, "none of the file's servers is in this pool; run the command on one of them")
		return false
	}
	for id, n := range sorted(c.state.Nodes) {
		if names[id] == "" {
			c.note("Server %s is not in the file, and stays; 'gofs peer detach' removes it.",
				nameOf(c.state, id, n.Name()))
		}
	}
	return true
}

// servers labels the servers, and gives them their devices.
func (c *comparison) servers() {
	listed := map[string]string{} // the file's names of the pool's devices, by ID
	c.space = slices.Clone(c.facts.Devices)
	for host, s := range sorted(c.file.Servers) {
		c.labelServer(host, s)
		for at := range s.Devices {
			if d := DeviceAt(c.state, c.facts.Nodes[host], at); d != nil {
				listed[d.ID] = host + ":" + at
			}
		}
	}
	for host, s := range sorted(c.file.Servers) {
		c.devices(host, s, listed)
	}
	for _, d := range c.state.DeviceList() {
		if listed[d.ID] == "" && !isImplied(d) {
			c.note("Device %s is not in the file, and stays; 'gofs device drain' empties it.", d.Name())
		}
	}
}

// DeviceAt returns the device that was added to a node under a path, or nil. A raw disk may have another one by now.
func DeviceAt(s *store.State, node, at string) *store.Device {
	for _, d := range s.DeviceList() {
		if d.Node == node && path.Clean(d.Path) == at {
			return d
		}
	}
	return nil
}

func (c *comparison) labelServer(host string, s *Server) {
	old := c.state.NodeLabels[c.facts.Nodes[host]]
	q := &mgmt.PeerSetReq{Host: host}
	var changes []string
	if q.Tags, q.State, changes = relabel(old, s.Tags, s.Disabled); s.Zone != "" && s.Zone != old.Zone {
		q.Zone, changes = s.Zone, append(changes, "zone "+s.Zone)
	}
	if changes != nil {
		c.take(mgmt.PeerSet.Step("label server "+host+": "+strings.Join(changes, ", "), q))
		c.spaceKnown = c.spaceKnown && !slices.ContainsFunc(c.facts.Devices, func(d mgmt.Device) bool {
			return d.NodeID == c.facts.Nodes[host]
		})
	}
}

// relabel returns how labels have to change, also in words. A disk that somebody has disabled because it is failing
// stays so, unless the file says otherwise.
func relabel(old store.Labels, tags map[string]string, disabled *bool) (_ mgmt.TagChange, state string, _ []string) {
	var change mgmt.TagChange
	var words []string
	if !maps.Equal(old.Tags, tags) {
		change, words = mgmt.TagChange{Clear: true, Set: tags}, []string{describeTags(tags)}
	}
	if disabled != nil && *disabled == old.Takes() {
		if state = mgmt.Enabled; *disabled {
			state = mgmt.Disabled
		}
		words = append(words, state)
	}
	return change, state, words
}

func describeTags(tags map[string]string) string {
	if len(tags) == 0 {
		return "no tags"
	}
	text := "tags"
	for key, value := range sorted(tags) {
		text += " " + strings.TrimSuffix(key+"="+value, "=")
	}
	return text
}

// devices adds and labels the devices of a server, and enters them in listed.
func (c *comparison) devices(host string, s *Server, listed map[string]string) {
	taken := map[string]string{} // names by Identity
	for at, d := range sorted(s.Devices) {
		name := host + ":" + at
		disk, checked := c.facts.Disks[name]
		switch old := DeviceAt(c.state, c.facts.Nodes[host], at); {
		case old != nil:
			c.changeDevice(name, d, old)
		case disk.Err != nil:
			c.refuse(d.line, "%s: %v", name, disk.Err)
			c.spaceKnown = false
		case listed[disk.Device] != "":
			c.refuse(d.line, "%s is the disk that was added as %s; names in /dev/disk/by-id do not change at a reboot",
				name, listed[disk.Device])
		case c.state.Devices[disk.Device] != nil:
			listed[disk.Device] = name
			c.changeDevice(name, d, c.state.Devices[disk.Device])
		case checked && taken[disk.Identity] != "" && (disk.Raw || !d.Force):
			c.refuse(d.line, "%s is on the same disk as %s; keep one of them", name, taken[disk.Identity])
		default:
			taken[disk.Identity] = name
			c.addDevice(host, name, d, disk)
		}
	}
}

func (c *comparison) addDevice(host, name string, d *Device, disk Disk) {
	c.take(mgmt.DeviceAdd.Step("add device "+name, &mgmt.DeviceAddReq{Device: name, Tags: d.Tags,
		Size: uint64(d.Size), Force: d.Force, Thin: d.Thin}))
	if disk.Format {
		c.warn("an empty disk of " + mgmt.FormatSize(disk.Size) + ", which is formatted")
	}
	c.newDevices = true
	c.labelDevice(name, d, store.Labels{Tags: d.Tags})

	s, size := c.file.Servers[host], max(disk.Size, uint64(d.Size))
	tags := map[string]string{}
	maps.Copy(tags, s.Tags)
	maps.Copy(tags, d.Tags)
	c.space = append(c.space, mgmt.Device{ID: name, NodeID: c.facts.Nodes[host], Host: host, Tags: tags,
		Zone:  cmp.Or(s.Zone, c.state.NodeLabels[c.facts.Nodes[host]].Zone),
		State: mgmt.Enabled, Size: size, Free: size})
}

func (c *comparison) changeDevice(name string, d *Device, old *store.Device) {
	if d.Thin != old.Thin {
		c.refuse(d.line, "%s was added with 'thin: %t', which only formatting it could change", name, old.Thin)
	}
	if d.Size != 0 && uint64(d.Size) != old.Size { // the pool takes off the named bricks that it leaves behind
		c.note("Device %s keeps its size of %s, which a file cannot change.", name, mgmt.FormatSize(old.Size))
	}
	before := len(c.steps)
	c.labelDevice(old.Name(), d, old.Labels)
	c.spaceKnown = c.spaceKnown && len(c.steps) == before
}

func (c *comparison) labelDevice(name string, d *Device, old store.Labels) {
	if tags, state, changes := relabel(old, d.Tags, d.Disabled); changes != nil {
		c.take(mgmt.DeviceSet.Step("label device "+name+": "+strings.Join(changes, ", "),
			&mgmt.DeviceSetReq{Device: name, State: state, Tags: tags}))
	}
}
