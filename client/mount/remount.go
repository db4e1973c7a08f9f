package mount

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
)

// remount changes the flags of what is mounted at the mount point. It refuses to change anything else.
func (o *Options) remount() error {
	line := mountedHere(o.MountPoint)
	if line == nil {
		return &Exit{ExitMounted, "mount.gofs: " + o.MountPoint + " is not mounted; mount it without remount"}
	}
	if what := o.needsNewMount(line.Options); what != "" {
		return &Exit{ExitFailure, "mount.gofs: " + what + " cannot be changed while " + o.MountPoint +
			" is mounted; unmount it and mount it again"}
	}
	if err := unix.Mount("", o.MountPoint, "", o.Flags|o.Fuse.SyncFlags()|unix.MS_REMOUNT, ""); err != nil {
		return &Exit{ExitMounted, fmt.Sprintf("mount.gofs: cannot remount %s: %v", o.MountPoint, err)}
	}
	return nil
}

// needsNewMount names what o asks for and a remount cannot give, or returns "". shown is the mount table's options.
func (o *Options) needsNewMount(shown string) string {
	before := Options{}
	before.setAtime(fuse.AtimeStrict)
	for opt := range strings.SplitSeq(shown, ",") {
		if f := flagOptions[opt]; f != nil {
			f(&before)
		}
	}
	switch {
	case before.Fuse.Atime != o.Fuse.Atime:
		return "atime options"
	case before.Fuse.SyncFlags() != o.Fuse.SyncFlags():
		return "sync and dirsync"
	}
	if list, known := optionsOfMount(o.MountPoint); known {
		return firstChange(splitOptions(list), o.given)
	}
	return ""
}

// firstChange returns the key of the first wanted option that would make the mount's process behave otherwise than
// with those that it has, or "". mount(8) repeats the line in fstab, so most change nothing.
func firstChange(has, wanted []option) string {
	now := defaultOptions()
	for _, opt := range has {
		now.apply(opt)
	}
	for _, opt := range wanted {
		then := *now
		then.apply(opt)
		// The kernel has these, or they matter only until there is a mount.
		then.Flags, then.Fuse.Atime, then.Fuse.Sync, then.Fuse.DirSync = now.Flags, now.Fuse.Atime, now.Fuse.Sync,
			now.Fuse.DirSync
		then.Remount, then.Netdev, then.Retry, then.Invitation = now.Remount, now.Netdev, now.Retry, now.Invitation
		if !slices.Contains(has, opt) && !reflect.DeepEqual(&then, now) {
			return opt.key
		}
	}
	return ""
}

// shownOptions is what the mount tells a later remount of its options. It leaves the invitation out.
func (o *Options) shownOptions() string {
	var list []string
	for _, opt := range o.given {
		if opt.hasValue {
			opt.value = `"` + opt.value + `"`
		}
		if opt.key != "invite" {
			list = append(list, opt.String())
		}
	}
	return strings.Join(list, ",")
}

// optionsOfMount asks the mount at dir for its shownOptions. It does not wait for an outage to end, since a shutdown
// remounts too.
func optionsOfMount(dir string) (list string, known bool) {
	answer := make(chan []byte, 1)
	go func() { // ends with the mount at the latest
		value := make([]byte, 64<<10)
		if n, err := unix.Getxattr(dir, fuse.OptionsXattr, value); err == nil {
			answer <- value[:n]
		}
		close(answer)
	}()
	select {
	case value, known := <-answer:
		return string(value), known
	case <-time.After(2 * time.Second):
		return "", false
	}
}
