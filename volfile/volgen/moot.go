package volgen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
)

// moot are options that may have any value that GlusterFS takes, and change nothing in gofs. Scripts set them by habit,
// and would end if they were refused. An option is here if it
//   - asks for speed, or sizes something that gofs sizes by itself, or
//   - can only ask for less than gofs always gives, or
//   - tunes a feature that is refused itself, so that it cannot be taken for being on.
//
// An option that is in acting is not moot, whatever a pattern says. The reason that the user is told is that of the
// option in absent. A trailing or inner * is as there.
var moot = strings.Fields(`
	performance.*
	client.event-threads server.event-threads server.own-thread
	config.client-threads config.brick-threads config.global-threading
	features.cache-invalidation features.cache-invalidation-timeout features.lease-lock-recall-timeout features.timeout

	cluster.lookup-unhashed cluster.readdir-optimize dht.force-readdirp cluster.use-compound-fops
	cluster.metadata-self-heal cluster.data-self-heal cluster.entry-self-heal
	cluster.self-heal-window-size cluster.self-heal-readdir-size cluster.heal-wait-queue-length
	cluster.background-self-heal-count cluster.data-self-heal-algorithm cluster.shd-wait-qlength
	cluster.*-change-log cluster.full-lock cluster.locking-scheme cluster.eager-lock
	cluster.use-anonymous-inode cluster.consistent-metadata cluster.quorum-reads
	cluster.halo-shd-max-latency cluster.halo-nfsd-max-latency cluster.halo-max-latency cluster.halo-max-replicas
	cluster.halo-min-replicas cluster.rebalance-stats cluster.lock-migration cluster.force-migration rebalance.*
	disperse.*-lock disperse.*-timeout disperse.*-qlength disperse.background-heals disperse.read-policy
	disperse.shd-max-threads disperse.cpu-extensions disperse.self-heal-window-size disperse.optimistic-change-log
	disperse.stripe-cache disperse.parallel-writes

	network.remote-dio network.tcp-window-size network.compression.* transport.listen-backlog
	server.outstanding-rpc-limit
	client.keepalive-* client.tcp-user-timeout server.keepalive-* server.tcp-user-timeout transport.keepalive
	client.strict-locks server.gid-timeout

	nfs.addr-namelookup nfs.auth-*-sec nfs.drc nfs.drc-size nfs.dynamic-volumes nfs.event-threads nfs.mem-factor
	nfs.mount-rmtab nfs.mount-udp nfs.outstanding-rpc-limit nfs.read-size nfs.readdir-size nfs.rpc-statd
	nfs.trusted-sync nfs.trusted-write nfs.write-size

	features.shard-lru-limit features.shard-deletion-rate features.expiry-time features.signer-threads
	features.soft-timeout features.hard-timeout features.alert-time
	features.trash-dir features.trash-internal-op
	features.locks-notify-contention features.locks-notify-contention-delay
	features.ctime storage.fips-mode-rchecksum storage.linux-* storage.batch-fsync-*
	diagnostics.dump-fd-stats diagnostics.*-log-buf-size diagnostics.*-log-flush-timeout diagnostics.fop-sample-buf-size
	diagnostics.stats-dump-format diagnostics.stats-dnscache-ttl-sec`)

// words are the values of moot options whose default does not tell what they may be.
var words = map[string][]string{
	"cluster.lookup-unhashed":          {"auto"},
	"cluster.data-self-heal":           {"open"},
	"cluster.data-self-heal-algorithm": {"full", "diff", "reset"},
	"cluster.locking-scheme":           {"full", "granular"},
}

// isMoot tells whether an option changes nothing, whatever its value is.
func isMoot(key string) bool {
	return !acts(key) && slices.ContainsFunc(moot, func(pattern string) bool { return match(pattern, key) })
}

func acts(key string) bool { return specOf(key) != nil }

// NoEffect reports whether gofs behaves the same with every value that a volume's option can have.
func NoEffect(key string) bool {
	return !acts(key) && !isQuotaSwitch(key) && !userKey(key) && !isGlobal(key)
}

// usual tells whether value is what GlusterFS has where the option is not set, or means the same. A user who sets that
// asks for nothing special.
func usual(key, value string) bool {
	def := defaultOf(key)
	return def != unset && (value == def || isSwitch(def) && isBool(value) && parse.IsOn(value) == parse.IsOn(def))
}

// defaultOf returns the default of an option of the table.
func defaultOf(key string) string {
	r, _ := rowOf(key)
	return r.def
}

// isSwitch tells whether an option with this default is on or off: 1 and 0 are numbers then.
func isSwitch(def string) bool {
	_, err := strconv.Atoi(def)
	return err != nil && isBool(def)
}

// checkMoot refuses what cannot be a value of the option, judging by its default.
func checkMoot(key, value string) error {
	def := defaultOf(key)
	_, bare, _ := strings.Cut(key, ".")
	if slices.Contains(words[key], value) {
		return nil
	}
	switch {
	case isSwitch(def) && !isBool(value):
		return fmt.Errorf("option %s %s: '%s' is not a valid boolean value", bare, value, value)
	case words[key] != nil && !isSwitch(def):
		return fmt.Errorf("option %s %s: '%s' is not valid (possible options are %s.)", bare, value, value,
			strings.Join(words[key], ", "))
	case isSize(def):
		if _, err := strconv.Atoi(value); err != nil && !isSize(value) && !isPeriod(value) {
			return advised(value, parse.Comma(value), "invalid number format %q in option %q", value, bare)
		}
	}
	return nil
}

// Idle returns why an option that Check has accepted changes nothing with this value; "" if it does, or asks for just
// what gofs does.
func Idle(key, value string) string {
	if userKey(key) || usual(key, value) || isFixed(key, value) {
		return ""
	}
	if isGlobal(key) {
		return idleGlobal(key)
	}
	if !isMoot(key) {
		return ""
	}
	return reason(key)
}
