package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/brick"
)

// runBrick serves one brick until SIGTERM. The daemon starts it; by hand it serves
// what a volfile says.
func runBrick(ctx context.Context, args []string) int {
	signal.Ignore(syscall.SIGHUP) // as in runDaemon
	var cfg brick.Config
	f := brickFlags(&cfg)
	task := f.Bool("task", false, "clone, restore or receive a brick, as the daemon describes on standard input")
	if status := parseFlags("brick", f, args); status >= 0 {
		return status
	}
	if *task {
		return runBrickTask(ctx)
	}
	if f.NArg() > 0 || cfg.VolfilePath == "" && (cfg.Daemon == "" || cfg.VolfileID == "" && !cfg.Shared) {
		return fail("brick", errors.New("need --volfile, or --daemon and --volfile-id"))
	}
	syscall.Umask(0) // objects get the modes that clients ask for
	log, err := openBrickLog(&cfg)
	if err != nil {
		return fail("brick", err)
	}
	defer log.Close()
	cfg.Confine = cfg.VolfilePath == "" // by hand there is no daemon to ask
	defer tuning.Brick()()
	if cfg.Shared {
		err = brick.RunShared(ctx, cfg, configureBrick)
	} else {
		err = brick.Run(ctx, cfg)
	}
	if err != nil {
		cfg.Log.Error("the brick failed", "vol", cfg.Volume, "brick", cfg.Path, "error", err)
		return fail("brick", err)
	}
	return 0
}

// brickFlags are the flags of gofs brick: they set cfg.
func brickFlags(cfg *brick.Config) *flag.FlagSet {
	f := flag.NewFlagSet("gofs brick", flag.ContinueOnError)
	f.StringVar(&cfg.Daemon, "daemon", "", "`socket` of the daemon to get the volfile from")
	f.StringVar(&cfg.VolfileID, "volfile-id", "", "which volfile to ask for")
	f.StringVar(&cfg.VolfilePath, "volfile", "", "`file` with the volfile, instead of asking the daemon")
	f.StringVar(&cfg.Volume, "volume", "", "`name` of the volume")
	f.StringVar(&cfg.VolumeID, "volume-id", "", "`uuid` of the volume")
	f.StringVar(&cfg.Path, "brick-path", "", "`directory` of the brick")
	f.StringVar(&cfg.Listen, "listen", "", "`address` to listen on (default: all)")
	f.IntVar(&cfg.Port, "port", 0, "`port` to listen on; 0 for any free one")
	f.StringVar(&cfg.PidFile, "pid-file", "", "`file` to lock and write the process ID to")
	f.StringVar(&cfg.Socket, "socket", "", "admin `socket` for the daemon")
	f.StringVar(&cfg.ServedFile, "age-file", "", "`file` that records when the brick was last online")
	f.StringVar(&cfg.LogFile, "log-file", "-", "log `file`; - for standard error")
	f.BoolVar(&cfg.Shared, "shared", false, "serve several bricks under --brick-path, as assigned by the daemon")
	return f
}

// openBrickLog opens the log that the flags name.
func openBrickLog(cfg *brick.Config) (io.Closer, error) {
	cfg.Level = new(slog.LevelVar) // INFO, until the volfile says more
	log, file, err := logfile.Logger(cfg.LogFile, cfg.Level)
	if cfg.Log, cfg.Rotate = log, file.Reopen; file == nil {
		cfg.LogFile = ""
	}
	return file, err
}

// configureBrick is a brick.Configure.
func configureBrick(args []string) (cfg brick.Config, log io.Closer, err error) {
	if err = brickFlags(&cfg).Parse(args); err == nil {
		log, err = openBrickLog(&cfg)
	}
	return cfg, log, err
}

// runBrickTask carries out a snap.Task. It leaves the goroutine that watches standard input to end with the process.
func runBrickTask(ctx context.Context) int {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var task snap.Task
	in := bufio.NewReader(os.Stdin)
	line, err := in.ReadBytes('\n')
	if err = cmp.Or(err, json.Unmarshal(line, &task)); err == nil && task.Kind == snap.Receive {
		err = brick.Receive(ctx, task.Volfile, in, os.Stdout)
	} else if err == nil {
		go func() {
			io.Copy(io.Discard, in)
			cancel()
		}()
		err = brick.RunTask(ctx, &task, func(p snap.Progress) { json.NewEncoder(os.Stdout).Encode(p) })
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
