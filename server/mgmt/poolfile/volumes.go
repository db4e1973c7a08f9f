package poolfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
)

// volumes creates and changes the file's volumes. One that takes the remaining space comes last.
func (c *comparison) volumes() {
	var rest []string
	used := map[string]string{} // the volumes of new bricks, by node and path
	for name, v := range sorted(c.file.Volumes) {
		if old := c.state.Volumes[name]; v.Size == Max && (old == nil || old.Provision == nil) {
			rest = append(rest, name)
		} else {
			c.volume(name, v, used)
		}
	}
	for _, name := range rest {
		if v := c.file.Volumes[name]; name != rest[0] && len(v.Tags)+len(v.Zones)+len(v.Bricks) == 0 {
			c.refuse(v.line, "volumes %s and %s cannot both have the size max; give one a number", rest[0], name)
		}
		c.volume(name, c.file.Volumes[name], used)
	}
	for name, v := range sorted(c.state.Volumes) {
		if c.file.Volumes[name] == nil && !isKubernetes(v) {
			c.note("Volume %s is not in the file, and stays; only 'gofs volume delete' deletes a volume.", name)
		}
	}
}

// volume takes the steps for one volume. Options come before the start, so that no client sees it without them.
func (c *comparison) volume(name string, want *Volume, used map[string]string) {
	v := c.state.Volumes[name]
	if v == nil {
		if v = c.create(name, want, used); v.Replica == 2 {
			c.warn("in a pool of two servers, a crash can stop it until you run 'gofs cluster recover'")
		}
	} else if !c.sameLayout(want, v) {
		return
	}
	v = c.options(want, v)
	c.start(want, v)
	c.resize(want, v)
	c.quotas(want, v)
	c.schedules(want, v)
	if want.Started != nil && !*want.Started && v.Status == store.Started {
		c.take(mgmt.VolumeStop.Step("stop volume "+name+", whose clients lose access", &mgmt.VolumeReq{Name: name}))
	}
}

// create returns the volume as it will be after its creation. It has no ID.
func (c *comparison) create(name string, want *Volume, used map[string]string) *store.Volume {
	rule := want.rule()
	v := &store.Volume{Name: name, Status: store.Created, Replica: rule.Replica, Arbiter: rule.Arbiter,
		Redundancy: rule.Redundancy, Level: c.state.Level, Bricks: make([]store.Brick, rule.Replica)}
	volumes.SetFirstOptions(v)
	text := "create volume " + name + ": " + describeLayout(rule)
	if len(want.Bricks) > 0 {
		c.checkNewBricks(name, want, used)
		c.take(mgmt.VolumeCreate.Step(text+" on "+strings.Join(want.Bricks, " "), &mgmt.CreateReq{Name: name,
			Replica: rule.Replica, Arbiter: rule.Arbiter, Redundancy: rule.Redundancy, Bricks: want.Bricks,
			Force: want.Force}))
		return v
	}
	q := &mgmt.ProvisionReq{Name: name, Placement: rule, GID: uint32(want.GID), Max: want.Size == Max}
	if !q.Max {
		q.Size = uint64(want.Size)
	}
	text += fmt.Sprint(", size ", want.Size)
	v.Status, v.Provision = store.Started, &store.Provision{}
	set, _ := c.optionChanges(want, v)
	for _, o := range set {
		q.Options, text = append(q.Options, mgmt.Option(o)), text+", "+o.Key+" "+o.Value
	}
	v.SetOptions(set)
	c.reserve(name, want, cmp.Or(q.Size, placement.LeastSize))
	c.take(mgmt.VolumeProvision.Step(text, q))
	c.warnOfOptions(set)
	return v
}

// reserve refuses a new volume for which there will be no space.
func (c *comparison) reserve(name string, want *Volume, size uint64) {
	if !c.spaceKnown {
		return
	}
	bricks, err := placement.Place(c.space, want.rule(), size)
	if err != nil {
		c.refuse(want.line, "volume %s: %v", name, err)
	}
	for _, b := range bricks {
		d := &c.space[slices.IndexFunc(c.space, func(d mgmt.Device) bool { return d.ID == b.Device })]
		d.Free, d.Promised = d.Free-min(d.Free, b.Size), d.Promised+b.Size
	}
}

func describeLayout(rule mgmt.Placement) string {
	switch {
	case rule.Redundancy > 0:
		return fmt.Sprintf("disperse %d redundancy %d", rule.Replica, rule.Redundancy)
	case rule.Arbiter > 0:
		return "replica 2 arbiter 1"
	}
	return fmt.Sprint("replica ", rule.Replica)
}

// place returns the node and path of a brick in the file. A server that is not in the pool yet has its name for a UUID.
func (c *comparison) place(brick string) (node, dir string) {
	host, dir, _ := volumes.SplitBrick(brick)
	return cmp.Or(c.facts.Nodes[host], host), dir
}

func (c *comparison) checkNewBricks(name string, want *Volume, used map[string]string) {
	for set := range slices.Chunk(want.Bricks, want.rule().Replica) {
		nodes := map[string]bool{}
		for _, brick := range set {
			node, dir := c.place(brick)
			_, isMember := c.state.Nodes[node]
			switch other := cmp.Or(c.state.Overlap(node, dir), used[node+dir]); {
			case !isMember && c.file.Servers[node] == nil:
				c.refuse(want.line, "brick %s is on none of the servers; check its name", brick)
			case other != "":
				c.refuse(want.line, "brick %s overlaps with %s; choose another directory", brick, other)
			case c.facts.BadBricks[brick] != "":
				c.refuse(want.line, "brick %s: %s", brick, c.facts.BadBricks[brick])
			case nodes[node] && !want.Force:
				c.refuse(want.line, "brick %s would be lost together with another of its set; choose another server, "+
					"or add 'force: true'", brick)
			}
			nodes[node], used[node+dir] = true, "a brick of volume "+name
		}
	}
}

// sameLayout refuses a volume that would have to be laid out anew.
func (c *comparison) sameLayout(want *Volume, v *store.Volume) bool {
	rule, before := want.rule(), len(c.problems)
	has := describeLayout(mgmt.Placement{Replica: v.Replica, Arbiter: v.Arbiter, Redundancy: v.Redundancy})
	same := func(a, b []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
	}
	switch p := cmp.Or(v.Provision, &store.Provision{}); {
	case has != describeLayout(rule):
		c.refuse(want.line, "volume %s has %s, not %s; correct the file, or change the volume with 'gofs volume "+
			"add-brick' or 'remove-brick'", v.Name, has, describeLayout(rule))
	case v.Provision == nil && len(want.Bricks) == 0:
		c.refuse(want.line, "volume %s has named bricks; list them, as 'gofs pool export' does", v.Name)
	case !v.KeepsFiles() && len(want.Bricks) > 0:
		c.refuse(want.line, "volume %s was created by size, so the pool chooses its bricks; leave them out", v.Name)
	case !same(p.Tags, rule.Tags) || !same(p.Zones, rule.Zones) || p.StrictZones != rule.StrictZones ||
		int(p.GID) != want.GID:
		c.refuse(want.line, "volume %s was created with other tags, zones, strict-zones or gid, which cannot be "+
			"changed; 'gofs pool export' shows them", v.Name)
	case len(want.Bricks) > 0:
		c.sameBricks(want, v)
	}
	return len(c.problems) == before
}

// sameBricks accepts that the pool has put bricks of its own in the place of named ones, or beside them. Any other
// difference may be a wish or an outdated file, and moving a brick back could be to a failed disk.
func (c *comparison) sameBricks(want *Volume, v *store.Volume) {
	unlisted := map[string]store.Brick{}
	for _, b := range v.Bricks {
		unlisted[b.Node+b.Path] = b
	}
	var gone []string
	for _, brick := range want.Bricks {
		node, dir := c.place(brick)
		if _, has := unlisted[node+dir]; !has {
			gone = append(gone, brick)
		}
		delete(unlisted, node+dir)
	}
	for _, b := range sorted(unlisted) {
		if !b.IsPools() {
			c.refuse(want.line, "volume %s has the brick %s, which the file lacks; correct the file, or use 'gofs "+
				"volume replace-brick' or 'remove-brick'", v.Name, b.Name())
			return
		}
	}
	if len(gone) > len(unlisted) {
		c.refuse(want.line, "volume %s does not have the bricks %s; correct the file, or use 'gofs volume add-brick'",
			v.Name, strings.Join(gone, " "))
	} else if len(gone) > 0 {
		c.note("The pool has rebuilt or moved %s of volume %s, and leaves that so.",
			strings.Join(gone, " and "), v.Name)
	}
}

// start leaves a volume alone that somebody has stopped, unless the file says otherwise.
func (c *comparison) start(want *Volume, v *store.Volume) {
	switch {
	case v.Status == store.Started || want.Started != nil && !*want.Started:
	case want.Started == nil && v.Status == store.Stopped:
		c.note("Volume %s is stopped, and stays so; 'started: true' starts it.", v.Name)
	case v.Undo != 0:
		c.refuse(want.line, "starting volume %s would make the restore of its snapshot final; run 'gofs volume start "+
			"%[1]s' if you want that", v.Name)
	default:
		c.take(mgmt.VolumeStart.Step("start volume "+v.Name, &mgmt.VolumeReq{Name: v.Name}))
		v.Status = store.Started
	}
}

// resize grows a volume. What "max" stands for changes with every disk and claim, so it counts only the first time.
func (c *comparison) resize(want *Volume, v *store.Volume) {
	size, q := uint64(want.Size), &mgmt.ExpandReq{Name: v.Name, Max: want.Size == Max}
	if !q.Max {
		q.Size = size
	}
	switch has := sizeOf(v); {
	case v.Provision == nil && size == 0, v.Provision != nil && v.ID == "":
	case v.Provision == nil && c.state.Level < feature.OneKind:
		c.refuse(want.line, "volume %s can have both bricks and a size only from feature level %v on; see 'gofs pool "+
			"level'", v.Name, feature.OneKind)
	case v.Provision == nil && v.Status != store.Started:
		c.note("Volume %s gets its size only once it is started.", v.Name)
	case v.Provision == nil:
		c.take(mgmt.VolumeExpand.Step(fmt.Sprintf("give volume %s the size %v", v.Name, want.Size), q))
		c.warn("which cannot be taken away, and limits it even if its disks hold more")
		c.spaceKnown = false // its disks become devices
	case q.Max && c.newDevices:
		c.note("Volume %s keeps its size; 'gofs volume expand %[1]s size max' gives it the new space.", v.Name)
	case q.Max, want.Size == asShown(has) && v.Split == nil:
	case size == 0 || size+placement.LeastSize <= has: // less may be a set that was rounded up
		c.refuse(want.line, "volume %s has the size %v, and volumes cannot shrink; write that size or a larger one",
			v.Name, Size(has))
	case size > has && v.Split != nil:
		c.refuse(want.line, "volume %s is still growing to %v; wait for that: gofs job list %[1]s", v.Name, Size(has))
	case size > has:
		c.take(mgmt.VolumeExpand.Step(fmt.Sprintf("grow volume %s from %s to %v", v.Name, mgmt.FormatSize(has),
			want.Size), q))
	case v.Split != nil:
		c.note("Volume %s is still growing; see 'gofs job list %[1]s'.", v.Name)
	}
}

// asShown returns the size that a person means who copies one from gofs status, where it is rounded.
func asShown(bytes uint64) Size {
	size, _ := parseSize(mgmt.FormatSize(bytes))
	return size
}
