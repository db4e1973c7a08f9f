// Package mount is the mount process: it connects to a volume (client/volume) and attaches it to a directory
// (client/fuse) until that is unmounted. It has the options, the supervisor, the shutdown and the admin socket.
//
// ParseHelperArgs reads what mount(8) gives its helper, with GlusterFS's options,
// words and exit codes; Run does the rest.
package mount

import (
	"fmt"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/internal/parse"
)

// Exit codes, as mount.glusterfs has them.
const (
	ExitFailure = 1  // wrong usage, or the mount failed
	ExitRefused = 2  // not over this directory
	ExitMounted = 32 // mounted already
)

// An Exit is an error for the command line: what to print and how to exit.
type Exit struct {
	Code    int
	Message string // without the final newline; may have several lines
}

func (e *Exit) Error() string { return e.Message }

// Options are the settings of one mount. Run does not change them.
type Options struct {
	volume.Config // as far as options set it directly; see VolumeConfig

	// Source is what the mount table shows: the first server and the volume as typed.
	Source      string
	VolfilePath string // a file to read instead of asking a server
	MountPoint  string // absolute

	Flags         uintptr // of mount(2)
	Fuse          fuse.Options
	Attach        fuse.MountOptions
	Retry         time.Duration // how long to try, at least; below 0: not said
	Netdev        bool          // _netdev: an entry of fstab that may be mounted before a server is up
	OOMScore      int
	LogFile       string // "" the default
	LogLevel      string // "": as the volume says, INFO if it says nothing
	WriteBack     string // auto, always or never; "": as the volume's performance.write-back says
	Invitation    string // the token of an invitation to be used first
	MemoryLimit   int    // MiB; see memory.go
	LRULimit      int    // fuse.Options.MostNodes; -1: by MemoryLimit
	Foreground    bool
	Remount       bool // remount: change Flags of what is mounted there
	Fake          bool // -f: do everything but mount
	Version, Help bool // only that was asked for

	given []option
}

// bootRetry is how long a mount with _netdev is tried unless retry says otherwise. With the
// wait for the bricks it is less than the 90 s that systemd gives a mount.
const bootRetry = 60 * time.Second

// patience is how long to try.
func (o *Options) patience() time.Duration {
	switch {
	case o.Retry >= 0:
		return o.Retry
	case o.Netdev:
		return bootRetry
	}
	return 0
}

// VolumeConfig returns o.Config, completed with what follows from the other options. It fails if VolfilePath cannot be
// read.
func (o *Options) VolumeConfig() (volume.Config, error) {
	cfg := o.Config
	cfg.Patience, cfg.CacheBytes = o.patience(), o.quarter()
	if o.VolfilePath == "" {
		return cfg, nil
	}
	text, err := os.ReadFile(o.VolfilePath)
	cfg.Volfile = string(text)
	return cfg, err
}

// flagOptions are the options without a value: what they do, nil for nothing.
var flagOptions = map[string]func(*Options){
	"ro":      func(o *Options) { o.Flags |= syscall.MS_RDONLY },
	"rw":      func(o *Options) { o.Flags &^= syscall.MS_RDONLY },
	"acl":     func(o *Options) { o.Fuse.ACL = true },
	"sync":    func(o *Options) { o.Fuse.Sync = true },
	"async":   func(o *Options) { o.Fuse.Sync = false },
	"dirsync": func(o *Options) { o.Fuse.DirSync = true },
	"hard":    func(o *Options) { o.Fuse.Hard = true },
	"soft":    func(o *Options) { o.Fuse.Hard = false },
	"selinux": func(o *Options) { o.Fuse.SELinux = true },

	"noatime":       func(o *Options) { o.setAtime(fuse.AtimeNone) },
	"atime":         func(o *Options) { o.setAtime(fuse.AtimeRelative) },
	"nodiratime":    func(o *Options) { o.Flags |= syscall.MS_NODIRATIME },
	"diratime":      func(o *Options) { o.Flags &^= syscall.MS_NODIRATIME },
	"relatime":      func(o *Options) { o.setAtime(fuse.AtimeRelative) },
	"norelatime":    func(o *Options) { o.setAtime(fuse.AtimeNone) },
	"strictatime":   func(o *Options) { o.setAtime(fuse.AtimeStrict) },
	"nostrictatime": func(o *Options) { o.setAtime(fuse.AtimeNone) },
	"nodev":         func(o *Options) { o.Flags |= syscall.MS_NODEV },
	"dev":           func(o *Options) { o.Flags &^= syscall.MS_NODEV },
	"noexec":        func(o *Options) { o.Flags |= syscall.MS_NOEXEC },
	"exec":          func(o *Options) { o.Flags &^= syscall.MS_NOEXEC },
	"nosuid":        func(o *Options) { o.Flags |= syscall.MS_NOSUID },
	"suid":          func(o *Options) { o.Flags &^= syscall.MS_NOSUID },
	"nosymfollow":   func(o *Options) { o.Flags |= unix.MS_NOSYMFOLLOW },
	"symfollow":     func(o *Options) { o.Flags &^= unix.MS_NOSYMFOLLOW },

	"remount":          func(o *Options) { o.Remount = true },
	"_netdev":          func(o *Options) { o.Netdev = true },
	"enable-ino32":     func(o *Options) { o.Fuse.Ino32 = true },
	"fopen-keep-cache": func(o *Options) { o.Fuse.KeepCache = true },
	"partial-listings": func(o *Options) { o.addXlatorOption("*-dht." + dht.PartialListingsOption + "=on") },

	"allow_other": nil, "default_permissions": nil, // as on every mount
	"mand": nil, "nomand": nil, "silent": nil, "loud": nil, "iversion": nil, "noiversion": nil,
	"lazytime": nil, "nolazytime": nil, "lazyatime": nil, "nolazyatime": nil, "auto_unmount": nil,
	"capability": nil, "mem-accounting": nil, "resolve-gids": nil, "global-threading": nil, "localtime-logging": nil,
	"volfile-check": nil,
}

// shownByKernel are options in the mount table, which mount(8) repeats for a remount.
var shownByKernel = map[string]bool{"user_id": true, "group_id": true, "max_read": true, "blksize": true,
	"seclabel": true, "idmapped": true}

// refused options change what a mount means, and gofs does not have them.
var refused = map[string]bool{"worm": true, "aux-gfid-mount": true, "thin-client": true}

// A valueOption is an option with a value. set reports whether the value makes sense; if it is nil, the option is
// accepted and has no effect.
type valueOption struct {
	takes string // for the error message
	set   func(*Options, string) bool
}

var valueOptions = map[string]valueOption{
	"log-level": {"TRACE, DEBUG, INFO, WARNING, ERROR, CRITICAL or NONE", (*Options).setLogLevel},
	"log-file":  text("a file name", func(o *Options) *string { return &o.LogFile }),
	"transport": word(func(*Options, string) {}, "tcp", "socket"),

	"attribute-timeout": seconds(func(o *Options) *time.Duration { return &o.Fuse.AttrTimeout }),
	"entry-timeout":     seconds(func(o *Options) *time.Duration { return &o.Fuse.EntryTimeout }),
	"negative-timeout":  seconds(func(o *Options) *time.Duration { return &o.Fuse.NegativeTimeout }),
	"outage-timeout":    seconds(func(o *Options) *time.Duration { return &o.Fuse.OutageTimeout }),
	"gid-timeout":       seconds(func(o *Options) *time.Duration { return &o.Fuse.GroupsTimeout }),
	"retry":             seconds(func(o *Options) *time.Duration { return &o.Retry }),

	"write-back": word(func(o *Options, v string) { o.WriteBack = v }, "auto", "always", "never"),
	"subtype":    word(func(o *Options, v string) { o.Attach.AsGlusterFS = v == "glusterfs" }, "gofs", "glusterfs"),

	"lru-limit":            number(-1, math.MaxInt32, func(o *Options) *int { return &o.LRULimit }),
	"memory-limit":         number(leastMemory, math.MaxInt32, func(o *Options) *int { return &o.MemoryLimit }),
	"background-qlen":      number(0, math.MaxUint16, func(o *Options) *int { return &o.Attach.MaxBackground }),
	"congestion-threshold": number(0, math.MaxUint16, func(o *Options) *int { return &o.Attach.CongestionThreshold }),
	"fetch-attempts":       number(0, math.MaxInt32, func(o *Options) *int { return &o.FetchAttempts }),
	"server-port":          number(1, math.MaxUint16, func(o *Options) *int { return &o.ServerPort }),
	"oom-score-adj":        number(-1000, 1000, func(o *Options) *int { return &o.OOMScore }),

	"direct-io-mode": {"yes, no or auto", func(o *Options, v string) bool {
		on, err := parse.Bool(v)
		o.Fuse.DirectIO = on
		return err == nil || strings.EqualFold(v, "auto")
	}},
	"fopen-keep-cache":       boolean(func(o *Options, on bool) { o.Fuse.KeepCache = on }),
	"enable-ino32":           boolean(func(o *Options, on bool) { o.Fuse.Ino32 = on }),
	"kernel-writeback-cache": boolean(func(o *Options, on bool) { o.Attach.WritebackCache = on }),
	"sync-page":              boolean(func(o *Options, on bool) { o.Attach.SyncPage = on }),
	"use-readdirp":           boolean(func(o *Options, on bool) { o.Attach.NoReaddirplus = !on }),

	"run-dir":     absolutePath(func(o *Options) *string { return &o.RunDir }),
	"ssl-dir":     absolutePath(func(o *Options) *string { return &o.SSLDir }),
	"credential":  absolutePath(func(o *Options) *string { return &o.Credential }),
	"invite":      text("the token from 'gofs client invite'", func(o *Options) *string { return &o.Invitation }),
	"volume-name": text("the name of a translator", func(o *Options) *string { return &o.Top }),

	"subdir-mount":           {"a directory of the volume", (*Options).setSubdir},
	"xlator-option":          {"NAME.KEY=VALUE, where KEY is an option of a translator", (*Options).addXlatorOption},
	"fuse-mountopts":         {"options of FUSE, such as noexec", (*Options).addKernelOptions},
	"backup-volfile-servers": {"HOST[:HOST...]", (*Options).addBackups},
	"backupvolfile-server":   {"HOST[:HOST...]", (*Options).addBackups},
	"backupvolfile-servers":  {"HOST[:HOST...]", (*Options).addBackups},

	"context": label("context"), "fscontext": label("fscontext"),
	"defcontext": label("defcontext"), "rootcontext": label("rootcontext"),

	"volume-id": {}, "volfile-check": {}, "invalidate-limit": {},
	"event-history": {}, "reader-thread-count": {}, "auto-invalidation": {}, "no-root-squash": {},
	"root-squash": {}, "attr-times-granularity": {}, "dump-fuse": {}, "fuse-flush-handle-interrupt": {},
	"fuse-dev-eperm-ratelimit-ns": {},
	"halo-max-latency":            {}, "halo-max-replicas": {}, "halo-min-replicas": {}, "process-name": {},
	"io-engine": {}, "mem-accounting": {}, "resolve-gids": {}, "global-threading": {},
}

// setAtime says which access times are kept, to the bridge, which keeps them, and to the kernel, which shows it in the
// mount table.
func (o *Options) setAtime(a fuse.Atime) {
	o.Fuse.Atime = a
	o.Flags &^= syscall.MS_NOATIME | syscall.MS_RELATIME | syscall.MS_STRICTATIME
	o.Flags |= map[fuse.Atime]uintptr{fuse.AtimeNone: syscall.MS_NOATIME, fuse.AtimeRelative: syscall.MS_RELATIME,
		fuse.AtimeStrict: syscall.MS_STRICTATIME}[a]
}

func seconds(field func(*Options) *time.Duration) valueOption {
	return valueOption{"a number of seconds", func(o *Options, v string) bool {
		d, err := parse.Period(v)
		*field(o) = d
		return err == nil
	}}
}

func number(least, most int, field func(*Options) *int) valueOption {
	takes := fmt.Sprint("a whole number from ", least)
	if most < math.MaxInt32 {
		takes += fmt.Sprint(" to ", most)
	}
	return valueOption{takes, func(o *Options, v string) bool {
		n, err := strconv.Atoi(v)
		*field(o) = n
		return err == nil && least <= n && n <= most
	}}
}

func boolean(set func(*Options, bool)) valueOption {
	return valueOption{"yes or no", func(o *Options, v string) bool {
		on, err := parse.Bool(v)
		set(o, on)
		return err == nil
	}}
}

func word(set func(*Options, string), words ...string) valueOption {
	return valueOption{parse.Choices(words), func(o *Options, v string) bool {
		word, err := parse.Word(v, words...)
		set(o, word)
		return err == nil
	}}
}

func text(takes string, field func(*Options) *string) valueOption {
	return valueOption{takes, func(o *Options, v string) bool { *field(o) = v; return v != "" }}
}

func absolutePath(field func(*Options) *string) valueOption {
	return valueOption{"an absolute path", func(o *Options, v string) bool { *field(o) = v; return path.IsAbs(v) }}
}

// setSubdir refuses an empty value. A script's unset variable must not expose the whole volume.
func (o *Options) setSubdir(v string) bool {
	if dir := strings.Trim(v, "/"); dir != "" {
		o.Subdir = "/" + dir
	}
	return v != ""
}

func (o *Options) setLogLevel(v string) bool {
	if o.LogLevel = strings.ToUpper(v); o.LogLevel == "WARN" {
		o.LogLevel = "WARNING"
	}
	_, ok := logfile.Level(o.LogLevel)
	return ok
}

// addKernelOptions reads what GlusterFS hands on to the kernel. Its flags, such as noexec, have to take effect.
func (o *Options) addKernelOptions(v string) bool {
	for _, opt := range splitOptions(v) {
		set, isFlag := flagOptions[opt.key]
		if !isFlag && !shownByKernel[opt.key] {
			return false
		}
		if set != nil {
			set(o)
		}
	}
	return true
}

// addBackups reads s1:s2 with IPv6 addresses in brackets.
func (o *Options) addBackups(v string) bool {
	for v != "" {
		host := v
		if strings.HasPrefix(v, "[") && strings.Contains(v, "]") {
			host, v, _ = strings.Cut(v[1:], "]")
			v = strings.TrimPrefix(v, ":")
		} else {
			host, v, _ = strings.Cut(v, ":")
		}
		if host != "" {
			o.Servers = append(o.Servers, host)
		}
	}
	return true
}
