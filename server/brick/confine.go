package brick

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/landlock-lsm/go-landlock/landlock"
	kernel "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/cap"
)

// A brick runs as root, and reads what strangers send. An attacker who took it over would have the whole
// machine. So before it answers clients, the process gives up for good what a brick does not need: files outside its
// directory, programs, connections to others, and most of root's rights. Its daemon connects it to the
// other bricks of its set (peers.go).

const (
	// anyFile is what a brick does in its own directory. Devices there are files of clients: the brick makes them, and
	// never talks to them.
	anyFile = kernel.AccessFSReadFile | kernel.AccessFSReadDir | kernel.AccessFSWriteFile | kernel.AccessFSTruncate |
		kernel.AccessFSMakeReg | kernel.AccessFSMakeDir | kernel.AccessFSMakeSym | kernel.AccessFSMakeSock |
		kernel.AccessFSMakeFifo | kernel.AccessFSMakeChar | kernel.AccessFSMakeBlock | kernel.AccessFSRemoveFile |
		kernel.AccessFSRemoveDir | kernel.AccessFSRefer
	// ownFiles is what it does where its log, its dumps and its record of serving are. The daemon's socket is there.
	ownFiles = kernel.AccessFSReadFile | kernel.AccessFSReadDir | kernel.AccessFSWriteFile | kernel.AccessFSTruncate |
		kernel.AccessFSMakeReg | kernel.AccessFSRemoveFile | kernel.AccessFSResolveUnix
	// leastLandlock is the first version of Landlock that lets a process rename between directories.
	leastLandlock = 2
)

// confine takes the rights from all threads of the process. After an error it has more of them than it should.
func (c *Config) confine() error {
	_ = time.Local.String() // loads the time zone, whose file the process may not read later
	if _, err := cap.Prctlw(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("cannot set no_new_privs: %w", err)
	}
	// In a binary with cgo, dropCapabilities lists the threads in /proc, and kills the process if it cannot. So the
	// files are given up last.
	return errors.Join(dropCapabilities(), c.confineFiles())
}

// confineFiles leaves the process its own files, and the connections that others open to it.
func (c *Config) confineFiles() error {
	if v, err := kernel.LandlockGetABIVersion(); err != nil || v < leastLandlock {
		return errors.New(
			"the kernel's Landlock support is missing or too old: the brick can open any file on the machine")
	}
	own := []string{c.RunDir()}
	if c.ServedFile != "" {
		dir := filepath.Dir(c.ServedFile)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		own = append(own, dir)
	}
	if c.LogFile != "" {
		own = append(own, filepath.Dir(c.LogFile))
	}
	rules, inOwn := landlock.V11.BestEffort(), landlock.AccessFSSet(ownFiles)
	if c.Shared { // bricks that come later have to listen
		rules.HandledAccessNet &^= kernel.AccessNetBindTCP
		inOwn |= kernel.AccessFSMakeSock
	}
	// With /proc/self alone the brick could not tell its memory after a while: the kernel forgets the directory, and
	// makes another one.
	err := rules.Restrict(landlock.PathAccess(anyFile, c.Path),
		landlock.PathAccess(inOwn, own...), landlock.PathAccess(kernel.AccessFSReadFile, "/proc"))
	if err != nil {
		return fmt.Errorf("the brick can open any file on the machine: %w", err)
	}
	return nil
}

// dropCapabilities keeps only what it takes to store files of any owner and kind.
func dropCapabilities() error {
	had, kept := cap.GetProc(), cap.NewSet()
	for _, c := range []cap.Value{
		cap.CHOWN, cap.DAC_OVERRIDE, cap.FOWNER,
		cap.FSETID,       // a change by root keeps set-group-id
		cap.MKNOD,        // devices
		cap.SETFCAP,      // the attribute security.capability
		cap.SYS_ADMIN,    // the attributes trusted.*
		cap.SYS_RESOURCE, // quotas that the disk itself has do not stop root
	} {
		has, err := had.GetFlag(cap.Permitted, c)
		if err == nil && has { // in a container it may not
			err = errors.Join(kept.SetFlag(cap.Permitted, true, c), kept.SetFlag(cap.Effective, true, c))
		}
		if err != nil {
			return fmt.Errorf("cannot drop root privileges: %w", err)
		}
	}
	if err := kept.SetProc(); err != nil {
		return fmt.Errorf("cannot drop root privileges: %w", err)
	}
	return nil
}
