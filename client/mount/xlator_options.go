package mount

import (
	"slices"
	"strings"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/volfile/volgen"
)

// ownKeys are the options of gofs's client translators that are not named like a volume option.
const ownKeys = dht.PartialListingsOption + " " + dht.MoverOption + `
	afr-pending-xattr arbiter-count arriving-subvolumes cache-bytes confirms copied-ahead-size decommissioned-bricks
	deem-statfs deleters directory-layout-spread epoch immutable label lease-before-unlink log-directory log-level
	prepare-all redundancy remote-host remote-port remote-subvolume squashes totals transport.socket.ssl-enabled
	truncate-delay volume-id widen-names widen-size`

// glusterKeys are the same for GlusterFS's. They have no effect, but a line in fstab may have them.
const glusterKeys = `
	afr-dirty-xattr assert-no-child-down attr-times-granularity attribute-timeout auto-invalidation background-qlen
	cache-glusterfs-acl cache-posix-acl cache-selinux cache-timeout capability cleanup-disconnected-reqs
	client-bind-insecure client-pid commit-hash congestion-threshold consistent-io data-self-heal-window-size
	direct-io-mode dump-fuse ec-read-mask enable-ino32 entry-timeout entrylk-trace event-history filter-O_DIRECT
	flush-handle-interrupt fopen-keep-cache force-revalidate-timeout fuse-dev-eperm-ratelimit-ns fuse-mountopts
	grace-timeout iam-nfs-daemon iam-self-heal-daemon idle-time inodelk-trace invalidate-limit ios-dnscache-ttl-sec
	ios-dump-format ios-dump-interval ios-sample-buf-size ios-sample-interval kernel-writeback-cache lk-heal
	log-buf-size log-flush-timeout log-format logger lru-limit max-file-size md-cache metadata-splitbrain-forced-heal
	min-file-size negative-timeout no-root-squash node-uuid non-blocking-io page-count page-size pass-through password
	pattern.switch.case pre-op-compat priority reader-thread-count rebalance-cmd rebalance-filter resolve-gids
	rpc-timeout snapdir-entry-path ssl-ca-list ssl-cert-depth ssl-cipher-list ssl-crl-path ssl-dh-param ssl-ec-curve
	ssl-own-cert ssl-private-key strict-volfile-check sync-to-mount sys-log-level thin-arbiter thread-count threads
	transport-type transport.remote-port transport.tcp-user-timeout uid-map-root unhashed-sticky-bit unique-id
	use-anonymous-fd use-readdirp username watchdog-secs window-size xattr-name
	transport.socket.bind-address transport.socket.keepalive transport.socket.keepalive-count
	transport.socket.keepalive-interval transport.socket.keepalive-time transport.socket.nodelay
	transport.socket.own-thread transport.socket.read-fail-log transport.socket.remote-port
	transport.socket.source-addr transport.socket.ssl-ca-list transport.socket.ssl-cert-depth
	transport.socket.ssl-cipher-list transport.socket.ssl-crl-path transport.socket.ssl-dh-param
	transport.socket.ssl-ec-curve transport.socket.ssl-own-cert transport.socket.ssl-private-key`

// isXlatorKey reports whether a client translator of gofs or GlusterFS has such an option. Most are named like a volume
// option without its prefix.
func isXlatorKey(key string) bool {
	_, known := volgen.Resolve(key)
	return known && !strings.Contains(key, ".") || slices.Contains(strings.Fields(ownKeys+glusterKeys), key)
}

// addXlatorOption reads NAME.KEY=VALUE. Both NAME and KEY may have dots.
func (o *Options) addXlatorOption(v string) bool {
	name, value, ok := strings.Cut(v, "=")
	for dot := 1; ok && dot < len(name); dot++ {
		if name[dot] == '.' && isXlatorKey(name[dot+1:]) {
			o.XlatorOptions = append(o.XlatorOptions,
				volume.XlatorOption{Pattern: name[:dot], Key: name[dot+1:], Value: value})
			return true
		}
	}
	return false
}
