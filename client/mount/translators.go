package mount

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/quota"
	"github.com/gofs/gofs/xlators/readonly"
	"github.com/gofs/gofs/xlators/shard"
	"github.com/gofs/gofs/xlators/writebehind"
	"github.com/gofs/gofs/xlators/xlator"
)

// grace is the grace period that this mount asks of bricks, in seconds. After a lost connection the network may come
// back, or another process take the mount up.
const grace = "5"

// named makes clients that tell bricks of which mount they are. If another process can follow this one, bricks know its
// clients by the same ids.
func (o *Options) named(make xlator.New) xlator.New {
	memory, graph := o.Fuse.Memory, uint64(0)
	if memory != nil {
		o.name, graph = memory.Name(), memory.NextGraph()
	} else if o.name == "" {
		o.name = rand.Text()
	}
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		opts = maps.Clone(opts)
		opts["mount"], env.Crashes = o.name, &o.crashes
		if memory != nil {
			opts["grace"], opts["client-id"] = grace, fmt.Sprintf("%s %s %d", o.name, env.Name, graph)
		}
		x, err := make(env, opts, subvols)
		if err == nil {
			o.everyConn.Follow(x)
		}
		return x, err
	}
}

// types returns the translators that a mount knows. All graphs that it has in the course of
// time count into its statistics; conns follows this one's connections.
func (o *Options) types(conns *connections) map[string]xlator.New {
	toBrick := client.Reporting(client.New(o.resolve, o.toBricks), &o.closeWaits)
	types := o.typesWith(conns.watch(o.named(client.Pausing(toBrick, &o.gate, snap.HoldTime))))
	for _, set := range []string{"cluster/replicate", "cluster/disperse"} {
		types[set] = o.unsynced.Sharing(types[set])
	}
	return types
}

// typesWith is types with a given protocol/client.
func (o *Options) typesWith(toBrick xlator.New) map[string]xlator.New {
	var hosts []string // complete once the graph is built
	return map[string]xlator.New{
		"protocol/client": func(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
			if host := opts.Str("remote-host", ""); !slices.Contains(hosts, host) {
				hosts = append(hosts, host)
			}
			return toBrick(env, opts, subs)
		},
		"cluster/replicate":        afr.New,
		"cluster/disperse":         afr.NewDisperse,
		"performance/md-cache":     o.newCache,
		"performance/write-behind": writebehind.New,
		"cluster/distribute":       dht.WithMover(o.askMover(&hosts)),
		"features/quota":           quota.New,
		"features/shard":           shard.New,
		"features/read-only":       readonly.New,
		"debug/io-stats":           iostats.Into(&o.stats),
		"debug/faults":             faults.New,
	}
}
