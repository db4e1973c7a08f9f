package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/workers/georep"
)

func inheritedSocket(fd uintptr) (net.Conn, error) {
	f := os.NewFile(fd, "socket")
	defer f.Close()
	return net.FileConn(f)
}

// replicate runs a worker of geo-replication. If its daemon dies, its stream ends and so does it.
func replicate(ctx context.Context, p child.Process) error {
	control, errControl := inheritedSocket(3)
	stream, errStream := inheritedSocket(4)
	if err := cmp.Or(errControl, errStream); err != nil {
		return err
	}
	debug.SetMemoryLimit(192 << 20)
	daemon := mgmt.NewMember(control)
	defer daemon.Close()
	t, err := geo.GetTask.Ask(ctx, daemon, mgmt.None{})
	if err != nil {
		return err
	}
	if t.LogFile != "" {
		if p.Log, _, err = logfile.Logger(t.LogFile, p.Level); err != nil { // the file stays open until the exit
			return err
		}
	}
	at := t.Local
	graph, err := volume.Connect(ctx, volume.Config{Servers: []string{at.Server}, ServerPort: at.Port,
		Volume: at.Volume, RunDir: at.RunDir, Top: at.Top, Log: p.Log, Recovery: new(georep.Recovery()),
		Label: "geo-replication", NoSnapDir: true, XlatorOptions: []volume.XlatorOption{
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
