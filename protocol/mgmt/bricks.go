package mgmt

// What else a brick is asked about its locks, files and clients.
var (
	AskClear   = Method[ClearAsk, *ClearReport]{"clear-locks", Root}
	AskBarrier = Method[BarrierAsk, None]{"barrier", Root}
	// AskPaths returns a path, by GFID, for each of the inodes that the brick has.
	AskPaths = Method[PathsAsk, map[string]string]{"paths", Root}
	// AskUnlinked lists the first few deleted files that a brick keeps because they are still open.
	AskUnlinked = Method[None, []UnlinkedFile]{"unlinked", Root}
	AskGraph    = Method[GraphAsk, *GraphReport]{"graph", Root}
)

// CodeNoFile is the code of an Error about a path that is not on the brick.
const CodeNoFile = 2

// ClearAsk says which locks are to be cleared.
type ClearAsk struct {
	Path    string `json:"path"`
	Granted bool   `json:"granted,omitempty"`
	Blocked bool   `json:"blocked,omitempty"`
	Kind    string `json:"kind"` // inode, entry, posix
	Ranged  bool   `json:"ranged,omitempty"`
	Start   int64  `json:"start,omitempty"`
	Len     int64  `json:"len,omitempty"` // 0: to the end
	Named   bool   `json:"named,omitempty"`
	Name    string `json:"basename,omitempty"`
}

// ClearReport tells how many were.
type ClearReport struct {
	Xlator  string `json:"xlator"`
	Granted int    `json:"granted"`
	Blocked int    `json:"blocked"`
}

// BarrierAsk raises or lowers the barrier.
type BarrierAsk struct {
	Up      bool    `json:"up"`
	Seconds float64 `json:"seconds,omitempty"` // at most; 0 is the default
}

// PathsAsk asks a brick where inodes are.
type PathsAsk struct {
	GFIDs []string `json:"gfids"`
}

// GraphAsk asks which clients have a graph from before a change of the volume's bricks.
type GraphAsk struct {
	Graph uint64 `json:"graph"`
	// Drop has the brick end the connections of the clients that it reports.
	Drop bool `json:"drop,omitempty"`
}

// GraphReport says what a brick knows of a change of the volume's bricks.
type GraphReport struct {
	Graph uint64   `json:"graph"`           // of the newest change that it knows of
	Older []string `json:"older,omitempty"` // clients whose graph is older than GraphAsk.Graph
}

// UnlinkedFile is a deleted file that is still open.
type UnlinkedFile struct {
	Path string `json:"path"` // its last name, escaped for display, or <gfid:...> if that is not known
	// Clients have it open, and are named by host and process. There are none while the holder is disconnected.
	Clients []string `json:"clients,omitempty"`
}
