package volgen

import (
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// SoleDirectories is the option that lets a directory exist on one set only.
const SoleDirectories = "cluster.sole-directories"

// keepsSubtrees reports whether a subtree stays on one set. GlusterFS's option to spread directories overrides that.
func (v *Volume) keepsSubtrees() bool {
	_, spread := v.Options["cluster.subvols-per-directory"]
	return !spread && v.Level >= feature.Subtrees
}

// setPlacement tells distribution where new directories go. Even "off" says that sole directories may exist.
func setPlacement(v *Volume, dht *volfile.Node) {
	if v.keepsSubtrees() {
		dht.Set("subtree-placement", "on")
	}
	if v.Level >= feature.SoleDirectories {
		sole, _ := Get(v, SoleDirectories)
		dht.Set("sole-directories", sole.Value)
	}
}
