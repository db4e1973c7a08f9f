// Package volgen makes volfiles from the definition of a volume: one graph for each
// brick process and one for every client. It also knows the options of "volume set":
// their names, defaults, what values they take and which translator they go to.
//
// The graphs have GlusterFS's shape and names with one difference: features/locks is above features/index. In gofs a
// lock request may carry the mark that the change will need.
//
// Everything here is a pure function of its arguments.
package volgen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// A Volume is what the graphs of a volume are made from.
type Volume struct {
	Provisioned bool // it has a size

	// InPool says that daemons run the volume, and give its processes keys. Clients then prove who they are, even if
	// client.ssl is off and they go on without encryption.
	InPool bool

	Name    string
	ID      string // canonical UUID
	Bricks  []Brick
	Replica int               // bricks per replicate set; 0 or 1: plain distribute
	Arbiter int               // how many of them, the last ones, are arbiters
	Options map[string]string // by volume key, validated by Check
	// Redundancy, if not 0, makes the sets dispersed: so many of their Replica bricks may be lost.
	Redundancy int
	// Level is the pool's feature level.
	Level feature.Level
	// Graph numbers the bricks' list: bricks refuse clients whose graph has a lower one than
	// their own volfile.
	Graph uint64
	Gone  []string // IDs of bricks that the volume has no more
	Sets  []int    // the numbers of the replicate sets in their names; nil: 0, 1, 2 and so on
	// Sharded says that the volume may have sharded files, even if features.shard is off now.
	Sharded bool
	// Losses counts how often a set may have lost files without a trace.
	Losses uint64
	// Trashes and Retains say that features.trash and features.worm-file-level have been on since they were last reset.
	Trashes, Retains bool
	Secondary        bool // of geo-replication
	Quota            Quota
	// Invited are the machines outside the pool that may connect.
	Invited []Invited
	// Detached are the UUIDs of nodes that were taken out of the pool. Their processes are cut off.
	Detached []string
	// Rekeyed counts the pool's new secrets. It changes the volfiles of bricks, which then ask for a new credential.
	Rekeyed int
	// Snapshots include those that are still being taken. LastSnapshot is the highest ID that was ever used.
	Snapshots    []Snapshot
	LastSnapshot uint64
	// Timeline counts the restores of snapshots. A brick refuses clients with another count.
	Timeline uint64
	// FencingToken is the lowest one that bricks accept from a worker of geo-replication.
	FencingToken uint64
}

// A Brick is one brick of a Volume.
type Brick struct {
	ID   string // brick-id, the name of its protocol/client: VOL-client-N
	Host string // where its daemon listens
	Path string
	Node string // the UUID of its node, if known
	Disk uint64 // how many directories had the brick's place before this one
	// Hidden: clients and healers are not to know the brick.
	Hidden bool
	// Shunned: clients put nothing new on the brick's subvolume.
	Shunned bool
	// Arriving: it is shunned, and some clients may not know it yet. It gets no copies of directories either.
	Arriving bool
	Size     uint64 // bytes that it may store, unless it is an arbiter; 0: the volume is not provisioned
}

// Identity is what the brick's directory is told apart by from those of the volume's other
// bricks, and from those that had its place before.
func (b Brick) Identity() string {
	if b.Disk == 0 {
		return b.ID
	}
	return fmt.Sprintf("%s#%d", b.ID, b.Disk)
}

// IsArbiter tells whether brick i of the volume is an arbiter.
func (v *Volume) IsArbiter(i int) bool {
	return v.Arbiter > 0 && i%v.Replica >= v.Replica-v.Arbiter
}

// A Subvolume is what a volume's files are distributed over: a brick, or a replicate set.
type Subvolume struct {
	Name   string
	First  int  // its first brick in Volume.Bricks
	Count  int  // how many bricks it has
	Hidden bool // all of them are
}

// Subvolumes lists them in the order of their bricks.
func (v *Volume) Subvolumes() (out []Subvolume) {
	each := max(v.Replica, 1)
	for first := 0; first+each <= len(v.Bricks); first += each {
		s := Subvolume{Name: v.Bricks[first].ID, First: first, Count: each}
		if v.replicated() {
			s.Name = v.setName(first / each)
		}
		s.Hidden = !slices.ContainsFunc(v.Bricks[first:first+each], func(b Brick) bool { return !b.Hidden })
		out = append(out, s)
	}
	return out
}

// setName is the name of the k-th replicate set.
func (v *Volume) setName(k int) string {
	if k < len(v.Sets) {
		k = v.Sets[k]
	}
	if v.Redundancy > 0 {
		return fmt.Sprintf("%s-disperse-%d", v.Name, k)
	}
	return fmt.Sprintf("%s-replicate-%d", v.Name, k)
}

// replicated tells whether the bricks form sets. Dispersed ones replicate names and attributes too.
func (v *Volume) replicated() bool { return v.Replica > 1 }

// BrickGraph returns the graph of the process of brick i.
func BrickGraph(v *Volume, i int) *volfile.Graph {
	b := v.Bricks[i]
	g := &volfile.Graph{}
	top := ""
	add := func(name, typ string, options ...volfile.Option) *volfile.Node {
		n := g.Add(&volfile.Node{Name: name, Type: typ, Options: options})
		if top != "" {
			n.Subvolumes = []string{top}
		}
		top = name
		return n
	}
	posix := add(v.Name+"-posix", "storage/posix", volfile.Option{Key: "directory", Value: b.Path},
		volfile.Option{Key: "volume-id", Value: v.ID}, volfile.Option{Key: "brick-id", Value: b.Identity()})
	if b.Node != "" {
		posix.Set("glusterd-uuid", b.Node)
	}
	if v.InPool && v.Level >= feature.DefaultChecksums {
		posix.Set("bitrot", "on")
	}
	apply(v, posix, side{brick: true})
	setQuota(v, posix)
	if v.Provisioned && b.Size > 0 && !v.IsArbiter(i) {
		posix.Set("size-limit", strconv.FormatUint(b.Size, 10))
	}
	snapshot := add(v.Name+"-snapshot", "features/snapshot", volfile.Option{Key: "directory", Value: b.Path})
	if v.IsArbiter(i) {
		add(v.Name+"-arbiter", "features/arbiter")
	}
	apply(v, add(v.Name+"-index", "features/index",
		volfile.Option{Key: "index-base", Value: b.Path + "/.glusterfs/indices"},
		volfile.Option{Key: "xattrop-dirty-watchlist", Value: "trusted.afr.dirty"},
		volfile.Option{Key: "xattrop-pending-watchlist", Value: "trusted.afr." + v.Name + "-"}), side{brick: true})
	if v.Redundancy > 0 {
		logs := b.Path + "/.glusterfs/gofs-redo"
		posix.Set("fragments", "on")
		snapshot.Set("log-directory", logs)
		add(v.Name+"-fragment", "features/fragment",
			volfile.Option{Key: "bricks", Value: strconv.Itoa(v.Replica)},
			volfile.Option{Key: "redundancy", Value: strconv.Itoa(v.Redundancy)},
			volfile.Option{Key: "log-directory", Value: logs})
	}
	apply(v, add(v.Name+"-upcall", "features/upcall",
		volfile.Option{Key: "xattrop-pending-watchlist", Value: "trusted.afr." + v.Name + "-"}), side{brick: true})
	apply(v, add(v.Name+"-locks", "features/locks"), side{brick: true})
	apply(v, add(b.Path, "debug/io-stats",
		volfile.Option{Key: "unique-id", Value: b.Path},
		volfile.Option{Key: "volume-id", Value: v.ID}), side{brick: true})
	server := add(v.Name+"-server", "protocol/server",
		volfile.Option{Key: "auth-path", Value: b.Path},
		volfile.Option{Key: "volume", Value: v.Name},
		volfile.Option{Key: "volume-id", Value: v.ID},
		volfile.Option{Key: "transport-type", Value: "tcp"})
	if v.replicated() {
		server.Set("replica", strconv.Itoa(v.Replica))
	}
	if v.isPaired(i) {
		server.Set("paired", "on")
	}
	if v.acceptsLoss(i) {
		server.Set("loss-accepted", "on")
	}
	setRelayPeers(v, i, server)
	// The brick's timeouts follow these two of the clients (internal/rules/timeouts).
	if value, ok := v.Options["network.ping-timeout"]; ok {
		server.Set("ping-timeout", value)
	}
	if value, ok := v.Options["cluster.post-op-delay-secs"]; ok {
		server.Set("post-op-delay-secs", value)
	}
	// The clients' volfile has it too, for those of 0.10, which judge a brick by the age of their requests.
	if value, ok := v.Options["network.frame-timeout"]; ok {
		server.Set("frame-timeout", value)
	}
	setGraph(v, server)
	setWORM(v, server)
	setSnapshots(v, b, server)
	server.Options = append(server.Options, Access(v).Options...)
	return g
}

// setRelayPeers names the bricks from which brick i may fetch relayed writes: those that store the same data.
func setRelayPeers(v *Volume, i int, server *volfile.Node) {
	if !v.replicated() || v.Redundancy > 0 || v.IsArbiter(i) {
		return
	}
	var peers []string
	for k, b := range v.Bricks {
		if k != i && k/v.Replica == i/v.Replica && !v.IsArbiter(k) {
			peers = append(peers, b.Identity())
		}
	}
	if peers == nil {
		return
	}
	server.Set("relay-peers", strings.Join(peers, ","))
	if parse.IsOn(v.Options["client.ssl"]) {
		server.Set("relay-ssl", "on")
	}
}

// ClientGraph returns the graph of a mount of the volume.
func ClientGraph(v *Volume) *volfile.Graph {
	g := &volfile.Graph{}
	for i := range v.Bricks {
		if !v.Bricks[i].Hidden {
			addClient(g, v, i)
		}
	}
	setIdleTimeout(v, g)
	var below, shunned, arriving []string
	for _, s := range v.Subvolumes() {
		if s.Hidden {
			continue
		}
		if v.replicated() {
			addReplicate(g, v, s.First/v.Replica)
		}
		below = append(below, s.Name)
		if v.Bricks[s.First].Shunned {
			shunned = append(shunned, s.Name)
		}
		if v.Bricks[s.First].Arriving {
			arriving = append(arriving, s.Name)
		}
	}
	last := g.Add(&volfile.Node{Name: v.Name + "-dht", Type: "cluster/distribute", Subvolumes: below})
	apply(v, last, side{})
	if len(shunned) > 0 {
		last.Set("decommissioned-bricks", strings.Join(shunned, " "))
	}
	if len(arriving) > 0 {
		last.Set("arriving-subvolumes", strings.Join(arriving, " "))
	}
	setPlacement(v, last)
	setLosses(v, last)
	setCopies(v, last)
	if v.Sharded {
		last = g.Add(&volfile.Node{Name: v.Name + "-shard", Type: "features/shard", Subvolumes: []string{last.Name}})
		apply(v, last, side{})
		setLosses(v, last)
		setCopies(v, last)
	}
	last = addTrash(g, v, last)
	// Both answer programs without asking a brick, and so would let a squashed user do what bricks refuse.
	if !v.squashes() {
		last = g.Add(&volfile.Node{Name: v.Name + "-write-behind", Type: "performance/write-behind",
			Subvolumes: []string{last.Name}})
		if apply(v, last, side{}); v.Level >= feature.Bursts {
			last.Set("bursts", "on")
		}
		last = g.Add(&volfile.Node{Name: v.Name + "-md-cache", Type: "performance/md-cache",
			Subvolumes: []string{last.Name}})
		if apply(v, last, side{}); HasTrash(v) {
			last.Set("lease-before-unlink", "on")
		}
	}
	last = addQuota(g, v, last)
	if parse.IsOn(v.Options["features.read-only"]) {
		last = g.Add(&volfile.Node{Name: v.Name + "-read-only", Type: "features/read-only",
			Subvolumes: []string{last.Name}})
		apply(v, last, side{})
	}
	top := g.Add(&volfile.Node{Name: v.Name, Type: "debug/io-stats", Subvolumes: []string{last.Name}})
	apply(v, top, side{})
	setDefaultSnapDir(v, top)
	if WORMPolicy(v) != nil { // so that the call which bricks refuse is the one that fails
		top.Set("strict-write-ordering", "on")
	}
	if v.squashes() {
		top.Set("squashes", "on") // for the mount, which names the user of each request then
	}
	return g
}

func setLosses(v *Volume, n *volfile.Node) {
	if v.Losses > 0 {
		n.Set("losses", strconv.FormatUint(v.Losses, 10))
	}
}

// addClient adds the protocol/client of brick i.
func addClient(g *volfile.Graph, v *Volume, i int) {
	b := v.Bricks[i]
	n := g.Add(&volfile.Node{Name: b.ID, Type: "protocol/client", Options: []volfile.Option{
		{Key: "remote-host", Value: b.Host},
		{Key: "remote-subvolume", Value: b.Path},
		{Key: "volume", Value: v.Name},
		{Key: "volume-id", Value: v.ID},
		{Key: "transport-type", Value: "tcp"},
		{Key: "ping-timeout", Value: "5"},
	}})
	setGraph(v, n)
	if v.InPool && v.Options["client.ssl"] == "" { // with either value, the client proves who it is
		n.Set("transport.socket.ssl-enabled", "off")
	}
	apply(v, n, side{})
}

// setGraph sets the feature level. It sets option graph, unless the bricks are those of the volume's creation, and
// likewise the timeline. Bricks compare all three with those of their clients.
func setGraph(v *Volume, n *volfile.Node) {
	n.Set(feature.Option, v.Level.String())
	if v.Timeline > 0 {
		n.Set("timeline", strconv.FormatUint(v.Timeline, 10))
	}
	if v.Graph > 0 {
		n.Set("graph", strconv.FormatUint(v.Graph, 10))
	}
}

// addReplicate adds the k-th set and returns its name.
func addReplicate(g *volfile.Graph, v *Volume, k int) string {
	var ids []string
	arbiter := false
	for i := k * v.Replica; i < (k+1)*v.Replica; i++ {
		if !v.Bricks[i].Hidden {
			ids = append(ids, v.Bricks[i].ID)
			arbiter = v.IsArbiter(i)
		}
	}
	n := g.Add(&volfile.Node{Name: v.setName(k), Type: "cluster/replicate", Subvolumes: ids})
	n.Set("afr-pending-xattr", strings.Join(ids, ","))
	n.Set("volume-id", v.ID)
	if WORMPolicy(v) != nil {
		n.Set("prepare-all", "on")
	}
	if v.Redundancy > 0 {
		n.Type = "cluster/disperse"
		n.Set("redundancy", strconv.Itoa(v.Redundancy))
		return n.Name
	}
	if arbiter {
		n.Set("arbiter-count", strconv.Itoa(v.Arbiter))
	}
	rule := v.quorumType(len(ids))
	n.Set("quorum-type", rule)
	n.Set("use-anonymous-inode", "yes")
	n.Set("granular-entry-heal", "on")
	apply(v, n, side{})
	n.Set("quorum-type", rule) // the option itself may not be valid for this set
	if text, ok := n.Get("quorum-count"); ok && len(ids) < v.Replica {
		if count, err := strconv.ParseInt(text, 0, 64); err == nil && count > int64(len(ids)) {
			n.Set("quorum-count", strconv.Itoa(len(ids))) // the others follow
		}
	}
	return n.Name
}

// side says whether a graph is a brick's or a client's: their log levels, for example, are different options of the
// same translator.
type side struct{ brick bool }

// apply sets the options of the volume that n's translator has, in the table's order.
func apply(v *Volume, n *volfile.Node, s side) {
	for i := range acting {
		a := &acting[i]
		if a.typ != n.Type || a.on == onBrick && !s.brick || a.on == onClient && s.brick {
			continue
		}
		if value, ok := v.Options[a.key]; ok {
			n.Set(a.opt, value)
		}
	}
}

// setCopies tells distribute or shard that the bricks can copy between the files of a set.
func setCopies(v *Volume, n *volfile.Node) {
	if v.Level >= feature.SharedBlocks && v.Redundancy == 0 {
		n.Set("copy-on-bricks", "on")
	}
}
