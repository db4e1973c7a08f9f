package mgmt

import (
	"fmt"
	"time"
)

// Automatic repair, moves and planned stops (docs/manual/automatic-repair.md, docs/manual/moves.md,
// docs/manual/maintenance.md).
var (
	// PoolPlan lists the repairs and moves that the pool is making or wants to make. It needs a leader.
	PoolPlan = Method[None, []PlanItem]{"pool plan", Root}
	// MemberPlan asks the leader for its last plan, or with Fresh for a new one.
	MemberPlan = Method[HealthReq, []PlanItem]{"peer plan", Members}
	// PeerMaintenance begins or ends a node's maintenance. Code CodeInUse: the node cannot go now.
	PeerMaintenance = Method[MaintenanceReq, *Readiness]{"peer maintenance", Root}
	// PeerReadiness says whether a node could be stopped now, and changes nothing.
	PeerReadiness = Method[NameReq, *Readiness]{"peer readiness", Root}
	// PeerRestart has a node in maintenance restart its daemon, bricks and heal daemon from the installed binary. It
	// returns before that has happened; NodeHealth.Started changes when it has.
	PeerRestart = Method[NameReq, None]{"peer restart", Root}
	// MemberRestart is PeerRestart at that node.
	MemberRestart = Method[None, None]{"peer restart now", Members}
)

// A PlanItem gives a brick's place in its set to a new brick. It is a move if it is Live, and otherwise a repair.
type PlanItem struct {
	Volume string    `json:"volume"`
	Brick  string    `json:"brick"`  // host:path of the old one
	Reason string    `json:"reason"` // why it has to go
	State  ItemState `json:"state"`
	// Live says that the old brick serves until it has been copied. Job is the ID of the job that is doing that.
	Live bool   `json:"live,omitempty"`
	Job  string `json:"job,omitempty"`
	// To is the host:path of the chosen device, if there is one, or of the new brick once that exists.
	To      string `json:"to,omitempty"`
	Device  string `json:"device,omitempty"`  // the ID of that device
	Size    uint64 `json:"size,omitempty"`    // bytes to allocate there
	Waiting string `json:"waiting,omitempty"` // what holds it up
	// TargetFailed says that a move is cancelled because its new device has failed.
	TargetFailed bool `json:"targetFailed,omitempty"`
	// Copied and Total are the bytes on the new brick and on a full one. Only volumes by size count them.
	Copied uint64 `json:"copied,omitempty"`
	Total  uint64 `json:"total,omitempty"`
	Rate   uint64 `json:"rate,omitempty"` // bytes per second so far
	// Left is the rest of the delay, or an estimate for an item that is running; 0: not known.
	Left time.Duration `json:"left,omitempty"`
}

// ItemState is how far a PlanItem is.
type ItemState string

const (
	ItemDelayed ItemState = "delayed" // the brick may yet come back
	ItemBlocked ItemState = "blocked" // it would be unsafe or impossible; a person may have to help
	ItemQueued  ItemState = "queued"  // behind other items
	ItemReady   ItemState = "ready"   // about to begin
	ItemRunning ItemState = "running" // the new brick is being filled
	ItemStalled ItemState = "stalled" // it has begun, and cannot go on
	// ItemCancelled is a move that is about to be given up, for the reason in Waiting.
	ItemCancelled ItemState = "cancelled"
)

// MaintenanceReq is the request of PeerMaintenance.
type MaintenanceReq struct {
	Name string `json:"name"` // of the node, or its UUID
	What string `json:"what"` // on or off
	// Force overrides all obstacles, and AcceptOutage those that are Lasting.
	Force        bool `json:"force,omitempty"`
	AcceptOutage bool `json:"acceptOutage,omitempty"`
	// Exclusive refuses while any node is in maintenance, even this one.
	Exclusive bool `json:"exclusive,omitempty"`
}

// Readiness says what stopping a node would interrupt.
type Readiness struct {
	Obstacles []Obstacle `json:"obstacles"` // none: it can go
}

// An Obstacle is a reason not to stop a node, or not to raise the feature level.
type Obstacle struct {
	Problem string `json:"problem"` // a sentence
	// Lasting says that waiting will not help, as with a volume that has no other copy or a server that is too old.
	Lasting bool `json:"lasting,omitempty"`
}

// ListObstacles formats the first few obstacles, each on a new and indented line.
func ListObstacles(list []Obstacle) (text string) {
	const shown = 10
	for _, o := range list[:min(len(list), shown)] {
		text += "\n  " + o.Problem
	}
	if len(list) > shown {
		text += fmt.Sprintf("\n  And %d more.", len(list)-shown)
	}
	return text
}
