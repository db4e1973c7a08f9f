package volumes

import (
	"context"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

func TestNewVolumeHasChecksumsAndNeedsNoScrubYet(t *testing.T) {
	v := &store.Volume{Replica: 3}
	SetFirstOptions(v)
	if on, _ := v.Option(volgen.Bitrot); on != "on" || nextScrub(v, nil).Sub(v.Checksummed) != 14*24*time.Hour {
		t.Errorf("features.bitrot is %q, and the first scrub is due at %v", on, nextScrub(v, nil))
	}
}

func TestScrubSchedule(t *testing.T) {
	const day = 24 * time.Hour
	s, brick, last := newStand(t), mgmt.JobRuns, ""
	mgmt.MemberParts.Handle(s.routes, func(context.Context, *mgmt.PartsReq) (map[int]*mgmt.JobProgress, error) {
		return map[int]*mgmt.JobProgress{0: {State: brick}}, nil
	})
	set := func(key, value string) {
		s.must(&store.Command{SetOptions: &store.SetOptions{Name: "v",
			Options: []store.Option{{Key: key, Value: value}}}})
	}
	starts := func(when string, after time.Duration, want bool) {
		t.Helper()
		s.scheduleScrubs(t.Context(), time.Now().Add(after))
		if j := s.activeScrub(s.volume()); (j != nil && j.ID != last) != want {
			t.Fatalf("%s: the scrub is %+v", when, j)
		} else if want {
			last = j.ID
			s.order(store.ChangeJob{Job: last, Do: store.BeginJob, Parts: []store.Part{{Node: s.pool.Self()}}})
		}
	}
	starts("off", 0, false)
	set(volgen.Bitrot, "on")
	starts("never scrubbed", 0, true)
	starts("still reading", 15*day, false)
	brick = mgmt.JobWaits
	starts("waiting for a brick", day, false)
	starts("waiting until the next is due", 15*day, true)
	s.order(store.ChangeJob{Job: last, Do: store.ReportJob, Progress: &store.Progress{Ended: true}})
	starts("too early", 13*day, false)
	set(volgen.ScrubFrequency, "daily")
	set(volgen.Scrub, volgen.ScrubPaused)
	starts("paused", 2*day, false)
	set(volgen.Scrub, "Active")
	starts("due", 2*day, true)
	set(volgen.Bitrot, "off")
	if starts("off again", 0, false); s.activeScrub(s.volume()) != nil {
		t.Error("the scrub goes on without checksums")
	}
}
