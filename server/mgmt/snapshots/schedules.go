package snapshots

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// nextRun returns when a schedule is due, which may be in the past. Runs that were missed are made up for by one.
func nextRun(s store.Schedule) (time.Time, error) {
	if strings.Contains(s.When, "TZ=") && !strings.Contains(s.When, " ") { // the library would panic
		return time.Time{}, errors.New("it has only a time zone")
	}
	when, err := cron.ParseStandard(s.When)
	if err != nil {
		return time.Time{}, err
	}
	next := when.Next(s.Last.UTC())
	if next.IsZero() {
		return next, errors.New("that day never comes")
	}
	return next, nil
}

func isDue(s store.Schedule) bool {
	next, err := nextRun(s)
	return err == nil && !next.After(time.Now())
}

func (ss *Snapshots) setSchedule(ctx context.Context, q *mgmt.Schedule) error {
	v, err := ss.current(ctx, q.Volume)
	if err != nil {
		return err
	}
	s := store.Schedule{Name: q.Name, When: q.When, Keep: q.Keep, Last: time.Now().UTC()}
	if err := CheckSchedule(ss.pool.State(), v, s); err != nil {
		return err
	}
	return ss.commit(ctx, v, store.ChangeSnapshot{SetSchedule: &s})
}

// CheckSchedule refuses a schedule that v cannot have beside its others.
func CheckSchedule(state *store.State, v *store.Volume, s store.Schedule) error {
	if err := checkName("schedule", s.Name, 64); err != nil {
		return err
	}
	if _, err := nextRun(s); err != nil || len(s.When) > 256 {
		return mgmt.BadRequest("%.40q is not a valid schedule (%.100v); use five fields as in a crontab, @hourly, "+
			"@daily, @weekly, @monthly or '@every 15m'", s.When, cmp.Or[any](err, "too long"))
	}
	free, _ := state.SnapshotLimits(v)
	for _, other := range v.Schedules {
		if other.Name != s.Name {
			free -= other.Keep
		}
	}
	if s.Keep < 1 || s.Keep >= free { // a new snapshot is taken before the oldest goes
		return mgmt.BadRequest("keep must be at least 1 and less than %d, given snap-max-hard-limit and the other "+
			"schedules of volume %s", free, v.Name)
	}
	return checkName("snapshot", scheduledName(v, s), 255)
}

// Span returns how long a schedule takes to replace all the snapshots that it keeps, from its next run on.
func Span(s store.Schedule) time.Duration {
	first, _ := nextRun(s)
	for s.Last = first; s.Keep > 0; s.Keep-- {
		s.Last, _ = nextRun(s)
	}
	return s.Last.Sub(first)
}

func scheduledName(v *store.Volume, s store.Schedule) string {
	return v.Name + "." + s.Name + timestamp()
}

func (ss *Snapshots) deleteSchedule(ctx context.Context, q *mgmt.SnapshotsReq) error {
	v, err := ss.current(ctx, q.Volume)
	if err != nil {
		return err
	}
	return ss.commit(ctx, v, store.ChangeSnapshot{DeleteSchedule: q.Name})
}

func (ss *Snapshots) listSchedules(_ context.Context, q *mgmt.NameReq) ([]mgmt.Schedule, error) {
	all, err := volumes(ss.pool.State(), q.Name)
	list := []mgmt.Schedule{}
	for _, v := range all {
		list = append(list, describeSchedules(v)...)
	}
	return list, err
}

func describeSchedules(v *store.Volume) (list []mgmt.Schedule) {
	for _, s := range v.Schedules {
		d := mgmt.Schedule{Name: s.Name, Volume: v.Name, When: s.When, Keep: s.Keep, Error: s.Error}
		var err error
		if d.Next, err = nextRun(s); err != nil { // this node lacks the time zone
			d.Error = err.Error()
		}
		list = append(list, d)
	}
	return list
}

func (ss *Snapshots) scheduleIsDue(v *store.Volume) bool {
	return v.Status == store.Started && ss.pool.Leads() && slices.ContainsFunc(v.Schedules, isDue)
}

func (ss *Snapshots) runSchedules(ctx context.Context, v *store.Volume) (first error) {
	for _, was := range v.Schedules {
		if !isDue(was) {
			continue
		}
		s := was
		if err := ss.runSchedule(ctx, v, s); err != nil {
			s.Error, first = err.Error(), cmp.Or(first, err)
		} else {
			s.Error, s.Last = "", time.Now().UTC()
		}
		if s != was {
			first = cmp.Or(first, ss.commit(ctx, v, store.ChangeSnapshot{RanSchedule: &s}))
		}
	}
	return first
}

// runSchedule deletes old snapshots only after it has taken a new one, so a schedule that fails eats no history.
func (ss *Snapshots) runSchedule(ctx context.Context, v *store.Volume, s store.Schedule) error {
	_, err := ss.createNamed(ctx, v.Name, store.Snapshot{Name: scheduledName(v, s), Schedule: s.Name, Active: true})
	now := cmp.Or(ss.pool.State().VolumeWithID(v.ID), v)
	own := slices.DeleteFunc(now.Listed(), func(n *store.Snapshot) bool { return n.Schedule != s.Name })
	for _, n := range own[:max(len(own)-s.Keep, 0)] {
		if err := ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Delete: true}); err != nil {
			ss.log.Warn("cannot delete an expired snapshot; the next run will try again", "snapshot", n.Name,
				"error", err)
		}
	}
	return err
}
