package volgen

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// Quota describes a volume's directory quotas. Limits go only into the bricks' volfiles, and clients learn them from
// the bricks, so that changing one replaces no graph.
type Quota struct {
	Version uint64 // of the limits; 0 if quotas are off
	Limits  []Limit
	// Defaults are for each directory in theirs, which is in Limits too.
	Defaults []Limit
	Inherit  string // GlusterFS's quota version, if bricks are to collect its limits
}

// A Limit bounds what lies below a directory. An amount of 0 is no bound.
type Limit struct {
	Dir           string // its GFID
	Bytes, Inodes int64
}

// setQuota has a brick count for quotas, if they are on.
func setQuota(v *Volume, posix *volfile.Node) {
	if v.Quota.Version == 0 {
		return
	}
	posix.Set("quota", strconv.FormatUint(v.Quota.Version, 10))
	setLimits(posix, "quota-limits", v.Quota.Limits)
	setLimits(posix, "quota-defaults", v.Quota.Defaults)
	if v.Redundancy > 0 {
		posix.Set("quota-data-bricks", strconv.Itoa(v.Replica-v.Redundancy))
	}
	if v.Quota.Inherit != "" {
		posix.Set("quota-inherit", v.Quota.Inherit)
	}
}

func setLimits(posix *volfile.Node, key string, limits []Limit) {
	var words []string
	for _, l := range limits {
		words = append(words, fmt.Sprintf("%s:%d:%d", l.Dir, l.Bytes, l.Inodes))
	}
	if words != nil {
		posix.Set(key, strings.Join(words, " "))
	}
}

// addQuota adds the translator that enforces quotas if they are on, and returns the new top of the graph.
func addQuota(g *volfile.Graph, v *Volume, below *volfile.Node) *volfile.Node {
	if v.Quota.Version == 0 {
		return below
	}
	n := g.Add(&volfile.Node{Name: v.Name + "-quota", Type: "features/quota", Subvolumes: []string{below.Name}})
	if apply(v, n, side{}); v.Redundancy > 0 {
		n.Set("truncate-delay", "4") // fragments keep their length until the file has gone idle and is committed
	}
	if v.Level >= feature.Totals {
		n.Set("totals", "on")
	}
	return n
}

// isQuotaSwitch reports whether an option only shows the state that volume quota controls.
func isQuotaSwitch(key string) bool { return key == "features.quota" || key == "features.inode-quota" }

// checkQuota refuses options that contradict a volume's quotas.
func checkQuota(v *Volume) error {
	switch paths, set := v.Options["storage.gfid2path"]; {
	case v.Quota.Version == 0:
	case !parse.IsOn(v.Options["features.quota"]) || !parse.IsOn(v.Options["features.inode-quota"]):
		return fmt.Errorf("quota is enabled; to turn it off and delete all limits, run gofs volume quota %s disable",
			v.Name)
	case set && !parse.IsOn(paths):
		return errors.New("quota needs storage.gfid2path to be on, to know which directory a file is in")
	}
	return nil
}

// SoftPercent returns the value of features.default-soft-limit.
func SoftPercent(v *Volume) float64 {
	o, _ := Get(v, "features.default-soft-limit")
	percent, _ := parse.Percent(o.Value)
	return percent
}
