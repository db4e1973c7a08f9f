package mgmt

// AskRebalance is what the daemon asks a node's rebalance process of one volume.
var (
	AskRebalance = Method[None, *JobProgress]{"rebalance", Root}
	// AskThrottle changes how much the process may disturb programs.
	AskThrottle = Method[Throttle, None]{"rebalance throttle", Root}
)

// OutgrownReq is the request of MoveOutgrown.
type OutgrownReq struct {
	Volume string `json:"volume"`
	GFID   string `json:"gfid"`
	Need   uint64 `json:"need"` // bytes by which the file is about to grow
	// Beside is the GFID of a file that is about to be copied into this one, which goes to its subvolume instead.
	Beside string `json:"beside,omitempty"`
}
