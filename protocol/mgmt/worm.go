package mgmt

import (
	"time"

	"github.com/gofs/gofs/internal/rules/retention"
)

// MemberProtected searches a node's bricks for a file that WORM protects (docs/manual/worm.md).
var MemberProtected = Method[ProtectedReq, *Protected]{"peer protected", Members}

// ProtectedReq is the request of MemberProtected. By default it asks for a file that is retained, or is going to be.
type ProtectedReq struct {
	Bricks     []Brick          `json:"bricks"`
	Policy     retention.Policy `json:"policy"`
	Compliance bool             `json:"compliance,omitempty"` // only for one whose retention cannot be shortened
	Any        bool             `json:"any,omitempty"`        // also for one that has expired
	Patience   time.Duration    `json:"patience"`
}

// Protected is the reply of MemberProtected.
type Protected struct {
	Path  string          `json:"path,omitempty"`  // in the volume; "": none was found
	Until int64           `json:"until,omitempty"` // as in retention.State
	Terms retention.Terms `json:"terms,omitzero"`
	// Unsearched are the IDs of the bricks that could not be read to their end. Slow says that time ran out.
	Unsearched []string `json:"unsearched,omitempty"`
	Slow       bool     `json:"slow,omitempty"`
}
