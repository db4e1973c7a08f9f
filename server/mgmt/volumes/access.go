package volumes

import (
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
	if err := importAccess(g, string(info)); err != nil {
		return mgmt.Errorf("%s defines which machines may use the volume, but gofs cannot apply it: %v. Fix the "+
			"file, or move it aside", file, err)
	}
	for _, key := range slices.Sorted(maps.Keys(g.Options)) {
		v.SetOptions([]store.Option{{Key: key, Value: g.Options[key]}})
	}
	return nil
}

// importAccess sets the options about access that GlusterFS's definition of a volume has, if the two share a brick.
func importAccess(g *volgen.Volume, info string) error {
	found := map[string]string{"auth.allow": "*"}
	for line := range strings.Lines(info) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if volgen.IsAccess(key) && !volgen.IsNFSSetting(key) { // a new volume is not exported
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
