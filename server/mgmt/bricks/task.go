package bricks

import (
	"context"
	"fmt"
	"net"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
)

// RunTask carries out a task on a brick of this node. source is the brick that a clone reads from, if that is running.
// report may be nil.
func (b *Bricks) RunTask(ctx context.Context, t *snap.Task, source *store.Brick, report func(snap.Progress)) error {
	s := b.Drive() // the task waits for the brick to stop
	if source == nil {
		return b.procs.RunTask(ctx, *t, nil, report)
	} else if v := b.volumeAt(s, source.Path); v != nil {
		return b.procs.RunTask(ctx, *t, new(specOf(v, source)), report)
	}
	return fmt.Errorf("brick %s has been removed", source.Name())
}

// OpenMove opens the stream from which a running brick of this node is pulled; see snap.Pull.
func (b *Bricks) OpenMove(ctx context.Context, path string) (net.Conn, error) {
	return b.procs.OpenMove(ctx, path)
}

// Receive fills the directory of a brick's volfile from a stream, which it closes.
func (b *Bricks) Receive(ctx context.Context, volfile string, nc net.Conn) error {
	return b.procs.Receive(ctx, volfile, nc)
}
