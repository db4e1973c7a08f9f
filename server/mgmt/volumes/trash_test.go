package volumes

import (
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

const week = 7 * 24 * time.Hour

func TestWhenPurgesAreDue(t *testing.T) {
	began := time.Unix(1e9, 0)
	for _, c := range []struct {
		what        string
		h           mgmt.TrashHealth
		isShort     bool
		took, pause time.Duration
	}{
		{"by default", mgmt.TrashHealth{MaxAge: week}, false, time.Second, time.Hour},
		{"with a size limit", mgmt.TrashHealth{MaxBytes: 1}, false, time.Second, time.Minute},
		{"with a large trash", mgmt.TrashHealth{MaxBytes: 1}, false, time.Minute, 10 * time.Minute},
		{"short of space", mgmt.TrashHealth{MaxAge: week}, true, time.Minute, 0},
		{"in vain", mgmt.TrashHealth{TrashCount: mgmt.TrashCount{ForSpace: true}}, true, time.Second, time.Minute},
	} {
		last := &store.Job{Began: began, Ended: began.Add(c.took)}
		due := last.Ended.Add(c.pause)
		if !isPurgeDue(&c.h, last, c.isShort, due) || c.pause > 0 && isPurgeDue(&c.h, last, c.isShort, due.Add(-1)) {
			t.Errorf("%s, the pause is not %v", c.what, c.pause)
		}
	}
}

func TestNothingExpiresByAJumpOfTheClock(t *testing.T) {
	h, now := &mgmt.TrashHealth{MaxAge: week}, time.Unix(1e9, 0)
	last := &store.Job{Began: now, Trash: purgeTask(h, nil, now)}
	now = now.AddDate(10, 0, 0)
	for hours := range 8 * 24 {
		last = &store.Job{Began: now, Trash: purgeTask(h, last, now)}
		if rests := last.Trash.Until.IsZero(); rests != (hours < 7*24) {
			t.Fatalf("%d hours after the jump: %+v", hours, last.Trash)
		}
		now = now.Add(time.Hour)
	}
}
