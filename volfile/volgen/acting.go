package volgen

// Which graphs' translator an option is for, where both have one.
const (
	onBoth = iota
	onBrick
	onClient
)

// daemon is the type of options that the daemons act on: they are in no volfile.
const daemon = ""

// spec is an option that gofs acts on.
type spec struct {
	key  string // of volume set
	typ  string // translator's type, or daemon
	opt  string // the translator's own key
	kind kind
	min  float64  // with max, the range of a number; both 0: no limit
	max  float64  // inf: only min counts
	list []string // the values of an enum
	on   int
	doc  string // one line for "volume set help"
}

const (
	inf   = 1 << 53
	inf32 = 1<<32 - 2 // the largest user or group
)

var (
	logLevels = []string{"DEBUG", "WARNING", "ERROR", "INFO", "CRITICAL", "NONE", "TRACE"}
	none      []string
)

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

// acting holds the options that have a meaning in gofs. Those of clients hold from the
// next mount, those of a brick's disk from its next start, the other ones of bricks at
// once.
var acting = []spec{
	{"cluster.lookup-optimize", "cluster/distribute", "lookup-optimize", boolean, 0, 0, none, onBoth,
		"Trust the directory layout: if a name is missing on its hashed subvolume, do not search the others."},
	{"cluster.min-free-disk", "cluster/distribute", "min-free-disk", percentOrSize, 0, 100, none, onBoth,
		"New files avoid subvolumes with less free space than this. A number below 100 is a percentage."},
	{"cluster.min-free-inodes", "cluster/distribute", "min-free-inodes", percent, 0, 100, none, onBoth,
		"New files avoid subvolumes with a lower percentage of free inodes than this."},
	{"cluster.subvols-per-directory", "cluster/distribute", "directory-layout-spread", number, 1, inf, none, onBoth,
		"Number of subvolumes that the files of a directory are spread over."},
	{"cluster.rsync-hash-regex", "cluster/distribute", "rsync-hash-regex", regex, 0, 0, none, onBoth,
		"Temporary file names that match this expression are hashed by its first capture group."},
	{"cluster.extra-hash-regex", "cluster/distribute", "extra-hash-regex", regex, 0, 0, none, onBoth,
		"Like cluster.rsync-hash-regex, for the temporary files of another application."},
	{"cluster.randomize-hash-range-by-gfid", "cluster/distribute", "randomize-hash-range-by-gfid", boolean, 0, 0, none,
		onBoth, "Choose the first subvolume of a new directory's layout by GFID instead of by path."},
	{"cluster.weighted-rebalance", "cluster/distribute", "weighted-rebalance", boolean, 0, 0, none, onBoth,
		"Weight the layouts of new directories by subvolume size."},
	{"cluster.ensure-durability", "cluster/distribute", "ensure-durability", boolean, 0, 0, none, onBoth,
		"Sync namespace operations that span subvolumes to disk, so that a power failure cannot lose a synced file."},

	{"cluster.read-subvolume", "cluster/replicate", "read-subvolume", text, 0, 0, none, onBoth,
		"Preferred brick (VOL-client-N) for reads, as long as its copy is up to date."},
	{"cluster.read-subvolume-index", "cluster/replicate", "read-subvolume-index", number, -1, inf, none, onBoth,
		"Preferred brick for reads, by its index in the replica set; -1 for none."},
	{"cluster.read-hash-mode", "cluster/replicate", "read-hash-mode", number, 0, 5, none, onBoth,
		"Policy for choosing which up-to-date brick to read from."},
	{"cluster.quorum-type", "cluster/replicate", "quorum-type", enum, 0, 0,
		[]string{"none", "auto", "fixed", Witness}, onBoth,
		"How many bricks of a set must be up: more than half (auto), cluster.quorum-count of them (fixed), or any, " +
			"which risks split-brain (none). For sets of two the default is witness: either one, if the pool " +
			"confirms that it is up to date."},
	{"cluster.quorum-count", "cluster/replicate", "quorum-count", number, 1, inf, none, onBoth,
		"Number of bricks that must be up when cluster.quorum-type is fixed."},
	{"cluster.choose-local", "cluster/replicate", "choose-local", boolean, 0, 0, none, onBoth,
		"Prefer reading from an up-to-date brick on the client's own machine."},
	{"cluster.trailing-arbiter", "cluster/replicate", "trailing-arbiter", enum, 0, 0,
		[]string{"auto", "always", "never"}, onBoth,
		"Do not wait for the arbiter while the data bricks agree; auto applies that if it is slower than they are."},
	{"cluster.post-op-delay-secs", "cluster/replicate", "post-op-delay-secs", count, 0, inf, none, onBoth,
		"Seconds to keep an idle lock and its dirty flags before releasing them."},

	{"network.ping-timeout", "protocol/client", "ping-timeout", duration, 1, 1013, none, onBoth,
		"Seconds without a response after which a brick is considered offline."},
	{"network.frame-timeout", "protocol/client", "frame-timeout", duration, 0, 86400, none, onBoth, "Seconds that a " +
		"disk may write nothing while requests wait, before its brick is treated as offline, provided that the rest " +
		"of the replica set can continue without it; 0 for no limit."},
	{"network.relay-writes", "protocol/client", "relay-writes", enum, 0, 0, []string{"auto", "always", "never"}, onBoth,
		"Send a large write to one replica, which passes it on to the others; auto does so when it is faster."},

	{"storage.health-check-interval", "storage/posix", "health-check-interval", duration, 0, 86400, none, onBoth,
		"Seconds between health checks of a brick's disk; 0 disables them."},
	{"storage.health-check-timeout", "storage/posix", "health-check-timeout", count, 0, inf, none, onBoth,
		"Seconds that a disk may write nothing during a health check, before its brick goes offline; 0 for no limit."},
	{"storage.owner-uid", "storage/posix", "brick-uid", number, -1, inf32, none, onBoth,
		"Owner (UID) to set on the volume's root directory when a brick starts; -1 leaves it unchanged."},
	{"storage.owner-gid", "storage/posix", "brick-gid", number, -1, inf32, none, onBoth,
		"Group (GID) to set on the volume's root directory when a brick starts; -1 leaves it unchanged."},
	{"storage.reserve", "storage/posix", "reserve", percentOrSize, 0, 100, none, onBoth,
		"Space to keep free on a brick's disk: a percentage, or a size if it has a unit or exceeds 100; 0 for none."},
	{"storage.create-mask", "storage/posix", "create-mask", number, 0, 0777, none, onBoth,
		"Maximum permissions of new files."},
	{"storage.create-directory-mask", "storage/posix", "create-directory-mask", number, 0, 0777, none, onBoth,
		"Maximum permissions of new directories."},
	{"storage.force-create-mode", "storage/posix", "force-create-mode", number, 0, 0777, none, onBoth,
		"Permission bits that are always set on new files."},
	{"storage.force-directory-mode", "storage/posix", "force-directory-mode", number, 0, 0777, none, onBoth,
		"Permission bits that are always set on new directories."},
	{"network.inode-lru-limit", "storage/posix", "inode-lru-limit", number, 0, 1048576, none, onBoth,
		"Maximum number of unused inodes that a brick caches; 0 for no limit."},
	{"storage.gfid2path", "storage/posix", "gfid2path", boolean, 0, 0, none, onBoth,
		"Record each file's parent directory and name in an extended attribute."},

	{Bitrot, "storage/posix", "bitrot", boolean, 0, 0, none, onBoth,
		"Keep a checksum for every block and verify all reads. Turning it off discards the checksums. " +
			"On for new volumes."},
	{Scrub, daemon, "scrub", enum, 0, 0, []string{"Active", "Inactive", ScrubPaused, "false"}, onBoth,
		"With the value pause, no scrub is started. Set by volume bitrot."},
	{ScrubThrottle, daemon, "scrub-throttle", enum, 0, 0, []string{"lazy", "normal", "aggressive"}, onBoth,
		"How aggressively a scrub competes with applications for I/O."},
	{ScrubFrequency, daemon, "scrub-freq", enum, 0, 0, []string{"hourly", "daily", "weekly", "biweekly", "monthly"},
		onBoth, "Time from the end of one scrub to the start of the next."},

	{"diagnostics.brick-log-level", "debug/io-stats", "log-level", enum, 0, 0, logLevels, onBrick,
		"Log level of the bricks."},
	{"diagnostics.client-log-level", "debug/io-stats", "log-level", enum, 0, 0, logLevels, onClient,
		"Log level of mounts, unless they set the log-level mount option."},

	{"performance.stat-prefetch", "performance/md-cache", "stat-prefetch", boolean, 0, 0, none, onBoth,
		"Mounts cache attributes, lookups and listings under a read delegation, until a brick recalls it."},
	{"performance.write-behind", "performance/write-behind", "write-behind", boolean, 0, 0, none, onBoth,
		"Write-back caching: under a delegation, mounts acknowledge writes before they reach the bricks."},
	{"performance.write-back", "debug/io-stats", "write-back", enum, 0, 0, []string{"auto", "always", "never"},
		onClient, "Whether close and namespace operations return before the bricks have the change. With auto they " +
			"do if sync, umount and shutdown wait for the mount. With never, closed files survive a client crash."},
	{"performance.strict-write-ordering", "debug/io-stats", "strict-write-ordering", boolean, 0, 0, none, onClient,
		"Close and namespace operations wait for the bricks on every mount, whatever its write-back setting."},
	{"features.quota-deem-statfs", "features/quota", "deem-statfs", boolean, 0, 0, none, onBoth,
		"In a directory with a quota, df shows that instead of the size of the volume."},
	{"features.default-soft-limit", daemon, "default-soft-limit", percent, 0, 100, none, onBoth,
		"Percentage of a quota from which it is reported as nearly full, unless it has a soft limit of its own."},
	{"features.shard", "features/shard", "shard", boolean, 0, 0, none, onBoth,
		"Cut new files into shards, which are spread over the volume. Existing files stay as they are."},
	{"features.shard-block-size", "features/shard", "shard-block-size", byteSize, 4 << 20, 4 << 40, none, onBoth,
		"Size of the shards of new files, from 4MB to 4TB."},
	{Trash, "features/trash", "trash", boolean, 0, 0, none, onBoth,
		"Keep deleted and replaced files in .trashcan; see gofs volume trash."},
	{TrashExcludes, "features/trash", "trash-eliminate-path", patterns, 0, 0, none, onBoth,
		"Comma-separated paths and wildcards, such as /tmp,*.o, whose files are deleted at once."},
	{TrashMaxFile, "features/trash", "trash-max-filesize", byteSize, 0, 0, none, onBoth,
		"Larger files are deleted at once; 0 for no limit."},
	{TrashMaxAge, daemon, "trash-max-age", duration, 0, 100 * longestDelay, none, onBoth,
		"How long deleted files are kept, such as 12h or 30d; 0 for no limit."},
	{TrashMaxSize, daemon, "trash-max-size", byteSize, 0, 0, none, onBoth,
		"Beyond this size, the oldest files in the trash are deleted early; 0 for no limit."},
	{WORM, daemon, "worm", boolean, 0, 0, none, onBoth,
		"Files can be created and written, but never changed afterwards, renamed or deleted."},
	{WORMFiles, daemon, "worm-file-level", boolean, 0, 0, none, onBoth,
		"New files are sealed by chmod a-w or after the auto-commit period, and then retained."},
	{WORMDeletable, daemon, "worm-files-deletable", boolean, 0, 0, none, onBoth,
		"Sealed files can be deleted once their retention has ended."},
	{WORMRetention, daemon, "default-retention-period", duration, 0, 100 * longestDelay, none, onBoth,
		"How long new files are retained after they have been sealed, such as 3650d."},
	{WORMMode, daemon, "retention-mode", enum, 0, 0, []string{"relax", WORMCompliance}, onBoth,
		"With enterprise, nobody can shorten the retention of new files, or delete the volume while they are " +
			"retained."},
	{WORMCommit, daemon, "auto-commit-period", duration, 0, 100 * longestDelay, none, onBoth,
		"How long after its last change a file is sealed."},
	{"features.uss", "debug/io-stats", "uss", boolean, 0, 0, none, onClient,
		"Every directory has a hidden subdirectory with its activated snapshots."},
	{"features.snapshot-directory", "debug/io-stats", "snapshot-directory", dotName, 0, 0, none, onClient,
		"The name of that subdirectory."},
	{"features.show-snapshot-directory", "debug/io-stats", "show-snapshot-directory", boolean, 0, 0, none, onClient,
		"List that subdirectory in the volume's root, for Windows clients of a Samba gateway."},
	{"features.read-only", "features/read-only", "read-only", boolean, 0, 0, none, onBoth,
		"Make the volume read-only, on both clients and bricks. Healing continues."},

	{GlusterClients, daemon, "", boolean, 0, 0, none, onBoth,
		"Serve unchanged GlusterFS clients whose addresses are in auth.allow, without encryption."},
	{LocalGateways, daemon, "", addresses, 0, 0, none, onBoth,
		"Machines that run 'gofs gateway' for this volume on 127.0.0.1. Their libgfapi programs are sent there."},
	{NFSDisable, daemon, "disable", boolean, 0, 0, none, onBoth,
		"With off, every server exports the volume with NFS version 3 to the addresses in auth.allow."},
	{NFSAnyPort, daemon, "ports-insecure", boolean, 0, 0, none, onBoth,
		"Serve NFS clients from unprivileged ports too. Any user of such a machine can then pose as any other."},
	{NFSAllow, daemon, "rpc-auth-allow", addresses, 0, 0, none, onBoth,
		"Addresses that may use NFS, written as in auth.allow. If it is set, auth.allow and server.ssl do not apply " +
			"to NFS."},
	{NFSReject, daemon, "rpc-auth-reject", addresses, 0, 0, none, onBoth,
		"Addresses that may not use NFS, besides those in auth.reject."},
	{NFSAccess, daemon, "volume-access", enum, 0, 0, []string{"read-write", "read-only"}, onBoth,
		"What NFS clients may do."},
	{NFSOwnGroups, daemon, "server-aux-gids", boolean, 0, 0, none, onBoth,
		"Look an NFS user's groups up on the server, since a client can name only 16."},
	{"auth.allow", "protocol/server", "auth.allow", addresses, 0, 0, none, onBoth,
		"Comma-separated addresses that may connect without an invitation: none, *, ADDRESS or " +
			"/DIR(ADDRESS|ADDRESS). New volumes have none, which volume reset also restores."},
	{AllowInsecure, daemon, "allow-insecure", boolean, 0, 0, none, onBoth,
		"Admit the addresses in auth.allow from unprivileged ports too, as qemu and other programs that do not run " +
			"as root need. Any user of such a machine can then pose as any other."},
	{"auth.reject", "protocol/server", "auth.reject", addresses, 0, 0, none, onBoth,
		"Client addresses that may not connect, even if they are servers. Existing connections are closed."},

	{"server.ssl", "protocol/server", "transport.socket.ssl-enabled", boolean, 0, 0, none, onBoth,
		"Bricks require encryption and admit only pool servers and invited machines. client.ssl must also be on."},
	{"client.ssl", "protocol/client", "transport.socket.ssl-enabled", boolean, 0, 0, none, onBoth,
		"Mounts and heal daemons encrypt their traffic. If off, they authenticate and then continue unencrypted. " +
			"On for new volumes."},
	{"auth.ssl-allow", daemon, "ssl-allow", text, 0, 0, none, onBoth,
		"Comma-separated names of the invitations and certificates that may access the volume; * for all."},
	{"server.root-squash", "protocol/server", "root-squash", boolean, 0, 0, none, onBoth,
		"Map root on every mount to the anonymous user. Mounts then have to query the bricks on every access."},
	{"server.all-squash", "protocol/server", "all-squash", boolean, 0, 0, none, onBoth,
		"Map all users on every mount to the anonymous user."},
	{"server.anonuid", "protocol/server", "anonuid", count, 0, inf32, none, onBoth, "UID of the anonymous user."},
	{"server.anongid", "protocol/server", "anongid", count, 0, inf32, none, onBoth, "GID of the anonymous user."},

	{"diagnostics.latency-measurement", daemon, "latency-measurement", boolean, 0, 0, none, onBoth,
		"Together with diagnostics.count-fop-hits, enables volume profile info."},
	{"diagnostics.count-fop-hits", daemon, "count-fop-hits", boolean, 0, 0, none, onBoth,
		"Together with diagnostics.latency-measurement, enables volume profile info."},
	{"cluster.rebal-throttle", daemon, "rebal-throttle", enum, 0, 0, []string{"lazy", "normal", "aggressive"}, onBoth,
		"How aggressively a rebalance competes with applications for I/O."},
	{"cluster.self-heal-daemon", daemon, "self-heal-daemon", boolean, 0, 0, none, onBoth,
		"Heal out-of-date copies in the background."},
	{"cluster.disperse-self-heal-daemon", daemon, "self-heal-daemon", boolean, 0, 0, none, onBoth,
		"Whether the heal daemons rebuild stale fragments of a dispersed volume."},
	{AutoRepair, daemon, "auto-repair", boolean, 0, 0, none, onBoth,
		"Rebuild failed bricks on spare devices. On by default for volumes that were created by size."},
	{AutoRepairDiskDelay, daemon, "auto-repair-disk-delay", count, 1, longestDelay, none, onBoth,
		"Seconds after which the bricks of a failed disk are rebuilt."},
	{AutoRepairNodeDelay, daemon, "auto-repair-node-delay", count, 1, longestDelay, none, onBoth,
		"Seconds after which the bricks of an offline server are rebuilt."},
	{AutoBalance, daemon, "auto-balance", boolean, 0, 0, none, onBoth,
		"Move bricks from full devices to emptier ones. Only for volumes that were created by size, and on for those."},
	{AutoBalanceDelay, daemon, "auto-balance-delay", count, 1, longestDelay, none, onBoth,
		"Seconds after a device was added, or the devices became unevenly used, until bricks are moved."},
	{"cluster.heal-timeout", daemon, "heal-timeout", count, 5, inf, none, onBoth,
		"Seconds between the heal daemon's periodic checks for pending heals."},
	{"cluster.shd-max-threads", daemon, "shd-max-threads", number, 1, 64, none, onBoth,
		"Number of inodes that the heal daemon heals in parallel per local brick."},
	{"cluster.favorite-child-policy", daemon, "favorite-child-policy", enum, 0, 0,
		[]string{"none", "size", "ctime", "mtime",
			"majority"}, onBoth, "Policy by which the heal daemon automatically resolves files in split-brain."},
	{"cluster.server-quorum-type", daemon, "server-quorum-type", enum, 0, 0, []string{"none", "server"}, onBoth,
		"If set to server, a node stops the volume's bricks when it can reach too few peers " +
			"(cluster.server-quorum-ratio)."},
}
