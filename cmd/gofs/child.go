package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/tuning"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/brick"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/workers/heald"
	"github.com/gofs/gofs/server/workers/rebalance"
	"github.com/gofs/gofs/server/workers/shardpurge"
	"github.com/gofs/gofs/xlators/xlator"
)

// runChild runs a process that the daemon has started. The daemon passes on what it prints to standard error.
func runChild(ctx context.Context, c child.Config) int {
	signal.Ignore(syscall.SIGHUP) // as in runDaemon
	work := map[child.Role]child.Work{
		child.Brick:       serveBrick,
		child.Shared:      serveBrick,
		child.BrickTask:   performBrickTask,
		child.Heald:       heal,
		child.Rebalance:   mover(rebalance.Run),
		child.Outgrown:    mover(rebalance.MakeSpace),
		child.ListTrash:   mover(listTrash),
		child.PurgeShards: purgeShards,
		child.Georep:      replicate,
		child.Gateway:     serveGateway,
		child.NFS:         serveNFS,
	}
	if err := child.Run(ctx, c, work[c.Role]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func serveBrick(ctx context.Context, p child.Process) error {
	syscall.Umask(0) // objects get the modes that clients ask for
	defer tuning.Brick()()
	if p.Role == child.Shared {
		return brick.RunShared(ctx, p)
	}
	return brick.Run(ctx, brick.Config{Process: p, Confine: p.Daemon != ""})
}

// performBrickTask carries out a snap.Task. It leaves the goroutine that watches standard input to end with the
// process.
func performBrickTask(ctx context.Context, _ child.Process) error {
	var task snap.Task
	in := bufio.NewReader(os.Stdin)
	line, err := in.ReadBytes('\n')
	if err = cmp.Or(err, json.Unmarshal(line, &task)); err != nil {
		return err
	} else if task.Kind == snap.Receive {
		return brick.Receive(ctx, task.Volfile, in, os.Stdout)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		io.Copy(io.Discard, in)
		cancel()
	}()
	return brick.RunTask(ctx, &task, func(p snap.Progress) { json.NewEncoder(os.Stdout).Encode(p) })
}

func heal(ctx context.Context, p child.Process) error {
	tuning.Data()
	return heald.Run(ctx, heald.Config{Process: p, Engine: heald.NewEngine,
		Client: serverClient("self-heal", p.Daemon, p.DaemonPort)})
}

// mover returns the work of a role of package rebalance.
func mover(run func(context.Context, rebalance.Config) error) child.Work {
	return func(ctx context.Context, p child.Process) error {
		tuning.Data()
		return run(ctx, rebalance.Config{Process: p,
			Types: volume.Translators(serverClient("rebalance", p.Daemon, p.DaemonPort))})
	}
}

func listTrash(ctx context.Context, cfg rebalance.Config) error {
	r, err := rebalance.ListTrash(ctx, cfg)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

func purgeShards(ctx context.Context, p child.Process) error {
	tuning.Data()
	return shardpurge.Run(ctx, shardpurge.Config{Process: p,
		Types: volume.Translators(serverClient("purge-shards", p.Daemon, p.DaemonPort))})
}

// serverClient is protocol/client for a process beside the daemon with this socket. port is that of all daemons.
func serverClient(label, socket string, port int) xlator.New {
	me := identity.DaemonSource(socket)
	return client.Labeled(client.New(func(ctx context.Context, host, brick string) (client.Place, error) {
		return askPlace(ctx, me, host, port, brick)
	}, me.Self), label)
}

// askPlace asks the daemon on host where the brick beside it is.
func askPlace(ctx context.Context, me *identity.Source, host string, port int, brick string) (client.Place, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	c, _, err := me.Dial(ctx, host, net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return client.Place{}, err
	}
	defer c.Close()
	found, err := mgmt.Portmap.Call(ctx, c, &mgmt.NameReq{Name: brick})
	if err != nil {
		return client.Place{}, err
	}
	return client.Place{Port: found.Port, Socket: found.Socket}, nil
}
