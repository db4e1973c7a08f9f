package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
)

func (c *cli) poolLevel(ctx context.Context, args grammar.Args) error {
	if args.Has("raise") {
		return c.poolRaiseLevel(ctx, args.Has("force"))
	}
	r, err := mgmt.PoolLevel.Call(mgmt.InAHurry(ctx), c.conn, nil)
	return c.show(r, err, func() error {
		w := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintf(w, "Feature level: %v\n\nSERVER\tVERSION\tLEVELS\n", r.Level)
		for _, n := range r.Nodes {
			fmt.Fprintf(w, "%s\t%s\t%v\n", n.Host, n.Version, n.Levels)
		}
		switch {
		case len(r.Obstacles) > 0:
			fmt.Fprintf(w, "\nBefore the level can be raised to %v:%s\n", r.Newest, mgmt.ListObstacles(r.Obstacles))
		case r.Newest > r.Level:
			fmt.Fprintf(w, "\nThe servers and all connected clients support level %v. Finish the upgrade with 'gofs "+
				"pool level raise'.\n", r.Newest)
		}
		return w.Flush()
	})
}

func (c *cli) poolRaiseLevel(ctx context.Context, force bool) error {
	const command = "pool level raise"
	r, err := mgmt.PoolLevel.Call(ctx, c.conn, nil)
	if err == nil {
		err = r.Refusal(force)
	}
	if err == nil && r.Newest > r.Level {
		if !c.ask(fmt.Sprintf("At feature level %v, servers and clients can no longer use the previous release. This "+
			"cannot be undone. Do you want to continue?", r.Newest)) {
			return errDeclined
		}
		r, err = mgmt.PoolRaiseLevel.Call(ctx, c.conn, &mgmt.RaiseReq{Force: force})
	}
	if err != nil {
		return c.outcome(command, nil, err)
	}
	return c.plainly(r, fmt.Sprintf("%s: success: the pool is at feature level %v", command, r.Level), "", nil)
}

// successorTime is how long "client upgrade" waits for a mount's new process, which first has to reach the volume.
const successorTime = time.Minute

// clientUpgrade upgrades the mounts, one after another. It finds them beside the daemon's socket, but needs no
// daemon.
func (c *cli) clientUpgrade(ctx context.Context, args grammar.Args) error {
	const command = "client upgrade"
	runDir := filepath.Dir(c.socket)
	mounts, err := mountsIn(ctx, runDir)
	if args.Has("<MOUNTPOINT>") {
		dir, _ := filepath.Abs(args.Get("<MOUNTPOINT>"))
		if mounts = slices.DeleteFunc(mounts, func(m localMount) bool { return m.dir != dir }); len(mounts) > 0 {
			err = nil
		} else if err == nil {
			err = fmt.Errorf("no mount at %s answers in %s; if its process is restarting, see its log; if it has "+
				"another run-dir, set GOFS_SOCK=DIRECTORY/%s", dir, runDir, mgmt.SocketName)
		}
	}
	upgraded := []string{}
	for _, m := range mounts {
		if failed := m.upgrade(ctx); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", m.dir, failed))
			continue
		}
		upgraded = append(upgraded, m.dir)
		fmt.Fprintf(c.stderr, "%s now runs gofs %s\n", m.dir, version)
	}
	if len(mounts) == 0 && err == nil {
		return c.plainly(upgraded, command+": success: no mount has a socket in "+runDir, "", nil)
	}
	if err != nil {
		err = mgmt.Errorf("%v", err) // so that it is reported like a daemon's refusal, also in JSON
	}
	return c.outcome(command, upgraded, err)
}

// A localMount is the process that serves a mount on this machine.
type localMount struct {
	socket, dir string
	started     time.Time
}

// mountsIn returns the mounts that answer on their sockets in runDir. The error is about those that live, but do not.
func mountsIn(ctx context.Context, runDir string) (mounts []localMount, errs error) {
	for _, socket := range mgmt.MountSockets(runDir) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		m, err := mgmt.AskMetrics.CallAt(ctx, socket, nil)
		cancel()
		switch {
		case err == nil:
			mounts = append(mounts, localMount{socket, m.Mount, m.Started})
		case errors.Is(err, os.ErrPermission):
			return nil, errors.New("only root may upgrade mounts")
		case errors.Is(err, context.DeadlineExceeded):
			errs = errors.Join(errs, fmt.Errorf("the mount with the socket %s does not answer", socket))
		}
	}
	return mounts, errs
}

// upgrade returns when a new process serves the mount.
func (m localMount) upgrade(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, successorTime)
	defer cancel()
	asked := time.Now()
	if _, err := mgmt.AskUpgrade.CallAt(ctx, m.socket, &mgmt.UpgradeAsk{Version: version}); refused(err) {
		return err
	}
	isSuccessor := func(next localMount) bool { return next.dir == m.dir && next.started.After(asked) }
	for sleep.For(ctx, 50*time.Millisecond) == nil {
		if now, _ := mountsIn(ctx, filepath.Dir(m.socket)); slices.ContainsFunc(now, isSuccessor) {
			return nil
		}
	}
	return errors.New("its new process has not reached the volume yet, and keeps trying; the mount's log says why")
}
