package rebalance

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/shard"
	"github.com/gofs/gofs/xlators/xlator"
)

// stragglers is how long PurgeShards waits for the last bricks to connect. Without them it would delete nothing.
const stragglers = time.Second

// PurgeShards makes one pass through the volume's queue of deleted and truncated sharded files. It uses the same fields
// of cfg as MakeSpace.
func PurgeShards(ctx context.Context, cfg Config) error {
	text, err := cfg.volfile(ctx)
	if err != nil {
		return err
	}
	var sharder xlator.Xlator
	types := maps.Clone(cfg.Types)
	types["cluster/distribute"] = dht.New
	types["features/shard"] = func(env xlator.Env, o xlator.Options, subs []xlator.Xlator) (xlator.Xlator, error) {
		x, err := shard.New(env, o, subs)
		sharder = x
		return x, err
	}
	top, err := graph.Build(text, types, cfg.Log)
	if err != nil {
		return err
	}
	defer top.Close()
	if sharder == nil {
		return errors.New("the volume has no sharded files")
	}
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: own, GFID: fop.RootGFID}); err != nil { // waits for a quorum
		return err
	}
	if err := sleep.For(ctx, stragglers); err != nil {
		return err
	}
	files, err := shard.Purge(ctx, sharder)
	if files > 0 {
		cfg.Log.Info("deleted the shards of removed files", "files", files)
	}
	return err
}
