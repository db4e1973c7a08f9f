package brickfs

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

func TestSupportedFilesystems(t *testing.T) {
	tier.Root(t)
	for _, fs := range []string{"xfs", "ext4", "btrfs"} {
		t.Run(fs, func(t *testing.T) {
			tier.Needs(t, "mkfs."+fs)
			dir := t.TempDir()
			script := `truncate -s 300M $0/image && mkfs.$1 -q $0/image && mount -o loop $0/image $0 && mkdir -p $0/$2/left`
			if out, err := exec.Command("sh", "-c", script, dir, fs, Scratch).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			defer unix.Unmount(dir, unix.MNT_DETACH)
			if err := Check(dir); err != nil {
				t.Error(err)
			}
			if _, err := os.Lstat(dir + "/" + Scratch); err == nil {
				t.Error("the check has left its directory behind")
			}
		})
	}
}

// The stand-in for a filesystem that lacks something is a thread for which that system call fails.
func TestRefusals(t *testing.T) {
	tier.Root(t)
	for _, c := range []struct {
		call  uint32
		errno unix.Errno
		want  string
	}{
		{unix.SYS_LSETXATTR, unix.EOPNOTSUPP, "cannot store extended attributes"},
		{unix.SYS_LINKAT, unix.EPERM, "cannot make hard links"},
		{unix.SYS_RENAMEAT2, unix.EINVAL, "ZFS can from version 2.2 on"},
		{unix.SYS_FALLOCATE, unix.EOPNOTSUPP, "cannot punch holes"},
		{unix.SYS_LINKAT, unix.ENOSPC, "<nil>"},
	} {
		dir, verdict := t.TempDir(), make(chan error)
		go func() {
			runtime.LockOSThread() // for good, so that the thread ends with its filter
			if err := refuse(c.call, c.errno); err != nil {
				t.Error(err)
			}
			verdict <- Check(dir)
		}()
		if got := fmt.Sprint(<-verdict); !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %q", got, c.want)
		}
	}
}

// refuse makes a system call fail on this thread.
func refuse(call uint32, errno unix.Errno) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER,
		uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return nil
}
