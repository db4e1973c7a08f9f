package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/server/workers/shardpurge"
)

// purgeShardsFlags defines the flags of gofs purge-shards.
func purgeShardsFlags(cfg *shardpurge.Config) (f *flag.FlagSet, port *int, logPath *string) {
	f = flag.NewFlagSet("gofs purge-shards", flag.ContinueOnError)
	f.StringVar(&cfg.Daemon, "daemon", "", "`socket` of the daemon to get the volfile from")
	f.StringVar(&cfg.VolfileID, "volfile-id", "", "the `volume`")
	port = f.Int("port", defaultPort, "management `port` of the brick servers")
	logPath = f.String("log-file", "-", "log `file`; - for standard error")
	return f, port, logPath
}

// runPurgeShards deletes the shards of a volume's removed files.
func runPurgeShards(ctx context.Context, args []string) int {
	var cfg shardpurge.Config
	f, port, logPath := purgeShardsFlags(&cfg)
	if status := parseFlags("purge-shards", f, args); status >= 0 {
		return status
	}
	if f.NArg() > 0 || cfg.Daemon == "" || cfg.VolfileID == "" {
		return fail("purge-shards", errors.New("need --daemon and --volfile-id: the daemon starts it when needed"))
	}
	log, file, err := logfile.Logger(*logPath, new(slog.LevelVar))
	if err != nil {
		return fail("purge-shards", err)
	}
	defer file.Close()
	defer file.ReopenOnHangup(log)()
	cfg.Log, cfg.Types = log, volume.Translators(serverClient("purge-shards", cfg.Daemon, *port))
	tuning.Data()
	if err := shardpurge.Run(ctx, cfg); err != nil {
		log.Error("cannot delete the shards of removed files", "error", err)
		return fail("purge-shards", err)
	}
	return 0
}
