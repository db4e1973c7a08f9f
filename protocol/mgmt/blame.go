package mgmt

// What a brick is asked, and told, about the changes that the other bricks of its set have missed.
var (
	AskBlame  = Method[BlameAsk, *BlameReport]{"blame", Root}
	AskMissed = Method[MissedAsk, None]{"missed all", Root}
)

// BlameAsk asks a brick of which inodes it knows that one of the bricks has missed changes.
type BlameAsk struct {
	Bricks []string `json:"bricks"` // their IDs
	// Sample, if not 0, is how many entries of an index are looked at.
	Sample int `json:"sample,omitempty"`
	// Any says that one inode is enough of an answer.
	Any bool `json:"any,omitempty"`
	// OnlyProbe asks for an empty report, once the brick's disk has passed a health check.
	OnlyProbe bool `json:"onlyProbe,omitempty"`
}

// BlameReport lists these inodes.
type BlameReport struct {
	Inodes []Blame `json:"inodes"`
	// More tells that there are further ones.
	More bool `json:"more,omitempty"`
	// Unfilled are those of the bricks whose copy of some directory has yet to be filled, as during a rebuild. They may
	// lack files that Inodes does not list.
	Unfilled []string `json:"unfilled,omitempty"`
	// Corrupt are the GFIDs of the brick's own copies that wait for another brick to repair some of their blocks.
	Corrupt []string `json:"corrupt,omitempty"`
	// Lost says that it has corrupt blocks which no brick of the set can repair.
	Lost bool `json:"lost,omitempty"`
}

// Blame is an inode, and which of the bricks that BlameAsk names have missed changes of it.
type Blame struct {
	GFID   string   `json:"gfid"`
	Bricks []string `json:"bricks"`
}

// MissedAsk tells a brick that another brick of its set has nothing of the volume. The brick records that on its disk.
type MissedAsk struct {
	Brick string `json:"brick"` // its ID
}
