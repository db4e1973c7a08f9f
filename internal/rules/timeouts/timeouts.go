// Package timeouts has the durations that must stay in order across machines.
//
// A client holds rights that let it act without asking a brick. If a brick cannot reach the client to recall one, it
// waits until the client has stopped using it. So each right has a time on the client and a longer one on the brick.
// The clocks need not agree, but must run at about the same rate. TestOrder lists the inequalities.
//
// Leases, turns and shard locks have no such times. They end with the connection, and bricks refuse changes that were
// sent under them.
//
// Users can set four of the values, the first three within GlusterFS's ranges:
//
//	network.ping-timeout        Ping       Distrust follows it
//	cluster.post-op-delay-secs  LeaseIdle  SyncFailure follows it
//	network.frame-timeout       Frame      any value is safe, but a short one ejects bricks whose disks only pause
//	outage-timeout (mount)      Outage     any value is safe; beyond SilentLocks, programs with locks may be evicted,
//	                                       and beyond Orphan, unlinked open files give errors
//
// One mount can change the first two with xlator-option, but client/volume does not let it outlast the bricks.
//
// Clients and bricks of different releases work together, so a change here is a change of the protocol.
package timeouts

import "time"

// Silent peers and write delegations.
const (
	// Heartbeat is the longest interval at which each end of a connection sends something, and checks for silence.
	Heartbeat = time.Second
	// Ping is the default for how long a brick may be silent before a client gives it up, and stops using its write
	// delegations.
	Ping = 5 * time.Second
	// SilentHolder is how long a client may be silent before a brick disconnects it, if another client waits for it.
	SilentHolder = Ping + Heartbeat
	// SilentClient is the same if nobody waits.
	SilentClient = 2 * Ping
	// WriteRecall is how long a brick waits for a write delegation from a client that stays connected.
	WriteRecall = SilentClient + 2*Heartbeat
	// Frame is the default for how long a disk may write nothing before its brick says that it hangs. Clients of 0.10
	// also eject a brick if a request has taken that long.
	Frame = 2 * Ping
	// Relay is how long a brick waits for the data of a write from another brick, before it asks the client for it.
	Relay = 3 * Heartbeat
	// SnapshotHold is when mounts and bricks that were frozen for a snapshot resume by themselves.
	SnapshotHold = Frame - 2*Heartbeat
)

// Distrust returns for how long a brick that has revoked a write delegation sends its inode's users to the other
// bricks. The holder may go on writing to those, and blames this brick only after ping, the volume's ping timeout.
func Distrust(ping time.Duration) time.Duration { return WriteRecall + max(ping-Ping, 0) }

// Cached marks, read delegations and names.
const (
	// MarkWatch is how long a client may rely on marks that it has read with a watch, counted from its request. It is
	// also how soon a client learns that it has missed a recall, and so how long a brick waits for a reader. It equals
	// the kernel's attribute timeout.
	MarkWatch = time.Second
	// ReadRevocation is how long a brick remembers read delegations after it has begun to revoke them all.
	ReadRevocation = 2 * MarkWatch
	// Contended is how long a brick grants no delegation on an inode after a recall.
	Contended = 2 * time.Second
	// DelegationRetry is how long a client waits before it asks for a write delegation again.
	DelegationRetry = Contended + 100*time.Millisecond
	// NameGuarantee is how long a brick grants no write delegation on a directory after it has recalled a read
	// delegation on it, or has set fop.LookupReply.NameCacheable. Meanwhile no name disappears from it without a recall
	// of its inode.
	NameGuarantee = 10 * time.Second
	// NameBinding is how long a client caches a name on the strength of that guarantee.
	NameBinding = NameGuarantee - 2*MarkWatch
)

// Space grants and quota reservations.
const (
	// GrantRenewal is the longest interval between renewals of a grant, which is also how a client learns of a recall.
	GrantRenewal = time.Second
	// GrantRecall is how long a brick that is short of space waits for clients to return their grants.
	GrantRecall = 3 * GrantRenewal
	// Quota is how long a client may rely on the limits in a fop.QuotaReply, counted from its request.
	Quota = 2 * time.Second
	// QuotaRenewal is the longest interval between renewals, and so how soon an unused reservation is returned.
	QuotaRenewal = Quota / 4
)

// Syncs under a lease.
const (
	// LeaseIdle is the default for how long a client keeps an unused lease before it syncs and releases it.
	LeaseIdle = time.Second
	// LeaseSync is how often the writes under a lease in use are made durable.
	LeaseSync = time.Minute
)

// SyncFailure returns for how long a brick fails all syncs after one has failed. The kernel reports a lost write only
// once, and its client must hear of it at its next sync. idle is the volume's LeaseIdle, at most 1e9 seconds.
func SyncFailure(idle time.Duration) time.Duration { return 2 * (LeaseSync + max(idle-LeaseIdle, 0)) }

// A client that has lost its connections.
const (
	// Grace is for how long a mount asks bricks to keep its open files and locks, in whole seconds. The network may
	// come back, or another process take the mount over.
	Grace = 5 * time.Second
	// MaxGrace bounds what a client may ask for, and so how long a dead one keeps others from what it has locked.
	// A mount that is being upgraded gets that much.
	MaxGrace = 30 * time.Second
	// Outage is the default for how long a client pauses its programs. It is GlusterFS's default ping timeout.
	Outage = 42 * time.Second
	// SilentLocks is how long after its last sign of life a client keeps its programs' locks, unless it is known to be
	// dead. By then it has given the bricks up, and the calls that it has paused have failed.
	SilentLocks = Ping + Outage + 2*Reconnect
	// Orphan is how long after the grace period an unlinked file stays open. Unlike a lock, that holds up nobody.
	Orphan = time.Minute
)

// Restarts and changes of rights.
const (
	// Reconnect is the longest pause between a client's attempts to connect.
	Reconnect = time.Second
	// Reopen is how long clients have to reopen their files after a brick has restarted. Until then the brick assumes
	// that any file may be open, and keeps the unlinked ones.
	Reopen = 10 * Reconnect
	// RightsNotice is how long a connected client that had no restrictions may still send its buffered changes.
	RightsNotice = 2 * time.Second
	// Demotion is how long geo-replication waits between making a volume read-only and preserving its files.
	Demotion = RightsNotice + time.Second
)

// Foreign is for how long a brick hides what another program has put directly on it, and may still be making.
const Foreign = time.Second
