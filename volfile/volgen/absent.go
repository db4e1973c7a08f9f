package volgen

import (
	"fmt"
	"strings"
)

// absent tells why an option cannot be set, or changes nothing (see moot). The first row that matches holds: with a
// trailing * a row is for all options that begin so.
var absent = []struct{ keys, why string }{
	{"cluster.quorum-reads", "reads always require quorum"},
	{"cluster.consistent-metadata", "attributes never come from a brick that missed a change"},
	{"cluster.metadata-self-heal cluster.data-self-heal cluster.entry-self-heal",
		"the heal daemon repairs copies immediately, so clients do not have to"},
	{"cluster.lookup-unhashed", "lookups are controlled by cluster.lookup-optimize"},
	{"features.ctime", "timestamps are always consistent across replicas"},
	{"storage.fips-mode-rchecksum", "the checksum algorithm is not configurable"},
	{"network.remote-dio", "O_DIRECT always reaches the bricks"},
	{"cluster.halo-*", "replication is synchronous to every brick"},
	{"cluster.*-change-log cluster.full-lock cluster.locking-scheme cluster.eager-lock " +
		"cluster.use-anonymous-inode", "change logging and locking are not configurable"},
	{"cluster.self-heal-window-size cluster.self-heal-readdir-size cluster.heal-wait-queue-length " +
		"cluster.background-self-heal-count cluster.data-self-heal-algorithm cluster.shd-wait-qlength",
		"self-heal tunes this automatically"},
	{"cluster.rebalance-stats cluster.lock-migration cluster.force-migration rebalance.*",
		"rebalance safely moves open files and skips locked ones"},
	{"cluster.readdir-optimize cluster.dht-xattr-name cluster.local-volume-name cluster.switch-pattern " +
		"cluster.use-compound-fops dht.force-readdirp", "directory reads and layout storage are not configurable"},
	{"disperse.quorum-count", "a change always needs as many bricks as there are data fragments"},
	{"disperse.*", "dispersed volumes tune their locking, caching and healing automatically"},
	{"nfs.export-* nfs.exports-auth-enable nfs.auth-*-sec nfs.addr-namelookup nfs.rpc-auth-*",
		"nfs.rpc-auth-allow says who may mount, and /DIR(ADDRESS) in it confines a client to a directory"},
	{"nfs.acl nfs.nlm nfs.mount-udp nfs.port nfs.register-with-portmap", "its NFS server always offers ACLs, locks " +
		"and MOUNT over UDP, on port 2049 and in rpcbind; a client can mount with noacl or nolock"},
	{"nfs.enable-ino32", "inode numbers have 64 bits; boot a Linux client with nfs.enable_ino64=0 instead"},
	{"nfs.trusted-*", "its NFS server never reports a write as stable before it is"},
	{"nfs.drc* nfs.*-size nfs.mem-factor nfs.event-threads nfs.outstanding-rpc-limit",
		"its NFS server tunes this automatically"},
	{"performance.nfs.* nfs.*", "its NFS server has no such setting"},
	{"ganesha.* config.gfproxyd", "it does not control NFS servers or proxies"},
	{"performance.*-threads performance.io-thread-count performance.iot-* performance.enable-least-priority " +
		"client.event-threads server.event-threads server.own-thread config.*",
		"there are no thread pools to size: every request runs independently"},
	{"performance.*", "clients and bricks tune this automatically"},
	{"features.cache-invalidation* features.leases features.lease-lock-recall-timeout features.timeout",
		"bricks notify clients of changes automatically"},
	{"ssl.*", "only TLS 1.3 is supported; put your own certificates in the daemon's --ssl-dir as glusterfs.pem, " +
		".key and .ca"},
	{"server.gid-timeout client.send-gids", "clients always send the groups of a user"},
	{"client.keepalive-* client.tcp-user-timeout server.keepalive-* server.tcp-user-timeout transport.keepalive",
		"connections are monitored by a built-in heartbeat; see network.ping-timeout"},
	{"network.tcp-window-size transport.listen-backlog server.outstanding-rpc-limit client.bind-insecure " +
		"server.dynamic-auth", "connection setup and limits are not configurable"},
	{"network.compression*", "network compression is not supported"},
	{"client.strict-locks", "a lock that was lost with a connection is never treated as held"},
	{"features.expiry-time features.signer-threads", "checksums are computed as data is written"},
	{"features.quota features.inode-quota", "use the volume quota command instead"},
	{"features.soft-timeout features.hard-timeout", "limits are enforced without a delay"},
	{"features.alert-time", "gofs doctor and the metrics report a soft limit for as long as it is exceeded"},
	{"features.shard-lru-limit features.shard-deletion-rate", "it has fixed limits for open and deleted shards"},
	{"features.trash-dir", "the trash is called .trashcan, or keeps the name that GlusterFS gave it"},
	{"features.trash-internal-op", "healing and rebalancing put nothing into the trash"},
	{"features.cloudsync* features.tag-namespaces features.sdfs features.failover-hosts features.selinux ctime.noatime",
		"there is no such feature to configure"},
	{"features.locks-* features.enforce-mandatory-lock locks.*",
		"locks are advisory and are handed over on contention"},
	{"features.barrier*", "use the volume barrier command instead"},
	{"geo-replication.* changelog.*", "gofs has no changelog; its geo-replication is built on snapshots"},
	{"debug.* delay-gen.*", "it is for testing GlusterFS itself"},
	{"diagnostics.*", "the format of logs and statistics is not configurable"},
	{"storage.linux-* storage.batch-fsync-*", "the I/O method of bricks is not configurable"},
	{"storage.*", "bricks do not implement this setting"},
	{"server.statedump-path", "state dumps are always written to the daemon's run directory"},
}

// refusal is the sentence for an option of GlusterFS that has no meaning in gofs.
func refusal(key string) error {
	if why := reason(key); why != "" {
		return fmt.Errorf("option %s does not apply to gofs: %s", key, why)
	}
	return fmt.Errorf("option %s does not apply to gofs", key)
}

// reason returns the why of the first row that matches, or "".
func reason(key string) string {
	for _, row := range absent {
		for pattern := range strings.FieldsSeq(row.keys) {
			if match(pattern, key) {
				return row.why
			}
		}
	}
	return ""
}

// match compares a key with a pattern of which one part may be *.
func match(pattern, key string) bool {
	before, after, star := strings.Cut(pattern, "*")
	if !star {
		return pattern == key
	}
	return len(key) >= len(before)+len(after) && strings.HasPrefix(key, before) && strings.HasSuffix(key, after)
}
