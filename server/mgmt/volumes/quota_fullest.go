package volumes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// FullestQuotas is SumQuotas for answers in which each brick has only its fullest directories with a default. Sets
// choose different ones, so it then asks the same bricks about those that seem fullest in all.
func (vs *Volumes) FullestQuotas(ctx context.Context, v *store.Volume, bricks []*mgmt.BrickQuota) *mgmt.Quotas {
	return fullestQuotas(v, bricks, mgmt.FullestQuotas, func(heard *store.Volume, dirs []string) []*mgmt.BrickQuota {
		return quotas{vs: vs}.answers(ctx, heard, &mgmt.QuotaAsk{Dirs: dirs, Fullest: 1})
	})
}

func fullestQuotas(v *store.Volume, bricks []*mgmt.BrickQuota, most int,
	askAgain func(v *store.Volume, dirs []string) []*mgmt.BrickQuota) *mgmt.Quotas {
	var heard []store.Brick // a silent node would hold up the report
	var places []int
	for i, b := range bricks {
		if b != nil && b.Omitted > 0 {
			heard, places = append(heard, v.Bricks[i]), append(places, i)
		}
	}
	if heard == nil {
		return SumQuotas(v, bricks)
	}
	first := newCounts(v, bricks)
	chosen, total := first.fullest(most), 0
	bricks = slices.Clone(bricks)
	for k, again := range askAgain(only(v, heard...), chosen) {
		bricks[places[k]] = cmp.Or(again, bricks[places[k]])
	}
	c := newCounts(v, bricks)
	maps.DeleteFunc(c.parents, func(dir, _ string) bool {
		_, hasOwn := v.Quota.Dirs[dir]
		return !hasOwn && !slices.Contains(chosen, dir)
	})
	for _, i := range places {
		n := bricks[i].Omitted
		for _, children := range bricks[i].Children {
			n += len(children)
		}
		total = max(total, n)
	}
	r := c.list()
	if r.Omitted = max(total-len(c.parents), 0); r.Omitted > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("Only the fullest directories with a default limit are shown; "+
			"gofs volume quota %s list has at least %d more", v.Name, r.Omitted))
	}
	return r
}

// fullest returns the directories with a default that are nearest to their limits.
func (c counts) fullest(most int) []string {
	share := map[string]float64{}
	for dir := range c.parents {
		d := c.describe(dir)
		share[dir] = fop.Space{Bytes: d.Bytes.Used, Inodes: d.Inodes.Used}.ShareOf(
			fop.Space{Bytes: d.Bytes.Hard, Inodes: d.Inodes.Hard})
	}
	dirs := slices.SortedFunc(maps.Keys(share), func(a, b string) int {
		return cmp.Or(cmp.Compare(share[b], share[a]), cmp.Compare(a, b))
	})
	return dirs[:min(len(dirs), most)]
}
