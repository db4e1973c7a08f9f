package volumes

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// usedBricks returns the bricks of the new volume v that already hold something.
func (vs *Volumes) usedBricks(ctx context.Context, v *store.Volume) (used []mgmt.UsedBrick, err error) {
	nodes, q := vs.nodesOf(v), &mgmt.NewBricksReq{Dispersed: v.Redundancy > 0}
	for i := range v.Bricks {
		q.Bricks = append(q.Bricks, bricks.Describe(v, i))
	}
	limit := bricks.PrepareTime
	if q.Dispersed {
		limit = 2 * bricks.ScanTime // for the samples
	}
	answers, errs := pool.Each(ctx, vs.pool, nodes, limit, mgmt.MemberUsedBricks, q)
	for _, node := range nodes {
		used = append(used, answers[node]...)
	}
	return used, vs.pool.FirstRefusal(nodes, errs, pool.Staging)
}

// acceptUsedBricks checks that gofs can serve whatever the bricks of the new volume v already hold, and gives v their
// volume ID if they come from GlusterFS. It changes no brick.
func (vs *Volumes) acceptUsedBricks(ctx context.Context, v *store.Volume) (warning string, err error) {
	used, err := vs.usedBricks(ctx, v)
	if err != nil || len(used) == 0 {
		return "", err
	}
	if err := checkWORM(glusterVolumes, volfiles.Definition(v)); err != nil {
		return "", err
	}
	if v.Redundancy > 0 {
		if err := checkFragments(v, used); err != nil {
			return "", err
		}
	}
	if warning, err = keepVolumeID(vs.pool.State(), v, used); err != nil {
		return "", err
	}
	if v.Redundancy == 0 {
		if err := vs.checkExistingFiles(ctx, v, used); err != nil {
			return "", err
		}
	}
	v.Checksummed = time.Time{} // so a scrub is due, which gives the files their checksums
	if slices.ContainsFunc(used, func(b mgmt.UsedBrick) bool { return b.Sharded }) {
		v.SetOptions([]store.Option{store.ShardingOn()})
		warning += "The bricks hold sharded files, so features.shard has been turned on\n"
	}
	if i := slices.IndexFunc(used, func(b mgmt.UsedBrick) bool { return b.Quota != "" }); i >= 0 {
		v.EnableQuota()
		v.Quota.Inherit = used[i].Quota
		warning += "GlusterFS had quota enabled, so it is enabled here too. Its limits will apply once the volume " +
			"has been started and counted\n"
	}
	if options, note := bricks.InheritedWORM(ctx, vs.pool, v); options != nil {
		v.SetOptions(options)
		warning += note
	}
	nodes, q := vs.nodesOf(v), &mgmt.NewBricksReq{Dispersed: v.Redundancy > 0}
	for _, b := range used {
		q.Bricks = append(q.Bricks, b.Brick)
	}
	warnings, errs := pool.Each(ctx, vs.pool, nodes, 2*bricks.ScanTime, mgmt.MemberScanBricks, q)
	for _, node := range nodes {
		warning += strings.Join(warnings[node], "")
	}
	return warning, vs.pool.FirstRefusal(nodes, errs, pool.Staging)
}

// keepVolumeID gives v the ID that its bricks had in GlusterFS, so that the old glusterd can still start them.
func keepVolumeID(s *store.State, v *store.Volume, used []mgmt.UsedBrick) (warning string, err error) {
	var first mgmt.UsedBrick
	for _, b := range used {
		if first.GlusterID == "" {
			first = b
		} else if b.GlusterID != "" && b.GlusterID != first.GlusterID {
			return "", mgmt.Errorf("Bricks %s and %s belong to different GlusterFS volumes, and their files would be "+
				"mixed up. Check the paths, or empty one of them", first.Name(), b.Name())
		}
	}
	switch {
	case first.GlusterID == "":
	case s.RefersToVolumeID(first.GlusterID):
		return "The bricks get a new volume ID, because another volume or a client's access rights use " +
			first.GlusterID + "; the old glusterd will no longer start them\n", nil
	default:
		v.ID = first.GlusterID
	}
	return "", nil
}

// checkWORM refuses bricks of a WORM volume. Volume-level WORM leaves no trace on the bricks, so it can only be found
// in the definitions that GlusterFS keeps in dir.
func checkWORM(dir string, g *volgen.Volume) error {
	files, _ := filepath.Glob(filepath.Join(dir, "*", "info"))
	for _, file := range files {
		info, err := os.ReadFile(file)
		if err != nil || !sharesBrick(g, string(info)) {
			continue
		}
		for line := range strings.Lines(string(info)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			if (key == "features.worm" || key == "features.worm-file-level") && parse.IsOn(value) {
				return mgmt.Errorf("According to %s, these bricks belong to a WORM volume. Take its pool over with "+
					"gofs adopt, which keeps its options. If you no longer need WORM, turn %s off in GlusterFS first",
					file, key)
			}
		}
	}
	return nil
}

// sharesBrick reports whether GlusterFS's definition of a volume lists one of the bricks of g. The definition consists
// of KEY=VALUE lines, such as brick-0=s1:-data-b for /data/b on s1.
func sharesBrick(g *volgen.Volume, info string) bool {
	for line := range strings.Lines(info) {
		if strings.HasPrefix(line, "brick-") && slices.ContainsFunc(g.Bricks, func(b volgen.Brick) bool {
			return strings.HasSuffix(strings.TrimSpace(line), ":"+strings.ReplaceAll(b.Path, "/", "-"))
		}) {
			return true
		}
	}
	return false
}
