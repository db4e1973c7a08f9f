package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/safety"
)

// twoCopies reports what a volume with two copies cannot survive.
func (e *exam) twoCopies(v *mgmt.VolumeHealth) {
	at := about{volume: v.Name}
	arbiter := remedy("Add an arbiter to each replica set",
		"gofs volume add-brick %s replica 3 arbiter 1 NEW-BRICK...", v.Name)
	switch {
	case v.Replica != 2:
	case v.Sets[0].Witnessed && len(e.Nodes) == 2:
		e.find(mgmt.Notice, "two-copies", at,
			fmt.Sprintf("Volume %s has two copies in a pool of two servers: if the one that votes crashes, the volume "+
				"stops until it is back, or until you run 'gofs cluster recover' on the other.", v.Name),
			remedy("Add a third server to break ties; it needs no brick", "gofs peer probe NEW-SERVER"))
	case v.Sets[0].Witnessed || !safety.Observed(v, &v.Sets[0]).Divides():
	default:
		first := remedy("Let the pool break ties", "gofs volume reset %s cluster.quorum-type", v.Name)
		if v.QuorumType == "" {
			first = remedy("Complete the upgrade, after which the pool breaks ties", "gofs pool level raise")
		}
		e.find(mgmt.Notice, "two-copies", at,
			fmt.Sprintf("Volume %s has two copies and no arbiter: a network partition can cause split-brain.", v.Name),
			first, arbiter)
	}
}

// staleSurvivor returns the only online brick of a witnessed pair if it may not serve alone, and otherwise nil.
func staleSurvivor(set *mgmt.SetHealth) *mgmt.BrickHealth {
	online := func(b mgmt.BrickHealth) bool { return b.State == mgmt.BrickOnline }
	i := slices.IndexFunc(set.Bricks, online)
	if i < 0 || !set.Bricks[i].Behind || slices.ContainsFunc(set.Bricks[i+1:], online) {
		return nil
	}
	return &set.Bricks[i]
}

// whyNotAlone is what the finding about a set without quorum adds for a pair. It may be empty.
func whyNotAlone(v *mgmt.VolumeHealth, set *mgmt.SetHealth) (why string, remedies []mgmt.Remedy) {
	b := staleSurvivor(set)
	if b == nil {
		if i := slices.IndexFunc(set.Bricks, func(b mgmt.BrickHealth) bool { return b.Behind }); i >= 0 {
			return " " + set.Bricks[i].Name() + " may lack changes, and will not serve alone.", nil
		}
		return "", nil
	}
	since := ""
	if !set.BehindSince.IsZero() {
		since = " made since " + set.BehindSince.UTC().Format(time.DateTime) + " UTC"
	}
	return fmt.Sprintf(" %s may lack changes%s, so it does not serve alone.", b.Name(), since),
		[]mgmt.Remedy{remedy("Only if old contents are better than none; files that you change meanwhile can end in "+
			"split-brain", "gofs volume set %s cluster.quorum-type none", v.Name)}
}
