package volgen

import "github.com/gofs/gofs/internal/rules/feature"

// Which graphs' translator an option is for, where both have one.
const (
	onBoth = iota
	onBrick
	onClient
)

// spec is an option that gofs acts on.
type spec struct {
	key  string // of volume set
	typ  string // the translator's type; "": the daemons act on it, and it is in no volfile
	opt  string // the translator's own key
	kind kind
	min  float64  // with max, the range of a number; both 0: no limit
	max  float64  // inf: only min counts
	list []string // the values of an enum
	on   int
	doc  string // one line for "volume set help"

	def   string        // the default, or unset, if GlusterFS lacks the option; otherwise that is in table
	level feature.Level // from which the option may be set
}

const (
	inf   = 1 << 53
	inf32 = 1<<32 - 2 // the largest user or group
)

var logLevels = []string{"DEBUG", "WARNING", "ERROR", "INFO", "CRITICAL", "NONE", "TRACE"}

// The options of bit rot detection.
const (
	Bitrot         = "features.bitrot"
	Scrub          = "features.scrub"
	ScrubThrottle  = "features.scrub-throttle"
	ScrubFrequency = "features.scrub-freq"
	// ScrubPaused is the value of Scrub that suspends the schedule.
	ScrubPaused = "pause"
)

// The options of automatic repair and balancing.
const (
	AutoRepair          = "cluster.auto-repair"
	AutoRepairDiskDelay = "cluster.auto-repair-disk-delay"
	AutoRepairNodeDelay = "cluster.auto-repair-node-delay"
	AutoBalance         = "cluster.auto-balance"
	AutoBalanceDelay    = "cluster.auto-balance-delay"
	longestDelay        = 365 * 86400 // seconds
)

// acting holds the options that have a meaning in gofs. Those of clients hold from their next graph, those of a
// brick's disk from its next start, and the other ones of bricks at once.
var acting = []spec{
	{key: "cluster.lookup-optimize", typ: "cluster/distribute", opt: "lookup-optimize", kind: boolean,
		doc: "Trust the directory layout: if a name is missing on its hashed subvolume, do not search the others."},
	{key: "cluster.min-free-disk", typ: "cluster/distribute", opt: "min-free-disk", kind: percentOrSize, max: 100,
		doc: "New files avoid subvolumes with less free space than this. A number below 100 is a percentage."},
	{key: "cluster.min-free-inodes", typ: "cluster/distribute", opt: "min-free-inodes", kind: percent, max: 100,
		doc: "New files avoid subvolumes with a lower percentage of free inodes than this."},
	{key: "cluster.subvols-per-directory", typ: "cluster/distribute", opt: "directory-layout-spread", kind: number,
		min: 1, max: inf, doc: "Number of subvolumes that the files of a directory are spread over. " +
			"Without it, a subtree stays on one until it outgrows it."},
	{key: SoleDirectories, typ: "cluster/distribute", opt: "sole-directories", kind: boolean, def: "on",
		level: feature.SoleDirectories,
		doc: "Create a directory only on its own set, until another one needs it. If you turn this off, " +
			"a full heal gives the existing ones a copy on every set, as GlusterFS expects."},
	{key: "cluster.rsync-hash-regex", typ: "cluster/distribute", opt: "rsync-hash-regex", kind: regex,
		doc: "Temporary file names that match this expression are hashed by its first capture group."},
	{key: "cluster.extra-hash-regex", typ: "cluster/distribute", opt: "extra-hash-regex", kind: regex,
		doc: "Like cluster.rsync-hash-regex, for the temporary files of another application."},
	{key: "cluster.randomize-hash-range-by-gfid", typ: "cluster/distribute", opt: "randomize-hash-range-by-gfid",
		kind: boolean, doc: "Choose the first subvolume of a new directory's layout by GFID instead of by path."},
	{key: "cluster.weighted-rebalance", typ: "cluster/distribute", opt: "weighted-rebalance", kind: boolean,
		doc: "Weight the layouts of new directories by subvolume size."},
	{key: "cluster.ensure-durability", typ: "cluster/distribute", opt: "ensure-durability", kind: boolean,
		doc: "Sync namespace operations that span subvolumes to disk, so that a power failure cannot lose a synced " +
			"file."},

	{key: "cluster.read-subvolume", typ: "cluster/replicate", opt: "read-subvolume", kind: text,
		doc: "Preferred brick (VOL-client-N) for reads, as long as its copy is up to date."},
	{key: "cluster.read-subvolume-index", typ: "cluster/replicate", opt: "read-subvolume-index", kind: number, min: -1,
		max: inf, doc: "Preferred brick for reads, by its index in the replica set; -1 for none."},
	{key: "cluster.read-hash-mode", typ: "cluster/replicate", opt: "read-hash-mode", kind: number, max: 5,
		doc: "Which up-to-date brick to read from: the first (0), one for each file (1), one for each file and " +
			"client (2), the least busy (3), the fastest (4), or the best in both (5). Unless it is set, it is 1, " +
			"except that reads which wait for a disk are spread over all of them."},
	{key: "cluster.quorum-type", typ: "cluster/replicate", opt: "quorum-type", kind: enum,
		list: []string{"none", "auto", "fixed", Witness}, doc: "How many bricks of a set must be up: more than half " +
			"(auto), cluster.quorum-count of them (fixed), or any, which risks split-brain (none). For sets of two " +
			"the default is witness: either one, if the pool confirms that it is up to date."},
	{key: "cluster.quorum-count", typ: "cluster/replicate", opt: "quorum-count", kind: number, min: 1, max: inf,
		doc: "Number of bricks that must be up when cluster.quorum-type is fixed."},
	{key: "cluster.choose-local", typ: "cluster/replicate", opt: "choose-local", kind: boolean,
		doc: "Prefer reading from an up-to-date brick on the client's own machine. Unless it is set, the other " +
			"bricks help when that one's disk is the limit."},
	{key: "cluster.trailing-arbiter", typ: "cluster/replicate", opt: "trailing-arbiter", kind: enum,
		list: []string{"auto", "always", "never"}, def: "auto", doc: "Do not wait for the arbiter while the data " +
			"bricks agree; auto applies that if it is " +
			"at least 5 ms slower than they are."},
	{key: "cluster.post-op-delay-secs", typ: "cluster/replicate", opt: "post-op-delay-secs", kind: seconds, max: inf,
		doc: "Seconds to keep an idle lock and its dirty flags before releasing them."},

	{key: "network.ping-timeout", typ: "protocol/client", opt: "ping-timeout", kind: duration, min: 1, max: 1013,
		doc: "Seconds without a response after which a brick is considered offline."},
	{key: "network.frame-timeout", typ: "protocol/client", opt: "frame-timeout", kind: duration, max: 86400,
		doc: "Seconds that a disk may write nothing while requests wait, before its brick is treated as offline, " +
			"provided that the rest of the replica set can continue without it; 0 for no limit."},
	{key: IdleTimeout, opt: "idle-timeout", kind: duration, max: 86400, def: unset, level: feature.IdleConnections,
		doc: "Seconds after which a client closes a connection that it does not use, except to the first set; 0 for " +
			"never. Without it, that is 300 in a volume of more than 8 sets, and otherwise never."},
	{key: "network.relay-writes", typ: "protocol/client", opt: "relay-writes", kind: enum,
		list: []string{"auto", "always", "never"}, def: "auto",
		doc: "Send a large write to one replica, which passes it on to the others; auto does so when it is faster."},

	{key: "storage.health-check-interval", typ: "storage/posix", opt: "health-check-interval", kind: duration,
		max: 86400, doc: "Seconds between health checks of a brick's disk; 0 disables them."},
	{key: "storage.health-check-timeout", typ: "storage/posix", opt: "health-check-timeout", kind: seconds, max: inf,
		doc: "Seconds that a disk may write nothing during a health check, before its brick goes offline; 0 for no " +
			"limit."},
	{key: "storage.owner-uid", typ: "storage/posix", opt: "brick-uid", kind: number, min: -1, max: inf32,
		doc: "Owner (UID) to set on the volume's root directory when a brick starts; -1 leaves it unchanged."},
	{key: "storage.owner-gid", typ: "storage/posix", opt: "brick-gid", kind: number, min: -1, max: inf32,
		doc: "Group (GID) to set on the volume's root directory when a brick starts; -1 leaves it unchanged."},
	{key: "storage.reserve", typ: "storage/posix", opt: "reserve", kind: percentOrSize, max: 100, doc: "Space to " +
		"keep free on a brick's disk: a percentage, or a size if it has a unit or exceeds 100; 0 for none."},
	{key: "storage.create-mask", typ: "storage/posix", opt: "create-mask", kind: number, max: 0777,
		doc: "Maximum permissions of new files."},
	{key: "storage.create-directory-mask", typ: "storage/posix", opt: "create-directory-mask", kind: number, max: 0777,
		doc: "Maximum permissions of new directories."},
	{key: "storage.force-create-mode", typ: "storage/posix", opt: "force-create-mode", kind: number, max: 0777,
		doc: "Permission bits that are always set on new files."},
	{key: "storage.force-directory-mode", typ: "storage/posix", opt: "force-directory-mode", kind: number, max: 0777,
		doc: "Permission bits that are always set on new directories."},
	{key: "network.inode-lru-limit", typ: "storage/posix", opt: "inode-lru-limit", kind: number, max: 1048576,
		doc: "Maximum number of unused inodes that a brick caches; 0 for no limit."},
	{key: "storage.gfid2path", typ: "storage/posix", opt: "gfid2path", kind: boolean,
		doc: "Record each file's parent directory and name in an extended attribute."},

	{key: Bitrot, typ: "storage/posix", opt: "bitrot", kind: boolean, doc: "Keep a checksum for every block and " +
		"verify all reads. Turning it off discards the checksums. On for new volumes."},
	{key: Scrub, opt: "scrub", kind: enum, list: []string{"Active", "Inactive", ScrubPaused, "false"},
		doc: "With the value pause, no scrub is started. Set by volume bitrot."},
	{key: ScrubThrottle, opt: "scrub-throttle", kind: enum, list: []string{"lazy", "normal", "aggressive"},
		doc: "How aggressively a scrub competes with applications for I/O."},
	{key: ScrubFrequency, opt: "scrub-freq", kind: enum,
		list: []string{"hourly", "daily", "weekly", "biweekly", "monthly"},
		doc:  "Time from the end of one scrub to the start of the next."},

	{key: "diagnostics.brick-log-level", typ: "debug/io-stats", opt: "log-level", kind: enum, list: logLevels,
		on: onBrick, doc: "Log level of the bricks."},
	{key: "diagnostics.client-log-level", typ: "debug/io-stats", opt: "log-level", kind: enum, list: logLevels,
		on: onClient, doc: "Log level of mounts, unless they set the log-level mount option."},

	{key: "performance.stat-prefetch", typ: "performance/md-cache", opt: "stat-prefetch", kind: boolean,
		doc: "Mounts cache attributes, lookups and listings under a read delegation, until a brick recalls it."},
	{key: "performance.read-ahead", typ: "performance/md-cache", opt: "read-ahead", kind: boolean,
		doc: "Clients fetch data ahead of sequential readers, from all copies. It needs performance.stat-prefetch."},
	{key: "performance.write-behind", typ: "performance/write-behind", opt: "write-behind", kind: boolean,
		doc: "Write-back caching: under a delegation, mounts acknowledge writes before they reach the bricks."},
	{key: "performance.write-back", typ: "debug/io-stats", opt: "write-back", kind: enum,
		list: []string{"auto", "always", "never"}, on: onClient, def: "auto",
		doc: "Whether close and namespace operations return before the bricks have the change. With auto they do if " +
			"sync, umount and shutdown wait for the mount. With never, closed files survive a client crash."},
	{key: "performance.strict-write-ordering", typ: "debug/io-stats", opt: "strict-write-ordering", kind: boolean,
		on:  onClient,
		doc: "Close and namespace operations wait for the bricks on every mount, whatever its write-back setting."},
	{key: "features.quota-deem-statfs", typ: "features/quota", opt: "deem-statfs", kind: boolean,
		doc: "In a directory with a quota, df shows that instead of the size of the volume. " +
			"volume quota enable turns it on."},
	{key: "features.default-soft-limit", opt: "default-soft-limit", kind: percent, max: 100,
		doc: "Percentage of a quota from which it is reported as nearly full, unless it has a soft limit of its own."},
	{key: "features.shard", typ: "features/shard", opt: "shard", kind: boolean,
		doc: "Cut new files into shards, which are spread over the volume. Existing files stay as they are."},
	{key: "features.shard-block-size", typ: "features/shard", opt: "shard-block-size", kind: byteSize, min: 4 << 20,
		max: 4 << 40, doc: "Size of the shards of new files, from 4MB to 4TB."},
	{key: Trash, typ: "features/trash", opt: "trash", kind: boolean,
		doc: "Keep deleted and replaced files in .trashcan; see gofs volume trash."},
	{key: TrashExcludes, typ: "features/trash", opt: "trash-eliminate-path", kind: patterns,
		doc: "Comma-separated paths and wildcards, such as /tmp,*.o, whose files are deleted at once."},
	{key: TrashMaxFile, typ: "features/trash", opt: "trash-max-filesize", kind: byteSize,
		doc: "Larger files are deleted at once; 0 for no limit."},
	{key: TrashMaxAge, opt: "trash-max-age", kind: duration, max: 100 * longestDelay, def: "7d",
		doc: "How long deleted files are kept, such as 12h or 30d; 0 for no limit."},
	{key: TrashMaxSize, opt: "trash-max-size", kind: byteSize, def: "0",
		doc: "Beyond this size, the oldest files in the trash are deleted early; 0 for no limit."},
	{key: WORM, opt: "worm", kind: boolean,
		doc: "Files can be created and written, but never changed afterwards, renamed or deleted."},
	{key: WORMFiles, opt: "worm-file-level", kind: boolean,
		doc: "New files are sealed by chmod a-w or after the auto-commit period, and then retained."},
	{key: WORMObjectLock, opt: "worm-object-lock", kind: boolean, def: "off", level: feature.S3,
		doc: "S3 clients can lock objects, which WORM then protects. Other files are left alone."},
	{key: WORMDeletable, opt: "worm-files-deletable", kind: boolean,
		doc: "Sealed files can be deleted once their retention has ended."},
	{key: WORMRetention, opt: "default-retention-period", kind: duration, max: 100 * longestDelay,
		doc: "How long new files are retained after they have been sealed, such as 3650d."},
	{key: WORMMode, opt: "retention-mode", kind: enum, list: []string{"relax", WORMCompliance}, doc: "With " +
		"enterprise, nobody can shorten the retention of new files, or delete the volume while they are retained."},
	{key: WORMCommit, opt: "auto-commit-period", kind: duration, max: 100 * longestDelay,
		doc: "How long after its last change a file is sealed."},
	{key: SnapDir, typ: "debug/io-stats", opt: "uss", kind: boolean, on: onClient,
		doc: "Every directory has a hidden subdirectory with its activated snapshots. If you set this to on, that " +
			"also covers a real entry with its name."},
	{key: "features.snapshot-directory", typ: "debug/io-stats", opt: "snapshot-directory", kind: dotName, on: onClient,
		doc: "The name of that subdirectory."},
	{key: "features.show-snapshot-directory", typ: "debug/io-stats", opt: "show-snapshot-directory", kind: boolean,
		on: onClient, doc: "List that subdirectory in the volume's root, for Windows clients of a Samba gateway."},
	{key: "features.read-only", typ: "features/read-only", opt: "read-only", kind: boolean,
		doc: "Make the volume read-only, on both clients and bricks. Healing continues."},

	{key: GlusterClients, kind: boolean, def: "off",
		doc: "Serve unchanged GlusterFS clients whose addresses are in auth.allow, without encryption."},
	{key: LocalGateways, kind: addresses, def: unset,
		doc: "Machines that run 'gofs gateway' for this volume on 127.0.0.1. Their libgfapi programs are sent there."},
	{key: NFSDisable, opt: "disable", kind: boolean,
		doc: "With off, every server exports the volume with NFS version 3 to the addresses in auth.allow."},
	{key: NFSAnyPort, opt: "ports-insecure", kind: boolean, def: "off",
		doc: "Serve NFS clients from unprivileged ports too. Any user of such a machine can then pose as any other."},
	{key: NFSAllow, opt: "rpc-auth-allow", kind: addresses, def: unset, doc: "Addresses that may use NFS, written as " +
		"in auth.allow. If it is set, auth.allow and server.ssl do not apply to NFS."},
	{key: NFSReject, opt: "rpc-auth-reject", kind: addresses, def: unset,
		doc: "Addresses that may not use NFS, besides those in auth.reject."},
	{key: NFSAccess, opt: "volume-access", kind: enum, list: []string{"read-write", "read-only"}, def: "read-write",
		doc: "What NFS clients may do."},
	{key: NFSOwnGroups, opt: "server-aux-gids", kind: boolean, def: "off",
		doc: "Look an NFS user's groups up on the server, since a client can name only 16."},
	{key: "auth.allow", typ: "protocol/server", opt: "auth.allow", kind: addresses,
		doc: "Comma-separated addresses that may connect without an invitation: none, *, ADDRESS or " +
			"/DIR(ADDRESS|ADDRESS). New volumes have none, which volume reset also restores."},
	{key: AllowInsecure, opt: "allow-insecure", kind: boolean,
		doc: "Admit the addresses in auth.allow from unprivileged ports too, as qemu and other programs that do not " +
			"run as root need. Any user of such a machine can then pose as any other."},
	{key: "auth.reject", typ: "protocol/server", opt: "auth.reject", kind: addresses,
		doc: "Client addresses that may not connect, even if they are servers. Existing connections are closed."},

	{key: "server.ssl", typ: "protocol/server", opt: "transport.socket.ssl-enabled", kind: boolean,
		doc: "Bricks require encryption and admit only pool servers and invited machines. client.ssl must also be on."},
	{key: "client.ssl", typ: "protocol/client", opt: "transport.socket.ssl-enabled", kind: boolean,
		doc: "Mounts and heal daemons encrypt their traffic. If off, they authenticate and then continue " +
			"unencrypted. On for new volumes."},
	{key: "auth.ssl-allow", opt: "ssl-allow", kind: text,
		doc: "Comma-separated names of the invitations and certificates that may access the volume; * for all."},
	{key: "server.root-squash", typ: "protocol/server", opt: "root-squash", kind: boolean,
		doc: "Map root on every mount to the anonymous user. Mounts then have to query the bricks on every access."},
	{key: "server.all-squash", typ: "protocol/server", opt: "all-squash", kind: boolean,
		doc: "Map all users on every mount to the anonymous user."},
	{key: "server.anonuid", typ: "protocol/server", opt: "anonuid", kind: count, max: inf32,
		doc: "UID of the anonymous user."},
	{key: "server.anongid", typ: "protocol/server", opt: "anongid", kind: count, max: inf32,
		doc: "GID of the anonymous user."},

	{key: "diagnostics.latency-measurement", opt: "latency-measurement", kind: boolean,
		doc: "Together with diagnostics.count-fop-hits, enables volume profile info."},
	{key: "diagnostics.count-fop-hits", opt: "count-fop-hits", kind: boolean,
		doc: "Together with diagnostics.latency-measurement, enables volume profile info."},
	{key: "cluster.rebal-throttle", opt: "rebal-throttle", kind: enum, list: []string{"lazy", "normal", "aggressive"},
		doc: "How aggressively a rebalance competes with applications for I/O."},
	{key: "cluster.self-heal-daemon", opt: "self-heal-daemon", kind: boolean,
		doc: "Heal out-of-date copies in the background."},
	{key: "cluster.disperse-self-heal-daemon", opt: "self-heal-daemon", kind: boolean,
		doc: "Whether the heal daemons rebuild stale fragments of a dispersed volume."},
	{key: AutoRepair, opt: "auto-repair", kind: boolean, def: "on",
		doc: "Rebuild failed bricks on spare devices."},
	{key: AutoRepairDiskDelay, opt: "auto-repair-disk-delay", kind: seconds, min: 1, max: longestDelay, def: "300",
		doc: "Seconds after which the bricks of a failed disk are rebuilt."},
	{key: AutoRepairNodeDelay, opt: "auto-repair-node-delay", kind: seconds, min: 1, max: longestDelay, def: "1800",
		doc: "Seconds after which the bricks of an offline server are rebuilt."},
	{key: AutoBalance, opt: "auto-balance", kind: boolean, def: "off", doc: "Move bricks from full devices to " +
		"emptier ones. On for volumes that have a size, but bricks that you have named move only if you set it."},
	{key: AutoBalanceDelay, opt: "auto-balance-delay", kind: seconds, min: 1, max: longestDelay, def: "300",
		doc: "Seconds after a device was added, or the devices became unevenly used, until bricks are moved."},
	{key: "cluster.heal-timeout", opt: "heal-timeout", kind: seconds, min: 5, max: inf,
		doc: "Seconds between the heal daemon's periodic checks for pending heals."},
	{key: "cluster.shd-max-threads", opt: "shd-max-threads", kind: number, min: 1, max: 64,
		doc: "Number of inodes that the heal daemon heals in parallel per local brick."},
	{key: "cluster.favorite-child-policy", opt: "favorite-child-policy", kind: enum,
		list: []string{"none", "size", "ctime", "mtime", "majority"},
		doc:  "Policy by which the heal daemon automatically resolves files in split-brain."},
	{key: "cluster.server-quorum-type", opt: "server-quorum-type", kind: enum, list: []string{"none", "server"},
		doc: "If set to server, a node stops the volume's bricks when it can reach too few peers " +
			"(cluster.server-quorum-ratio)."},
}
