package poolfile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
)

const hardLimit = "snap-max-hard-limit"

// settingsOf returns the snapshot settings that are in effect, as snapshot config takes them.
func settingsOf(s *store.State) map[string]string {
	c, word := s.SnapshotConfig(), map[bool]string{true: "enable", false: "disable"}
	return map[string]string{hardLimit: strconv.Itoa(*c.HardLimit), "snap-max-soft-limit": strconv.Itoa(*c.SoftPercent),
		"auto-delete": word[*c.AutoDelete], "activate-on-create": word[*c.ActivateOnCreate]}
}

// snapshotSettings changes the pool's settings, and enters them in c.after.
func (c *comparison) snapshotSettings() {
	var options []mgmt.Option
	line := 1
	for key, text := range sorted(c.file.Snapshots) {
		o := mgmt.Option{Key: key, Value: text.Value}
		if _, err := snapshots.ReadSettings([]mgmt.Option{o}); err != nil {
			c.refuse(text.line, "%v", err)
			return
		}
		options, line = append(options, o), text.line
	}
	c.after.SnapshotSettings, _ = snapshots.ReadSettings(options)
	q, old, text := &mgmt.SetReq{}, settingsOf(c.state), ""
	for key, value := range sorted(settingsOf(&c.after)) {
		if value != old[key] {
			q.Options, text = append(q.Options, mgmt.Option{Key: key, Value: value}), text+", "+key+" "+value
		}
	}
	if text != "" {
		c.take(mgmt.SnapshotSetConfig.Step("set for snapshots:"+text[1:], q))
	}
	for _, v := range sorted(c.state.Volumes) {
		c.checkAutoDelete(line, v, v)
	}
}

// checkAutoDelete refuses settings under which the pool would delete snapshots of v sooner than it does now.
func (c *comparison) checkAutoDelete(line int, v, after *store.Volume) {
	_, was := c.state.SnapshotLimits(v)
	_, is := c.after.SnapshotLimits(after)
	if *c.after.SnapshotConfig().AutoDelete && (is < was || !*c.state.SnapshotConfig().AutoDelete) &&
		len(v.Snapshots) > 0 {
		c.refuse(line, "with these settings, auto-delete would delete snapshots of volume %s sooner; if you want "+
			"that, first use 'gofs snapshot config'", v.Name)
	}
}

// schedules changes the snapshot limit and the schedules of v. Those that make room for others come first.
func (c *comparison) schedules(want *Volume, v *store.Volume) {
	after := *v
	after.SnapshotLimit, after.Schedules = cmp.Or(want.SnapshotLimit, store.MostSnapshots), nil
	if after.SnapshotLimit != cmp.Or(v.SnapshotLimit, store.MostSnapshots) {
		limit := strconv.Itoa(after.SnapshotLimit)
		c.checkAutoDelete(want.line, v, &after)
		c.take(mgmt.SnapshotSetConfig.Step("set for the snapshots of volume "+v.Name+": "+hardLimit+" "+limit,
			&mgmt.SetReq{Name: v.Name, Options: []mgmt.Option{{Key: hardLimit, Value: limit}}}))
	}
	old := map[string]store.Schedule{}
	for _, s := range v.Schedules {
		if old[s.Name] = s; want.Schedules[s.Name] == nil {
			c.take(mgmt.ScheduleDelete.Step(fmt.Sprintf("end schedule %s of volume %s, and keep its snapshots", s.Name,
				v.Name), &mgmt.SnapshotsReq{Volume: v.Name, Name: s.Name}))
		}
	}
	for name, s := range sorted(want.Schedules) {
		after.Schedules = append(after.Schedules, store.Schedule{Name: name, When: s.When, Keep: s.Keep})
	}
	growth := func(s store.Schedule) int { return s.Keep - old[s.Name].Keep }
	slices.SortStableFunc(after.Schedules, func(a, b store.Schedule) int { return growth(a) - growth(b) })
	for _, s := range after.Schedules {
		if was, exists := old[s.Name]; !exists || was.When != s.When || was.Keep != s.Keep {
			c.setSchedule(want.Schedules[s.Name].line, &after, was, s)
		}
	}
}

// setSchedule refuses a schedule that would delete snapshots which the old one keeps. It also takes over those of an
// ended schedule with its name.
func (c *comparison) setSchedule(line int, v *store.Volume, old, s store.Schedule) {
	own := len(slices.DeleteFunc(v.Listed(), func(n *store.Snapshot) bool { return n.Schedule != s.Name }))
	s.Last = time.Date(2001, time.January, 1, 0, 0, 0, 0, time.UTC) // any day will do, if it is the same for both
	old.Last = s.Last
	if err := snapshots.CheckSchedule(&c.after, v, s); err != nil {
		c.refuse(line, "%v", err)
	} else if own > s.Keep || own > 0 && (s.Keep < old.Keep || snapshots.Span(s) < snapshots.Span(old)*9/10) {
		c.refuse(line, "schedule %s of volume %s would delete snapshots that are kept now; give it a new name, or "+
			"first change it with 'gofs snapshot schedule set'", s.Name, v.Name)
	}
	c.take(mgmt.ScheduleSet.Step(fmt.Sprintf("schedule snapshots of volume %s: %s at %s, keep %d", v.Name, s.Name,
		s.When, s.Keep), &mgmt.Schedule{Name: s.Name, Volume: v.Name, When: s.When, Keep: s.Keep}))
}
