package volume

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/client/mdcache/readahead"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// DefaultPort is the TCP port of the management daemons.
	DefaultPort = 24007
	// DefaultRunDir is where a machine's daemon and mounts have their sockets.
	DefaultRunDir = "/run/gofs"

	defaultCacheBytes = 64 << 20
)

// A Config says which volume to use, and how. Only Servers and Volume are required, or else Volfile. Connect does not
// modify it, and the caller must not modify its slices afterwards.
type Config struct {
	Servers    []string // hosts without a port, which are asked for the volfile in this order
	ServerPort int      // of all daemons; 0 means DefaultPort
	Volume     string   // a volume's name, or mgmt.SnapshotVolfile of a snapshot
	Subdir     string   // a directory such as "/a/b" for Volume.Root; "" means the whole volume

	// Volfile is the text of a volfile to use instead of asking Servers. Changes of the volume are then not followed.
	Volfile string
	// Top names the translator at which the graph ends; "" means the volfile's last one.
	Top string
	// XlatorOptions override the volfile, in this order. One that would lengthen a timeout on which the bricks rely is
	// logged and ignored.
	XlatorOptions []XlatorOption

	// While no server responds, Connect tries all of them at least FetchAttempts times and for at least Patience, which
	// also covers bricks that are not running yet. By default it tries once.
	FetchAttempts int
	Patience      time.Duration

	Credential string // the key file that AcceptInvitation writes; "" means DefaultCredential, which needs root
	SSLDir     string // the directory of an identity.OwnAuthority; "" means the default one
	RunDir     string // of this machine's daemon, if it has one; "" means DefaultRunDir

	// Recovery, if not nil, puts recovery.NewTranslator on top of the graph, so that fops pause during an outage.
	// Connect supplies its Root, Connections and Log.
	Recovery *recovery.Options

	// OwnTrash lets users list and restore their deleted files through xattrs. It is only for a front end that names
	// its callers truly, and whose users may have all the rights of this client.
	OwnTrash bool

	// Tenure, if not zero, makes this client the successor of others. It excludes FrontEnd.Memory.
	Tenure Tenure

	// Label tells this client from the others on its machine in gofs top. A mount gives its mount point; "" means the
	// name of the executable.
	Label string

	// ReadAhead is memory for read-ahead that the volume shares with others. If it is nil, the volume has its own.
	ReadAhead *readahead.Budget

	CacheBytes int64        // the size of md-cache; 0 means 64 MiB
	Log        *slog.Logger // nil discards the log
	FrontEnd   FrontEnd
	// NoSnapDir leaves .snaps out, for a client that has to read and create every name.
	NoSnapDir bool

	// trashOptions, if not nil, has the graph built without features/trash, and gets that translator's options.
	trashOptions *atomic.Pointer[xlator.Options]
}

// A Tenure is one process's time as a client that several servers of the pool play, one after another. Bricks cut off
// the earlier tenures, and keep the programs' locks of a lost one for timeouts.MaxGrace, so that the next can reclaim
// them.
type Tenure struct {
	Name string // the same in all tenures
	// Incarnation is from 1 to math.MaxInt64. It is higher for a later tenure, unless the earlier one has ended.
	Incarnation uint64
}

// An XlatorOption sets an option of the translators whose names match Pattern. The syntax is that of path.Match, except
// that "*" also matches slashes.
type XlatorOption struct{ Pattern, Key, Value string }

// A FrontEnd has the hooks of the code that uses a Volume. Each may be nil. The functions must not block, and may be
// called from any goroutine, even before Connect returns.
type FrontEnd struct {
	// Memory lets another process reclaim this one's open files and locks.
	Memory Memory
	// Resumes says that there has been such a process before this one. Connect then prefers its first volfile, since
	// the bricks keep what is to be reclaimed for that graph alone.
	Resumes bool
	// OnSettings is called for the first volfile and after each graph switch, one call at a time.
	OnSettings func(Settings)
	// Holds reports whether the front end still refers to an inode under .snaps. If it is nil, none is held.
	Holds func(fop.GFID) bool
	// CloseWaits says whether closing a file waits for the bricks. It is only shown in "volume status"; nil means yes.
	CloseWaits *atomic.Bool
}

// Memory is the part of a client's state that outlives its process.
type Memory interface {
	xlator.CrashStore
	// Name identifies the client. It is the same in all of the client's processes.
	Name() string
	// NextGraph numbers the graphs. A process's first graph gets the number of its predecessor's last.
	NextGraph() uint64
	// AddLockDoubts is xlator.Env.AddLockDoubts.
	AddLockDoubts(delta int)
}
