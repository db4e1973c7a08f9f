package poolfile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// quotas gives the directories in the file just the limits that it lists. Others keep theirs: each claim of Kubernetes
// may have one.
func (c *comparison) quotas(want *Volume, v *store.Volume) {
	switch {
	case want.Quotas == nil:
		return
	case len(want.Quotas) > fop.MaxQuotas:
		c.refuse(want.line, "volume %s can have limits on %d directories; use 'each'", v.Name, fop.MaxQuotas)
	case !v.Quota.On && v.Status != store.Started:
		c.note("Volume %s gets its quotas only once it is started.", v.Name)
		return
	case !v.Quota.On:
		c.takeRevealing(mgmt.VolumeQuota.Step("enable quotas on volume "+v.Name,
			&mgmt.QuotaReq{Name: v.Name, Op: mgmt.QuotaEnable}))
		v.EnableQuota()
		c.options(want, v)
	}
	listed := map[string]bool{}
	for at, q := range sorted(want.Quotas) {
		dir, known := c.facts.Dirs[v.Name][at]
		missing := known && dir == ""
		if dir == "" { // it may have been renamed, and have taken its limits along
			dir = limitedAs(v, at)
		}
		listed[dir] = true
		switch steps := c.limitSteps(v, at, q, v.Quota.Dirs[dir]); {
		case len(steps) == 0:
		case missing:
			c.note("%s in volume %s gets its quota only once it exists; create it, and apply the file again.",
				at, v.Name)
		case v.Status != store.Started:
			c.note("%s in volume %s gets its quota only once that is started.", at, v.Name)
		default:
			c.steps = append(c.steps, steps...)
		}
	}
	var unlisted []string
	for dir, d := range v.Quota.Dirs {
		if !listed[dir] {
			unlisted = append(unlisted, d.Path)
		}
	}
	if len(unlisted) > 0 {
		c.note("Volume %s has quotas on %s that the file does not list, such as %q, and keeps them.", v.Name,
			mgmt.FormatCount(len(unlisted), "directory", "directories"), slices.Min(unlisted))
	}
}

// leastQuota is in bytes. A limit below one block would stop all writes, and is a number that lacks its unit.
const leastQuota = 4096

// limitedAs returns the GFID of the directory that was given a limit under a path, or "".
func limitedAs(v *store.Volume, at string) string {
	for dir, d := range sorted(v.Quota.Dirs) {
		if mgmt.UnquotePath(d.Path) == mgmt.UnquotePath(at) {
			return dir
		}
	}
	return ""
}

// limitSteps returns the steps for one directory. A soft limit that is left out stays, as it does for the commands.
func (c *comparison) limitSteps(v *store.Volume, at string, q *Quota, old store.LimitedDir) (steps []mgmt.Step) {
	if q.Each != (Limits{}) && c.state.Level < feature.DefaultQuotas {
		c.refuse(q.line, "'each' needs feature level %v; see 'gofs pool level'", feature.DefaultQuotas)
	}
	each := "each directory in " + at
	for _, l := range []struct {
		of, set, remove, text string
		has, want             store.Limit
	}{
		{at, mgmt.QuotaLimitUsage, mgmt.QuotaRemove, q.Size.String(), old.Bytes, q.bytes()},
		{at, mgmt.QuotaLimitObjects, mgmt.QuotaRemoveObjects, q.fileCount(), old.Inodes, q.inodes()},
		{each, mgmt.QuotaDefaultUsage, mgmt.QuotaRemoveDefault, q.Each.Size.String(), old.DefaultBytes, q.Each.bytes()},
		{each, mgmt.QuotaDefaultObjects, mgmt.QuotaRemoveDefaultObjects, q.Each.fileCount(), old.DefaultInodes,
			q.Each.inodes()},
	} {
		request := &mgmt.QuotaReq{Name: v.Name, Op: l.set, Path: at, Hard: l.want.Hard, Soft: l.want.Soft}
		text := fmt.Sprintf("limit %s in volume %s to %s", l.of, v.Name, l.text)
		switch {
		case l.want.Hard == l.has.Hard && (l.has.Hard == 0 || cmp.Or(l.want.Soft, l.has.Soft) == l.has.Soft):
			continue
		case l.want.Hard == 0:
			request.Op, text = l.remove, fmt.Sprintf("remove the %s of %s in volume %s", l.set, at, v.Name)
		case l.want.Hard < leastQuota && (l.set == mgmt.QuotaLimitUsage || l.set == mgmt.QuotaDefaultUsage):
			c.refuse(q.line, "nothing fits into %s; give the size a unit, as in %dG", l.text, l.want.Hard)
		case l.want.Soft > 0:
			text += fmt.Sprintf(", with a warning at %d%%", l.want.Soft)
		}
		steps = append(steps, mgmt.VolumeQuota.Step(text, request))
	}
	return steps
}

func (l Limits) bytes() store.Limit { return store.Limit{Hard: int64(l.Size), Soft: int64(l.SizeSoft)} }
func (l Limits) inodes() store.Limit {
	return store.Limit{Hard: int64(l.Files), Soft: int64(l.FilesSoft)}
}
func (l Limits) fileCount() string { return strconv.Itoa(l.Files) + " files" }
