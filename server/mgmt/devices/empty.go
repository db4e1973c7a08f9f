package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
)

// wholeDisks matches the names of disks in /dev that are attached for good. Others have to be named.
const wholeDisks = `^((sd|vd|xvd)[a-z]+|nvme\d+n\d+)$`

const (
	// leastDisk is what XFS needs, in bytes.
	leastDisk = 300 << 20
	// zeroBytes is how much of each end of a disk has to be zeros.
	zeroBytes = 4 << 20
)

// emptyDisks answers mgmt.MemberEmptyDisks.
func (ds *Devices) emptyDisks(ctx context.Context, _ *mgmt.None) ([]mgmt.EmptyDisk, error) {
	ds.claiming.Lock() // opening a disk exclusively would make its claim fail
	defer ds.claiming.Unlock()
	return ds.findEmpty(ctx, "/dev")
}

// findEmpty looks at the disks in dev. A dead one must not hide its replacement, so it fails only if all do.
func (ds *Devices) findEmpty(ctx context.Context, dev string) (found []mgmt.EmptyDisk, failure error) {
	entries, err := os.ReadDir(dev)
	if err != nil {
		return nil, err
	}
	isWhole, examined := regexp.MustCompile(wholeDisks), false
	for _, e := range entries {
		disk, fixed := describeDisk(filepath.Join(dev, e.Name()))
		if !fixed || !isWhole.MatchString(e.Name()) {
			continue
		}
		raw, err := examine(ctx, disk.Path)
		if err != nil {
			ds.log.Warn("cannot tell whether a disk is empty", "disk", disk.Path, "error", err)
			failure = err
			continue
		}
		if examined = true; raw.checkFree(ctx, false) == nil {
			found = append(found, disk)
		}
	}
	if examined {
		return found, nil
	}
	return nil, failure
}

// describeDisk asks the kernel about a block device. fixed is false for anything else, and for one that is too small,
// removable or read-only.
func describeDisk(path string) (disk mgmt.EmptyDisk, fixed bool) {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return disk, false
	}
	attribute := func(name string) string {
		dev := uint64(st.Rdev)
		text, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/%s", unix.Major(dev), unix.Minor(dev), name))
		return strings.TrimSpace(string(text))
	}
	sectors, _ := strconv.ParseUint(attribute("size"), 10, 64)
	disk = mgmt.EmptyDisk{Path: path, Size: sectors * 512, Model: attribute("device/model")}
	return disk, disk.Size >= leastDisk && attribute("ro") == "0" && cmp.Or(attribute("removable"), "0") == "0"
}

// isBlank reports whether a disk begins and ends with zeros. Plain dm-crypt or a database leaves no signature, but it
// does leave other bytes.
func isBlank(ctx context.Context, path string) (bool, error) {
	disk, _ := describeDisk(path)
	for _, offset := range []uint64{0, max(disk.Size, zeroBytes) - zeroBytes} {
		_, err := tool(ctx, "cmp", "-s", "-n", strconv.Itoa(zeroBytes), path, "/dev/zero", fmt.Sprint(offset))
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}
