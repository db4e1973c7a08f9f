package volgen

import (
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// The options of the trash. The last two are not GlusterFS's.
const (
	Trash         = "features.trash"
	TrashExcludes = "features.trash-eliminate-path"
	TrashMaxFile  = "features.trash-max-filesize"
	TrashMaxAge   = "features.trash-max-age"
	TrashMaxSize  = "features.trash-max-size"
)

// HasTrash reports whether a volume's trash is guarded and purged. That goes on while Trash is set to off, and ends
// when it is reset by force. A secondary gets its primary's trash like any other directory.
func HasTrash(v *Volume) bool { return (v.Trashes || parse.IsOn(v.Options[Trash])) && !v.Secondary }

// TrashLimits returns after how long a deleted file expires, and how many bytes the trash may have. 0 is no limit.
func TrashLimits(v *Volume) (age time.Duration, bytes uint64) {
	maxAge, _ := Get(v, TrashMaxAge)
	maxSize, _ := Get(v, TrashMaxSize)
	s, _ := parse.Seconds(maxAge.Value) // Check has validated both
	bytes, _ = parse.Size(maxSize.Value)
	return time.Duration(s) * time.Second, bytes
}

// addTrash adds the translator that keeps deleted files if there is a trash, and returns the new top of the graph.
func addTrash(g *volfile.Graph, v *Volume, below *volfile.Node) *volfile.Node {
	if !HasTrash(v) {
		return below
	}
	n := g.Add(&volfile.Node{Name: v.Name + "-trash", Type: "features/trash", Subvolumes: []string{below.Name}})
	if apply(v, n, side{}); v.Level >= feature.Deleters {
		n.Set("deleters", "on")
	}
	for _, key := range []string{"root-squash", "all-squash", "anonuid", "anongid"} {
		if value, ok := v.Options["server."+key]; ok {
			n.Set(key, value)
		}
	}
	return n
}

func (a *spec) checkPatterns(value string) error {
	for _, pattern := range parse.List(value) {
		for part := range strings.SplitSeq(pattern, "/") {
			if _, err := path.Match(part, ""); err != nil {
				return fmt.Errorf("option %s: '%s' is not a pattern; write paths and wildcards as in /tmp,*.o", a.opt,
					pattern)
			}
		}
	}
	return nil
}
