package rescue

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A situation is all that a plan is made from.
type situation struct {
	*mgmt.ImportReq
	pool           *store.State
	disks          []*disk
	configurations map[string][]byte
	offline        func(node string) bool
	// hostOf returns the name under which clients find a node. was is the one that a brick or device has had.
	hostOf func(node, was string) string
}

// A plan is made in steps, each of which may leave disks alone or find an obstacle.
type plan struct {
	situation
	mgmt.ImportPlan
	command store.Import
	state   *store.State // that is imported, which the plan may change, or else the pool's own
}

// What becomes of a disk. Those that are left alone have other words.
const (
	imported = "import"
	inPlace  = "in use by this pool"
)

func makePlan(s situation) *plan {
	p := &plan{situation: s, state: s.pool}
	slices.SortFunc(p.disks, func(a, b *disk) int { return cmp.Compare(a.name, b.name) })
	if p.chooseSource(); len(p.Obstacles) == 0 {
		p.judgeDisks()
		p.placeDevices()
		p.placeBricks()
		p.retireNodes()
		p.missServers()
	}
	p.describeDisks()
	return p
}

func (p *plan) note(format string, a ...any) { p.Notes = append(p.Notes, fmt.Sprintf(format, a...)) }

func (p *plan) obstacle(format string, a ...any) {
	p.Obstacles = append(p.Obstacles, fmt.Sprintf(format, a...))
}

// isWholePool reports whether a lost pool is imported, rather than disks of this one.
func (p *plan) isWholePool() bool { return p.command.Configuration != nil }

// chooseSource finds the copy of a lost pool that has all changes which any other has.
func (p *plan) chooseSource() {
	foreign := slices.DeleteFunc(slices.Clone(p.disks), func(d *disk) bool {
		return d.Copy == nil || d.Copy.Lineage.Pool == p.pool.Lineage.Pool || p.Use != "" && d.name != p.Use
	})
	switch {
	case p.Use != "" && len(foreign) == 0:
		p.obstacle("%s is not a disk with the configuration of another pool; name one from the list.", p.Use)
		return
	case len(foreign) == 0 || len(p.pool.Volumes) > 0 && p.Use == "":
		return
	}
	source := slices.MaxFunc(foreign, func(a, b *disk) int {
		return cmp.Compare(a.Copy.Lineage.Generation, b.Copy.Lineage.Generation)
	})
	for _, d := range foreign {
		if d.Copy.Lineage.Pool != source.Copy.Lineage.Pool {
			p.obstacle("%s and %s belong to different pools. Choose one with 'use DISK'; the other's disks are left "+
				"alone.", source.name, d.name)
			return
		} else if !source.Copy.Lineage.Includes(d.Copy.Lineage) {
			p.obstacle("%s and %s each have changes that the other lacks, because the pool was recovered or imported "+
				"without one of them. Choose one history with 'use DISK'; the other's disks are left alone.",
				source.name, d.name)
			return
		}
	}
	s, err := diskcopy.Unpack(p.configurations[source.Configuration])
	if err != nil {
		p.obstacle("The configuration on %s cannot be read (%v); choose another with 'use DISK'.", source.name, err)
		return
	}
	p.disown(s)
	p.Source, p.state, p.command.Configuration = source.name, s, s
	for _, a := range s.Addresses {
		if !a.Removed {
			p.note("The servers take the floating address %v.", a.Prefix)
		}
	}
}

// disown gives another UUID to each node of a lost pool that this pool has too, as when a server has kept its
// gofsd.info. That server would otherwise mount and serve what the import has left alone, wherever the copy says.
func (p *plan) disown(s *store.State) {
	lost := func(node string) string {
		if _, member := p.pool.Nodes[node]; member {
			return derivedUUID(s.Lineage, node)
		}
		return node
	}
	nodes := map[string]store.Node{}
	for id, n := range s.Nodes {
		n.UUID = lost(id)
		nodes[n.UUID] = n
	}
	s.Nodes = nodes
	for _, d := range s.Devices {
		d.Node = lost(d.Node)
	}
	for _, v := range s.Volumes {
		for i, b := range v.Bricks {
			v.Bricks[i].Node = lost(b.Node)
		}
	}
}

// derivedUUID takes the place of a random one, since a second plan has to be the same.
func derivedUUID(from ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, from...))
	return fop.GFID(sum[:16]).String()
}

// judgeDisks gives a verdict to the disks that are left alone, and finds those that are outdated.
func (p *plan) judgeDisks() {
	seen, first := map[string]uint64{}, map[string]*disk{}
	for _, d := range p.disks {
		if d.Copy != nil {
			raise(seen, d.Copy.Seen)
		}
		if p.isInPlace(d) {
			first[d.id()] = d
		}
	}
	for _, d := range p.disks {
		twin := first[d.id()]
		switch d.verdict = p.whyLeftAlone(d); {
		case d.verdict != "":
		case p.isInPlace(d):
			d.verdict = inPlace
		case twin != nil && p.isInPlace(twin):
			d.verdict = "left alone: the pool is using this disk, or its original, as " + twin.name
		case twin != nil && twin.node != d.node && d.Unmounted:
			p.obstacle("%s and %s are the same disk, or one is an image of the other. Name the one to use with 'from'.",
				twin.name, d.name)
		case twin != nil:
			p.obstacle("%s and %s are the same disk, or one is an image of the other. Disconnect one.", twin.name,
				d.name)
		case d.InUse != "":
			p.obstacle("%s is still in use by %s. Stop that, or disconnect the disk.", d.name, d.InUse)
		case strings.ContainsFunc(d.Dir+d.paths(), isOdd):
			p.obstacle("%s has spaces or quotes in its path; mount it elsewhere.", d.name)
		default:
			d.verdict, d.outdated = imported, d.Copy == nil || d.Copy.Serial < seen[d.Copy.Disk]
			first[d.id()] = d
		}
	}
}

func isOdd(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) || r == '"' || r == '`' }

func (d *disk) paths() (all string) {
	for _, b := range d.Bricks {
		all += b.Path
	}
	return all
}

// id is the same for a disk and its images.
func (d *disk) id() string {
	if d.Copy != nil {
		return d.Copy.Disk
	}
	return cmp.Or(d.Device, d.name)
}

func (p *plan) whyLeftAlone(d *disk) string {
	isKnown := func(b *brick) bool { return p.state.VolumeWithID(b.Volume) != nil }
	switch {
	case d.Problem != "":
		return "left alone: " + d.Problem
	case p.isInPlace(d):
		return ""
	case d.Copy != nil && d.Copy.Lineage.Pool != p.state.Lineage.Pool && p.isWholePool():
		return "left alone: it belongs to another pool"
	case d.Copy != nil && d.Copy.Lineage.Pool != p.state.Lineage.Pool:
		return "left alone: it belongs to another pool, which only servers without volumes can import"
	case d.Copy != nil && !p.state.Lineage.Includes(d.Copy.Lineage):
		return "left alone: it has changes that the pool's configuration lacks"
	case d.Device != "" && p.state.Devices[d.Device] == nil, d.Device == "" && !slices.ContainsFunc(d.Bricks, isKnown):
		if d.Copy == nil {
			return "left alone: " + cmp.Or(d.Damage, "it has no copy of a configuration")
		}
		return "left alone: it has left the pool"
	}
	return ""
}

// isInPlace reports whether the pool has a disk where it was found.
func (p *plan) isInPlace(d *disk) bool {
	if d.Device != "" {
		own := p.pool.Devices[d.Device]
		return own != nil && own.Node == d.node && own.Dir == d.Dir
	}
	inPlace, elsewhere := false, false
	for _, b := range d.Bricks {
		if v := p.pool.VolumeWithID(b.Volume); v != nil && v.Index(b.Holder) >= 0 {
			own := v.Bricks[v.Index(b.Holder)]
			here := own.Node == d.node && own.Path == b.Path
			inPlace, elsewhere = inPlace || here, elsewhere || !here
		}
	}
	return inPlace && !elsewhere
}

func (p *plan) placeDevices() {
	found := map[string]bool{}
	for _, d := range p.disks {
		was := p.state.Devices[d.Device]
		if d.verdict != imported || was == nil {
			continue
		}
		to := store.FoundDevice{ID: d.Device, Node: d.node, Host: p.hostOf(d.node, was.Host), Path: d.Path, Dir: d.Dir,
			Raw: d.Raw}
		p.command.Devices, found[d.Device] = append(p.command.Devices, to), true
	}
	for _, d := range p.state.DeviceList() {
		if p.isWholePool() && !found[d.ID] && p.pool.Devices[d.ID] == nil {
			p.note("Device %s was not found.", d.Name())
		}
	}
}

// retireNodes takes the nodes out of the pool whose bricks others now have.
func (p *plan) retireNodes() {
	var gone []string
	for _, d := range p.disks {
		if d.verdict == imported && d.Copy != nil {
			gone = append(gone, d.Copy.Node.UUID)
		}
	}
	for _, id := range p.state.NodeIDs() {
		if (p.isWholePool() || slices.Contains(gone, id)) && p.offline(id) {
			p.command.Retire = append(p.command.Retire, id)
		}
	}
	next, err := p.pool.Apply(&store.Command{Import: &p.command})
	if err != nil {
		p.obstacle("The disks cannot be imported: %v.", err)
		return
	}
	for _, id := range p.command.Retire {
		was := p.state.Nodes[id]
		if n, stays := next.Nodes[id]; stays {
			p.note("Server %s keeps the bricks that were not found, as the offline node %s. Import its disks later, "+
				"or replace them as gofs doctor says.", was.Name(), n.Name())
		} else if !p.isWholePool() {
			p.note("Node %s has no bricks left, and is detached.", was.Name())
		}
	}
}

// missServers puts the likeliest cause of obstacles first: the other servers have not joined yet. Force would be wrong.
func (p *plan) missServers() {
	had, has := len(p.lostNodes()), len(p.pool.Nodes)
	if len(p.Obstacles) > 0 && had > has {
		p.Obstacles = slices.Insert(p.Obstacles, 0, fmt.Sprintf("The pool of these disks had %d servers, and this one "+
			"has %d. Let the others join first: run 'gofs peer accept' on each, and 'gofs peer probe HOST...' here.",
			had, has))
	}
}

func (p *plan) describeDisks() {
	p.Disks = []mgmt.ImportDisk{}
	for _, d := range p.disks {
		shown := mgmt.ImportDisk{Name: d.name, Bricks: len(d.Bricks), Verdict: d.verdict}
		if d.outdated {
			shown.Verdict += ", but " + d.whyOutdated()
		}
		if h := d.Copy; h != nil {
			shown.Pool, shown.Server = h.Lineage.Pool, h.Node.Name()
			shown.Generation, shown.Written = h.Lineage.Generation, h.Written
		}
		if d.verdict != inPlace {
			p.Disks = append(p.Disks, shown)
		}
	}
}

func (d *disk) whyOutdated() string {
	if d.Copy == nil {
		return "its age is unknown: " + cmp.Or(d.Damage, "it has no copy of the configuration")
	}
	return "it is older than the other disks remember it"
}

// seal sets the Digest, if the plan can be carried out.
func (p *plan) seal() error {
	if len(p.Obstacles) == 0 && !p.isWholePool() && len(p.command.Devices)+len(p.command.Bricks) == 0 {
		p.obstacle("There is nothing to import. Raw disks that gofs has formatted only have to be connected. Mount " +
			"any other, and name it with 'from HOST:/PATH' if it is not listed.")
	}
	if len(p.Obstacles) > 0 {
		return nil
	}
	text, err := json.Marshal(&p.command)
	p.Digest = fmt.Sprintf("%x", sha256.Sum256(text))
	return err
}

// lostNodes returns the nodes of the imported pool, which must not be running.
func (p *plan) lostNodes() []store.Node {
	if !p.isWholePool() {
		return nil
	}
	return slices.Collect(maps.Values(p.state.Nodes))
}
