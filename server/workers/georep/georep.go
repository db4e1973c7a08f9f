// Package georep is the worker process of geo-replication. A sender reads a snapshot of the primary, and a receiver
// changes the secondary until it is the same. Both are ordinary clients, so neither knows how the other's volume is
// distributed, dispersed or sharded.
//
// An inode has the same GFID on both sides. The sender says which inode each name refers to and what each inode
// contains, never which operations led there. A round has three steps:
//
//  1. Names. A name that is wrong is parked in a trash directory. A wanted one is linked to its inode, or gets its
//     directory moved there, or is created.
//  2. The trash is deleted.
//  3. Contents are compared by checksum and sent, and then the attributes are set.
//
// Bricks supply only the list of the names, inodes and ranges that may have changed. One node runs a session and sends
// its names and small files, with hundreds in flight. Large files are divided among up to eight nodes on each side.
// server/mgmt/sessions runs the rounds.
//
// Invariants:
//
//   - An inode that the snapshot has keeps some name throughout, so a rename never costs its data.
//   - A directory is put in place only after all of its ancestors, so it is never moved into itself.
//   - Every request leads towards the snapshot from any state. An interrupted round is therefore simply sent again
//     (TestInterruptedRounds).
package georep

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/xlator"
)

// Recovery returns the options of the recovery translator that Run needs on top of its graph. A short pause is cheaper
// than repeating the round, but a long outage should end it, so that the session's status says why nothing happens.
func Recovery() recovery.Options {
	return recovery.Options{WriteThrough: true, OutageTimeout: timeouts.Ping + timeouts.Reconnect}
}

// Run performs a task on the graph top. It closes stream, which leads to the other site, and leaves daemon open.
func Run(ctx context.Context, t *geo.Task, top xlator.Xlator, stream io.ReadWriteCloser, daemon *mgmt.Client) error {
	if t.Mode == geo.Receive {
		return receive(ctx, t, top, stream)
	}
	s := newSender(t, top, daemon)
	done := make(chan struct{})
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for tick := time.Tick(time.Second); ; {
			select {
			case <-done:
				return
			case <-tick:
				_, _ = geo.Report.Ask(ctx, daemon, s.report()) // only the last one matters
			}
		}
	})
	err := s.run(ctx, stream)
	close(done)
	reporter.Wait()
	last := s.report()
	if err != nil {
		last.Error, last.Diverged = err.Error(), errors.Is(err, errDiverged)
	}
	_, unreported := geo.Report.Ask(ctx, daemon, last)
	return errors.Join(err, unreported)
}
