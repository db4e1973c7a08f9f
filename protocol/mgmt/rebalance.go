package mgmt

// AskRebalance is what the daemon asks a node's rebalance process of one volume.
var (
	AskRebalance = Method[None, *JobProgress]{"rebalance", Root}
	// AskThrottle changes how much the process may disturb programs.
	AskThrottle = Method[Throttle, None]{"rebalance throttle", Root}
)

// RebalanceKind says what a rebalance process does.
type RebalanceKind string

const (
	// FixLayout gives each subvolume its range of each directory, and moves no file.
	FixLayout RebalanceKind = "fix-layout"
	// Rebalance also moves files to where their names belong.
	Rebalance RebalanceKind = "rebalance"
	// Drain moves everything away from the subvolumes that the volfile's decommissioned-bricks lists.
	Drain RebalanceKind = "drain"
	// TreeCheck finds the directories that are not in the same place on all subvolumes, and repairs them. It is the
	// part of heal full that spans sets.
	TreeCheck RebalanceKind = "tree-check"
)

// OutgrownReq is the request of MoveOutgrown.
type OutgrownReq struct {
	Volume string `json:"volume"`
	GFID   string `json:"gfid"`
	Need   uint64 `json:"need"` // bytes by which the file is about to grow
}
