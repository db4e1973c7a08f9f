package mgmt

// The pool's log as the witness of sets of two (xlators/brick/witness). These need feature.Witness.
var (
	// BrickPair is how a brick has its daemon change the record of its pair. A refusal has the code CodeConflict.
	BrickPair = Method[PairReq, None]{"brick pair", Processes}
	// AskPair is how a daemon asks a brick about its pair.
	AskPair = Method[PairAsk, *PairReport]{"pair", Root}
)

// CodeConflict is the code of a BrickPair that the pair's record does not allow.
const CodeConflict = 116

// PairReq is the request of BrickPair.
type PairReq struct {
	VolumeID string `json:"volumeID"`
	Path     string `json:"path"` // of the brick, which is on the daemon's node
	Do       string `json:"do"`   // a store.PairChange other than readmit
}

// PairAsk is the request of AskPair. Without a flag it changes nothing.
type PairAsk struct {
	// Resume has the brick serve alone if its partner is behind already.
	Resume bool `json:"resume,omitempty"`
	// Recall has it take back the right to use it alone.
	Recall bool `json:"recall,omitempty"`
	// Sync has it put all that it has on its disk, because it is about to be readmitted.
	Sync bool `json:"sync,omitempty"`
}

// PairReport answers AskPair.
type PairReport struct {
	// Settled is set unless the brick is in quarantine, or has interrupted namespace operations to be decided.
	Settled bool `json:"settled,omitempty"`
	// Ahead is set if it may have something that its partner lacks.
	Ahead bool `json:"ahead,omitempty"`
	// Returned is set after PairAsk.Recall, if no client has the right any more.
	Returned bool `json:"returned,omitempty"`
}
