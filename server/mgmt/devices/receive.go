package devices

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// Receive serves a stream on which another daemon sends a brick that moves to this node, and closes it. It answers the
// snap.Opening with a snap.Receipt, whose error may pass.
func (ds *Devices) Receive(ctx context.Context, nc net.Conn) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { nc.Close() })
	nc.SetReadDeadline(time.Time{})
	q, err := snap.ReadMessage[snap.Opening](nc)
	if err != nil {
		return err
	}
	volfile, done, err := ds.admitMove(ctx, q, cancel)
	if err != nil {
		return errors.Join(err, snap.WriteMessage(nc, &snap.Receipt{Error: err.Error()}))
	}
	defer done()
	wg.Go(func() {
		defer cancel()
		_, _ = ds.pool.AwaitState(ctx, func(s *store.State) bool { return s.JobWithID(q.Volume, q.Job) == nil })
	})
	return cmp.Or(snap.WriteMessage(nc, &snap.Receipt{}), ds.bricks.Receive(ctx, volfile, nc))
}

// admitMove takes the directory of a move, and returns the volfile of the brick that it is to become. The stream that
// may still be filling it has been given up by its sender; the next one likewise calls cancel.
func (ds *Devices) admitMove(ctx context.Context, q *snap.Opening, cancel func()) (volfile string, release func(),
	_ error) {
	ctx, stop := context.WithTimeout(ctx, bricks.StartTime)
	defer stop()
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return "", nil, errors.New("its daemon lacks the latest configuration")
	}
	v, m := ds.moveHere(q)
	if m == nil {
		return "", nil, errMoveEnded
	}
	done, ok := ds.take(m.To.Path)
	for ; !ok; done, ok = ds.take(m.To.Path) {
		if ds.endArrival(m.To.Path); sleep.For(ctx, 50*time.Millisecond) != nil {
			return "", nil, errors.New("its directory is busy; does its disk hang?")
		}
	}
	ds.mu.Lock()
	ds.arrivals[m.To.Path] = cancel
	ds.mu.Unlock()
	release = func() { ds.endArrival(m.To.Path); done() }
	err := bricks.CheckRoot(v, m.To.Host, m.To.Path)
	if v, m = ds.moveHere(q); m == nil { // as in makeBrick
		err = errMoveEnded
	}
	if err != nil {
		release()
		return "", nil, err
	}
	after, i := v.Moved(m)
	return volgen.BrickGraph(volfiles.Definition(after), i).String(), release, nil
}

var errMoveEnded = errors.New("the move has ended")

// moveHere returns the move that an opening names, or nil unless that is under way and leads to this node.
func (ds *Devices) moveHere(q *snap.Opening) (*store.Volume, *store.Move) {
	s := ds.pool.State()
	if j := s.JobWithID(q.Volume, q.Job); j != nil && j.Move != nil && j.Move.To.Node == ds.pool.Self() {
		return s.Volumes[q.Volume], j.Move
	}
	return nil, nil
}

func (ds *Devices) endArrival(path string) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if cancel := ds.arrivals[path]; cancel != nil {
		cancel()
	}
	delete(ds.arrivals, path)
}
