// Package shardpurge is the process that deletes the shards of removed and truncated files (docs/manual/sharding.md). A
// daemon starts it when one of its bricks has an entry in the volume's queue, and waits for it.
package shardpurge

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/xlators/client/shard"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/xlator"
)

// stragglers is how long Run waits for the last bricks to connect. Without them it would delete nothing.
const stragglers = time.Second

// Config says which volume to purge. Of the Process, it needs Daemon, VolfileID and Log.
type Config struct {
	child.Process
	Types map[string]xlator.New // a client's translators
}

// Run makes one pass through the volume's queue. What it cannot delete yet stays there for the next pass.
func Run(ctx context.Context, cfg Config) error {
	return withVolume(ctx, cfg, func(ctx context.Context, sharder xlator.Xlator) error {
		files, err := shard.Purge(ctx, sharder)
		if files > 0 {
			cfg.Log.Info("deleted the shards of removed files", "files", files)
		}
		return err
	})
}

// RemoveStrays is shard.RemoveStrays for the volume.
func RemoveStrays(ctx context.Context, cfg Config) error {
	return withVolume(ctx, cfg, shard.RemoveStrays)
}

// withVolume connects to the volume, and calls do with its shard translator.
func withVolume(ctx context.Context, cfg Config, do func(context.Context, xlator.Xlator) error) error {
	text, err := cfg.Volfile(ctx)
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
	own := fop.Req{Caller: &fop.Caller{Role: fop.Mover}}
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: own, GFID: fop.RootGFID}); err != nil { // waits for a quorum
		return err
	}
	if err := sleep.For(ctx, stragglers); err != nil {
		return err
	}
	return do(ctx, sharder)
}
