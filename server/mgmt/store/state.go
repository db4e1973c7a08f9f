// Package store is the configuration of the cluster: nodes, volumes, bricks and
// options as one state machine, whose log and snapshots hashicorp/raft keeps.
//
// Commands are validated against the state they apply to, inside the state machine. So two commands that contradict
// each other cannot both be accepted, also if they come from different nodes. A State is immutable: readers take the
// present one and never wait.
package store

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A State is the configuration at one point of the log. It is never changed: commands
// make a new one.
type State struct {
	// Level is the pool's feature level. All its nodes support it, unless the pool AwaitsMigration.
	Level feature.Level `json:"level,omitempty"`

	Lineage Lineage `json:"lineage,omitzero"`

	Nodes   map[string]Node    `json:"nodes"`             // by UUID
	Volumes map[string]*Volume `json:"volumes"`           // by name; each immutable too
	Jobs    map[string]*Job    `json:"jobs"`              // by slot (see Job); each immutable too
	History map[string][]*Job  `json:"history,omitempty"` // earlier jobs by volume name, newest first
	Options []Option           `json:"options"`           // of the whole pool, newest first
	Clients []Client           `json:"clients,omitempty"` // machines outside the pool that were invited, by name
	Removed map[string]int     `json:"removed"`           // the Life of nodes taken out of the pool, by UUID
	Recent  []string           `json:"recent"`            // IDs of the newest commands, to know one that comes again

	Invitations []Invitation `json:"invitations,omitempty"` // for clients; not used yet

	Devices       map[string]*Device      `json:"devices,omitempty"`      // by ID; each immutable too
	NodeLabels    map[string]Labels       `json:"nodeLabels,omitempty"`   // by the nodes' UUIDs
	Reservations  map[string]*Reservation `json:"reservations,omitempty"` // by the name of their volume
	Discards      []Discard               `json:"discards,omitempty"`
	HeketiCluster HeketiCluster           `json:"heketiCluster,omitzero"`
	HeketiNodes   map[string]HeketiNode   `json:"heketiNodes,omitempty"` // by UUID
	Secrets       Secrets                 `json:"secrets,omitzero"`

	// Handover is an mgmt.Handover. Unless it is empty, the configuration is frozen.
	Handover string `json:"handover,omitempty"`

	Web Web `json:"web,omitzero"`

	Buckets []Bucket `json:"buckets,omitempty"` // by name
	S3Keys  []S3Key  `json:"s3Keys,omitempty"`  // by name
	// S3Revision counts the changes of those two, and of the options for S3.
	S3Revision uint64 `json:"s3Revision,omitempty"`

	SnapshotSettings SnapshotSettings `json:"snapshotSettings,omitzero"`

	Maintenance []string           `json:"maintenance,omitempty"` // UUIDs of nodes
	Events      []Event            `json:"events,omitempty"`      // oldest first
	Problems    map[string]Event   `json:"problems,omitempty"`    // those that are not resolved yet, by Event.Key
	Webhooks    map[string]Webhook `json:"webhooks,omitempty"`    // by name

	Addresses []Address             `json:"addresses,omitempty"` // the floating ones, in their order
	LockHosts map[string][]LockHost `json:"lockHosts,omitempty"` // by Monitor.ID

	LockLists []LockList `json:"lockLists,omitempty"` // of GlusterFS's clients, oldest first
	// DroppedLockLists names the machines of which a LockList has been crowded out.
	DroppedLockLists []string `json:"droppedLockLists,omitempty"`
}

// recent is how many commands' IDs are remembered, to recognize retries. Those come within seconds.
const recent = 128

// A Node is a machine (or one of several daemons on a machine). Its identity is the
// UUID; names and addresses may change.
type Node struct {
	UUID string `json:"uuid"`
	// Hosts are names and addresses; the first is shown. None: alone in its pool, and never called by others.
	Hosts []string `json:"hosts"`
	Addr  string   `json:"addr"` // IP:port where its daemon was last known to listen; "" while alone
	// Life counts how often it was taken into the pool: anew each time it has lost its log.
	Life int `json:"life"`
	// Version of gofs that it runs, and the feature levels which that supports.
	Version string        `json:"version"`
	Levels  feature.Range `json:"levels,omitzero"`
	// Key is the fingerprint of its daemon's key; "": it has told none yet, as just after an adoption.
	Key string `json:"key,omitempty"`
}

// Name is what the node is called in listings.
func (n *Node) Name() string {
	if len(n.Hosts) == 0 {
		return "localhost"
	}
	return n.Hosts[0]
}

// NodeCalled returns the node that has host among its names.
func (s *State) NodeCalled(host string) (Node, bool) {
	for _, n := range s.Nodes {
		if slices.Contains(n.Hosts, host) {
			return n, true
		}
	}
	return Node{}, false
}

// BricksOn lists the host:path of the bricks on a node.
func (s *State) BricksOn(node string) (out []string) {
	for _, name := range s.Names() {
		for _, b := range s.Volumes[name].Bricks {
			if b.Node == node {
				out = append(out, b.Name())
			}
		}
	}
	return out
}

// BrickAt returns the brick at path on a node, if the volume with this UUID has it.
func (s *State) BrickAt(volumeID, node, path string) (Brick, bool) {
	for _, v := range s.Volumes {
		if i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Node == node && b.Path == path }); i >= 0 &&
			v.ID == volumeID {
			return v.Bricks[i], true
		}
	}
	return Brick{}, false
}

// NodeIDs lists the nodes' UUIDs, sorted.
func (s *State) NodeIDs() []string { return slices.Sorted(maps.Keys(s.Nodes)) }

func newState() *State { return &State{Nodes: map[string]Node{}, Volumes: map[string]*Volume{}} }

// A Volume is a volume's definition.
type Volume struct {
	Name    string `json:"name"`
	ID      string `json:"id"` // UUID
	Status  Status `json:"status"`
	Replica int    `json:"replica"` // bricks per set, 1 without replication
	Arbiter int    `json:"arbiter"` // arbiters among them: 0 or 1
	// Redundancy, if not 0, makes the sets dispersed: each has Replica bricks, of which so many may be lost.
	Redundancy int      `json:"redundancy,omitempty"`
	Transport  string   `json:"transport"`
	Bricks     []Brick  `json:"bricks"`
	Options    []Option `json:"options"` // newest first
	// Level repeats State.Level, so that the Volume alone decides its volfiles and which options it may have.
	Level feature.Level `json:"level,omitempty"`
	// Graph counts the changes of the bricks that all clients have to know of before they
	// may use the volume: see Brick.Joins.
	Graph uint64 `json:"graph,omitempty"`
	// Gone are the IDs of bricks that the volume has no more. No other brick gets one, so that
	// what the others keep against them can be forgotten at any time.
	Gone []string `json:"gone,omitempty"`
	// Sets are the numbers of the replica sets, by which they are called VOL-replicate-K; none: 0, 1, 2 and so on.
	// Linkto files have these names. So a set keeps its number when one before it is removed.
	Sets []int `json:"sets,omitempty"`
	// LastSet is the highest number that a replica set ever had, if Sets is set. None is given twice.
	LastSet int `json:"lastSet,omitempty"`
	// Quota has the limits of directories.
	Quota Quota `json:"quota,omitzero"`
	// Sharded says that the volume may have sharded files, because features.shard is on or once was.
	Sharded bool `json:"sharded,omitempty"`
	// Losses counts how often a set may have lost files without a trace, while other sets kept theirs: it was removed
	// by force, or a survivor that may be stale became its source. It is 0 before feature.Losses.
	Losses uint64 `json:"losses,omitempty"`
	// Trashes and Retains say that features.trash and features.worm-file-level have been on since they were last reset.
	// Until then, the files that they have kept or sealed are looked after.
	Trashes bool `json:"trashes,omitempty"`
	Retains bool `json:"retains,omitempty"`
	// Checksummed is when the volume was created, if it was empty then and had checksums from the start.
	Checksummed time.Time `json:"checksummed,omitzero"`
	// Provision is nil unless the volume has a size.
	Provision *Provision `json:"provision,omitempty"`
	Rebuilds  []Rebuild  `json:"rebuilds,omitempty"`
	Split     *Split     `json:"split,omitempty"`
	// Pairs has the record of each set of two that has the pool as its witness, by the ID of its first brick.
	Pairs     map[string]Pair `json:"pairs,omitempty"`
	PairTerms uint64          `json:"pairTerms,omitempty"` // the highest Term that one ever had
	// Starts counts the commands that may have started its bricks, which tells their restarts from crashes.
	Starts uint64 `json:"starts,omitempty"`

	Snapshots     []*Snapshot `json:"snapshots,omitempty"`     // oldest first; each immutable too
	LastSnapshot  uint64      `json:"lastSnapshot,omitempty"`  // the highest ID that one ever had
	SnapshotLimit int         `json:"snapshotLimit,omitempty"` // 0 means MostSnapshots
	Schedules     []Schedule  `json:"schedules,omitempty"`
	// Timeline counts the restores. Clients and bricks talk only within one, so a brick whose node has not heard of a
	// restore cannot pass for a good copy.
	Timeline uint64 `json:"timeline,omitempty"`
	// Undo, if not 0, is the ID under which the bricks keep their state from before a restore, so that it can be
	// cancelled. It ends when the volume is started, or its bricks are changed.
	Undo uint64 `json:"undo,omitempty"`

	Sessions []*Session `json:"sessions,omitempty"` // of geo-replication; each immutable too
	// FencingToken rises with each attempt to receive a round. Bricks cut off the workers of earlier ones.
	FencingToken uint64 `json:"epoch,omitempty"`
}

// SetNumbers are the numbers of the replica sets.
func (v *Volume) SetNumbers() []int {
	if len(v.Sets) > 0 {
		return v.Sets
	}
	out := make([]int, len(v.Bricks)/v.Replica)
	for k := range out {
		out[k] = k
	}
	return out
}

// Stage is how far a subvolume is on its way into a volume, or out of it. All its bricks have the same.
//
//	add-brick:     Starting → Arriving → Settled
//	remove-brick:  Settled → Leaving → Going → removed
//
// A client that does not know a subvolume would not find what others put there. One that does not know that it leaves
// would put new files there. So each step that clients have to know of raises Volume.Graph. The next one is taken when
// no client with an older one is left.
type Stage string

const (
	Settled Stage = ""
	// Starting: the bricks run, and clients do not know them before they serve.
	Starting Stage = "starting"
	// Arriving: clients know the subvolume, and put nothing there yet, not even copies of directories.
	Arriving Stage = "arriving"
	// Leaving: what is there is moved away, and nothing new comes.
	Leaving Stage = "leaving"
	// Going: clients are not to know the subvolume any more. Then its bricks are removed.
	Going Stage = "going"
)

// Hidden tells whether clients do not know the brick.
func (b *Brick) Hidden() bool { return b.Waits || b.Stage == Starting || b.Stage == Going }

// Shunned tells whether clients put nothing new on the brick's subvolume.
func (b *Brick) Shunned() bool { return b.Stage == Arriving || b.Stage == Leaving }

// A Brick is a directory on a node.
type Brick struct {
	Node string `json:"node"` // UUID
	Host string `json:"host"` // as the user wrote it
	Path string `json:"path"`
	ID   string `json:"id"` // brick-id: VOL-client-N, for the life of its place in the volume
	// FirstHost is the Host that the brick was created with, if that has been renamed since.
	FirstHost string `json:"firstHost,omitempty"`
	// Disk counts the directories that have had this place. So an earlier one has a lower number, and is not taken for
	// the present one.
	Disk uint64 `json:"disk,omitempty"`
	// Held: the brick is not to run. HeldReset: since volume reset-brick start; else for as
	// long as the command with this token changes the bricks.
	Held string `json:"held,omitempty"`
	// Joins: the brick is new, and does not run yet. A client whose graph is older than Volume.Graph would change files
	// on the other bricks and not here. So the brick starts when there is no such client any more.
	Joins bool `json:"joins,omitempty"`
	// Stage is that of the brick's subvolume.
	Stage Stage `json:"stage,omitempty"`
	// Waits: clients do not know the brick yet. The copies that are complete would be no quorum with it. Joins is set,
	// too.
	Waits bool `json:"waits,omitempty"`
	// Device is the ID of the device whose space the brick takes; "": it was named by hand, and nobody accounts for it.
	Device string `json:"device,omitempty"`
	// Named says that the brick was named by hand although it has a Device, which is then beside it on its filesystem.
	Named bool `json:"named,omitempty"`
	// Size is how many bytes are promised to it on the device; see also Volume.Limit.
	Size uint64 `json:"size,omitempty"`
	// Restores, if not 0, is the snapshot or Volume.Undo to which the brick has to go back before it may run.
	Restores uint64 `json:"restores,omitempty"`
}

// Name is the brick as users write it.
func (b *Brick) Name() string { return b.Host + ":" + b.Path }

// ProcessHost is the host in the names of the brick's pid file, socket and volfile. It never changes, so the daemon
// still recognizes a running brick after its server was renamed.
func (b *Brick) ProcessHost() string { return cmp.Or(b.FirstHost, b.Host) }

// BrickCalled returns where in the list the brick with this Name is, -1 if the volume has none.
func (v *Volume) BrickCalled(name string) int {
	return slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Name() == name })
}

// HeldReset is what Brick.Held is between volume reset-brick start and commit.
const HeldReset = "reset"

// IsPools reports whether the pool has made the brick's directory. It deletes no other.
func (b *Brick) IsPools() bool { return b.Device != "" && !b.Named }

// Runs tells whether the brick runs while its volume is started.
func (b *Brick) Runs() bool { return b.Held == "" && !b.Joins && b.Restores == 0 }

// An Option is a key of volume set with its value.
type Option struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Status of a volume.
type Status string

// The states of a volume, in GlusterFS's words.
const (
	Created Status = "Created"
	Started Status = "Started"
	Stopped Status = "Stopped"
)

// Names returns the volumes' names, sorted.
func (s *State) Names() []string { return slices.Sorted(maps.Keys(s.Volumes)) }

// clone returns a copy whose Nodes and Volumes may be changed.
func (s *State) clone() *State {
	c := *s
	c.Nodes, c.Volumes = maps.Clone(s.Nodes), maps.Clone(s.Volumes)
	return &c
}

// with returns a copy of s in which change has been made to a copy of volume v.
func (s *State) with(v *Volume, change func(*Volume)) *State {
	c := *v
	c.Options = slices.Clone(v.Options)
	change(&c)
	next := s.clone()
	next.Volumes[c.Name] = &c
	return next
}

// Option returns the value of an option of the whole pool, "" if it is not set.
func (s *State) Option(key string) string {
	for _, o := range s.Options {
		if o.Key == key {
			return o.Value
		}
	}
	return ""
}

// Option returns the value of an option that was set.
func (v *Volume) Option(key string) (string, bool) {
	for _, o := range v.Options {
		if o.Key == key {
			return o.Value, true
		}
	}
	return "", false
}

// SetOptions sets options of a volume that is not in a State yet.
func (v *Volume) SetOptions(set []Option) {
	v.Options = setOptions(v.Options, set)
	v.Sharded = v.Sharded || slices.Contains(set, ShardingOn())
	v.Trashes = v.Trashes || slices.Contains(set, Option{Key: trashOption, Value: "on"})
	v.Retains = v.Retains || slices.Contains(set, Option{Key: wormOption, Value: "on"})
}

const trashOption, wormOption = "features.trash", "features.worm-file-level"

// ResetOptions removes options of a volume that is not in a State yet.
func (v *Volume) ResetOptions(keys []string) {
	v.Options = resetOptions(v.Options, keys)
	v.Trashes = v.Trashes && !slices.Contains(keys, trashOption)
	v.Retains = v.Retains && !slices.Contains(keys, wormOption)
}

// ShardingOn returns the option that makes new files sharded, in the one spelling in which it is stored.
func ShardingOn() Option { return Option{Key: "features.shard", Value: "on"} }

// DataBricks returns how many bricks of a set it takes to read a file. Each stores that fraction of it.
func (v *Volume) DataBricks() int {
	if v.Redundancy == 0 {
		return 1
	}
	return v.Replica - v.Redundancy
}

// Copies returns GlusterFS's replica count, which is 1 for a dispersed volume.
func (v *Volume) Copies() int {
	if v.Redundancy > 0 {
		return 1
	}
	return v.Replica
}

// IsArbiter tells whether brick i is an arbiter.
func (v *Volume) IsArbiter(i int) bool {
	return v.Arbiter > 0 && i%v.Replica >= v.Replica-v.Arbiter
}

// Overlap returns the host:path of a brick on the same node that is, holds or is inside of path; "" if there is none.
// The unfinished ones of moves count too, since they may yet be deleted.
func (s *State) Overlap(node, path string) string {
	lists := [][]Brick{s.unfinishedBricks()}
	for _, v := range s.Volumes {
		lists = append(lists, v.Bricks)
	}
	for _, bricks := range lists {
		for _, b := range bricks {
			if b.Node == node && (within(b.Path, path) || within(path, b.Path)) {
				return b.Name()
			}
		}
	}
	return ""
}

// within tells whether the clean path inner is outer or below it.
func within(inner, outer string) bool {
	return inner == outer || strings.HasPrefix(inner, strings.TrimSuffix(outer, "/")+"/")
}

// complete gives a state that was read from JSON the maps that commands expect.
func (s *State) complete() *State {
	if s == nil {
		return newState()
	}
	if s.Nodes == nil {
		s.Nodes = map[string]Node{}
	}
	if s.Volumes == nil {
		s.Volumes = map[string]*Volume{}
	}
	return s
}

// knows tells whether the command with this ID has been applied.
func (s *State) knows(id string) bool { return id != "" && slices.Contains(s.Recent, id) }
