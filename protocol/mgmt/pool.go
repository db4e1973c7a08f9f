package mgmt

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// Commands about the pool and its nodes.
var (
	// NodeInfo asks a daemon which node it is.
	NodeInfo = Method[None, *Node]{"node", Anyone}
	// PoolList lists the nodes; the daemon's own is the last one.
	PoolList = Method[None, []Peer]{"pool list", Servers}
	// PeerProbe takes the daemon at a host into the pool.
	PeerProbe = Method[NameReq, *ProbeReply]{"peer probe", Root}
	// PeerAccept lets the daemon, which is alone, be probed during the next hour.
	PeerAccept = Method[None, None]{"peer accept", Root}
	// PeerConfirm gives the pool that has probed the daemon in its first hour all rights on its machine.
	PeerConfirm = Method[None, None]{"peer confirm", Root}
	// PeerDetach takes a node out of the pool.
	PeerDetach = Method[DetachReq, *DetachReply]{"peer detach", Root}
	// PeerRename replaces addresses or host names of nodes throughout the configuration, all or none of them.
	PeerRename = Method[RenameReq, None]{"peer rename", Root}
	// PeerInvite makes an invitation for a machine on a network that is not trusted.
	PeerInvite = Method[None, *Invitation]{"peer invite", Root}
	// PeerUseInvitation takes this node into the pool of the daemon that has made the invitation.
	PeerUseInvitation = Method[UseInvitationReq, None]{"peer join", Root}
	// PeerAdmit asks the daemon that has made an invitation to take the asking one into its pool.
	PeerAdmit = Method[AdmitReq, None]{"admit", Anyone}
	// ClusterRecover makes the daemon's node the only one that decides, after a majority was lost for good.
	ClusterRecover = Method[None, None]{"cluster recover", Root}
	// ClusterRekey gives the pool a new secret, and so a new authority.
	ClusterRekey = Method[None, None]{"cluster rekey", Root}
	// PeerGreeting asks a daemon, of any pool, whether it may be taken into another one.
	PeerGreeting = Method[None, *Greeting]{"greeting", Anyone}
	// PeerJoin makes a daemon that is alone and has no volumes a node of a pool. The two daemons have no secret in
	// common yet, so the handler itself decides who may ask; see Greeting.Refusal.
	PeerJoin = Method[JoinReq, None]{"join", Anyone}
)

// Calls between the daemons of a pool. Volumes and commands of the log travel in the configuration's own JSON.
var (
	// MemberPing is answered at once.
	MemberPing = Method[None, None]{"peer ping", Members}
	// MemberCommit appends a command to the pool's log. Only the leader can.
	MemberCommit = Method[json.RawMessage, *CommitReply]{"peer commit", Members}
	// MemberIndex asks the leader for the newest log entry that its state contains. Other nodes refuse.
	MemberIndex = Method[None, *CommitReply]{"peer index", Members}
	// MemberAnnounce has a node renew its record in the configuration, which it otherwise does once a second.
	MemberAnnounce = Method[None, None]{"peer announce", Members}
	// MemberTerm asks a node for its current term of Raft.
	MemberTerm = Method[None, uint64]{"peer term", Members}
	// MemberTransferLead makes the leader give the lead to the node with that UUID. Other nodes refuse.
	MemberTransferLead = Method[NameReq, None]{"peer hand over", Members}
	// MemberLocate tells a node where to try others (IP:port, by UUID) before the configuration says so.
	MemberLocate = Method[map[string]string, None]{"peer locate", Members}
	// MemberDetached tells a node that it is no longer of the pool.
	MemberDetached = Method[None, None]{"peer detached", Members}
	// MemberReadmit tells a node to forget its log and to be given the pool's anew.
	MemberReadmit = Method[JoinReq, None]{"peer readmit", Members}

	// MemberUsedBricks returns those of a node's prospective bricks that are not empty.
	MemberUsedBricks = Method[NewBricksReq, []UsedBrick]{"peer used bricks", Members}
	// MemberExistingFiles examines files in a prospective brick.
	MemberExistingFiles = Method[ExistingFilesReq, []ExistingFile]{"peer existing files", Members}
	// MemberScanBricks refuses prospective bricks that use a GlusterFS feature that gofs lacks. It returns warnings.
	MemberScanBricks = Method[NewBricksReq, []string]{"peer scan bricks", Members}
	// MemberPrepare makes and marks the directories of new bricks on a node.
	MemberPrepare = Method[PrepareReq, None]{"peer prepare", Members}
	// MemberUnprepare takes back what MemberPrepare did for the command with this name (PrepareReq.Order), if the
	// bricks did not come to be.
	MemberUnprepare = Method[NameReq, None]{"peer unprepare", Members}
	// MemberCheckStart refuses if a brick on a node cannot be the volume's.
	MemberCheckStart = Method[AwaitReq, None]{"peer check start", Members}
	// MemberAwait waits until a node's bricks are as the configuration says.
	MemberAwait = Method[AwaitReq, None]{"peer await", Members}
	// MemberHooks has a node run its pre hook scripts, or queue its post scripts.
	MemberHooks = Method[HookReq, HookReply]{"peer hooks", Members}
	// MemberStatus is VolumeStatus of a node's own bricks.
	MemberStatus = Method[StatusReq, *StatusReply]{"peer status", Members}
	// MemberAskBricks passes a question on to a node's bricks.
	MemberAskBricks = Method[BrickAsk, []BrickAnswer]{"peer ask bricks", Members}
	// MemberHealer asks for the state of a node's heal daemon.
	MemberHealer = Method[None, *ProcessState]{"peer healer", Members}
)

// Node is what a daemon says of itself.
type Node struct {
	UUID    string `json:"uuid"`
	Host    string `json:"host"` // its --address, or "" for all of the machine's
	Version string `json:"version"`
	Key     string `json:"key"` // the fingerprint of its key
	// Leaderless: it knows no leader of its pool, and so may have missed changes of the configuration.
	Leaderless bool `json:"leaderless,omitempty"`
}

// Peer is one node of the pool as the daemon that was asked sees it.
type Peer struct {
	UUID      string   `json:"uuid"`
	Host      string   `json:"hostname"`
	Others    []string `json:"otherNames,omitempty"`
	Self      bool     `json:"self,omitempty"` // the daemon that was asked
	Connected bool     `json:"connected"`
	State     string   `json:"state"`           // Peer in Cluster, or Probe Sent to Peer until it has joined
	Since     string   `json:"since,omitempty"` // RFC 3339: when Connected last changed, as far as known
	Voter     bool     `json:"voter"`           // takes part in deciding
	Leader    bool     `json:"leader,omitempty"`
	Key       string   `json:"key,omitempty"` // the fingerprint of its key
	Version   string   `json:"version,omitempty"`
	// Levels are the feature levels that its daemon supports.
	Levels feature.Range `json:"levels"`
}

// ProbeReply is the outcome of a probe that was not refused.
type ProbeReply struct {
	Code    int    `json:"code"`    // GlusterFS's: 0 done, 1 localhost, 2 known already
	Message string `json:"message"` // "" for done
	// Key is the fingerprint of a new node's key, which that node shows as Node.Key.
	Key string `json:"key,omitempty"`
}

// Invitation is for one machine, and holds for an hour.
type Invitation struct {
	Token string `json:"token"`          // the fingerprint of the node's key, a dash, and a secret
	Host  string `json:"host,omitempty"` // a name of the node, for an invited machine to mount from
}

// NewInvitation is from the node whose key has that fingerprint.
func NewInvitation(key, secret string) *Invitation { return &Invitation{Token: key + "-" + secret} }

// SplitToken returns what an invitation's token is made of.
func SplitToken(token string) (key, secret string, err error) {
	i := strings.LastIndexByte(token, '-')
	if i < 0 {
		return "", "", Errorf(
			"not a valid invitation; create one on a server with 'gofs peer invite' or 'gofs client invite'")
	}
	return token[:i], token[i+1:], nil
}

// UseInvitationReq names the node that has made an invitation.
type UseInvitationReq struct {
	Host  string `json:"hostname"`
	Token string `json:"token"`
}

// AdmitReq has the secret of an invitation.
type AdmitReq struct {
	Secret string `json:"secret"`
}

// RenameReq lists the hosts to replace.
type RenameReq struct {
	Renames []Rename `json:"renames"`
}

// A Rename replaces one address or host name of a node. The node's daemon must answer at New.
type Rename struct {
	Old string `json:"old"`
	New string `json:"new"`
}

// DetachReq asks to take a node out of the pool.
type DetachReq struct {
	Host  string `json:"hostname"`
	Force bool   `json:"force,omitempty"`
}

// DetachReply is the result of a detach.
type DetachReply struct {
	// Warning says where the node's credentials may still work. Without Force, that is an error instead.
	Warning string `json:"warning,omitempty"`
}

// CommitReply tells where a command is in the log.
type CommitReply struct {
	Index     uint64 `json:"index"`
	NotLeader bool   `json:"notLeader,omitempty"` // nothing was done
	Refusal   string `json:"refusal,omitempty"`   // it does not fit the state
	Unknown   string `json:"unknown,omitempty"`   // why it is not known whether it was done
}

// Answered reports whether a leader has taken or refused the command.
func (r *CommitReply) Answered() bool { return !r.NotLeader && r.Unknown == "" }

// NewBricksReq names the prospective bricks of a new volume. Each node looks at its own.
type NewBricksReq struct {
	Dispersed bool    `json:"dispersed,omitempty"`
	Bricks    []Brick `json:"bricks"`
}

// UsedBrick is a prospective brick that already holds something.
type UsedBrick struct {
	Brick
	VolumeID  string `json:"volumeID,omitempty"`  // of the volume that it has belonged to
	GlusterID string `json:"glusterID,omitempty"` // its volume ID, if it comes from GlusterFS
	Sharded   bool   `json:"sharded,omitempty"`   // it has sharded files
	Quota     string `json:"quota,omitempty"`     // GlusterFS's quota version, if it had quota enabled
	// For a dispersed volume: some of its fragments, and the path of a file that is not one.
	Samples []FragmentSample `json:"samples,omitempty"`
	Plain   string           `json:"plain,omitempty"`
}

// ExistingFilesReq asks for the entries of directories, and the checksums of other files. Paths that the brick lacks
// are skipped.
type ExistingFilesReq struct {
	Brick string   `json:"brick"`
	Paths [][]byte `json:"paths"` // relative to it; they need not be UTF-8
}

// An ExistingFile is a file or directory in a prospective brick.
type ExistingFile struct {
	Path []byte `json:"path"`
	Mode uint32 `json:"mode"` // with the type
	UID  uint32 `json:"uid,omitempty"`
	GID  uint32 `json:"gid,omitempty"`
	Size int64  `json:"size,omitempty"` // 0 for a directory
	Sum  []byte `json:"sum,omitempty"`  // nil for a directory's entry
}

// A FragmentSample is the trusted.ec xattrs of a fragment, and its last 512 bytes.
type FragmentSample struct {
	GFID    string `json:"gfid"`
	Config  []byte `json:"config"`
	Version uint64 `json:"version"`
	Size    uint64 `json:"size"`
	Last    []byte `json:"last"`
}

// PrepareReq asks to prepare bricks of a volume.
type PrepareReq struct {
	Order  string          `json:"order"`  // names this request to Unprepare
	Volume json.RawMessage `json:"volume"` // with no other bricks than these
	Force  bool            `json:"force,omitempty"`
	// Joins: the volume is in use, and the bricks are to be filled by healing.
	Joins bool `json:"joins,omitempty"`
	// Empty: the volume is in use, and what the bricks hold would come among its files.
	Empty bool `json:"empty,omitempty"`
	// Same: they are the volume's already, and may hold what they held.
	Same bool `json:"same,omitempty"`
	// Strict: where they are is checked even so.
	Strict bool `json:"strict,omitempty"`
}

// AwaitReq waits for a volume's bricks.
type AwaitReq struct {
	Volume string `json:"volume"`
	Index  uint64 `json:"index"` // of the log, to be applied first
	Gone   bool   `json:"gone"`  // wait for their end instead of their start
	// Paths are those of the bricks that are waited for; none: all that are to run.
	Paths []string `json:"paths,omitempty"`
	// Timeout, if not zero, makes the node give up. One that cannot write its log would otherwise wait forever.
	Timeout time.Duration `json:"timeout,omitempty"`
}

// HookReq tells a node about a command that its hook scripts may want to know of.
type HookReq struct {
	Volume   string   `json:"volume"`
	Commands []string `json:"commands"`       // the names of their directories, such as add-brick
	Args     []string `json:"args,omitempty"` // for the scripts, after --volname
	Post     bool     `json:"post,omitempty"` // the command has succeeded
	Index    uint64   `json:"index"`          // of the log, to be applied before a script runs
}

// HookReply answers a HookReq without Post.
type HookReply struct {
	HasPost bool `json:"hasPost,omitempty"` // the node has post scripts for the command
	Busy    bool `json:"busy,omitempty"`    // it ran nothing, because other pre scripts for the volume are running
}

// JoinReq asks a daemon that is alone to become a node of a pool.
type JoinReq struct {
	Pool  string   `json:"pool"`            // UUID
	Key   []byte   `json:"key"`             // the pool's first secret
	Later [][]byte `json:"later,omitempty"` // those that followed it
	Life  int      `json:"life"`            // how often the daemon has been taken into the pool
	Seeds []string `json:"seeds"`           // where its daemons listen, IP:port
	Hosts []string `json:"hosts"`           // names of the daemon that is asked
	Addr  string   `json:"addr"`            // where it listens, IP:port
}

// Greeting is what a daemon says of itself to one that may want it in its pool.
type Greeting struct {
	UUID    string `json:"uuid"`
	Version string `json:"version"`
	// Levels are the feature levels that it supports.
	Levels feature.Range `json:"levels,omitzero"`
	// State is its mgmt.Version.
	State   int    `json:"state"`
	Pool    string `json:"pool"` // UUID of its pool, "" if it has never been in one
	Nodes   int    `json:"nodes"`
	Volumes int    `json:"volumes"`
	// Refusal says why it would refuse PeerJoin from this caller, and what to do; "": it would not.
	Refusal string `json:"refusal,omitempty"`
	// InUse: it has devices, logins or invited machines of its own.
	InUse bool `json:"inUse,omitempty"`
}

// Fresh tells whether the daemon may be taken into a pool.
func (g *Greeting) Fresh() bool { return g.Nodes <= 1 && g.Volumes == 0 }
