package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// onlyCopy warns that offline bricks have something that the rest of their set lacks, before anyone discards a disk.
// Its commands clear the way for those that replace the bricks.
func (e *exam) onlyCopy(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	c := set.OnlyCopy
	if c == nil {
		return
	}
	var costs []string
	var remedies []mgmt.Remedy
	if c.Entries > 0 {
		costs = append(costs, changesOf(c))
		remedies = append(remedies, remedy("To list what is not healed", "gofs volume heal %s info", v.Name))
	}
	if c.Unknown {
		costs = append(costs, "any changes that the rest of the set has missed. Nobody can tell which files those "+
			"are, so all files of the set count as affected")
	}
	if names := consent(v, c); len(costs) > 0 && len(names) > len(v.GivenUp) {
		remedies = append(remedies, remedy("Only if lost for good, accept the loss before you replace a brick; the "+
			"affected files then give I/O errors until you delete them or accept older versions",
			"gofs volume set %s %s %s", v.Name, mgmt.LoseChanges, strings.Join(names, ",")))
	}
	if len(c.Snapshots) > 0 {
		costs = append(costs, mgmt.FormatCount(len(c.Snapshots), "snapshot", "snapshots")+" ("+some(c.Snapshots)+")")
	}
	for _, peer := range c.Secondaries {
		remedies = append(remedies, remedy("Only if lost for good, and until the bricks are replaced",
			"gofs volume geo-replication %s %s stop", v.Name, peer))
	}
	for _, peer := range c.Primaries {
		remedies = append(remedies, remedy("Only if lost for good; invite the primary again afterwards",
			"gofs volume geo-replication %s %s delete force", v.Name, peer))
	}
	for _, name := range c.Snapshots {
		remedies = append(remedies, remedy("Only if lost for good", "gofs snapshot delete %s", name))
	}
	problem := fmt.Sprintf("Bring back %s if you can, and do not discard any disk yet. Otherwise volume %s loses %s.",
		strings.Join(c.Bricks, " or "), v.Name, strings.Join(costs, ", and "))
	if last := set.Bricks[len(set.Bricks)-1]; last.Arbiter && slices.Equal(c.Bricks, []string{last.Name()}) {
		problem += " As an arbiter, it has only their names and attributes, and no data."
	}
	if c.Replaced != nil {
		problem += " Older copies may be left on " + some(c.Replaced) + ", which the pool has replaced."
	}
	e.find(mgmt.Critical, "only-copy", aboutSet(v, set), problem, remedies...)
}

// consent returns the bricks for mgmt.LoseChanges to name. Each command replaces the option's value, so it includes the
// sets that miss bricks on the same servers, which may have shared a disk.
func consent(v *mgmt.VolumeHealth, c *mgmt.OnlyCopy) []string {
	sameHost := func(a, b string) bool { return strings.Split(a, ":/")[0] == strings.Split(b, ":/")[0] }
	names := slices.Clone(v.GivenUp)
	for _, set := range v.Sets {
		if o := set.OnlyCopy; o != nil && slices.EqualFunc(o.Bricks, c.Bricks, sameHost) {
			names = append(names, o.Bricks...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// changesOf describes the entries that only offline bricks have up to date.
func changesOf(c *mgmt.OnlyCopy) string {
	text := "the latest changes to "
	if c.More {
		text += "at least "
	}
	var paths []string
	for _, p := range c.Examples {
		paths = append(paths, quoted(p))
	}
	return text + mgmt.FormatCount(c.Entries, "entry", "entries") + ", including " + strings.Join(paths, ", ")
}

// quoted is an entry's path, along with that of its file if it is a shard.
func quoted(p mgmt.HealEntry) string {
	if p.ShardOf != "" {
		return fmt.Sprintf("%.200q (part of %.200q)", p.Path, p.ShardOf)
	}
	return fmt.Sprintf("%.200q", p.Path)
}

// unusedConsent reports a brick that was given up and has come back. Its next failure would cost other changes.
func (e *exam) unusedConsent(v *mgmt.VolumeHealth, set *mgmt.SetHealth) {
	for _, b := range set.Bricks {
		if b.State == mgmt.BrickOnline && slices.Contains(v.GivenUp, b.Name()) {
			e.find(mgmt.Warning, "unused-consent", about{volume: v.Name}, fmt.Sprintf("Brick %s of volume %s is "+
				"online again, but %s still allows its changes to be lost.", b.Name(), v.Name, mgmt.LoseChanges),
				remedy("Withdraw that", "gofs volume reset %s %s", v.Name, mgmt.LoseChanges).
					With(mgmt.ActionResetOption, v.Name, mgmt.LoseChanges))
		}
	}
}

// lostShards is a notice that stays, since only reading all large files shows whether any is still affected.
func (e *exam) lostShards(v *mgmt.VolumeHealth) {
	if v.LostShards {
		e.find(mgmt.Notice, "lost-shards", about{volume: v.Name}, fmt.Sprintf("Volume %s may have lost shards with a "+
			"set. Large files from before that give I/O errors where one is missing, until you restore them or "+
			"accept zeros.", v.Name),
			remedy("To find them, on a mount", `find . -type f -size +4M ! -exec cp {} /dev/null \; -print`),
			remedy("To accept zeros, on a mount", "setfattr -n trusted.gofs.accept-loss FILE"))
	}
}

// hasLostFiles reports whether a set's examples of split-brain include files whose data went with a dead disk.
func hasLostFiles(set mgmt.SetHealth) bool {
	return slices.ContainsFunc(set.Bricks, func(b mgmt.BrickHealth) bool {
		return b.Heal != nil && slices.ContainsFunc(b.Heal.Problems, func(p mgmt.HealEntry) bool { return p.Lost })
	})
}

// settleLost returns the choices for such files.
func settleLost(v *mgmt.VolumeHealth) []mgmt.Remedy {
	how := "source-brick SURVIVING-BRICK"
	if v.Redundancy > 0 {
		how = "latest-mtime"
	}
	return []mgmt.Remedy{
		remedy("If a file's latest data was lost with a disk, restore it on a mount", "rm FILE && cp BACKUP FILE"),
		remedy("Or accept an older version", "gofs volume heal %s split-brain "+how+" FILE", v.Name)}
}
