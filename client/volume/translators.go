package volume

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/quota"
	"github.com/gofs/gofs/xlators/client/readonly"
	"github.com/gofs/gofs/xlators/client/shard"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/client/writebehind"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// Translators returns every translator that a client's volfile may name, by type, with toBrick as protocol/client. It
// is for processes that call graph.Build themselves. The map is new, so the caller may replace entries.
func Translators(toBrick xlator.New) map[string]xlator.New {
	return map[string]xlator.New{
		"protocol/client":          toBrick,
		"cluster/replicate":        afr.New,
		"cluster/disperse":         disperse.New,
		"cluster/distribute":       dht.New,
		"features/shard":           shard.New,
		"features/trash":           trash.New,
		"performance/write-behind": writebehind.New,
		"performance/md-cache":     mdcache.New,
		"features/quota":           quota.New,
		"features/read-only":       readonly.New,
		"debug/io-stats":           iostats.Into(iostats.NewStats()),
		"debug/faults":             faults.New,
	}
}

// newClient returns the constructor of this volume's connections to bricks.
func (v *Volume) newClient() xlator.New {
	return client.Labeled(client.New(v.resolve, v.toBricks), v.cfg.Label)
}

// named makes clients that tell bricks of which mount they are. If another process can follow this one, bricks know its
// clients by the same ids.
func (v *Volume) named(make xlator.New) xlator.New {
	memory, graph := v.cfg.FrontEnd.Memory, uint64(0)
	if memory != nil {
		graph = memory.NextGraph()
	}
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		opts = maps.Clone(opts)
		opts["mount"], env.Crashes = v.name, &v.crashes
		if memory != nil {
			env.AddLockDoubts = memory.AddLockDoubts
			opts["grace"] = fmt.Sprint(timeouts.Grace.Seconds())
			opts["client-id"] = fmt.Sprintf("%s %s %d", v.name, env.Name, graph)
		}
		if incarnation := v.cfg.Tenure.Incarnation; incarnation != 0 {
			opts["incarnation"], opts["grace"] = fmt.Sprint(incarnation), fmt.Sprint(timeouts.MaxGrace.Seconds())
		}
		x, err := make(env, opts, subvols)
		if err == nil {
			v.allConns.Follow(env.Name, x)
		}
		return x, err
	}
}

// types returns the translators that a mount knows. All graphs that it has in the course of
// time count into its statistics; conns follows this one's connections.
func (v *Volume) types(conns *connections) map[string]xlator.New {
	toBrick := client.Reporting(v.newClient(), v.cfg.FrontEnd.CloseWaits)
	types := v.typesWith(conns.watch(v.named(client.Pausing(toBrick, &v.gate, snap.HoldTime))))
	for _, set := range []string{"cluster/replicate", "cluster/disperse"} {
		types[set] = v.unsynced.Sharing(types[set])
	}
	types["performance/md-cache"] = v.cached.Follow(types["performance/md-cache"])
	types["cluster/distribute"] = conns.noteQuotas(types["cluster/distribute"])
	if v.cfg.trashOptions != nil {
		types["features/trash"] = func(_ xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
			v.cfg.trashOptions.Store(&opts)
			return subs[0], nil
		}
	}
	return types
}

// typesWith is types with a given protocol/client.
func (v *Volume) typesWith(toBrick xlator.New) map[string]xlator.New {
	var hosts []string // complete once the graph is built
	types := Translators(func(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
		if host := opts.Str("remote-host", ""); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
		return toBrick(env, opts, subs)
	})
	types["performance/md-cache"] = v.newCache
	types["cluster/distribute"] = dht.WithMover(v.askMover(&hosts))
	types["debug/io-stats"] = iostats.Into(&v.stats)
	return types
}

// newCache is mdcache.New with Config.CacheBytes and Config.ReadAhead.
func (v *Volume) newCache(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	with := xlator.Options{"cache-bytes": fmt.Sprint(cmp.Or(v.cfg.CacheBytes, defaultCacheBytes))}
	maps.Copy(with, opts)
	return mdcache.NewWithin(cmp.Or(v.cfg.ReadAhead, &v.ahead), env, with, subvols)
}
