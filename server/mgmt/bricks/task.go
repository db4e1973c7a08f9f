package bricks

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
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

// Occupied estimates the bytes on a brick of this node. Nobody counts those of one without a size limit, so it returns
// all that is used of its filesystem.
func Occupied(v *store.Volume, b store.Brick) uint64 {
	var st unix.Statfs_t
	switch {
	case v.IsArbiter(v.Index(b.Holder())):
		return 0
	case v.Provision != nil:
		return usagefile.Total(b.Path)
	case unix.Statfs(b.Path, &st) != nil:
		return 0
	}
	return (st.Blocks - st.Bfree) * uint64(st.Frsize)
}

// CountFiles estimates the inodes of a brick of this node from a sample of their handles, since GFIDs are random.
func CountFiles(b store.Brick) uint64 {
	const enough = 2000
	hidden, first, files := os.DirFS(filepath.Join(b.Path, fop.HiddenDir)), 0, 0
	for ; first < 256 && files < enough; first++ {
		handles, _ := fs.Glob(hidden, fmt.Sprintf("%02x/??/*", first)) // the pattern is valid
		files += len(handles)
	}
	return uint64(files) * 256 / uint64(first)
}
