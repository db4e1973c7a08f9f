package volgen

import (
	"fmt"

	"github.com/gofs/gofs/internal/feature"
	"github.com/gofs/gofs/volfile"
)

// NFSID is the name under which a node's NFS server asks for its volfile. No volume can have it.
const NFSID = "gofs/nfs"

// The options of NFS, with GlusterFS's names.
const (
	NFSDisable = "nfs.disable"
	NFSAnyPort = "nfs.ports-insecure"
)

// ServesNFS reports whether a value of NFSDisable, which may be unset, exports the volume.
func ServesNFS(disable string) bool { return isBool(disable) && !IsOn(disable) }

// checkNFSLevel refuses a setting that gofs 0.9 would not understand.
func checkNFSLevel(v *Volume, key, value string) error {
	if v.Level < feature.NFS && (key == NFSDisable && ServesNFS(value) || key == NFSAnyPort) {
		return fmt.Errorf("option %s: NFS needs feature level %v, and the pool is at level %v; see 'gofs pool level'",
			key, feature.NFS, v.Level)
	}
	return nil
}

// An NFSExport is a volume, or one of its snapshots.
type NFSExport struct {
	Name     string // its path, without the first slash
	Volume   *Volume
	Snapshot string // its UUID; "" for the volume itself
}

// NFSGraph lists what NFS servers export: below the top is the Access of each, under its name, with NFSAnyPort
// and what identifies its contents. The top has the pool's feature level.
func NFSGraph(exports []NFSExport, level feature.Level) *volfile.Graph {
	g, top := &volfile.Graph{}, &volfile.Node{Name: NFSID, Type: "nfs/server"}
	for _, e := range exports {
		n := Access(e.Volume)
		if n.Name = e.Name; IsOn(e.Volume.Options[NFSAnyPort]) {
			n.Set(NFSAnyPort, "on")
		}
		if n.Set("volume-id", e.Volume.ID); e.Snapshot != "" {
			n.Set("snapshot-id", e.Snapshot)
		} else {
			n.Set("timeline", fmt.Sprint(e.Volume.Timeline))
		}
		top.Subvolumes = append(top.Subvolumes, g.Add(n).Name)
	}
	top.Set(feature.Option, level.String())
	g.Add(top)
	return g
}
