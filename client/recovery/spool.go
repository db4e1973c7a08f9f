package recovery

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A mount that ends during an outage may be killed before it can send its changes, as at a shutdown. So Drain copies
// the replay log to the local disk, and the volume's next mount on this machine replays it (TestSpool).
//
// A spool file is an image of the Memory, with only its head and the replay log. The replay therefore has the identity
// of the old mount, by which the bricks know what they have carried out already, and the new mount counts as another
// client. It is written only when no program is left, or it could later overwrite a newer change. The process that is
// sending its changes keeps a flock on it.

// spoolSuffix ends the name of a complete spool file.
const spoolSuffix = ".unsent"

// A spoolFile is the copy of a Client's replay log.
type spoolFile struct {
	path    string
	file    *os.File // nil until it is written
	changes int      // how many it has
}

// update writes the file anew, unless it has the changes that are left. There are never more of them than before.
func (s *spoolFile) update(c *Client) error {
	left := c.replayLog.length()
	if s.file != nil && left == s.changes {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(s.path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(s.path+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = cmp.Or(unix.Flock(int(f.Fd()), unix.LOCK_EX), c.memory.writeUnsent(f), f.Sync())
	if err == nil {
		err = os.Rename(f.Name(), s.path)
	}
	if err != nil {
		f.Close()
		os.Remove(f.Name())
		return err
	}
	s.file.Close()
	s.file, s.changes = f, left
	return syncDirs(s.path)
}

// remove deletes the file, also if an earlier process of this mount has written it.
func (s *spoolFile) remove() {
	if os.Remove(s.path) == nil {
		syncDirs(s.path)
	}
	s.file.Close()
}

// syncDirs makes a name durable, with the directories that may have been created for it.
func syncDirs(path string) (err error) {
	for dir := filepath.Dir(path); dir != filepath.Dir(dir) && err == nil; dir = filepath.Dir(dir) {
		var d *os.File
		if d, err = os.Open(dir); err == nil {
			err = errors.Join(d.Sync(), d.Close())
		}
	}
	return err
}

// writeUnsent makes f a Memory that has m's identity and replay log, and no records.
func (m *Memory) writeUnsent(f *os.File) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	order := binary.NativeEndian
	taken, put := order.Uint64(m.data[unsentAt:]), order.Uint64(m.data[unsentAt+8:])
	from := taken % ringSize
	end := from + put - taken
	err := f.Truncate(unsentRing + ringSize)
	for _, part := range [][2]uint64{
		{0, memoryTop}, {memoryCreated, memoryCreated + 8}, {unsentAt, unsentRing},
		{unsentRing + from, unsentRing + min(end, ringSize)},
		{unsentRing, unsentRing + max(end, ringSize) - ringSize}, // where the ring wraps
	} {
		if err == nil {
			_, err = f.WriteAt(m.data[part[0]:part[1]], int64(part[0]))
		}
	}
	return err
}

// ReplaySpool sends the changes that earlier mounts have left in opts.Spool, and deletes their files. It returns when
// that is done, or after opts.OutageTimeout, and then goes on in the background. The caller must call stop before it
// closes top.
func ReplaySpool(ctx context.Context, top xlator.Xlator, opts Options) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		defer close(done)
		entries, _ := os.ReadDir(opts.Spool)
		for _, e := range entries { // the oldest first
			path := filepath.Join(opts.Spool, e.Name())
			if !strings.HasSuffix(path, spoolSuffix) {
				continue
			}
			if err := replayFile(ctx, top, opts, path); err != nil {
				opts.Log.Error("cannot send the changes that an earlier mount has left; the next mount will try "+
					"again, unless you delete the file", "file", path, "reason", err)
			}
		}
	})
	select {
	case <-done:
	case <-time.After(max(opts.OutageTimeout, replayPause)):
	}
	return func() { cancel(); wg.Wait() }
}

// replayFile replays one spool file, unless its own mount is still sending it.
func replayFile(ctx context.Context, top xlator.Xlator, opts Options, path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil || unix.Fstat(int(f.Fd()), &st) != nil ||
		st.Nlink == 0 {
		return nil
	}
	memory, err := OpenMemory(f)
	if err != nil {
		return err
	}
	defer memory.Close()
	opts.Log.Info("sending the changes that an earlier mount has left", "file", path)
	c := New(ctx, top, &inodeTable{inodes: map[fop.GFID]*heldInode{}}, Options{Root: opts.Root, Memory: memory,
		OutageTimeout: opts.OutageTimeout, Connections: opts.Connections, Log: opts.Log})
	defer c.Close()
	c.Resume()
	for c.replayLog.await() != nil || IsTransient(xlator.SyncFS(ctx, top, fop.OwnRequest())) {
		if sleep.For(ctx, longestPause) != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return errors.New("the mount has ended")
	}
	return cmp.Or(os.Remove(path), syncDirs(path))
}

// newSpoolFile names the file for c. The names sort by the time at which their mounts began.
func (c *Client) newSpoolFile() *spoolFile {
	name := fmt.Sprintf("%012d-%s%s", c.memory.created().Sec, c.memory.Name(), spoolSuffix)
	return &spoolFile{path: filepath.Join(c.opts.Spool, name)}
}
