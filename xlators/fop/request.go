package fop

// AnyProcess is the Caller.PID of a front end that cannot tell processes apart.
const AnyProcess = 1

// Caller is the user for whom a fop is done. The brick creates objects with the caller's ownership and stamps them with
// the caller's clock, so that all replicas store the same.
type Caller struct {
	UID    uint32
	GID    uint32
	Groups []uint32 // supplementary groups
	PID    uint32   // of the application, or 0 if unknown; no value of it grants anything
	Role   Role
	// Time is the client's clock when the fop was made; it becomes ctime/mtime/atime
	// in trusted.glusterfs.mdata. Zero: the brick's own clock.
	Time Time
	// Writer is the stamp that a change leaves on its file, or 0. client/recovery sets it, and it grants nothing.
	Writer WriterStamp
	// Client names the connection the fop came over; set by protocol/server, 0
	// elsewhere. Lock ownership is (Client, LkOwner).
	Client uint64
	// Mount names the mount that made the connection; set by protocol/server, 0: not known. A mount has several
	// connections to a brick while it changes to another graph. A program's lock belongs to the mount.
	Mount uint64
	// Machine is the same for all connections whose locks count against one limit; set by protocol/server, 0: no limit.
	Machine uint64
	// Host is the name or address of the user's machine, if a front end acts for another than its own. It is not sent.
	Host string
	// Server says that the client runs on a server of the pool; set by protocol/server.
	Server bool
	// Check: a mount leaves it to the brick whether this user may do this. Without it the mount's kernel has decided,
	// and UID may be 0 for any user (xlators/permit).
	Check bool
	// Granted marks a change that the client has buffered against its grant (GrantReq), and that may consume it.
	Granted bool
	// GrantedOn are the sets whose grants cover the change, and what is buffered behind it. It is not sent.
	GrantedOn Sets
}

// LkOwner is the owner of a lock within one client. For a program's lock it is the kernel's lock_owner. A translator
// chooses a number of its own.
type LkOwner uint64

// Req is embedded in every request.
type Req struct {
	// Caller is never nil above posix; several requests may share one.
	Caller *Caller
	// Session, when not 0, is the LockReply.Session of a lock under which this request is made. The request travels
	// over that very connection. It fails with ENOTCONN once the connection is gone, because the lock went with it.
	Session uint64
	// ReadDelegation asks for read delegations on the inodes in the reply. The brick sets IattReadDelegated on those
	// that it grants.
	ReadDelegation bool
	// Later, if it is set, lets write-behind acknowledge the change before the bricks have it. No other translator uses
	// it.
	Later Later
	// Victim, if it is set, is where write-behind describes the file that an Unlink or Rename is to delete, before it
	// calls Later. It is not sent.
	Victim *Iatt
	// Delegate asks for a write delegation although this change itself may not be buffered. It is not sent.
	Delegate bool
	// Acknowledged marks the replay of a change that an application was told has succeeded, so that no quota may refuse
	// it any more. It is not sent.
	Acknowledged bool
	// IfLastWriter makes a replica set refuse a change of data or attributes with ErrOtherWriter if, under the lease,
	// the file has another client's WriterStamp. It is not sent.
	IfLastWriter bool
	// Breaker, if it is set, stops the request after a buffered change has failed. It is not sent.
	Breaker *Breaker
	// AllQuorums asks that every future quorum of a replica set see this change, lock or sync. Any majority guarantees
	// that. Where bricks may serve alone it takes all of them, and otherwise the request fails with ErrDegraded, after
	// which a change may still have taken effect. It is not sent.
	AllQuorums bool
	// Stamp, if set, has the brick record a namespace operation in its journal.
	Stamp *Stamp
	// Append, if set, has the brick keep a receipt. It comes with the request that makes an append part of its file: a
	// Writev, a Mknod with content, or the Setxattr of a sharded file's size. A Truncate with it undoes that append.
	Append *AppendID
	// ID, if set, has the brick keep the outcome of a Link, Unlink, Rmdir or Rename. If an operation takes several of
	// these, none before its commit point may carry the ID.
	ID *RequestID
	// Recovers says that the sender of a Lookup, Opendir or lock request handles ErrRecover.
	Recovers bool
	// Hash is set where distribution chose the subvolume by the hash of the request's (new) name.
	Hash NameHash
	// Guards stand for the locks that a change relies on, on any subvolume. A replica set may have to wait or heal
	// first, so it checks them just before it sends the change. They are not sent.
	Guards Guards
	// Trailing, if it is set, lets the queue of a slow arbiter answer before the brick has. Only a replica set sets it,
	// for that queue (cluster/trail). It is not sent.
	Trailing *Trailing
}

// WantsDelegation reports whether the lock that is taken for this request should come with a write delegation.
func (q *Req) WantsDelegation() bool { return q.Delegate || q.Later != nil }

// A Role says on whose behalf a request is made. The client declares it, and xlators/permit checks that the connection
// may assume it. GlusterFS uses negative process IDs for this; here they have no meaning.
type Role uint8

const (
	// Program is an application that uses the volume. It is subject to size limits and to the migration guard.
	Program Role = iota
	// Translator is a client's own bookkeeping, such as reopening a file or creating a linkto file. Every client may
	// assume this role, within the limits of its rights.
	Translator
	// Healer repairs replicas. It requires unrestricted rights, since a partial heal would damage the inode.
	Healer
	// Mover is a rebalance process. Only the servers of the pool may assume this role.
	Mover
)

// OwnRequest returns the header of a request in the role Translator and in no user's name. Even bricks that squash
// users let it open an inode, so a front end that opens one for a program must have checked that the program may.
func OwnRequest() Req { return Req{Caller: &Caller{Role: Translator}} }

// ByHealer reports whether a request is a healer's.
func (q *Req) ByHealer() bool { return q.Caller != nil && q.Caller.Role == Healer }

// ByProgram reports whether a request is an application's, as opposed to one of gofs's own.
func (q *Req) ByProgram() bool { return q.Caller == nil || q.Caller.Role == Program }

// Later is called by a translator that is about to buffer a change of the given inode. If it returns nil, the change
// must be synchronous. Otherwise done is called exactly once, possibly before the fop returns: with nil when the bricks
// have the change, with the error if it has failed, or with nil if it is not buffered after all.
//
// It neither blocks nor calls a translator, so it may be called with locks held.
type Later func(GFID) (done func(error))

// NameHash is the hash by which dht chose a subvolume for a name. If the directory's range on the brick does not
// include it, the client's layout is stale. The brick then returns EREMCHG rather than create the name or report it
// missing.
type NameHash struct {
	Known  bool
	Sum    uint32
	Commit uint32 // what the directory's layout must have there as its commit hash; NoCommit: anything
	// If Versioned is set, the layout must also have this Version.
	Versioned bool
	Version   uint64
	// Sole asks instead that the request's directories have no copy on another subvolume: the parents of its names, or
	// the directory that it changes or lists. Bricks check it from feature.SoleDirectories on.
	Sole bool
}

// IfSole returns the NameHash that asks only for sole directories.
func IfSole() NameHash { return NameHash{Known: true, Commit: NoCommit, Sole: true} }

// NoCommit is the commit hash of layouts with which names may be on any subvolume.
const NoCommit = 1

// Header returns the part that all requests have, to be changed in a copy of a request.
func (q *Req) Header() *Req { return q }

// With returns a copy of the request q with the header h.
func With[Q any, P interface {
	*Q
	Header() *Req
}](q P, h Req) P {
	c := *q
	*P(&c).Header() = h
	return &c
}

// Xattr is one extended attribute, or one key of an xattrop with its delta.
type Xattr struct {
	Name  string
	Value []byte
}

// XattrOf returns the value of name in xs, and whether it is there.
func XattrOf(xs []Xattr, name string) ([]byte, bool) {
	for i := range xs {
		if xs[i].Name == name {
			return xs[i].Value, true
		}
	}
	return nil, false
}

// Lock asks that a new inode be created with an exclusive whole-file inodelk already granted. No other client knows the
// inode yet, so this always succeeds.
type Lock struct {
	Domain          string
	Owner           LkOwner
	WriteDelegation bool // as in InodelkReq; granted by IattWriteDelegated in the reply
}

// Empty answers the fops that return nothing but an error.
type Empty struct{}
