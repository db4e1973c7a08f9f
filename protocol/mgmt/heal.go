package mgmt

import "time"

// What the daemon asks the heal daemon of its node, each about one of the node's bricks. Code CodeOffline: the heal
// daemon has no such brick, or does not reach it.
var (
	AskHeal        = Method[HealAsk, None]{"heal", Root}
	AskHealInfo    = Method[HealInfoAsk, *HealInfo]{"heal info", Root}
	AskHealStats   = Method[HealAsk, *HealStats]{"heal stats", Root}
	AskHealResolve = Method[ResolveAsk, []Healed]{"heal resolve", Root}
	AskHealLost    = Method[LostAsk, None]{"heal lost", Root}
	// AskHealFind looks for ResolveAsk.File only. The one Healed has an error if the brick lacks the file.
	AskHealFind = Method[ResolveAsk, []Healed]{"heal find", Root}
)

// HealBrick names a brick of the heal daemon's node.
type HealBrick struct {
	Volume string `json:"volume"`
	Brick  string `json:"brick"` // host:path
}

// HealAsk asks to look at a brick's index now, or with Full at all names below its root.
type HealAsk struct {
	HealBrick
	Full bool `json:"full,omitempty"`
}

// HealInfoAsk asks what is pending in a brick's index.
type HealInfoAsk struct {
	HealBrick
	Entries bool `json:"entries"` // list them, else count only
	Split   bool `json:"split"`   // only those in split-brain
	// Passive takes the counts from the brick's counter and the last crawl. Looking at the inodes is more exact, but
	// recalls the delegations of the clients that are changing them.
	Passive bool `json:"passive,omitempty"`
}

// HealInfo is what is pending in a brick's index.
type HealInfo struct {
	Entries []HealEntry `json:"entries,omitempty"`
	Total   int         `json:"total"`
	Split   int         `json:"split"`   // of Total: in split-brain
	Healing int         `json:"healing"` // of Total: being healed, or perhaps only being changed
	// More tells that Entries does not hold all.
	More bool `json:"more,omitempty"`
	// Stuck counts the entries, other than those in split-brain, that the heal daemon keeps failing to heal.
	Stuck int `json:"stuck,omitempty"`
	// Problems has up to MaxProblems entries in split-brain, and as many that are stuck.
	Problems []HealEntry `json:"problems,omitempty"`
	// Connected names the bricks of the set that the heal daemon is connected to. Only a Passive question gets it.
	Connected []string `json:"connected,omitempty"`
}

// MaxProblems bounds HealInfo.Problems.
const MaxProblems = 5

// HealEntry is one inode that is pending.
type HealEntry struct {
	GFID    string `json:"gfid"`
	Path    string `json:"path"` // in the volume, or <gfid:UUID>
	Split   bool   `json:"split,omitempty"`
	Healing bool   `json:"healing,omitempty"`
	Why     string `json:"why,omitempty"` // it is stuck; only in HealInfo.Problems
	// Lost is set if its latest data went with a dead disk (in HealInfo.Problems), or would (in OnlyCopy).
	Lost bool `json:"lost,omitempty"`
	// Directory is set in HealInfo.Problems if a split-brain has to be resolved on a directory: the entry itself, or
	// the one in which its name or an ancestor's is in conflict. It has the form of Path.
	Directory string `json:"directory,omitempty"`
	// ShardOf is the path of the file that a shard belongs to. It is not set for those that are merely pending.
	ShardOf string `json:"shardOf,omitempty"`
}

// Crawl is one pass over a brick's index or names.
type Crawl struct {
	Type       string    `json:"type"` // INDEX or FULL
	Start      time.Time `json:"start"`
	End        time.Time `json:"end"` // zero: it goes on
	Healed     int       `json:"healed"`
	SplitBrain int       `json:"splitBrain"`
	Failed     int       `json:"failed"`
}

// HealStats are a brick's last crawls, oldest first, and what was healed since the heal
// daemon runs.
type HealStats struct {
	Crawls  []Crawl `json:"crawls"`
	Healed  int64   `json:"healed"`
	Written int64   `json:"written"` // bytes
}

// ResolveAsk asks to end a split-brain.
type ResolveAsk struct {
	HealBrick
	// How is bigger-file, latest-mtime or source-brick: the last means Brick.
	How  string `json:"how"`
	File string `json:"file"` // path in the volume or gfid:UUID; "": all that are in split-brain
	// Force accepts what is left of a lost file, even if that is nothing, or the file is sharded.
	Force bool `json:"force,omitempty"`
}

// LoseChanges is the volume option that lists the dead bricks whose changes the administrator gives up.
const LoseChanges = "user.lose-changes"

// LostAsk asks to mark the files in Brick's index whose latest data is lost with some bricks of its set.
type LostAsk struct {
	HealBrick
	Dead []string `json:"dead"` // their names
	// All says that the survivors cannot know what they have missed, so all their files are to be marked.
	All bool `json:"all,omitempty"`
}

// Healed is what came of a ResolveAsk for one file.
type Healed struct {
	File  string `json:"file"`
	Error string `json:"error,omitempty"`
}
