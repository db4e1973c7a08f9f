package brick

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/brick/snapshot"
	"github.com/gofs/gofs/xlators/fop"
)

// A departure sends the brick to its daemon when it moves (docs/manual/moves.md). To the rest of the set a move is a
// restart of this brick, so the copy has to end with all that the next process would have found. The stream therefore
// outlasts the clients: the process stops as usual, and sends its last changes before it closes the graph.
type departure struct {
	b       *process
	stopped chan struct{} // closed when the brick no longer serves
	leaving atomic.Bool   // the daemon has announced that

	mu     sync.Mutex // guards cancel, and is held while wg is waited for
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// accept takes over a connection. It ends the previous one, which its daemon has given up.
func (d *departure) accept(nc net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end(0)
	ctx, cancel := context.WithCancel(context.Background()) // until end
	d.cancel = cancel
	context.AfterFunc(ctx, func() { nc.Close() })
	d.wg.Go(func() {
		defer cancel()
		if err := d.send(ctx, nc); err != nil && ctx.Err() == nil {
			d.b.cfg.Log.Info("the copying of the brick has ended early", "reason", err)
		}
	})
}

// end waits for the stream to end, and cuts it off after the grace period. mu is held.
func (d *departure) end(grace time.Duration) {
	if d.cancel != nil {
		defer time.AfterFunc(grace, d.cancel).Stop()
	}
	d.wg.Wait()
	d.leaving.Store(false)
}

// interrupt is called when the brick begins to stop. Otherwise its other work could wait long for the Sender.
func (d *departure) interrupt() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel != nil && !d.leaving.Load() {
		d.cancel()
	}
}

// finish is called when the brick has stopped serving clients and its daemon. healthy is false if its disk has failed.
func (d *departure) finish(healthy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !healthy || !d.leaving.Load() {
		d.end(0)
		return
	}
	// The translators' own background work must not get between the last round and the last chunk.
	d.b.stack.Gate.Hold(d, 2*snap.LastRoundTime, func() { close(d.stopped) })
	defer d.b.stack.Gate.Thaw(d)
	d.end(snap.LastRoundTime)
}

// send answers each snap.Pull, up to the last chunk.
func (d *departure) send(ctx context.Context, nc net.Conn) error {
	q, err := snap.ReadMessage[snap.Pull](nc)
	if err != nil {
		return err
	} else if why := d.b.whyQuarantined(); why != "" { // its copy would not be
		return snap.WriteMessage(nc, &snap.Chunk{Error: why, Later: true})
	} else if d.b.stack.Snapshots == nil {
		return snap.WriteMessage(nc, &snap.Chunk{Error: "its volfile lacks the snapshot translator"})
	}
	sender, err := snapshot.NewSender(ctx, d.b.stack.Snapshots, q.Skip)
	if err != nil {
		return snap.WriteMessage(nc, &snap.Chunk{Error: err.Error(), Later: true})
	}
	defer sender.Close()
	var mode string
	for job := d.b.throttled(&mode); err == nil; q, err = snap.ReadMessage[snap.Pull](nc) {
		if mode = q.Throttle; mode != "" {
			_ = job.Next(ctx) // the Sender has the same context
		}
		c, err := d.next(ctx, sender, q)
		if err != nil {
			c = &snap.Chunk{Error: err.Error(), Later: ctx.Err() != nil || d.b.whyDown(true) != ""}
		}
		if err := errors.Join(err, snap.WriteMessage(nc, c)); err != nil || c.Last {
			return err
		}
	}
	return err
}

func (d *departure) next(ctx context.Context, sender *snapshot.Sender, q *snap.Pull) (*snap.Chunk, error) {
	if d.leaving.Store(q.Stage >= snap.Leaving); q.Stage == snap.Finishing {
		select {
		case <-d.stopped:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	batch, err := sender.Next(q.Created)
	if err != nil {
		return nil, err
	}
	c := &snap.Chunk{Bytes: batch.DataSize(), CaughtUp: batch.RoundEnds && batch.Live, Ask: batch.NeedsAnswer(),
		Last: batch.Final != nil && q.Stage == snap.Finishing}
	if c.Last {
		batch.Final.Inherited, err = readInherited(d.b.cfg.Path)
	}
	c.Batch = wire.MoveBatches.Append(nil, batch)
	return c, err
}

// inheritedFiles are those below .glusterfs that a brick's next process needs, as patterns. The others are derived from
// the volume's files, or describe the directory and its disk. That goes for fop.EvidenceDir too.
func inheritedFiles() []string {
	return []string{fop.JournalFile, filepath.Dir(fop.JournalFile) + "/" + holderPrefix + "*", crashFile,
		fop.FullHealFile}
}

func readInherited(brick string) (files []fop.InheritedFile, _ error) {
	hidden := os.DirFS(filepath.Join(brick, fop.HiddenDir))
	for _, pattern := range inheritedFiles() {
		names, _ := fs.Glob(hidden, pattern) // the patterns are valid
		for _, name := range names {
			content, err := fs.ReadFile(hidden, name)
			if err != nil {
				return nil, fmt.Errorf("cannot read the brick's own files: %w", err)
			}
			files = append(files, fop.InheritedFile{Path: name, Content: content})
		}
	}
	return files, nil
}
