package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// A layout is how a system stores its volume: on so many sets of disks, each with so many copies of the data. Where
// there are bricks, a set of two copies also has an arbiter.
type layout struct{ sets, copies int }

const arbiterDisk = 2

func (l layout) String() string { return fmt.Sprintf("%d × %d copies", l.sets, l.copies) }

// bricks returns the layout as the arguments of "volume create".
func (l layout) bricks() string {
	words := "replica 3"
	if l.copies == 2 {
		words = copies
	}
	for set := range l.sets {
		for disk := range 3 {
			words += fmt.Sprintf(" %s:%s", address, brickOf(disk, set))
		}
	}
	return words
}

// brickOf returns the directory that a set of the system's volume has on a disk.
func brickOf(disk, set int) string {
	if set == 0 {
		return fmt.Sprintf("%s/b%d/brick", work, disk)
	}
	return fmt.Sprintf("%s/b%d/brick%d", work, disk, set)
}

// disks are three XFS filesystems in memory, and the layout that a system is to have on them.
type disks struct {
	layout
	mounts []string
	raw    []*os.File // the devices of addRaw
}

func makeDisks(l layout) (*disks, error) {
	d := &disks{layout: l}
	for i := range 3 {
		mnt := fmt.Sprintf("%s/b%d", work, i)
		if err := sh("truncate -s 8G %[1]s && mkfs.xfs -q -f -i size=512 %[1]s && mkdir -p %[2]s && mount -o "+
			"loop,noatime %[1]s %[2]s", fmt.Sprintf("%s/disk%d.img", work, i), mnt); err != nil {
			d.remove()
			return nil, err
		}
		d.mounts = append(d.mounts, mnt)
	}
	return d, nil
}

func rawImage(i int) string { return fmt.Sprintf("%s/raw%d.img", work, i) }

// addRaw returns the name of another disk of the same kind, without a filesystem.
func (d *disks) addRaw() (string, error) {
	line := fmt.Sprintf("truncate -s 8G %s && losetup --find --show %[1]s", rawImage(len(d.raw)))
	out, err := exec.Command("sh", "-c", line).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %v\n%s", line, err, out)
	}
	name := strings.TrimSpace(string(out))
	device, err := os.Open(name)
	if err == nil {
		d.raw = append(d.raw, device)
	}
	// Loop devices belong to no namespace. One that is detached while it is open disappears with its last user, even if
	// this program is killed.
	return name, errors.Join(err, sh("losetup --detach %s", name))
}

// receive calls write, and checks that the disks have then grown by all copies of size bytes, which may be 0.
func (d *disks) receive(size int64, write func() error) error {
	if size == 0 {
		return write()
	}
	before := d.used()
	if err := write(); err != nil {
		return err
	}
	// Half a copy is left for what the disks have freed meanwhile.
	if grown := d.used() - before; grown < size*int64(d.copies)-size/2 {
		return fmt.Errorf("the disks have received %d bytes, too few for %d copies of %d", grown, d.copies, size)
	}
	return nil
}

// used returns how many bytes all the disks hold. On XFS it adds up the sizes of the files, because the blocks that are
// allocated for a growing file can be twice as many, until it is closed.
func (d *disks) used() (n int64) {
	for _, m := range d.mounts {
		out, _ := exec.Command("du", "-sb", m).Output() // it has a total even if a file has vanished meanwhile
		var size int64
		fmt.Sscan(string(out), &size)
		n += size
	}
	for i := range d.raw {
		var image syscall.Stat_t
		if syscall.Stat(rawImage(i), &image) == nil {
			n += image.Blocks * 512
		}
	}
	return n
}

func (d *disks) remove() {
	for _, m := range d.mounts {
		for range 100 {
			if syscall.Unmount(m, 0) == nil {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	for _, device := range d.raw {
		device.Close()
	}
	sh("rm -f %s/disk?.img %[1]s/raw*.img", work)
}
