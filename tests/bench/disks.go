package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/slowdisk"
)

// A layout is how a system stores its volume: on so many sets of disks, each with so many copies of the data. Where
// there are bricks, a set of two copies also has an arbiter.
type layout struct {
	sets, copies int
	medium       medium
}

// A medium is a kind of disk. The zero medium is memory.
type medium struct {
	name   string
	timing slowdisk.Timing
}

func (m medium) isEmulated() bool { return m != medium{} }

const arbiterDisk = 2

func (l layout) String() string {
	return fmt.Sprintf("%d × %d copies on %s", l.sets, l.copies, cmp.Or(l.medium.name, "RAM"))
}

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

// disks are three XFS filesystems whose images are in memory, and the layout that a system is to have on them.
type disks struct {
	layout
	mounts  []string
	devices []*os.File     // those of mounts, and then those of addRaw
	raw     int            // how many addRaw has added
	stops   []func() error // of the emulations
}

func makeDisks(l layout) (*disks, error) {
	d := &disks{layout: l}
	for i := range 3 {
		if err := d.add(fmt.Sprintf("%s/disk%d.img", work, i), fmt.Sprintf("%s/b%d", work, i)); err != nil {
			d.remove()
			return nil, err
		}
	}
	return d, nil
}

// add makes one more filesystem in a new image, and mounts it at mnt.
func (d *disks) add(image, mnt string) error {
	err := sh("truncate -s 8G %[1]s && mkfs.xfs -q -f -i size=512 %[1]s && mkdir -p %[2]s", image, mnt)
	if err == nil {
		_, err = d.attach(image)
	}
	if d.mounts = append(d.mounts, mnt); err != nil {
		return err
	}
	return d.mount(len(d.mounts) - 1)
}

func (d *disks) mount(i int) error {
	return sh("mount -o noatime %s %s", d.devices[i].Name(), d.mounts[i])
}

func rawImage(i int) string { return fmt.Sprintf("%s/raw%d.img", work, i) }

// addRaw returns the name of another disk of the same kind, without a filesystem.
func (d *disks) addRaw() (string, error) {
	image := rawImage(d.raw)
	d.raw++
	if err := sh("truncate -s 8G %s", image); err != nil {
		return "", err
	}
	return d.attach(image)
}

// attach returns the name of a new device that has an image, and the timing of the medium.
func (d *disks) attach(image string) (string, error) {
	args := []string{"--find", "--show", image}
	if d.medium.isEmulated() {
		file, stop, err := slowdisk.Serve(image, d.medium.timing)
		if err != nil {
			return "", err
		}
		args, d.stops = []string{"--find", "--show", "--direct-io=on", file}, append(d.stops, stop)
	}
	out, err := exec.Command("losetup", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("losetup %s: %v\n%s", image, err, out)
	}
	name := strings.TrimSpace(string(out))
	device, err := os.Open(name)
	if err == nil {
		d.devices = append(d.devices, device)
	}
	// Loop devices belong to no namespace. One that is detached while it is open disappears with its last user, even if
	// this program is killed.
	return name, errors.Join(err, sh("losetup --detach %s", name))
}

// dropCaches writes the files of the filesystems to their disks, and takes their data out of the page cache.
func (d *disks) dropCaches() error {
	for _, m := range d.mounts {
		if err := syncFS(m); err != nil {
			return err
		}
		filepath.WalkDir(m, func(path string, e fs.DirEntry, err error) error { // files may come and go
			if err != nil || !e.Type().IsRegular() {
				return nil
			}
			if f, err := os.Open(path); err == nil {
				unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
				f.Close()
			}
			return nil
		})
	}
	return nil
}

// bytesRead returns how many bytes have been read from all the disks.
func (d *disks) bytesRead() int64 { return d.counter(2) * 512 }

// flushes returns how often all the disks have been told to flush their caches.
func (d *disks) flushes() int64 { return d.counter(15) }

// counter adds up a column of the kernel's statistics of the disks.
func (d *disks) counter(column int) (n int64) {
	for _, device := range d.devices {
		text, _ := os.ReadFile("/sys/block/" + filepath.Base(device.Name()) + "/stat")
		if columns := strings.Fields(string(text)); column < len(columns) {
			v, _ := strconv.ParseInt(columns[column], 10, 64)
			n += v
		}
	}
	return n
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
			if syscall.Unmount(m, 0) != syscall.EBUSY {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	for _, device := range d.devices {
		device.Close()
	}
	for _, stop := range d.stops {
		stop()
	}
	sh("rm -rf %s/disk?.img* %[1]s/raw*.img*", work)
}
