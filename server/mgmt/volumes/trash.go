package volumes

import (
	"cmp"
	"context"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// trashTask checks a request about the trash, and returns what it selects.
func trashTask(v *store.Volume, q *mgmt.TrashReq) (*store.TrashTask, error) {
	from, to := mgmt.UnquotePath(q.Path), mgmt.UnquotePath(q.To)
	switch {
	case WORMPolicy(v) != nil:
		return nil, mgmt.Errorf("Volume %s has WORM, and so no trash", v.Name)
	case v.Status != store.Started:
		return nil, mgmt.Errorf("Volume %s needs to be started to use its trash", v.Name)
	case !q.Until.IsZero() && q.Until.Before(q.Since):
		return nil, mgmt.BadRequest("the time after 'since' is later than that after 'until'")
	case len(from)+len(to) > 8192 || strings.ContainsRune(from+to, 0):
		return nil, mgmt.BadRequest("that is not a path")
	case v.Level < feature.QuotedPaths && !utf8.ValidString(from+"/"+to):
		return nil, mgmt.Errorf("A path that is not UTF-8 needs feature level %v; name a directory above it, or see "+
			"'gofs pool level'", feature.QuotedPaths)
	}
	task := &store.TrashTask{Path: mgmt.QuotePath(path.Clean("/" + from)), Since: q.Since.UTC(), Until: q.Until.UTC()}
	if to != "" {
		task.To = mgmt.QuotePath(path.Clean("/" + to))
	}
	return task, nil
}

// listTrash answers mgmt.TrashList.
func (vs *Volumes) listTrash(ctx context.Context, q *mgmt.TrashReq) (*mgmt.TrashListing, error) {
	v, err := vs.pool.Volume(q.Name)
	if err != nil {
		return nil, err
	} else if q.Limit < 0 || q.Limit > mgmt.MaxTrashLimit {
		return nil, mgmt.BadRequest("the limit must be between 1 and %d; choose a path or a time to see other entries",
			mgmt.MaxTrashLimit)
	}
	task, err := trashTask(v, q)
	if err != nil {
		return nil, err
	}
	r, err := vs.bricks.ListTrash(ctx, v, task, cmp.Or(q.Limit, mgmt.DefaultTrashLimit))
	if err == nil {
		r.Off = !parse.IsOn(volfiles.Definition(v).Options[volgen.Trash])
	}
	return r, err
}

// changeTrash answers mgmt.TrashChange.
func (vs *Volumes) changeTrash(ctx context.Context, q *mgmt.TrashReq) (*mgmt.Job, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	j := &store.Job{Kind: "trash-" + q.What}
	switch {
	case j.Kind != jobkind.TrashRestore && j.Kind != jobkind.TrashEmpty:
		return nil, mgmt.BadRequest("unknown trash operation %q; use restore or empty", q.What)
	case q.Limit != 0:
		return nil, mgmt.BadRequest("only a listing has a limit; choose the entries by their path and time")
	case j.Kind == jobkind.TrashEmpty && q.To != "":
		return nil, mgmt.BadRequest("only a restore has a directory to put the files into")
	case isReadOnly(v):
		return nil, mgmt.Errorf("Volume %s is read-only; copy files out of its trash through a mount", v.Name)
	}
	if j.Trash, err = trashTask(v, q); err != nil {
		return nil, err
	}
	// Emptying that is resumed must not take what has been deleted since. A restore has no such bound, by which it
	// would silently leave out the files of a client whose clock is ahead.
	if j.Trash.Until.IsZero() && j.Kind == jobkind.TrashEmpty {
		j.Trash.Until = time.Now().UTC()
	}
	return vs.startJob(ctx, v, j)
}

func isReadOnly(v *store.Volume) bool {
	return parse.IsOn(volfiles.Definition(v).Options["features.read-only"])
}

// lastPurge returns the latest purge of a volume that has counted its trash, or nil.
func lastPurge(s *store.State, volume string) (*store.Job, mgmt.TrashCount) {
	for _, j := range append([]*store.Job{s.Job(volume, jobkind.TrashPurge, "")}, s.History[volume]...) {
		for i := 0; j != nil && j.Kind == jobkind.TrashPurge && !j.Active() && i < len(j.Parts); i++ {
			if count := j.Parts[i].Progress.Trash; count != nil {
				return j, mgmt.TrashCount(*count)
			}
		}
	}
	return nil, mgmt.TrashCount{}
}

// TrashHealth describes the trash of a volume, or returns nil if it has none.
func TrashHealth(s *store.State, v *store.Volume) *mgmt.TrashHealth {
	g := volfiles.Definition(v)
	if !volgen.HasTrash(g) {
		return nil
	}
	h := &mgmt.TrashHealth{Keeps: parse.IsOn(g.Options[volgen.Trash])}
	h.MaxAge, h.MaxBytes = volgen.TrashLimits(g)
	if j, count := lastPurge(s, v.Name); j != nil {
		h.Purged, h.Resume, h.TrashCount = j.Ended, j.Trash.Resume, count
	}
	return h
}

// SchedulePurges starts the purges that are due. The pool's leader calls it with each look at the pool, or with nil.
func (vs *Volumes) SchedulePurges(ctx context.Context, h *mgmt.Health) {
	for i := 0; h != nil && i < len(h.Volumes); i++ {
		s, seen := vs.pool.State(), &h.Volumes[i]
		if v := s.Volumes[seen.Name]; v != nil && seen.Trash != nil && isPurgeDue(seen.Trash,
			s.Job(v.Name, jobkind.TrashPurge, ""), isShortOfSpace(seen), time.Now()) {
			vs.startPurge(ctx, v)
		}
	}
}

// startPurge starts a purge, unless one is running or the volume cannot have one. The next will follow if this fails.
// A split lowers the sets' limits to little more than they hold, which a purge would take for a full volume.
func (vs *Volumes) startPurge(ctx context.Context, v *store.Volume) {
	s := vs.pool.State()
	h, last := TrashHealth(s, v), s.Job(v.Name, jobkind.TrashPurge, "")
	if h == nil || v.Status != store.Started || v.Split != nil || isReadOnly(v) || last != nil && last.Active() {
		return
	}
	j := &store.Job{Kind: jobkind.TrashPurge, Trash: purgeTask(h, last, time.Now().UTC())}
	if _, err := vs.startJob(ctx, v, j); err != nil {
		vs.log.Info("cannot start a purge of the trash", "volume", v.Name, "reason", err)
	}
}

// isShortOfSpace reports whether a purge may find a shortage.
func isShortOfSpace(seen *mgmt.VolumeHealth) bool {
	sets := make([][]mgmt.Available, len(seen.Sets))
	for k, set := range seen.Sets {
		for _, b := range set.Bricks {
			if b.Available != nil && !b.Arbiter {
				sets[k] = append(sets[k], *b.Available)
			}
		}
	}
	bytes, inodes := mgmt.TrashShortage(sets, mgmt.LargeTrash, mgmt.LargeTrash)
	return bytes > 0 || inodes > 0
}

// longestPurgePause is the time between purges of a trash that is far from its limits.
const longestPurgePause = time.Hour

// isPurgeDue reports whether another purge should follow the last one, which may be nil. Each reads the whole trash, so
// they take at most a tenth of the time unless the volume is short of space.
func isPurgeDue(h *mgmt.TrashHealth, last *store.Job, isShort bool, now time.Time) bool {
	if last == nil || now.Before(last.Ended) {
		return true
	}
	pause := longestPurgePause
	if h.MaxAge > 0 {
		pause = min(pause, h.MaxAge/10)
	}
	if h.MaxBytes > 0 {
		pause = min(pause, time.Minute)
	}
	pause = min(max(pause, 10*last.Ended.Sub(last.Began)), longestPurgePause)
	if isShort && h.ForSpace && h.Early == 0 { // the trash had nothing to spare
		pause = min(pause, time.Minute)
	} else if isShort {
		pause = 0
	}
	return now.Sub(last.Ended) >= pause
}

// purgeTask returns what the purge after last, which may be nil, has to do.
//
// If the last one seems to have begun too long ago, the clock may have jumped, and everything would seem old. So expiry
// rests for as long as that gap, and at most for the time that entries are kept.
func purgeTask(h *mgmt.TrashHealth, last *store.Job, now time.Time) *store.TrashTask {
	task := &store.TrashTask{MaxBytes: h.MaxBytes}
	if h.MaxAge == 0 {
		return task
	}
	if last != nil {
		task.Resume = last.Trash.Resume
		gap := now.Sub(last.Began)
		for _, p := range last.Parts {
			gap -= p.Progress.Took
		}
		if gap > 3*longestPurgePause {
			task.Resume = now.Add(gap)
		}
	}
	if latest := now.Add(h.MaxAge); task.Resume.After(latest) {
		task.Resume = latest
	}
	if !task.Resume.After(now) {
		task.Resume, task.Until = time.Time{}, now.Add(-h.MaxAge)
	}
	return task
}
