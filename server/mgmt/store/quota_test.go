package store

import (
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

func TestDefaultQuotaNeedsItsLevel(t *testing.T) {
	s := &State{Level: feature.DefaultQuotas - 1, Volumes: map[string]*Volume{"v": {Name: "v", Quota: Quota{On: true}}}}
	set := &ChangeQuota{Name: "v", Set: []SetLimit{{Dir: "d", Default: true, Limit: Limit{Hard: 1}}}}
	if _, err := s.changeQuota(set); err == nil {
		t.Error("a daemon of the previous release would take it for the directory's own limit")
	}
	s.Level++
	next, err := s.changeQuota(set)
	if err != nil || next.Volumes["v"].Quota.Dirs["d"] != (LimitedDir{DefaultBytes: Limit{Hard: 1}}) {
		t.Errorf("%+v, %v", next, err)
	}
}
