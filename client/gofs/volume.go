package gofs

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// Options configure a connection. The zero value has the defaults.
type Options struct {
	// Invitation is the token that "gofs client invite" prints after "invite=". Dial redeems it and stores the result
	// in Credential, so it is needed only once, but does no harm later. Root on a server of the pool needs none, and
	// neither does root on a machine that auth.allow admits.
	Invitation string
	// Credential is the file with the client's key. By default root shares /var/lib/gofs/client.json with the
	// machine's mounts, and other users have gofs/client.json in os.UserConfigDir.
	Credential string

	// OutageTimeout is how long a call waits for a quorum. Once one has given up, the others fail at once until a
	// server comes back. Zero means 42 s, and a negative value no limit.
	OutageTimeout time.Duration
	// WriteBack lets File.Close, creates, renames, removals and changes of attributes be acknowledged from memory too,
	// which is much faster for small files. They may be lost if the program ends without Volume.Sync or Volume.Close.
	// The volume options "performance.write-back never" and performance.strict-write-ordering override it.
	WriteBack bool
	// CacheBytes bounds the cache of names, attributes and small files. Zero means 64 MiB. Buffered writes take up to
	// 128 MiB more.
	CacheBytes int64
	// NoSnapshots leaves the virtual directories .snaps out, so that the program sees only the present.
	NoSnapshots bool

	// Label is the program's name in "gofs top". By default it is that of the executable.
	Label string
	// RunDir is the run directory of this machine's daemon, if that is not /run/gofs.
	RunDir string

	// Log gets the events of the connection, and the paths of lost writes and conflict files. Nil discards them.
	Log *slog.Logger
}

// A Volume is a directory tree that is reached through a connection. Those that WithContext, As,
// WithoutSymlinks and Sub return share the connection, and need no Close of their own.
type Volume struct {
	conn *conn
	top  fop.GFID
	ctx  context.Context
	manner
}

// A manner is how a Volume makes its calls, and the Files that it opens.
type manner struct {
	user    fop.Caller
	noLinks bool // a symbolic link that a path leads through is an error
}

// bufferBytes bounds the changes that have not been sent. They are in memory up to three times.
const bufferBytes = 16 << 20

// conn is what Dial makes.
type conn struct {
	url    string
	graph  *volume.Volume
	view   *permit.View // graph, with the permission checks that a mount's kernel would make
	writer uint32       // its name in writer stamps
	umask  uint32
	device uint32    // st_dev of all files
	dirs   *dirLocks // nil without Options.WriteBack

	newGFID    func() fop.GFID
	calls      gate
	closeWaits atomic.Bool
	owners     atomic.Uint64 // numbers the owners of locks
	files      sync.Map      // the set of *openFile
	// changes counts the calls that may have changed the volume, and synced is how many of them a Sync has covered.
	changes, synced atomic.Uint64
}

// Dial connects to the volume that a [URL] names. Its path, if any, is the directory that becomes the top. ctx bounds
// only the connecting, and opts may be nil.
//
// Dial asks each server once. It needs a quorum, and waits up to 5 s for the volume's remaining servers.
func Dial(ctx context.Context, url string, opts *Options) (*Volume, error) {
	u, err := ParseURL(url)
	if err != nil {
		return nil, err
	}
	if opts = cmp.Or(opts, &Options{}); ctx == nil || opts.CacheBytes < 0 {
		return nil, pathError("dial", url, fs.ErrInvalid)
	}
	c := &conn{url: url, writer: rand.Uint32() | 1, umask: processUmask(), newGFID: recovery.NewGFIDSource()}
	if c.graph, err = connect(ctx, c.config(u, opts), opts.Invitation); err != nil {
		return nil, pathError("dial", url, err)
	}
	c.graph.AwaitBricks(ctx)
	c.view, c.device = permit.OverGraph(c.graph, permit.Rights{}), crc32.ChecksumIEEE([]byte(c.graph.VolumeID()))
	if c.calls.open(); opts.WriteBack {
		c.dirs = &dirLocks{held: map[fop.GFID]chan struct{}{}}
	}
	return &Volume{c, c.graph.Root(), context.Background(), manner{user: processUser()}}, nil
}

// config translates the arguments of Dial.
func (c *conn) config(u URL, opts *Options) volume.Config {
	credential, writeBack := opts.Credential, opts.WriteBack
	if dir, err := os.UserConfigDir(); err == nil && credential == "" && os.Geteuid() != 0 {
		credential = filepath.Join(dir, "gofs", "client.json")
	}
	c.closeWaits.Store(!writeBack)
	return volume.Config{Servers: u.Servers, ServerPort: u.Port, Volume: u.Volume,
		Subdir: strings.TrimRight(u.Path, "/"), Credential: credential, CacheBytes: opts.CacheBytes, Log: opts.Log,
		OwnTrash: true, NoSnapDir: opts.NoSnapshots, Label: opts.Label, RunDir: opts.RunDir,
		Recovery: &recovery.Options{CloseWaits: &c.closeWaits, FinishAttempts: true, SyncGivesUp: true,
			Lineage: recovery.OneProgram, Writer: c.writer,
			Hard: opts.OutageTimeout < 0, BufferBytes: bufferBytes,
			OutageTimeout: cmp.Or(max(opts.OutageTimeout, 0), recovery.DefaultOutageTimeout)},
		FrontEnd: volume.FrontEnd{CloseWaits: &c.closeWaits, Holds: c.isOpen, OnSettings: func(s volume.Settings) {
			c.closeWaits.Store(!writeBack || s.WriteBack == "never" || s.StrictWriteOrdering)
		}}}
}

// connect redeems the invitation, if there is one, and connects. The invitation's error matters only if that fails,
// since an earlier run may have used it up.
func connect(ctx context.Context, cfg volume.Config, invitation string) (*volume.Volume, error) {
	var uninvited error
	if invitation != "" {
		uninvited = volume.AcceptInvitation(ctx, cfg, invitation)
	}
	graph, err := volume.Connect(ctx, cfg)
	switch {
	case err == nil:
		return graph, nil
	case uninvited != nil:
		return nil, fmt.Errorf("%v; %w", uninvited, explainDial(ctx, err))
	}
	return nil, explainDial(ctx, err)
}

func processUser() fop.Caller {
	user := fop.Caller{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), PID: uint32(os.Getpid())}
	groups, _ := os.Getgroups()
	for _, g := range groups {
		user.Groups = append(user.Groups, uint32(g))
	}
	return user
}

// processUmask returns 022 without /proc. umask(2) cannot read the value without changing it for all threads.
func processUmask() uint32 {
	umask := uint32(0o022)
	status, _ := os.ReadFile("/proc/self/status")
	_, value, _ := strings.Cut(string(status), "\nUmask:")
	fmt.Sscanf(value, "%o", &umask)
	return umask
}

func (c *conn) isOpen(g fop.GFID) bool {
	for f := range c.files.Range {
		if f.(*openFile).gfid == g {
			return true
		}
	}
	return false
}

// WithContext returns the same tree with ctx for its calls, and for those of the files that it opens.
func (v *Volume) WithContext(ctx context.Context) *Volume {
	if v == nil {
		return nil
	}
	return &Volume{v.conn, v.top, ctx, v.manner}
}

// As returns the same tree for a server that acts for another user: that user's permissions apply to its calls, and to
// those of the files that it opens, and the user owns what it creates.
func (v *Volume) As(uid, gid uint32, groups ...uint32) *Volume {
	if v == nil {
		return nil
	}
	other := *v
	other.user = fop.Caller{UID: uid, GID: gid, Groups: slices.Clone(groups), PID: v.user.PID}
	return &other
}

// WithoutSymlinks returns the same tree, but its calls fail with ELOOP where they would follow a symbolic link.
func (v *Volume) WithoutSymlinks() *Volume {
	if v == nil {
		return nil
	}
	other := *v
	other.noLinks = true
	return &other
}

// Sub returns the tree below a directory, as os.Root.OpenRoot does. It follows the directory if that is renamed.
// Its calls fail with ESTALE once the directory has been removed, or merged with one of the same name after an outage.
func (v *Volume) Sub(dir string) (sub *Volume, err error) {
	err = v.onInode("sub", dir, follow, func(_ call, a *fop.Iatt) error {
		if !a.IsDir() {
			return syscall.ENOTDIR
		}
		sub = &Volume{v.conn, a.GFID, v.ctx, v.manner}
		return nil
	})
	return sub, err
}

// Sync makes all changes durable that were acknowledged through this connection, as syncfs(2) does. It fails with EIO
// if any has been lost since the previous Sync, whichever goroutine has called that.
func (v *Volume) Sync() error { return pathError("sync", ".", v.do(call.sync)) }

func (c call) sync() error {
	changes := c.changes.Load()
	err := xlator.SyncFS(c.ctx, c.graph, c.req())
	if err == nil {
		c.synced.Store(changes)
	}
	return err
}

// Close ends the connection, also for the other Volumes that share it. It interrupts waiting calls, does a Sync if
// anything has been changed since the last one, and closes the files that are still open.
//
// The connection ends even if that fails, and whatever has not been sent is then lost. To keep it through a long
// outage, call Sync until it succeeds.
func (v *Volume) Close() (err error) {
	if !v.isValid() {
		return pathError("close", "", fs.ErrInvalid)
	}
	c := v.conn
	if !c.calls.close() {
		return pathError("close", c.url, fs.ErrClosed)
	}
	for f := range c.files.Range {
		f.(*openFile).calls.close()
	}
	if c.changes.Load() != c.synced.Load() {
		if err = v.call().run(call.sync); err != nil {
			err = fmt.Errorf("some changes may be lost: %w", err)
		}
	}
	for f := range c.files.Range {
		err = cmp.Or(err, v.call().run(f.(*openFile).release))
	}
	return pathError("close", c.url, cmp.Or(err, c.graph.Close()))
}

// Space is the capacity of a volume, in bytes.
type Space struct{ Total, Available uint64 }

// Space returns what df would show for a file.
func (v *Volume) Space(name string) (s Space, err error) {
	err = v.onInode("statfs", name, follow, func(c call, a *fop.Iatt) error {
		r, err := c.view.Statfs(c.ctx, &fop.StatfsReq{Req: c.req(), GFID: a.GFID})
		if err == nil {
			s = Space{r.Blocks * r.Frsize, r.Bavail * r.Frsize}
		}
		return err
	})
	return s, err
}
