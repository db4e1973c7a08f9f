package brick

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick whose disk has failed exits, as in GlusterFS. Its open files would keep the disk from being unmounted, and
// every command already knows what to do about a brick that is not running. The daemon keeps trying to restart it.
// A disk that merely hangs takes the brick offline until it responds; the process could not exit anyway.

// watchDisk returns an error once the disk has failed, or nil when ctx ends.
func (b *process) watchDisk(ctx context.Context) (err error) {
	for err == nil {
		select {
		case <-ctx.Done():
			return nil
		case err = <-b.dead:
		case <-b.suspect:
			if err = posix.CheckDisk(b.stack.Posix); err != nil {
				b.noteFailure()
			}
		}
	}
	return fmt.Errorf(mgmt.DiskFailed+": %w", err)
}

// A disk that has failed may work again without a new mount. The kernel has dropped what it could not write, and has
// told only the process that ended. So that process leaves a note elsewhere, and the next takes it for a crash.

func (c *Config) failureNote() string { return c.ServedFile + ".disk-failed" }

// noteFailure reports whether it has left that note.
func (b *process) noteFailure() bool {
	return b.cfg.ServedFile != "" && os.WriteFile(b.cfg.failureNote(), nil, 0o600) == nil
}

// inheritFailure turns the note into a crash marker of no boot, unless the disk is another one by now.
func (b *process) inheritFailure() error {
	if _, err := os.Stat(b.cfg.failureNote()); err != nil || b.cfg.ServedFile == "" {
		return nil
	}
	if _, recorded := b.marker.crashed(); recorded {
		if err := durable.WriteFile(b.marker.file(), []byte("the disk has failed\n"), 0o600); err != nil {
			return err
		}
	}
	return os.Remove(b.cfg.failureNote())
}

// suspectDisk has watchDisk check the disk.
func (b *process) suspectDisk() {
	select {
	case b.suspect <- struct{}{}:
	default:
	}
}

// diskIsDead is server.Config.DiskIsDead. A brick without copies keeps its I/O errors, since nobody could stand in.
func (b *process) diskIsDead() bool {
	b.mu.Lock()
	copies := b.opts.copies
	b.mu.Unlock()
	if !copies {
		return false
	}
	err := posix.CheckDisk(b.stack.Posix)
	if err == nil || !b.noteFailure() {
		return false
	}
	select {
	case b.dead <- err:
	default:
	}
	return true
}

// whyDown returns why the brick is not serving, or "" if it is. The periodic health check may be half a minute away,
// so the disk is checked at once if the brick's root cannot be read, or if the caller has just seen an error.
func (b *process) whyDown(sawError bool) string {
	b.mu.Lock()
	down := b.down
	b.mu.Unlock()
	if down != "" {
		return down
	}
	if _, err := unix.Getxattr(b.cfg.Path, fop.GFIDXattr, nil); err == nil && !sawError {
		return ""
	}
	if err := posix.CheckDisk(b.stack.Posix); err != nil {
		b.suspectDisk()
		return mgmt.DiskFailed + ": " + err.Error()
	}
	return ""
}

// offlineIfDown makes every request that fails because of the disk report an offline brick. Commands carry on without
// such a brick, whereas any other error stops them.
func (b *process) offlineIfDown(routes mgmt.Routes) {
	for name, r := range routes {
		routes[name] = r.MapError(func(err error) error {
			if why := b.whyDown(true); why != "" {
				return &mgmt.Error{Code: mgmt.CodeOffline, Message: "the brick is offline: " + why}
			}
			return err
		})
	}
}
