package volumes

import (
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

func TestFullestQuotasAreSummedOverAllSets(t *testing.T) {
	v := &store.Volume{Name: "v", Replica: 1, Bricks: []store.Brick{{Path: "/0"}, {Path: "/1"}},
		Quota: store.Quota{On: true, Dirs: map[string]store.LimitedDir{"home": {DefaultBytes: store.Limit{Hard: 100}}}}}
	used := []map[string]int64{{"ann": 70, "bob": 1, "eve": 1}, {"ann": 20, "bob": 30, "eve": 1}}
	tell := func(brick int, dirs ...string) *mgmt.BrickQuota {
		r := &mgmt.BrickQuota{Dirs: map[string]mgmt.DirUsage{}, Children: map[string][]string{"home": dirs},
			Omitted: 3 - len(dirs)}
		for _, dir := range dirs {
			r.Dirs[dir] = mgmt.DirUsage{Path: "/home/" + dir, Bytes: used[brick][dir]}
		}
		return r
	}
	r := fullestQuotas(v, []*mgmt.BrickQuota{tell(0, "ann"), tell(1, "bob")}, 1,
		func(_ *store.Volume, dirs []string) []*mgmt.BrickQuota {
			return []*mgmt.BrickQuota{tell(0, dirs...), tell(1, append(dirs, "bob")...)}
		})
	if len(r.Limits) != 1 || r.Limits[0].Path != "/home/ann" || r.Limits[0].Bytes.Used != 90 || r.Omitted != 2 {
		t.Errorf("%+v", r)
	}
}

// Sets with different directories cut their lists at different places. No directory is listed with a part of its usage.
func TestLongListOfQuotasHasWholeSums(t *testing.T) {
	v := &store.Volume{Name: "v", Replica: 1, Bricks: []store.Brick{{Path: "/0"}, {Path: "/1"}},
		Quota: store.Quota{On: true, Dirs: map[string]store.LimitedDir{"home": {DefaultBytes: store.Limit{Hard: 100}}}}}
	tell := func(omitted int, dirs ...string) *mgmt.BrickQuota {
		r := &mgmt.BrickQuota{Dirs: map[string]mgmt.DirUsage{}, Children: map[string][]string{"home": dirs},
			Omitted: omitted}
		for _, dir := range dirs {
			r.Dirs[dir] = mgmt.DirUsage{Path: "/home/" + dir, Bytes: 10}
		}
		return r
	}
	r := SumQuotas(v, []*mgmt.BrickQuota{tell(1, "a", "b"), tell(0, "a", "c")}) // the first has c too
	if len(r.Limits) != 2 || r.Limits[0].Bytes.Used != 20 || r.Limits[1].Path != "/home/b" || r.Omitted != 1 {
		t.Errorf("%+v", r)
	}
}
