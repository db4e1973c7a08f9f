package brick

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/brick/snapshot"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Receive fills the directory of a brick's volfile with the chunks of a brick that moves there (leave.go), and answers
// those that ask. It returns when the stream ends. The sender learns of any failure from its next receipt.
//
// The directory is not touched before the first chunk. A stream that was given up may be accepted late, after the next
// one has completed the copy, but it has no chunk.
func Receive(ctx context.Context, volfile string, in io.Reader, out io.Writer) error {
	c, err := snap.ReadMessage[snap.Chunk](in)
	if err != nil {
		return nil
	}
	a, failed := beginArrival(ctx, volfile)
	if failed == nil {
		defer a.close()
	}
	for ; err == nil; c, err = snap.ReadMessage[snap.Chunk](in) {
		r := &snap.Receipt{}
		if failed == nil {
			failed = a.apply(ctx, c, r)
		}
		if failed != nil {
			r.Error = failed.Error()
		}
		if c.Ask {
			if err := snap.WriteMessage(out, r); err != nil || failed != nil || c.Last {
				return cmp.Or(failed, err)
			}
		}
	}
	return failed // the sender knows why it has stopped
}

// An arrival is a brick that is being filled.
type arrival struct {
	*idleBrick
	receiver *snapshot.Receiver
	close    func() error // may be called again
}

func beginArrival(ctx context.Context, volfile string) (*arrival, error) {
	b, err := describeIdle(volfile)
	if err != nil {
		return nil, err
	}
	if err := b.startOver(); err != nil {
		return nil, err
	}
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	return &arrival{b, snapshot.NewReceiver(b.Snapshots, b.Base), sync.OnceValue(b.Base.Close)}, nil
}

// startOver removes what an earlier attempt has left, and marks the directory as one that has never served.
func (b *idleBrick) startOver() error {
	if hidden, err := os.Open(b.hidden("")); err == nil { // wait for a task that has outlived its daemon
		defer hidden.Close()
		if err := syscall.Flock(int(hidden.Fd()), syscall.LOCK_EX); err != nil {
			return err
		}
	}
	_, err := os.Lstat(b.hidden(snap.CloningMarker))
	marked := err == nil
	for dir, spared := range map[string][]string{b.dir: {fop.HiddenDir, "lost+found"},
		b.hidden(""): {snap.CloningMarker, brickid.File}} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			if slices.Contains(spared, e.Name()) {
				continue
			} else if !marked {
				return fmt.Errorf("%s is not empty: it has %q", dir, e.Name())
			} else if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return cmp.Or(os.MkdirAll(b.hidden(snap.CloningMarker), 0o700), durable.SyncDir(b.hidden("")))
}

// forgetArrival is called before a brick serves. From then on its directory is never taken for an unfinished copy.
func forgetArrival(brick string) error {
	hidden := filepath.Join(brick, fop.HiddenDir)
	if _, err := os.Lstat(filepath.Join(hidden, snap.CloningMarker)); err != nil {
		return nil
	}
	return cmp.Or(os.Remove(filepath.Join(hidden, snap.CloningMarker)), durable.SyncDir(hidden))
}

func (a *arrival) apply(ctx context.Context, c *snap.Chunk, r *snap.Receipt) error {
	batch, err := wire.MoveBatches.Parse(c.Batch)
	if err != nil {
		return err
	} else if err := a.receiver.Apply(ctx, batch); err != nil {
		return err
	}
	if c.Last {
		if batch.Final == nil {
			return errors.New("the stream ends before the copy is complete")
		}
		r.Snapshots = a.Snapshots.IDs()
		return a.complete(ctx, batch.Final)
	}
	if c.Ask {
		r.Created = a.receiver.Created()
	}
	if c.Sync {
		return xlator.SyncFS(ctx, a.Base, asDaemon)
	}
	return nil
}

// complete leaves the directory as an orderly stop of the brick would have.
func (a *arrival) complete(ctx context.Context, end *fop.Final) error {
	unlinked, err := a.receiver.Finish(ctx, end)
	posix.BeginStop(a.Posix)
	for _, f := range unlinked {
		f.Close()
	}
	for _, f := range end.Inherited {
		expected := func(pattern string) bool { ok, _ := path.Match(pattern, f.Path); return ok }
		if !slices.ContainsFunc(inheritedFiles(), expected) {
			return fmt.Errorf("%q is not a file that a brick passes on", f.Path)
		}
		err = cmp.Or(err, os.WriteFile(a.hidden(f.Path), f.Content, 0o600))
	}
	return cmp.Or(err, xlator.SyncFS(ctx, a.Base, asDaemon), a.close(), syncAll(a.dir))
}
