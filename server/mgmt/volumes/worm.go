package volumes

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/rules/retention"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// WORMPolicy returns a volume's policy, or nil if nothing in it is protected.
func WORMPolicy(v *store.Volume) *retention.Policy { return volgen.WORMPolicy(volfiles.Definition(v)) }

// checkWORMChange refuses options that would weaken a retention in compliance mode. It returns the event that records
// a change of the volume's policy, if there is one.
func (vs *Volumes) checkWORMChange(ctx context.Context, v, after *store.Volume) ([]store.Event, error) {
	old, next := WORMPolicy(v), WORMPolicy(after)
	if old == next || old != nil && next != nil && *old == *next {
		return nil, nil
	}
	if old != nil && (next == nil || next.IsWeakerThan(old)) {
		if err := bricks.CheckNoneRetained(ctx, vs.pool, v,
			bricks.Destruction{What: "given weaker options"}); err != nil {
			return nil, err
		}
	}
	return []store.Event{{Time: time.Now().UTC(), Severity: string(mgmt.Notice), Kind: "worm-changed", Volume: v.Name,
		Message: fmt.Sprintf("WORM in volume %s has changed: %s.", v.Name, describePolicy(next))}}, nil
}

func describePolicy(p *retention.Policy) string {
	if p == nil {
		return "no file is protected"
	}
	mode := "relax"
	if p.Compliance {
		mode = volgen.WORMCompliance
	}
	switch {
	case p.Volume:
		return fmt.Sprintf("all files are retained for ever, in %s mode", mode)
	case p.NewFiles:
		return fmt.Sprintf("new files are sealed after %d s and retained for %d s, in %s mode", p.Commit,
			p.Retention, mode)
	}
	return "new files are not protected, except locked objects, and the others keep their terms"
}
