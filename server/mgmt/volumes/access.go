package volumes

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// checkPermits refuses to encrypt or squash while an earlier version of gofs serves a brick, and would ignore that.
func (vs *Volumes) checkPermits(ctx context.Context, v *store.Volume, set []store.Option) error {
	if !slices.ContainsFunc(set, func(o store.Option) bool {
		return strings.HasSuffix(o.Key, ".ssl") || strings.HasSuffix(o.Key, "-squash")
	}) {
		return nil
	}
	if err := vs.pool.SameVersions(); err != nil || v.Status != store.Started {
		return err
	}
	for _, a := range ask(ctx, vs, v, "", mgmt.AskStatus, nil) {
		if a.Err == nil && !a.Reply.Permits || a.Err != nil && !volfiles.Definition(v).Proves() {
			return mgmt.Errorf("the brick %s is offline or runs an earlier version of gofs. Restart the bricks on "+
				"its server, and try again", a.Name())
		}
	}
	return nil
}

// glusterVolumes is where GlusterFS keeps its volumes' definitions.
const glusterVolumes = "/var/lib/glusterd/vols"

// keepAccess gives a volume that is taken over from GlusterFS the options about access that it had there. Its clients
// would be shut out otherwise.
func keepAccess(v *store.Volume) error {
	file := filepath.Join(glusterVolumes, v.Name, "info")
	info, err := os.ReadFile(file)
	if err != nil {
		return nil // it stays closed
	}
	g := volfiles.Definition(v)
	if err := takeOverAccess(g, string(info)); err != nil {
		return mgmt.Errorf("%s defines which machines may use the volume, but gofs cannot apply it: %v. Fix the "+
			"file, or move it aside", file, err)
	}
	for _, key := range slices.Sorted(maps.Keys(g.Options)) {
		v.SetOptions([]store.Option{{Key: key, Value: g.Options[key]}})
	}
	return nil
}

// takeOverAccess sets the options about access that GlusterFS's definition of a volume has, if the two share a brick.
func takeOverAccess(g *volgen.Volume, info string) error {
	found := map[string]string{"auth.allow": "*"}
	for line := range strings.Lines(info) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if volgen.IsAccess(key) {
			found[key] = value
		}
	}
	if !sharesBrick(g, info) {
		return nil
	}
	for key, value := range found {
		_, stored, err := volgen.Check(g, key, value)
		if err != nil {
			return err
		}
		g.Options[key] = stored
	}
	return volgen.CheckTogether(g)
}

// invitedTo is mgmt.Volume.Invited.
func invitedTo(s *store.State, v *store.Volume) (names []string) {
	for _, m := range volfiles.WithAccess(s, v).Invited {
		name := strings.TrimSuffix(m.Name+":"+m.Dir, ":")
		if m.ReadOnly {
			name += " (ro)"
		}
		names = append(names, name)
	}
	return names
}
