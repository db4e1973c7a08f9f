package rescue

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A volumePlan is the part of a plan for one volume.
type volumePlan struct {
	*plan
	v     *store.Volume
	found []*brick // for each brick of v; nil: it is missing
	// stale says for each brick that it may lack changes for which no other blames it.
	stale []bool
}

func (p *plan) placeBricks() {
	byVolume := map[string][]*brick{}
	for _, d := range p.disks {
		for _, b := range d.Bricks {
			if b.disk = d; d.verdict == imported || d.verdict == inPlace {
				byVolume[b.Volume] = append(byVolume[b.Volume], b)
			}
			if d.verdict == imported && p.state.VolumeWithID(b.Volume) == nil && p.isWholePool() {
				p.note("Directory %s on %s is of no volume that the pool has, and is left alone.", b.Path, d.name)
			}
		}
	}
	p.Volumes = []mgmt.ImportVolume{}
	for _, name := range p.state.Names() {
		v := p.state.Volumes[name]
		vp := &volumePlan{p, v, make([]*brick, len(v.Bricks)), make([]bool, len(v.Bricks))}
		vp.match(byVolume[v.ID])
		if !p.isWholePool() && !slices.ContainsFunc(vp.found, isImported) {
			continue
		}
		if p.isWholePool() {
			vp.followRestores()
		}
		for first := 0; first < len(v.Bricks); first += v.Replica {
			vp.judgeSet(first)
		}
		if p.isWholePool() {
			vp.followSnapshots()
			vp.doubtPairs()
			for _, e := range v.Sessions {
				p.note("Geo-replication between %s and %s stays stopped, since its key is only in a backup.", name,
					e.Peer)
			}
		}
		vp.relocate()
	}
}

func isImported(b *brick) bool { return b != nil && b.disk.verdict == imported }

// match finds the directory of each brick.
func (p *volumePlan) match(directories []*brick) {
	v := p.v
	for _, b := range directories {
		i := slices.IndexFunc(v.Bricks, func(own store.Brick) bool {
			return own.ID == b.Holder.ID ||
				b.Holder.ID == "" && own.Device == b.disk.Device && own.Device != "" &&
					path.Base(own.Path) == path.Base(b.Path)
		})
		switch {
		case i >= 0 && (b.Holder == v.Bricks[i].Holder() || b.Holder.ID == ""):
			p.take(i, b)
		case !isImported(b):
		case b.Served && (i >= 0 && b.Holder.Disk > v.Bricks[i].Disk || i < 0 && !slices.Contains(v.Gone, b.Holder.ID)):
			if i >= 0 {
				p.stale[i] = true
			}
			p.unlessForced(fmt.Sprintf("Directory %s on %s became a brick of volume %s after the newest copy of the "+
				"configuration was written.", b.Path, b.disk.name, v.Name),
				"it is left alone, and the volume lacks the files that only it has")
		default:
			p.note("Directory %s on %s is no longer a brick of volume %s.", b.Path, b.disk.name, v.Name)
		}
	}
}

func (p *volumePlan) take(i int, b *brick) {
	switch twin := p.found[i]; {
	case twin == nil, !isImported(b):
		p.found[i], p.stale[i] = b, p.stale[i] || b.disk.outdated || b.SetBack
	case isImported(twin):
		p.obstacle("%s on %s and %s on %s are the same brick of volume %s. Disconnect the disk with the older one.",
			twin.Path, twin.disk.name, b.Path, b.disk.name, p.v.Name)
	}
}

// unlessForced records a problem that the user may accept.
func (p *plan) unlessForced(problem, consequence string) {
	if p.Force {
		p.note("%s So %s.", problem, consequence)
	} else {
		p.obstacle("%s Connect the disks that are missing. With 'force', %s.", problem, consequence)
	}
}

// followRestores brings the volume to the last restore after which a brick has served. Repeating that one would undo
// all that was written since, and a brick that has missed a later one has other files.
func (p *volumePlan) followRestores() {
	v, known := p.v, p.v.Timeline
	for _, b := range p.found {
		if b != nil {
			v.Timeline = max(v.Timeline, b.Timeline)
		}
	}
	for i, b := range p.found {
		switch {
		case b != nil && b.Timeline == v.Timeline && v.Timeline > 0:
			v.Bricks[i].Restores, v.Undo = 0, 0
		case v.Timeline > known:
			v.Bricks[i].Restores, p.stale[i] = 0, true
		}
	}
}

// judgeSet checks that enough bricks of a set are fit to serve.
func (p *volumePlan) judgeSet(first int) {
	v := p.v
	var known, fit, data, stale int
	for i := first; i < first+v.Replica; i++ {
		if v.Bricks[i].Waits {
			continue
		}
		if known++; p.found[i] != nil && p.stale[i] {
			stale++
		} else if p.found[i] != nil {
			if fit++; !v.IsArbiter(i) {
				data++
			}
		}
	}
	problem := fmt.Sprintf("Volume %s: of the %d bricks in the set of %s, %d can serve and %d may be outdated.",
		v.Name, known, v.Bricks[first].Name(), fit, stale)
	switch {
	case data < v.DataBricks() && stale > 0:
		p.unlessForced(problem, "those are taken as they are, although their files may be old or differ")
		for i := first; i < first+v.Replica; i++ {
			p.stale[i] = p.stale[i] && p.found[i] == nil
		}
	case p.isWholePool() && (data < v.DataBricks() || 2*fit <= known && !p.hasOnlyCurrent(first)):
		p.unlessForced(problem, "that set has no quorum until its disks are imported or replaced, and a newer "+
			"configuration on them is lost")
	}
}

// isFit reports whether brick i is going to serve.
func (p *volumePlan) isFit(i int) bool { return p.found[i] != nil && !p.stale[i] }

// hasOnlyCurrent reports whether a brick of a pair is fit to serve, and had gone on without the other.
func (p *volumePlan) hasOnlyCurrent(first int) bool {
	current := p.v.PairOf(first).Current
	return len(current) == 1 && p.v.Index(current[0]) >= 0 && p.isFit(p.v.Index(current[0]))
}

// doubtPairs has both bricks of a pair compared before one may serve alone. Either may have gone on without the other
// after the copy was written.
func (p *volumePlan) doubtPairs() {
	for _, key := range slices.Sorted(maps.Keys(p.v.Pairs)) { // a second plan has to be the same
		if len(p.v.Pairs[key].Current) != 1 {
			p.v.PairTerms++
			p.v.Pairs[key] = store.Pair{Term: p.v.PairTerms}
		}
	}
}

// followSnapshots makes the volume's snapshots those that its bricks have. Bricks delete any that it does not list.
func (p *volumePlan) followSnapshots() {
	v := p.v
	var unsure []*store.Snapshot
	v.Snapshots = slices.DeleteFunc(v.Snapshots, func(n *store.Snapshot) bool {
		if n.Owner != "" {
			unsure = append(unsure, n)
			return true
		}
		return p.isDeleted(n)
	})
	for _, b := range p.found {
		for _, id := range cmp.Or(b, &brick{}).Snapshots {
			if id > v.LastSnapshot && !slices.ContainsFunc(unsure, func(n *store.Snapshot) bool { return n.ID == id }) {
				unsure = append(unsure, &store.Snapshot{ID: id, Created: time.UnixMilli(int64(id)).UTC()})
			}
		}
	}
	for _, n := range unsure {
		if p.findHolders(n) {
			p.recoverSnapshot(n)
		}
	}
	slices.SortFunc(v.Snapshots, func(a, b *store.Snapshot) int { return cmp.Compare(a.ID, b.ID) })
}

// isDeleted reports whether all bricks that had a snapshot are here, and have deleted it.
func (p *volumePlan) isDeleted(n *store.Snapshot) bool {
	for i, b := range p.v.Bricks {
		if b.Restores == n.ID || n.Holds(b) && (!p.isFit(i) || slices.Contains(p.found[i].Snapshots, n.ID)) {
			return false
		}
	}
	return true
}

// findHolders reports whether a snapshot can have been finished. A missing brick counts as a holder only if its set
// needs it; the pool finds out when it returns.
func (p *volumePlan) findHolders(n *store.Snapshot) bool {
	v := p.v
	n.Holders = nil
	for i, b := range v.Bricks {
		if p.isFit(i) && slices.Contains(p.found[i].Snapshots, n.ID) {
			n.Holders = append(n.Holders, b.Holder())
		}
	}
	possible := n.Holders != nil
	for i, b := range v.Bricks {
		if p.found[i] == nil && !b.Hidden() && !v.Readable(n, v.SetOf(i)) {
			n.Holders = append(n.Holders, b.Holder())
		}
	}
	for set := range v.BrickSets() {
		possible = possible && (set[0].Hidden() || v.Readable(n, set))
	}
	return possible
}

// recoverSnapshot lists a snapshot of which the copy does not say that it was finished.
func (p *volumePlan) recoverSnapshot(n *store.Snapshot) {
	v := p.v
	n.UUID = cmp.Or(n.UUID, derivedUUID(v.ID, n.ID))
	n.Name = cmp.Or(n.Name, fmt.Sprint("recovered-", v.Name, "-", n.ID))
	n.Owner, n.Active, n.Schedule, n.Round = "", false, "", store.Round{}
	n.Description = "Found by an import; incomplete if the servers failed while it was being taken"
	v.Snapshots, v.LastSnapshot = append(v.Snapshots, n), max(v.LastSnapshot, n.ID)
	p.note("Volume %s has a snapshot that is newer than the configuration; it is kept as %s.", v.Name, n.Name)
}

// relocate adds the bricks to the command.
func (p *volumePlan) relocate() {
	v := p.v
	shown := mgmt.ImportVolume{Name: v.Name, Status: string(v.Status), Bricks: len(v.Bricks),
		Snapshots: len(v.Listed())}
	for i, b := range p.found {
		was := v.Bricks[i]
		if p.isFit(i) {
			shown.Found++
		}
		if p.stale[i] && p.isWholePool() { // it is rebuilt instead
			v.Bricks[i].Restores = 0
		}
		switch {
		case b == nil && p.stale[i] && p.isWholePool(): // it must not serve if it turns up later
			v.Bricks[i].Disk++
		case isImported(b):
			to := store.FoundBrick{Volume: v.ID, Was: was.Holder(), Node: b.disk.node,
				Host: p.hostOf(b.disk.node, was.Host), Path: b.Path, Disk: was.Disk}
			if p.stale[i] {
				to.Disk++
				p.note("Brick %s:%s of volume %s may be outdated, and stays offline until it is rebuilt; "+
					"see gofs doctor.", to.Host, to.Path, v.Name)
			}
			p.command.Bricks = append(p.command.Bricks, to)
		}
	}
	p.Volumes = append(p.Volumes, shown)
}
