package poolfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/volfile/volgen"
)

// deemStatfs can be on only while quotas are, and enabling those turns it on.
const deemStatfs = "features.quota-deem-statfs"

// isState reports whether commands keep a passing state or a decision in an option. A file must not repeat those.
func isState(key string) bool {
	return slices.Contains([]string{"features.quota", "features.inode-quota", volgen.Scrub, mgmt.LoseChanges}, key)
}

// isSetting reports whether an option of v belongs in a file. An adopted volume may have some that cannot be set.
func isSetting(v *store.Volume, o store.Option) bool {
	key, _, err := volgen.Check(volfiles.Definition(v), o.Key, o.Value)
	return err == nil && key == o.Key && !isState(o.Key) && strings.TrimSpace(o.Value) == o.Value
}

// firstOptions returns the options that v would have if nobody had set any.
func firstOptions(v *store.Volume) map[string]string {
	fresh := &store.Volume{Replica: v.Replica, Redundancy: v.Redundancy}
	if volumes.SetFirstOptions(fresh); v.Quota.On {
		fresh.EnableQuota()
	}
	return volfiles.Definition(fresh).Options
}

// optionChanges returns the options to set and to reset. It leaves out deemStatfs until quotas are enabled.
func (c *comparison) optionChanges(want *Volume, v *store.Volume) (set []store.Option, reset []string) {
	g := volfiles.Definition(v)
	for key, text := range sorted(want.Options) {
		has, isSet := v.Option(key)
		if isSet && has == text.Value && !isState(key) || key == deemStatfs && want.Quotas != nil && !v.Quota.On {
			continue
		}
		if _, value, err := volgen.Check(g, key, text.Value); err != nil {
			c.refuse(text.line, "%v", err)
		} else if isState(key) {
			c.refuse(text.line, "%s is set by commands, and does not belong in the file", key)
		} else if !isSet || value != has {
			set = append(set, store.Option{Key: key, Value: value})
		}
	}
	first := firstOptions(v)
	for _, o := range v.Options {
		_, listed := want.Options[o.Key]
		switch usual, isFirst := first[o.Key]; {
		case listed || !isSetting(v, o) || strings.HasPrefix(o.Key, "user."): // programs keep their labels there
		case o.Key == volgen.Trash && v.Trashes: // a reset would only turn it off
			usual = "off"
			fallthrough
		case isFirst:
			if o.Value != usual {
				set = append(set, store.Option{Key: o.Key, Value: usual})
			}
		default:
			reset = append(reset, o.Key)
		}
	}
	slices.Sort(reset)
	return set, reset
}

// options changes the options of v, and returns a copy that has them.
func (c *comparison) options(want *Volume, v *store.Volume) *store.Volume {
	set, reset := c.optionChanges(want, v)
	after := changed(v, set, reset)
	if want.Quotas != nil && !v.Quota.On || v.ID == "" || len(set)+len(reset) > 0 {
		if err := checkTogether(after, want.Quotas != nil); err != nil {
			c.refuse(want.line, "volume %s: %v", v.Name, err)
		}
	}
	if key, loss := lossBy(v, after); loss != "" {
		c.refuse(cmp.Or(want.Options[key].line, want.line), "volume %s: the change of %s would %s. Keep it as "+
			"'gofs pool export' shows it, or first change it with 'gofs volume set'", v.Name, key, loss)
	}
	resetFirst := checkTogether(changed(v, set, nil), false) != nil
	if !resetFirst {
		c.setOptions(v, set)
	}
	for _, key := range reset {
		was, _ := v.Option(key)
		c.take(mgmt.VolumeReset.Step(fmt.Sprintf("reset on volume %s: %s (was %s)", v.Name, key, was),
			&mgmt.ResetReq{Name: v.Name, Key: key}))
	}
	if resetFirst {
		c.setOptions(v, set)
	}
	return after
}

// setOptions sets all options in one step, since some are valid only together.
func (c *comparison) setOptions(v *store.Volume, set []store.Option) {
	q := &mgmt.SetReq{Name: v.Name}
	var words []string
	for _, o := range set {
		q.Options, words = append(q.Options, mgmt.Option(o)), append(words, o.Key+" "+o.Value)
	}
	if words != nil {
		c.take(mgmt.VolumeSet.Step("set on volume "+v.Name+": "+strings.Join(words, ", "), q))
		c.warnOfOptions(set)
	}
}

func (c *comparison) warnOfOptions(set []store.Option) {
	if slices.Contains(set, store.Option{Key: volgen.WORMMode, Value: volgen.WORMCompliance}) {
		c.warn("nobody can shorten a retention, or delete the volume during one")
	}
}

// changed returns a copy of v with other options.
func changed(v *store.Volume, set []store.Option, reset []string) *store.Volume {
	after := *v
	after.Options = slices.Clone(v.Options)
	after.SetOptions(set)
	after.ResetOptions(reset)
	return &after
}

func checkTogether(v *store.Volume, withQuotas bool) error {
	if withQuotas {
		v = changed(v, nil, nil)
		v.EnableQuota()
	}
	return volgen.CheckTogether(volfiles.Definition(v))
}

// lossBy returns an option whose change would lose data, now or later, and says how. Both are "" if there is none.
func lossBy(v, after *store.Volume) (key, loss string) {
	old, next := volfiles.Definition(v), volfiles.Definition(after)
	get := func(g *volgen.Volume, key string) string { o, _ := volgen.Get(g, key); return o.Value }
	turnsOff := func(key string) bool { return parse.IsOn(get(old, key)) && !parse.IsOn(get(next, key)) }
	becomes := func(key string) string { // "" if it stays
		if get(old, key) == get(next, key) {
			return ""
		}
		return get(next, key)
	}
	oldWORM, nextWORM := volgen.WORMPolicy(old), volgen.WORMPolicy(next)
	neverStarted := v.Status == store.Created && v.Provision == nil
	switch {
	case v.ID == "", neverStarted && oldWORM == nil && !volgen.HasTrash(old): // this completes its creation
		return "", ""
	case turnsOff(volgen.Bitrot):
		return volgen.Bitrot, "discard the checksums"
	case turnsOff(volgen.Trash):
		return volgen.Trash, "turn the trash off"
	case (oldWORM == nil) != (nextWORM == nil) || oldWORM != nil && *oldWORM != *nextWORM:
		return "its WORM options", "take protection from files, or seal them for good"
	case !slices.Contains([]string{"", "none"}, becomes(volgen.FavoriteChild)):
		return volgen.FavoriteChild, "overwrite one version of each file in split-brain"
	case volgen.RisksSplitBrain(next) && !volgen.RisksSplitBrain(old):
		return "its quorum", "let the copies of a file diverge"
	case volgen.HasTrash(old):
		return trashLossBy(old, next)
	}
	return "", ""
}

func trashLossBy(old, next *volgen.Volume) (key, loss string) {
	tighter := func(was, is uint64) bool { return is != 0 && (was == 0 || is < was) } // 0 is no limit
	largest := func(g *volgen.Volume) uint64 { n, _ := parse.Size(g.Options[volgen.TrashMaxFile]); return n }
	isNew := func(item string) bool { return !slices.Contains(parse.List(old.Options[volgen.TrashExcludes]), item) }
	oldAge, oldSize := volgen.TrashLimits(old)
	switch age, size := volgen.TrashLimits(next); {
	case tighter(uint64(oldAge), uint64(age)):
		return volgen.TrashMaxAge, "delete files from the trash"
	case tighter(oldSize, size):
		return volgen.TrashMaxSize, "delete files from the trash"
	case tighter(largest(old), largest(next)):
		return volgen.TrashMaxFile, "keep deleted files out of the trash"
	case slices.ContainsFunc(parse.List(next.Options[volgen.TrashExcludes]), isNew):
		return volgen.TrashExcludes, "keep deleted files out of the trash"
	}
	return "", ""
}

// poolOptions changes the options of the whole pool.
func (c *comparison) poolOptions() {
	const all = "all"
	values := map[string]string{}
	for key, text := range sorted(c.file.Options) { // cluster.brick-multiplex comes before the option that needs it
		value := text.Value
		if value != c.state.Option(key) {
			var err error
			_, value, err = volgen.CheckGlobal(values, key, value)
			if err = cmp.Or(err, volgen.CheckGlobalLevel(key, c.state.Level)); err != nil {
				c.refuse(text.line, "%v", err)
			}
		}
		if values[key] = value; value != c.state.Option(key) {
			c.take(mgmt.VolumeSet.Step("set for the pool: "+key+" "+value,
				&mgmt.SetReq{Name: all, Options: []mgmt.Option{{Key: key, Value: value}}}))
		}
	}
	for _, o := range c.state.Options {
		if _, listed := values[o.Key]; !listed {
			c.take(mgmt.VolumeReset.Step(fmt.Sprintf("reset for the pool: %s (was %s)", o.Key, o.Value),
				&mgmt.ResetReq{Name: all, Key: o.Key}))
		}
	}
}
