package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/workers/rebalance"
	"github.com/gofs/gofs/xlators/fop"
)

// rebalanceFlags defines the flags of gofs rebalance. Most of them set a field of cfg.
func rebalanceFlags(cfg *rebalance.Config) (f *flag.FlagSet, port *int, subvolumes, logPath *string) {
	f = flag.NewFlagSet("gofs rebalance", flag.ContinueOnError)
	f.StringVar(&cfg.Daemon, "daemon", "", "`socket` of the daemon to get the volfile from")
	f.StringVar(&cfg.VolfileID, "volfile-id", "", "the `volume`")
	f.StringVar(&cfg.PidFile, "pid-file", "", "`file` to lock and write the process ID to")
	f.StringVar(&cfg.Socket, "socket", "", "admin `socket` for the daemon")
	f.StringVar(&cfg.StateFile, "state-file", "", "checkpoint `file`, for resuming after a restart")
	f.StringVar(&cfg.Job, "job", "", "`UUID` of the job")
	f.StringVar(&cfg.Throttle.Mode, "throttle", "normal", "lazy, normal or aggressive")
	f.Uint64Var(&cfg.Throttle.BytesPerSecond, "limit", 0, "maximum `bytes` to move per second; 0 for no limit")
	f.StringVar((*string)(&cfg.Kind), "kind", string(mgmt.Rebalance),
		"fix-layout, rebalance, drain, tree-check, trash-purge, trash-restore or trash-empty")
	f.Func("trash", "the `task` of a job on the trash, as JSON", func(text string) error {
		return json.Unmarshal([]byte(text), &cfg.Trash)
	})
	subvolumes = f.String("subvolumes", "", "comma-separated `names` of the subvolumes to move files from")
	f.StringVar(&cfg.Directory, "directory", "", "rebalance only the directory at this `path` in the volume")
	f.BoolVar(&cfg.DryRun, "dry-run", false, "change nothing, and count what would move")
	f.BoolVar(&cfg.Sized, "sized", false, "the volume was created by size")
	port = f.Int("port", defaultPort, "management `port` of the brick servers")
	logPath = f.String("log-file", "-", "log `file`; - for standard error")
	return f, port, subvolumes, logPath
}

// runRebalance runs one node's part of a volume's rebalance.
func runRebalance(ctx context.Context, args []string) int {
	var cfg rebalance.Config
	f, port, subvolumes, logPath := rebalanceFlags(&cfg)
	outgrown := f.String("outgrown", "", "move only the file with this `GFID`, to where it can grow")
	need := f.Uint64("need", 0, "`bytes` by which that file is about to grow")
	var within []string
	f.Func("within", "move that file only if it is below this `directory`, or another that is given",
		func(dir string) error { within = append(within, dir); return nil })
	list := f.Int("list", 0, "only print up to this `number` of the entries that --trash selects")
	if status := parseFlags("rebalance", f, args); status >= 0 {
		return status
	}
	noJob := cfg.PidFile == "" || cfg.Socket == "" || cfg.StateFile == "" || cfg.Job == "" || *subvolumes == ""
	if f.NArg() > 0 || cfg.Daemon == "" || cfg.VolfileID == "" || noJob && *outgrown == "" && *list == 0 {
		return fail("rebalance",
			errors.New("need --daemon, --volfile-id, --pid-file, --socket, --state-file, --job and "+
				"--subvolumes: the daemon starts it; see gofs volume rebalance"))
	}
	cfg.Subvolumes = strings.Split(*subvolumes, ",")
	log, file, err := logfile.Logger(*logPath, new(slog.LevelVar))
	if err != nil {
		return fail("rebalance", err)
	}
	defer file.Close()
	defer file.ReopenOnHangup(log)()
	cfg.Log = log
	cfg.Types = volume.Translators(serverClient("rebalance", cfg.Daemon, *port))
	tuning.Data()
	if *list > 0 {
		return listTrash(ctx, cfg, *list)
	}
	var g fop.GFID
	if *outgrown == "" {
		err = rebalance.Run(ctx, cfg)
	} else if g, err = fop.ParseGFID(*outgrown); err == nil {
		err = rebalance.MakeSpace(ctx, cfg, g, *need, within)
	}
	if err != nil {
		cfg.Log.Error("the rebalance cannot run", "error", err)
		return fail("rebalance", err)
	}
	return 0
}

// listTrash answers the daemon, which passes an error on as it is.
func listTrash(ctx context.Context, cfg rebalance.Config, limit int) int {
	r, err := rebalance.ListTrash(ctx, cfg, limit)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(r)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
