package fuse

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A systemCall is what a thread is in the middle of, as /proc/TID/syscall shows it: the call's number, six arguments,
// the stack pointer and the program counter. The kernel's requests do not say that. It is "" for an unseen thread: one
// in another PID namespace, or one that works for io_uring.
type systemCall string

// ioUringEnter has this number on every architecture.
const ioUringEnter = "426"

// renameCalls are the numbers of rename, renameat and renameat2, also for a machine's 32-bit programs.
func renameCalls() []string {
	switch runtime.GOARCH {
	case "amd64", "386":
		return []string{"82", "264", "316", "38", "302", "353"}
	case "arm64", "arm", "riscv64":
		return []string{"38", "276", "329", "382"}
	}
	return nil
}

// callOf returns the system call of a thread that waits for our reply.
func callOf(tid uint32) systemCall {
	if tid == 0 || renameCalls() == nil {
		return ""
	}
	for pause := 10 * time.Microsecond; pause < time.Second; pause *= 2 {
		line, err := os.ReadFile("/proc/" + strconv.Itoa(int(tid)) + "/syscall")
		if string(line) == "running\n" { // it has yet to fall asleep
			time.Sleep(pause)
			continue
		}
		// A thread of the kernel's has no program counter.
		f := strings.Fields(string(line))
		if err != nil || len(f) != 9 || f[0] == ioUringEnter || f[8] == "0x0" {
			return ""
		}
		return systemCall(line)
	}
	return ""
}

func (c systemCall) isRename() bool {
	number, _, _ := strings.Cut(string(c), " ")
	return slices.Contains(renameCalls(), number)
}

// writesJust reports whether a call that writes is known to have no more than size bytes. The third argument of write
// and pwrite is their length. That of writev counts its buffers, and is at most mostBuffers.
func (c systemCall) writesJust(size uint64) bool {
	const mostBuffers = 1024
	f := strings.Fields(string(c))
	isWrite := len(f) > 3 && (size > mostBuffers || f[0] == strconv.Itoa(syscall.SYS_WRITE))
	return isWrite && f[3] == "0x"+strconv.FormatUint(size, 16)
}

// isOn reports whether the call's first argument is a descriptor of the inode with this number, as in fchmod. A call
// with a path has an address there, or a directory above the inode.
func (c systemCall) isOn(tid uint32, ino uint64) bool {
	if c == "" {
		return false
	}
	fd, err := strconv.ParseUint(strings.Fields(string(c))[1], 0, 31)
	if err != nil {
		return false
	}
	info, err := os.ReadFile("/proc/" + strconv.Itoa(int(tid)) + "/fdinfo/" + strconv.Itoa(int(fd)))
	shown := statusLine(info, "ino") // since Linux 5.14; an older kernel leaves only the fact that it is a descriptor
	return err == nil && (shown == "" || isIno(shown, ino))
}

// isIno reports whether /proc shows this inode number, which a 32-bit kernel folds.
func isIno(shown string, ino uint64) bool {
	n, err := strconv.ParseUint(shown, 10, 64)
	return err == nil && (n == ino || n == uint64(uint32(ino^ino>>32)))
}
