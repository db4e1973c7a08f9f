// Package diskstats tells a slow disk from one that hangs.
//
// The duration of a system call cannot: a sync on a hard disk may have minutes of other writes before it. But the
// kernel counts what each block device has written, and that number stands still only if the device, or the
// filesystem on it, has stopped. Reads do not count, because a frozen filesystem still serves them.
package diskstats

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/utab"
)

// A Counter returns a number that changes whenever a disk has written or discarded something. It does not wait for the
// disk.
type Counter func() uint64

// Of returns the Counter of the block device that dir is on. Without such a device, as on ZFS, it never changes.
func Of(dir string) Counter {
	device := deviceOf(dir)
	return func() uint64 {
		table, _ := os.ReadFile("/proc/diskstats")
		return sectors(string(table), device)
	}
}

// deviceOf returns 0 if it cannot be told.
func deviceOf(dir string) uint64 {
	var st unix.Stat_t
	if unix.Stat(dir, &st) == nil && unix.Major(st.Dev) != 0 {
		return st.Dev
	}
	// btrfs makes up a number for each subvolume.
	if m := utab.MountOf(dir); m != nil && unix.Stat(m.Source, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return st.Rdev
	}
	return 0
}

// sectors finds in the text of /proc/diskstats how many sectors a device has written and discarded. The numbers of
// requests would include empty flushes, which even a frozen filesystem sends.
func sectors(table string, device uint64) (sum uint64) {
	const writtenField, discardedField = 9, 16
	major, minor := fmt.Sprint(unix.Major(device)), fmt.Sprint(unix.Minor(device))
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > discardedField && f[0] == major && f[1] == minor {
			written, _ := strconv.ParseUint(f[writtenField], 10, 64)
			discarded, _ := strconv.ParseUint(f[discardedField], 10, 64)
			return written + discarded
		}
	}
	return 0
}

// Step is the interval at which Watch looks at the disk.
const Step = time.Second

// Watch calls work, which waits for the disk, and returns when that has. Meanwhile it calls report after each Step,
// with the time for which the disk has written nothing. It counts steps and reads no clock, so a time in which this
// process was frozen is not held against the disk.
func (c Counter) Watch(work func(), report func(stalled time.Duration)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	for last, stalled := c(), time.Duration(0); ; report(stalled) {
		select {
		case <-done:
			return
		case <-time.After(Step):
		}
		stalled += Step
		if now := c(); now != last {
			last, stalled = now, 0
		}
	}
}
