package volume

import (
	"slices"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/client/snapdir"
)

// Settings are what a volfile says to the front end, as opposed to the translators.
type Settings struct {
	Snapshot            bool   // the volfile is that of a snapshot; this never changes
	Squashes            bool   // the bricks treat root, or all users, as another user
	Trash               bool   // deleted files are kept for the user who deletes them
	ManySets            bool   // files are distributed over more than one set
	LogLevel            string // diagnostics.client-log-level, or ""
	WriteBack           string // performance.write-back, or ""
	StrictWriteOrdering bool   // performance.strict-write-ordering
}

// takeSettings publishes the settings of a volfile whose graph is now in use.
func (v *Volume) takeSettings(text string) {
	g, err := volfile.Parse(text)
	if err != nil {
		return // no graph could have been built from it
	}
	s := Settings{Snapshot: snapshotIn(text) != ""}
	_, s.Squashes = g.Top().Get("squashes")
	s.ManySets = slices.ContainsFunc(g.Nodes,
		func(n *volfile.Node) bool { return n.Type == "cluster/distribute" && len(n.Subvolumes) > 1 })
	s.Trash = slices.ContainsFunc(g.Nodes, func(n *volfile.Node) bool { return n.Type == "features/trash" })
	s.LogLevel, _ = g.Top().Get("log-level")
	s.WriteBack, _ = g.Top().Get("write-back")
	strict, _ := g.Top().Get("strict-write-ordering")
	s.StrictWriteOrdering = parse.IsOn(strict)
	v.settings.Store(&s)
	if v.cfg.NoSnapDir {
		v.snapdir.Store(&snapdir.Settings{})
	} else {
		v.snapdir.Store(snapdirSettings(g.Top()))
	}
	if tell := v.cfg.FrontEnd.OnSettings; tell != nil {
		tell(s)
	}
}

// Settings returns those of the volfile in use.
func (v *Volume) Settings() Settings { return *v.settings.Load() }

// Squashes is short for Settings().Squashes.
func (v *Volume) Squashes() bool { return v.settings.Load().Squashes }

// noteLevel keeps the feature level of a volfile, whether or not this build can use that.
func (v *Volume) noteLevel(text string) {
	if g, err := volfile.Parse(text); err == nil && len(g.Nodes) > 0 {
		option, _ := g.Nodes[0].Get(feature.Option)
		level, _ := feature.Parse("the volume", option)
		v.level.Store(uint32(max(level, v.Level()))) // like the bricks, also after cluster recover
	}
}

// Level returns the pool's feature level, as far as this client has heard. The graph in use may have a lower one, if
// this build is too old for it.
func (v *Volume) Level() feature.Level { return feature.Level(v.level.Load()) }
