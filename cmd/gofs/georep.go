package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/workers/georep"
)

func georepFlags(task *bool) *flag.FlagSet {
	f := flag.NewFlagSet("gofs georep", flag.ContinueOnError)
	f.BoolVar(task, "task", false, "get a task from the daemon on descriptor 3, and reach the other site on 4")
	return f
}

func inheritedSocket(fd uintptr) (net.Conn, error) {
	f := os.NewFile(fd, "socket")
	defer f.Close()
	return net.FileConn(f)
}

// runGeorep runs a worker of geo-replication. If its daemon dies, its stream ends and so does it.
func runGeorep(ctx context.Context, args []string) int {
	var task bool
	if status := parseFlags("georep", georepFlags(&task), args); status >= 0 {
		return status
	} else if !task {
		return fail("georep", errors.New("only the daemon starts this; see 'gofs volume geo-replication --help'"))
	}
	control, errControl := inheritedSocket(3)
	stream, errStream := inheritedSocket(4)
	err := cmp.Or(errControl, errStream)
	if err == nil {
		debug.SetMemoryLimit(192 << 20)
		daemon := mgmt.NewMember(control)
		defer daemon.Close()
		err = performGeoTask(ctx, daemon, stream)
	}
	if err != nil {
		return fail("georep", err)
	}
	return 0
}

func performGeoTask(ctx context.Context, daemon *mgmt.Client, stream net.Conn) error {
	t, err := geo.GetTask.Ask(ctx, daemon, mgmt.None{})
	if err != nil {
		return err
	}
	level := new(slog.LevelVar)
	level.Set(slog.LevelWarn) // each round has new workers, which would log each of their connections
	log, file, err := logfile.Logger(t.LogFile, level)
	if err != nil {
		return err
	}
	defer file.Close()
	at := t.Local
	graph, err := volume.Connect(ctx, volume.Config{Servers: []string{at.Server}, ServerPort: at.Port,
		Volume: at.Volume, RunDir: at.RunDir, Top: at.Top, Log: log, Recovery: new(georep.Recovery()),
		Label: "geo-replication", XlatorOptions: []volume.XlatorOption{
			{Pattern: "*-client-*", Key: "epoch", Value: fmt.Sprint(at.Epoch)}}})
	if err != nil {
		if err = fmt.Errorf("%s:/%s: %w", at.Server, at.Volume, err); t.Mode == geo.Receive {
			geo.Refuse(stream, err)
		}
		return err
	}
	defer graph.Close()
	soon, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	graph.AwaitBricks(soon)
	return georep.Run(ctx, &t, graph, stream, daemon)
}
