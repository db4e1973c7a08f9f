package mgmt

import (
	"fmt"
	"slices"

	"github.com/gofs/gofs/internal/rules/feature"
)

// The commands of an upgrade (docs/guide/upgrading.md).
var (
	// PoolLevel says at which feature level the pool is, and what keeps it from a higher one.
	PoolLevel = Method[None, *LevelReport]{"pool level", Root}
	// PoolRaiseLevel raises the level to LevelReport.Newest. If the pool is there already, it
	// succeeds and does nothing. Obstacles make it fail with CodeInUse.
	PoolRaiseLevel = Method[RaiseReq, *LevelReport]{"pool level raise", Root}
	// AskUpgrade asks a mount, on its admin socket, to leave its place to a process of the installed binary. The mount
	// may end before it has answered.
	AskUpgrade = Method[UpgradeAsk, None]{"hand over", Root}
)

// UpgradeAsk says which release a mount is to run.
type UpgradeAsk struct {
	// Version is what the caller expects at the path that the mount was started from.
	Version string `json:"version"`
}

// RaiseReq asks for a higher feature level.
type RaiseReq struct {
	// Force overrides the obstacles that are not Lasting: outdated clients are cut off, and what is offline is refused
	// if it comes back outdated.
	Force bool `json:"force,omitempty"`
}

// LevelReport describes the progress of an upgrade.
type LevelReport struct {
	Level     feature.Level `json:"level"`     // the pool's
	Newest    feature.Level `json:"newest"`    // the highest that a node supports
	Nodes     []Peer        `json:"nodes"`     // by name
	Obstacles []Obstacle    `json:"obstacles"` // to Newest
}

// Refusal returns the reason why the level may not be raised to Newest, or nil. force is that of RaiseReq.
func (r *LevelReport) Refusal(force bool) error {
	lasting := slices.ContainsFunc(r.Obstacles, func(o Obstacle) bool { return o.Lasting })
	if len(r.Obstacles) == 0 || force && !lasting {
		return nil
	}
	text := fmt.Sprintf("the pool is not ready for feature level %v:%s", r.Newest, ListObstacles(r.Obstacles))
	if !lasting {
		text += "\nWith 'force', whatever still runs the previous release loses its access until it is upgraded."
	}
	return &Error{Code: CodeInUse, Message: text}
}

// An OutdatedClient is a process that may not support the level to which the pool is going.
type OutdatedClient struct {
	Mount
	Label  string        `json:"label"` // its mount point, or the name of its program
	Newest feature.Level `json:"newest"`
}
