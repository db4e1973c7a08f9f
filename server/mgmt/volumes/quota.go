package volumes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// quotaWait is how long a command waits for the bricks to take new limits and to finish counting.
const quotaWait = 10 * time.Second

// quotas carries out the commands about directory quotas.
type quotas struct{ vs *Volumes }

// usable refuses quota commands for a volume that is not started or, unless enabling, has no quotas.
func usable(v *store.Volume, enabling bool) error {
	if v.Status != store.Started {
		return mgmt.Errorf("Volume is stopped, start volume before executing quota command.")
	} else if !v.Quota.On && !enabling {
		return mgmt.Errorf("%v", store.QuotaDisabled())
	}
	return nil
}

// change answers mgmt.VolumeQuota.
func (qs quotas) change(ctx context.Context, q *mgmt.QuotaReq) (*mgmt.QuotaReply, error) {
	v, err := qs.vs.current(ctx, q.Name)
	if err == nil {
		err = usable(v, q.Op == mgmt.QuotaEnable)
	}
	if err != nil {
		return nil, err
	}
	q.Path = mgmt.UnquotePath(q.Path)
	c := &store.ChangeQuota{Name: v.Name}
	switch q.Op {
	case mgmt.QuotaEnable:
		after := *v
		after.EnableQuota()
		if err := volgen.CheckTogether(volfiles.Definition(&after)); err != nil {
			return nil, mgmt.Errorf("%v", err)
		}
		c.Enable = true
	case mgmt.QuotaDisable:
		c.Disable = true
		return &mgmt.QuotaReply{}, qs.vs.pool.Spread(ctx, &store.Command{ChangeQuota: c})
	case mgmt.QuotaLimitUsage, mgmt.QuotaLimitObjects, mgmt.QuotaDefaultUsage, mgmt.QuotaDefaultObjects:
		c.Set, err = qs.toSet(ctx, v, q)
	case mgmt.QuotaRemove, mgmt.QuotaRemoveObjects, mgmt.QuotaRemoveDefault, mgmt.QuotaRemoveDefaultObjects:
		c.Set, err = qs.toRemove(ctx, v, q)
	case mgmt.QuotaRecount:
		qs.ask(ctx, v, true)
		return qs.await(ctx, q.Name, nil)
	default:
		err = mgmt.BadRequest("%q is not a quota command", q.Op)
	}
	if err == nil {
		err = qs.vs.pool.Spread(ctx, &store.Command{ChangeQuota: c})
	}
	if err != nil {
		return nil, err
	}
	return qs.await(ctx, q.Name, c.Set)
}

// removal returns the change that removes the kind of limit that a request is about from a directory.
func removal(q *mgmt.QuotaReq, dir, at string) store.SetLimit {
	return store.SetLimit{Dir: dir, Path: at, Objects: strings.HasSuffix(q.Op, "objects"),
		Default: strings.Contains(q.Op, "default")}
}

// toSet returns the changes that give a directory its limit.
func (qs quotas) toSet(ctx context.Context, v *store.Volume, q *mgmt.QuotaReq) ([]store.SetLimit, error) {
	if q.Hard <= 0 || q.Soft < 0 || q.Soft > 100 {
		return nil, mgmt.BadRequest("the hard limit must be positive, and the soft limit a percentage up to 100")
	}
	dir, at, err := qs.target(ctx, v, q)
	if mgmt.ErrorCode(err) == mgmt.CodeNoFile && path.Base(q.Path) == "*" {
		return nil, &mgmt.Error{Code: mgmt.CodeNoFile, Message: fmt.Sprintf("A path has no wildcards. To limit each "+
			"directory in %s, give that path to default-usage or default-objects", path.Dir(at))}
	} else if err != nil {
		return nil, err
	}
	old, known := v.Quota.Dirs[dir]
	if !known && len(v.Quota.Dirs) >= fop.MaxQuotas {
		return nil, mgmt.Errorf("Volume %s already has limits on %d directories, which is the maximum; remove some",
			v.Name, len(v.Quota.Dirs))
	}
	set := removal(q, dir, at)
	set.Limit = store.Limit{Hard: q.Hard, Soft: cmp.Or(q.Soft, old.Of(set).Soft)}
	return append(qs.orphans(ctx, v, q, at), set), nil
}

// toRemove returns the changes that remove the limit of a path, even if its directory has been deleted.
func (qs quotas) toRemove(ctx context.Context, v *store.Volume, q *mgmt.QuotaReq) ([]store.SetLimit, error) {
	dir, at, err := qs.target(ctx, v, q)
	var set []store.SetLimit
	if q.Dir == "" {
		set = qs.orphans(ctx, v, q, at)
	}
	if old, r := v.Quota.Dirs[dir], removal(q, dir, at); old.Of(r).Hard > 0 {
		set = append(set, r)
	}
	if len(set) > 0 {
		return set, nil
	} else if err != nil {
		return nil, err
	}
	why := "Limit not set on " + at
	if d := qs.ask(ctx, v, false, dir).describe(dir); d.Bytes.Default || d.Inodes.Default {
		why += ". It has the default of " + path.Dir(at) + ", which a limit of its own overrides"
	}
	return nil, &mgmt.Error{Code: mgmt.CodeNoFile, Message: why}
}

// target returns the GFID of the directory that q is about, and its path as the configuration has it.
func (qs quotas) target(ctx context.Context, v *store.Volume, q *mgmt.QuotaReq) (dir, at string, err error) {
	if q.Dir == "" {
		at = mgmt.QuotePath(path.Clean(q.Path))
		dir, err = qs.resolve(ctx, v, q.Path)
		if mgmt.ErrorCode(err) == mgmt.CodeNoFile && removal(q, dir, at).Default { // GlusterFS has no such command
			err = &mgmt.Error{Code: mgmt.CodeNoFile, Message: fmt.Sprintf("Volume %s has no directory %s. Give the "+
				"path from the top of the volume, or first create the directory on a mount", v.Name, at)}
		}
		return dir, at, err
	}
	if d, known := v.Quota.Dirs[q.Dir]; known {
		return q.Dir, d.Path, nil
	} else if c := qs.ask(ctx, v, false, q.Dir); c.parents[q.Dir] != "" {
		return q.Dir, mgmt.QuotePath(c.describe(q.Dir).Path), nil
	}
	return "", "", &mgmt.Error{Code: mgmt.CodeNoFile, Message: "That directory has no limit any more; name its path"}
}

// orphans returns the changes that remove the limits of deleted directories which had this path.
func (qs quotas) orphans(ctx context.Context, v *store.Volume, q *mgmt.QuotaReq, at string) (set []store.SetLimit) {
	for dir, d := range v.Quota.Dirs {
		if r := removal(q, dir, at); d.Path == at && d.Of(r).Hard > 0 && qs.ask(ctx, v, false).describe(dir).Missing {
			set = append(set, r)
		}
	}
	return set
}

// resolve returns the GFID of the directory at a path. A brick may have missed a mkdir or rename, and a new set may
// lack the directory altogether, so it goes by what at least half of the answers from some set say. The directory may
// exist on one set only, so it counts as missing only if all have answered.
func (qs quotas) resolve(ctx context.Context, v *store.Volume, at string) (string, error) {
	if !path.IsAbs(at) {
		return "", mgmt.BadRequest("Please enter absolute path")
	}
	found, why, silent := map[string]bool{}, "", false
	at = mgmt.QuotePath(path.Clean(at))
	for set := range slices.Chunk(ask(ctx, qs.vs, v, "", mgmt.AskDirectory, &mgmt.NameReq{Name: at}), v.Replica) {
		votes, voters := map[string]int{}, 0
		for _, a := range set {
			if a.Err == nil {
				votes[a.Reply]++
				voters++
			} else if a.Code == mgmt.CodeNoFile {
				why = max(why, a.Error) // "Not a directory" from the file's set says more than the others' "No such…"
				voters++
			}
		}
		silent = silent || voters == 0
		for dir, n := range votes {
			if 2*n >= voters {
				found[dir] = true
			}
		}
	}
	switch {
	case len(found) == 1:
		return slices.Collect(maps.Keys(found))[0], nil
	case len(found) > 1:
		return "", mgmt.Errorf("The bricks disagree about which directory %s is; wait until gofs volume heal %s info "+
			"lists nothing", at, v.Name)
	case why == "":
		return "", mgmt.Errorf("No brick of volume %s could look up %s; check gofs volume status", v.Name, at)
	case silent:
		return "", mgmt.Errorf("%s may be on a set of volume %s that is offline; check gofs volume status, and try "+
			"again when it is back", at, v.Name)
	}
	return "", &mgmt.Error{Code: mgmt.CodeNoFile, Message: fmt.Sprintf("Failed to get trusted.gfid attribute on path "+
		"%s. Reason: %s\nplease enter the path relative to the volume", at, why)}
}

// await waits until the limits that have been set are in force or, if there are none, until the bricks have counted.
func (qs quotas) await(ctx context.Context, name string, set []store.SetLimit) (*mgmt.QuotaReply, error) {
	v, err := qs.vs.current(ctx, name)
	if err != nil {
		return nil, err
	}
	busy := func(b *mgmt.BrickQuota) bool {
		return b != nil && (b.Version < v.Quota.Version || set == nil && b.Scanning || set != nil && !b.Obeyed)
	}
	c := qs.ask(ctx, v, false)
	for end := time.Now().Add(quotaWait); slices.ContainsFunc(c.bricks, busy) && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
		c = qs.ask(ctx, v, false) // has no answers once ctx has ended
	}
	notes := c.notes()
	r := &mgmt.QuotaReply{Warnings: append(notes.Warnings, notes.Failures...)}
	for _, s := range set {
		r.Warnings = append(r.Warnings, c.exceeding(s)...)
	}
	return r, nil
}

// exceeding returns a warning for the directories that use more than the limit which a change has left them with.
func (c counts) exceeding(s store.SetLimit) (warnings []string) {
	const mostNamed = 10
	dirs := []string{s.Dir}
	if s.Default {
		dirs = slices.Collect(maps.Keys(c.parents))
		dirs = slices.DeleteFunc(dirs, func(d string) bool { return c.parents[d] != s.Dir })
	}
	for _, dir := range dirs {
		d := c.describe(dir)
		l, unit := d.Bytes, "bytes"
		if s.Objects {
			l, unit = d.Inodes, "inodes"
		}
		if l.Hard > 0 && l.Used > l.Hard && (l.Default || !s.Default) {
			warnings = append(warnings, fmt.Sprintf("%s already uses %d %s, which is more than its limit. Nothing "+
				"is deleted, but no %[3]s can be added until it is below the limit", d.Path, l.Used, unit))
		}
	}
	if slices.Sort(warnings); len(warnings) > mostNamed {
		return append(warnings[:mostNamed], fmt.Sprintf("So do %d more; see gofs volume quota %s list",
			len(warnings)-mostNamed, c.v.Name))
	}
	return warnings
}

// list answers mgmt.QuotaList.
func (qs quotas) list(ctx context.Context, q *mgmt.QuotaListReq) (*mgmt.Quotas, error) {
	v, err := qs.vs.pool.Volume(q.Name)
	if err == nil {
		err = usable(v, false)
	}
	if err != nil {
		return nil, err
	}
	if len(q.Paths) == 0 {
		return SumQuotas(v, qs.answers(ctx, v, &mgmt.QuotaAsk{})), nil
	}
	dirs := make([]string, len(q.Paths))
	for i, at := range q.Paths {
		dirs[i], err = qs.resolve(ctx, v, mgmt.UnquotePath(at))
		if err != nil && mgmt.ErrorCode(err) != mgmt.CodeNoFile {
			return nil, err
		}
	}
	c := qs.ask(ctx, v, false, dirs...)
	r := c.notes()
	for i, dir := range dirs {
		d := c.describe(dir)
		d.Path, d.Missing = q.Paths[i], dir == ""
		r.Limits = append(r.Limits, d)
		r.Defaults = c.appendDefault(r.Defaults, d)
	}
	return r, nil
}

// inherit moves GlusterFS's limits into the configuration, once enough bricks of every set have collected them.
func (qs quotas) inherit(ctx context.Context) {
	for _, v := range qs.vs.pool.State().Volumes {
		if v.Quota.Inherit == "" || v.Status != store.Started {
			continue
		}
		c, complete := &store.ChangeQuota{Name: v.Name, Inherited: true}, true
		seen := map[mgmt.InheritedLimit]bool{}
		for set := range slices.Chunk(qs.ask(ctx, v, false).bricks, v.Replica) {
			set = slices.DeleteFunc(set, func(b *mgmt.BrickQuota) bool { return b == nil })
			complete = complete && 2*len(set) >= v.Replica
			for _, b := range set {
				complete = complete && !b.Estimated
				for _, l := range b.Inherited {
					if !seen[l] {
						seen[l] = true
						c.Set = append(c.Set, store.SetLimit{Dir: l.Dir, Path: l.Path, Objects: l.Objects,
							Limit: store.Limit{Hard: l.Hard, Soft: l.Soft}})
					}
				}
			}
		}
		if !complete {
			continue
		}
		if _, err := qs.vs.pool.Commit(ctx, &store.Command{ChangeQuota: c}); err == nil { // otherwise next time
			qs.vs.log.Info("took over GlusterFS's quota limits", "vol", v.Name, "limits", len(c.Set))
		}
	}
}

// counts are the bricks' answers about quotas.
type counts struct {
	v           *store.Volume
	bricks      []*mgmt.BrickQuota // in the volume's order; nil for a brick that has not answered
	softPercent float64
	parents     map[string]string // of the directories that get a default
}

func newCounts(v *store.Volume, bricks []*mgmt.BrickQuota) counts {
	c := counts{v, bricks, volgen.SoftPercent(volfiles.Definition(v)), map[string]string{}}
	for _, b := range bricks {
		if b == nil {
			continue
		}
		for parent, children := range b.Children {
			if d := v.Quota.Dirs[parent]; d.HasDefault() {
				for _, child := range children {
					c.parents[child] = parent
				}
			}
		}
	}
	return c
}

// ask returns the counts of the directories with limits of their own, and of some others. Those of further directories
// with a default may be too low, since each brick tells only its fullest.
func (qs quotas) ask(ctx context.Context, v *store.Volume, recount bool, others ...string) counts {
	return newCounts(v, qs.answers(ctx, v, &mgmt.QuotaAsk{Recount: recount, Dirs: others, Fullest: mgmt.FullestQuotas}))
}

// answers returns the answer of each brick, or nil.
func (qs quotas) answers(ctx context.Context, v *store.Volume, q *mgmt.QuotaAsk) (bricks []*mgmt.BrickQuota) {
	for _, a := range ask(ctx, qs.vs, v, "", mgmt.AskQuota, q) {
		bricks = append(bricks, a.Reply)
	}
	return bricks
}

// SumQuotas lists all limits of a volume, given the answer of each of its bricks or nil.
func SumQuotas(v *store.Volume, bricks []*mgmt.BrickQuota) *mgmt.Quotas {
	c := newCounts(v, bricks)
	omitted := c.dropIncomplete()
	r := c.list()
	if r.Omitted = omitted; omitted > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf("At least %d more directories have a default limit, and are "+
			"listed only if you give their paths", omitted))
	}
	return r
}

// dropIncomplete forgets the directories with a default that some brick may have left out, since their sums would be
// too low. A brick that has too many tells those with the lowest GFIDs. It returns how many are missing at least.
func (c counts) dropIncomplete() (missing int) {
	hasOwn := func(dir string) bool { _, has := c.v.Quota.Dirs[dir]; return has }
	known := len(c.parents)
	for _, b := range c.bricks {
		if b == nil || b.Omitted == 0 {
			continue
		}
		told := slices.Concat(slices.Collect(maps.Values(b.Children))...)
		known = max(known, len(told)+b.Omitted)
		last := slices.Max(append(slices.DeleteFunc(told, hasOwn), ""))
		maps.DeleteFunc(c.parents, func(dir, _ string) bool { return dir > last && !hasOwn(dir) })
	}
	return known - len(c.parents)
}

// list describes the directories that have a limit or a default.
func (c counts) list() *mgmt.Quotas {
	r := c.notes()
	dirs := slices.AppendSeq(c.v.Quota.GFIDs(), maps.Keys(c.parents))
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		d := c.describe(dir)
		if r.Defaults = c.appendDefault(r.Defaults, d); d.Bytes.Hard > 0 || d.Inodes.Hard > 0 {
			r.Limits = append(r.Limits, d)
		}
	}
	byPath := func(a, b mgmt.Quota) int { return strings.Compare(a.Path, b.Path) }
	slices.SortStableFunc(r.Limits, byPath)
	slices.SortStableFunc(r.Defaults, byPath)
	return r
}

// appendDefault adds the default of a directory to a list, if it has one.
func (c counts) appendDefault(list []mgmt.Quota, of mgmt.Quota) []mgmt.Quota {
	d := c.v.Quota.Dirs[of.Dir]
	if !d.HasDefault() {
		return list
	}
	return append(list, mgmt.Quota{Dir: of.Dir, Path: of.Path, Missing: of.Missing,
		Bytes: c.limit(store.Limit{}, d.DefaultBytes, 0, 0), Inodes: c.limit(store.Limit{}, d.DefaultInodes, 0, 0)})
}

// notes returns a list without limits, which says what is wrong with the counts.
func (c counts) notes() *mgmt.Quotas {
	r, heard := &mgmt.Quotas{Limits: []mgmt.Quota{}}, make([]bool, len(c.bricks)/c.v.Replica)
	if c.v.Quota.Inherit != "" {
		r.Warnings = append(r.Warnings, "GlusterFS's limits will apply as soon as the bricks have been counted")
	}
	for i, b := range c.bricks {
		name := c.v.Bricks[i].Name()
		switch {
		case b == nil:
			continue
		case b.Version < c.v.Quota.Version:
			r.Warnings = append(r.Warnings, fmt.Sprintf("Brick %s does not have the latest limits yet", name))
		case b.Failure != "":
			r.Failures = append(r.Failures, fmt.Sprintf("Brick %s cannot count its files: %s", name, b.Failure))
		case b.Scanning:
			r.Warnings = append(r.Warnings, fmt.Sprintf("Brick %s is still counting (%.0f%% done)", name,
				100*b.Progress))
		}
		heard[i/c.v.Replica] = heard[i/c.v.Replica] || !c.v.IsArbiter(i)
	}
	for set, ok := range heard {
		if !ok {
			r.Warnings = append(r.Warnings, fmt.Sprintf("The usage leaves out the files on %s, because no brick "+
				"with their data is online. Until one is, calls that add to a directory with a new limit fail",
				c.v.Bricks[set*c.v.Replica].Name()))
		}
	}
	return r
}

// describe combines the bricks' counts for one directory in the same way as a client.
func (c counts) describe(dir string) mgmt.Quota {
	d := c.v.Quota.Dirs[dir]
	q := mgmt.Quota{Dir: dir, Path: mgmt.Escape(mgmt.UnquotePath(d.Path)), Missing: true}
	paths := map[string]int{}
	var sets []*fop.QuotaReply
	for first := 0; first < len(c.bricks); first += c.v.Replica {
		var replicas []*fop.QuotaReply
		current := 0
		for i, b := range c.bricks[first : first+c.v.Replica] {
			if b == nil {
				continue
			} else if b.Version >= c.v.Quota.Version {
				current++
			}
			u, exists := b.Dirs[dir]
			if paths[u.Path]++; exists && paths[u.Path] > paths[q.Path] {
				q.Path = u.Path
			}
			q.Missing = q.Missing && !exists
			replicas = append(replicas, &fop.QuotaReply{Estimated: b.Estimated || c.v.IsArbiter(first+i),
				Usage: fop.Usage{Bytes: u.Bytes, Files: u.Files, Dirs: u.Dirs, Sole: u.Sole}})
		}
		q.Missing = q.Missing && 2*current >= c.v.Replica
		sets = append(sets, fop.QuotaOfReplicas(replicas))
	}
	u := fop.QuotaOfSubvolumes(sets).Usage
	parent := c.v.Quota.Dirs[c.parents[dir]]
	q.Bytes = c.limit(d.Bytes, parent.DefaultBytes, u.Bytes, fop.QuotaBytes(1))
	q.Inodes, q.Dirs = c.limit(d.Inodes, parent.DefaultInodes, u.Files+u.Dirs, 1), u.Dirs
	return q
}

// limit describes the limit on a resource that is used in multiples of unit.
func (c counts) limit(own, byDefault store.Limit, used, unit int64) mgmt.QuotaLimit {
	l := cmp.Or(own, byDefault)
	percent := cmp.Or(float64(l.Soft), c.softPercent)
	return mgmt.QuotaLimit{Hard: l.Hard, Soft: int64(min(uint64(float64(l.Hard)*percent/100), uint64(l.Hard))),
		SoftPercent: percent, Used: used, Reached: l.Hard > 0 && used+unit > l.Hard, Default: l != own}
}
