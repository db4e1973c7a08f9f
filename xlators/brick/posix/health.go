package posix

import (
	"bytes"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/diskstats"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// watchHealth checks the disk once per interval until Close. From a sick disk replicas would take a wrong answer for
// the truth. So after a check that fails, or during which the disk writes nothing for timeout (0: however long), all
// fops fail with ENOTCONN until a check succeeds.
func (b *brick) watchHealth(interval, timeout time.Duration, written diskstats.Counter) {
	for {
		select {
		case <-b.done:
			return
		case <-time.After(interval):
		}
		var err error
		written.Watch(func() { err = b.probe() }, func(stalled time.Duration) {
			if timeout > 0 && stalled >= timeout {
				b.healthIs(fmt.Errorf("the disk did not respond within %v", timeout))
			}
		})
		b.healthIs(err)
	}
}

// healthIs notes the result of a check, and tells the watchers if the brick goes up or down.
func (b *brick) healthIs(err error) {
	switch {
	case err != nil && !b.down.Load():
		b.log.Error("the brick's disk failed its health check", "brick", b.dir, "error", err)
		b.w.Tell(xlator.Event{Kind: xlator.ChildDown, Reason: err.Error()})
		b.down.Store(true)
	case err == nil && b.down.Load():
		b.log.Info("the brick's disk recovered", "brick", b.dir)
		b.down.Store(false)
		b.w.Tell(xlator.Event{Kind: xlator.ChildUp})
	}
}

// checkHealth writes the time to .glusterfs/health_check, syncs it and reads it back.
//
// A filesystem that has no space for the file is healthy, and must stay online so that clients can delete something.
// On btrfs, even overwriting needs space. ENOSPC from the sync is different: the device, such as an exhausted thin
// pool, has lost a write that the filesystem accepted. A lack of descriptors or memory is not the disk's fault.
func (b *brick) checkHealth() error {
	if err := b.checkPath(); err != nil {
		return err
	}
	fd, err := unix.Openat(b.dot, "health_check", unix.O_CREAT|unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0644)
	if fop.IsFull(err) || err == unix.EMFILE || err == unix.ENFILE || err == unix.ENOMEM {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open health_check: %w", err)
	}
	defer unix.Close(fd)
	text := nextHealthTime(fd)
	if _, err := unix.Pwrite(fd, text, 0); fop.IsFull(err) {
		return nil
	} else if err != nil {
		return fmt.Errorf("write health_check: %w", err)
	}
	if err := durable.Fdatasync(fd); err != nil {
		return fmt.Errorf("sync health_check: %w", err)
	}
	back := make([]byte, len(text)+1)
	n, err := unix.Pread(fd, back, 0)
	if err != nil {
		return fmt.Errorf("read health_check: %w", err)
	}
	if !bytes.Equal(back[:n], text) {
		return fmt.Errorf("read health_check: %q, but wrote %q", back[:n], text)
	}
	return nil
}

// nextHealthTime returns what to write to the health check's file. That is the time, unless the clock has gone back.
// Then it is a second more than the file has, which serves as a counter: a disk with an earlier value is taken for one
// that was restored from a backup.
func nextHealthTime(fd int) []byte {
	const layout = "2006-01-02 15:04:05 +0000"
	now, old := time.Now().UTC(), make([]byte, len(layout))
	unix.Pread(fd, old, 0) // the check reads it again
	if last, err := time.Parse(layout, string(old)); err == nil && now.Before(last) {
		now = last.Add(time.Second)
	}
	return []byte(now.Format(layout))
}

// checkPath returns an error if the brick's path no longer leads to the brick, as when a disk has been mounted over it.
// The translators that use the path would then see other files than this one.
func (b *brick) checkPath() error {
	var held, named unix.Stat_t
	if err := unix.Fstat(b.dot, &held); err != nil {
		return fmt.Errorf("stat %s: %w", b.dotPath, err)
	}
	if err := unix.Stat(b.dotPath, &named); err == unix.ENOENT ||
		err == nil && (named.Dev != held.Dev || named.Ino != held.Ino) {
		return fmt.Errorf("%s has been moved, unmounted or covered by another filesystem", b.dir)
	}
	return nil
}

// CheckDisk runs the health check of x now, and waits for it however long it takes. x is as for BeginStop.
func CheckDisk(x xlator.Xlator) error {
	if b, ok := x.(*brick); ok {
		return b.probe()
	}
	return nil
}

// probes makes all that ask for the disk's health share one check. Each check that hangs holds a thread.
type probes struct {
	mu      sync.Mutex
	running *probe // guarded by mu; nil: none
}

type probe struct {
	done chan struct{}
	err  error // set when done is closed
}

// probe checks the disk, or waits for the check that is under way.
func (b *brick) probe() error {
	b.probes.mu.Lock()
	p := b.probes.running
	mine := p == nil
	if mine {
		p = &probe{done: make(chan struct{})}
		b.probes.running = p
	}
	b.probes.mu.Unlock()
	if mine {
		p.err = b.health()
		b.probes.mu.Lock()
		b.probes.running = nil
		b.probes.mu.Unlock()
		close(p.done)
	}
	<-p.done
	return p.err
}
