package mount

import (
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/utab"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

const usageHint = "\nUsage:\nman 8 mount.gofs"

// ParseHelperArgs reads the arguments of mount.gofs: SPEC DIR [-sfnvVh] [-o OPTIONS].
// SPEC is SERVER[,SERVER...]:[/]VOLUME[/SUBDIR] or the path of a volfile. Its errors are
// of type *Exit. Nothing is checked that may change until the mount; see Check.
func ParseHelperArgs(args []string) (*Options, error) {
	o := defaultOptions()
	o.Fuse.ACL = !isServing() // see withACL
	var words, lists []string
	for i := 0; i < len(args); i++ {
		a := args[i]
		takesValue := func() (string, bool) {
			if i+1 >= len(args) {
				return "", false
			}
			i++
			return args[i], true
		}
		switch {
		case a == "-o" || a == "-t" || a == "-N":
			v, ok := takesValue()
			if !ok {
				return nil, &Exit{ExitFailure, "Option " + a + " requires a value"}
			}
			if a == "-o" {
				lists = append(lists, v)
			}
		case strings.HasPrefix(a, "-o"):
			lists = append(lists, a[2:])
		case a == "--version":
			o.Version = true
		case a == "--help":
			o.Help = true
		case a == "--foreground" || a == "--no-daemon":
			o.Foreground = true
		case len(a) > 1 && a[0] == '-':
			if err := o.letters(a[1:]); err != nil {
				return nil, err
			}
		default:
			words = append(words, a)
		}
	}
	if o.Version || o.Help {
		return o, nil
	}
	if len(words) < 2 {
		return nil, noVolume()
	}
	if len(words) > 2 {
		return nil, &Exit{ExitFailure, "Too many arguments: " + strings.Join(words[2:], " ")}
	}
	if err := o.spec(words[0]); err != nil {
		return nil, err
	}
	dir, err := absolute(words[1])
	if err != nil {
		return nil, &Exit{ExitFailure, err.Error()}
	}
	o.MountPoint = dir
	subdir := o.Subdir
	o.Remount = slices.Contains(splitOptions(strings.Join(lists, ",")), option{key: "remount"})
	for _, l := range lists {
		if err := o.parse(l); err != nil {
			return nil, err
		}
	}
	if o.LogFile != "" {
		if o.LogFile, err = absolute(o.LogFile); err != nil {
			return nil, &Exit{ExitFailure, err.Error()}
		}
	}
	if o.Subdir != subdir {
		o.Source += o.Subdir
	}
	return o, nil
}

// ParseOptions reads a SPEC and a list of options, as in ParseHelperArgs, for a program that accepts mount options from
// its user but mounts nothing. Its errors are of type *Exit.
func ParseOptions(spec, list string) (*Options, error) {
	o := defaultOptions()
	if err := o.spec(spec); err != nil {
		return nil, err
	}
	return o, o.parse(list)
}

func defaultOptions() *Options {
	o := &Options{Fuse: fuse.DefaultOptions(), Retry: -1, MemoryLimit: defaultMemory, LRULimit: -1}
	o.setAtime(fuse.AtimeNone)
	return o
}

func (o *Options) letters(flags string) error {
	for _, c := range flags {
		switch c {
		case 's', 'n', 'v':
		case 'f':
			o.Fake = true
		case 'V':
			o.Version = true
		case 'h':
			o.Help = true
		default:
			return &Exit{ExitFailure, "Illegal option -" + string(c)}
		}
	}
	return nil
}

func noVolume() error {
	return &Exit{ExitFailure, "ERROR: Server name/volume name unspecified cannot proceed further..\nPlease specify " +
		"correct format" + usageHint}
}

// spec reads what to mount.
func (o *Options) spec(s string) error {
	file, _ := absolute(s) // without a working directory it is none
	if st, err := os.Stat(file); err == nil && st.Mode().IsRegular() {
		o.VolfilePath, o.Source = file, s
		return nil
	}
	// The volume begins behind ":/", or without a slash behind the last colon, as an
	// IPv6 address has colons too.
	i := strings.Index(s, ":/")
	if i < 0 {
		i = strings.LastIndexByte(s, ':')
	}
	if i <= 0 {
		return noVolume()
	}
	servers, path := s[:i], s[i+1:]
	volume, subdir, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if volume == "" {
		return noVolume()
	}
	if parts := strings.SplitN(subdir, "/", 3); volume == "snaps" && len(parts) > 1 && parts[1] != "" {
		volume, subdir = mgmt.SnapshotVolfile(parts[0], parts[1]), strings.Join(parts[2:], "")
	}
	o.Volume = volume
	o.setSubdir(subdir)
	o.Source = s // as fstab has it, or mount -a would mount it again
	for _, h := range parse.List(servers) {
		if h = strings.TrimSuffix(strings.TrimPrefix(h, "["), "]"); h != "" {
			o.Servers = append(o.Servers, h)
		}
	}
	if len(o.Servers) == 0 {
		return noVolume()
	}
	return nil
}

// Check refuses mount points that cannot be one. Its errors are of type *Exit.
func (o *Options) Check() error {
	switch o.MountPoint {
	case "/":
		return &Exit{ExitRefused, "Cannot mount over root"}
	case "/tmp":
		return &Exit{ExitRefused, "Cannot mount over /tmp"}
	}
	// The table first: asking a mount whose servers are gone would take long.
	if line := mountedHere(o.MountPoint); line != nil && dead(o.MountPoint) {
		unix.Unmount(o.MountPoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	} else if line != nil {
		return &Exit{ExitMounted, "mount.gofs: according to mtab, GlusterFS is already mounted on " + o.MountPoint}
	}
	if st, err := os.Stat(o.MountPoint); err != nil || !st.IsDir() {
		return &Exit{ExitFailure, "ERROR: Mount point does not exist\nPlease specify a mount point" + usageHint}
	}
	if n, err := unix.Getxattr(o.MountPoint, fop.VolumeIDXattr, nil); err == nil && n > 0 {
		return &Exit{ExitRefused, "ERROR: " + o.MountPoint + " is in use as a brick of a gluster volume"}
	}
	return nil
}

// dead reports whether the process of a mount is gone: the kernel says so at once. A mount that waits for its servers
// is not, nor is one that has given up waiting, although its statfs gives the same error.
func dead(dir string) bool {
	if _, answers := optionsOfMount(dir); answers {
		return false
	}
	answer := make(chan error, 1)
	go func() { answer <- unix.Statfs(dir, new(unix.Statfs_t)) }() // ends with the mount at the latest
	select {
	case err := <-answer:
		return err == unix.ENOTCONN
	case <-time.After(time.Second):
		return false
	}
}

// mountedHere returns the mount table's last line for dir, if that is gofs or GlusterFS; else nil.
func mountedHere(dir string) *utab.Mount {
	table, _ := os.ReadFile("/proc/self/mounts")
	for _, m := range slices.Backward(utab.ParseMounts(string(table))) {
		if m.Dir == dir && slices.Contains([]string{"fuse.gofs", "fuseblk.gofs", "fuse.glusterfs"}, m.Type) {
			return &m
		} else if m.Dir == dir {
			break
		}
	}
	return nil
}
