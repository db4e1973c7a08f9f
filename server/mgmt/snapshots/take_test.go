package snapshots

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

func TestNamesAgree(t *testing.T) {
	with := func(phase fop.EpochPhase, p fop.Progress) snap.Epoch {
		return snap.Epoch{Phase: phase, Operations: map[uint64]snap.Operation{5: {Targets: 3, Progress: p}}}
	}
	applied, nothing := with(fop.EpochOpen, fop.Applied), snap.Epoch{Phase: fop.EpochOpen}
	for name, c := range map[string]struct {
		a, b           snap.Epoch
		bStale, agreed bool
	}{
		"applied on both":     {applied, applied, false, true},
		"dropped as complete": {applied, snap.Epoch{Phase: fop.EpochOpen, Done: 5}, false, true},
		"only prepared":       {with(fop.EpochOpen, fop.Prepared), nothing, false, true},
		"missed while stale":  {applied, nothing, true, true},
		"still on its way":    {applied, nothing, false, false},
		"waiting at the gate": {with(fop.EpochOpen, fop.Started), nothing, false, false},
		"decided elsewhere":   {with(fop.EpochFenced, fop.Applied), snap.Epoch{Phase: fop.EpochClosed}, true, false},
	} {
		c.b.Self = 1
		a, b := &member{}, &member{stale: c.bStale}
		a.Epochs, b.Epochs = map[fop.Epoch]snap.Epoch{{}: c.a}, map[fop.Epoch]snap.Epoch{{}: c.b}
		if namesAgree([]*member{a, b}) != c.agreed {
			t.Errorf("%s: want %v", name, c.agreed)
		}
	}
}

// Each letter is a brick that is good, stale or offline.
func TestEnoughBricks(t *testing.T) {
	for _, c := range []struct {
		v               store.Volume
		enough, refused string
	}{
		{store.Volume{Replica: 1}, "gg", "go"},
		{store.Volume{Replica: 2}, "go og sg", "ss oo so"},
		{store.Volume{Replica: 3}, "ggo gso ssg", "goo sss gggoog"},
		{store.Volume{Replica: 3, Arbiter: 1}, "gog gss", "sog ssg"},
		{store.Volume{Replica: 6, Redundancy: 2}, "ggggos", "gggsss"},
	} {
		for want, cases := range map[bool]string{true: c.enough, false: c.refused} {
			for states := range strings.FieldsSeq(cases) {
				attempt := &cut{v: new(c.v)}
				for i, state := range states {
					m := &member{Brick: store.Brick{ID: fmt.Sprint(i)}, stale: state == 's'}
					if state == 'o' {
						m.err = errLater
					}
					attempt.members, attempt.v.Bricks = append(attempt.members, m), append(attempt.v.Bricks, m.Brick)
				}
				if err := attempt.check(); (err == nil) != want {
					t.Errorf("%s in sets of %d: %v", states, c.v.Replica, err)
				}
			}
		}
	}
}

func FuzzSchedule(f *testing.F) {
	for _, when := range []string{"@daily", "*/5 * * * *", "TZ=UTC", "CRON_TZ=UTC\t@daily", "@every -1s", ""} {
		f.Add(when)
	}
	f.Fuzz(func(t *testing.T, when string) {
		last := time.Unix(1800000000, 0)
		if next, err := nextRun(store.Schedule{When: when, Last: last}); err == nil && !next.After(last) {
			t.Errorf("it is due again at %v", next)
		}
	})
}
