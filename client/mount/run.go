package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// bricksTimeout is how long a mount waits for its bricks at the beginning.
	bricksTimeout = 10 * time.Second
	// stoppedTimeout is how long it waits if all daemons say that their bricks do not run.
	stoppedTimeout = time.Second
)

// Run mounts as o says. In the foreground it returns when the filesystem is unmounted,
// by umount(8) or because ctx ended. Otherwise it starts this program once more, in
// the background, and returns when that has mounted. Errors are of type *Exit.
func Run(ctx context.Context, o *Options) error {
	if up := readyPipe(); up != nil {
		os.Chdir("/") // so that no other filesystem is kept busy; all paths are absolute
		return o.supervise(ctx, up)
	}
	switch s, err := fromSupervisor(); {
	case err != nil:
		return err
	case s != nil:
		return o.serveSupervised(ctx, s)
	}
	for _, w := range o.Warnings {
		fmt.Fprintln(os.Stderr, w)
	}
	if o.Remount {
		return o.remount()
	}
	if err := o.Check(); err != nil {
		return err
	}
	if o.Fake {
		return nil
	}
	if o.Invitation != "" {
		if err := o.acceptInvitation(ctx); err != nil {
			return err
		}
	}
	o.markNetwork()
	if o.Foreground {
		return o.serve(ctx, func() {})
	}
	return o.startBackground(ctx)
}

// serveSupervised serves a mount that outlives this process.
func (o *Options) serveSupervised(ctx context.Context, s *supervised) error {
	o.supervised, o.Fuse.Memory = s, s.memory
	if s.ready == nil {
		o.Retry = max(o.Retry, 24*time.Hour) // programs wait, and there is no mount command to report a failure to
		return o.serve(ctx, func() {})
	}
	defer s.ready.Close()
	told := false
	err := o.serve(ctx, func() {
		told = true
		tellReady(s.ready, nil)
		s.ready.Close()
	})
	if err != nil && !told {
		tellReady(s.ready, err)
	}
	return err
}

// serve mounts, calls ready, and serves until the end.
func (o *Options) serve(ctx context.Context, ready func()) error {
	log, file, err := o.openLog()
	if err != nil {
		return o.failed(err)
	}
	if file != nil {
		defer file.Close()
	}
	if o.OOMScore != 0 {
		os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(o.OOMScore)), 0)
	}
	wanted, stopWatching := o.whileMounted(ctx)
	g, err := o.Connect(wanted, log)
	if stopWatching(); errors.As(err, new(unreachable)) {
		return &Exit{ExitFailure,
			fmt.Sprintf("Mount failed. %s. Check the log file %s for more details.", sentence(err), o.logName())}
	} else if err != nil {
		return o.failed(err)
	}
	defer g.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { (&admin{o: o, log: log, file: file, started: time.Now()}).run(watching) })
	return o.attach(ctx, g.Xlator, g.root, log, ready)
}

func (o *Options) kernelHolds(g fop.GFID) bool {
	b := o.bridge.Load()
	return b != nil && b.Holds(g)
}

// attach mounts the graph and waits for the end of the mount.
func (o *Options) attach(ctx context.Context, top xlator.Xlator, root fop.GFID, log *slog.Logger, ready func()) error {
	opts, at := o.Fuse, o.Attach
	opts.Root, opts.Log, opts.Squashes, opts.CloseWaits = root, log, &o.squashes, &o.closeWaits
	opts.MostNodes, opts.Connections, opts.ManySets = o.mostNodes(), &o.everyConn, &o.manySets
	at.Source, at.Flags = o.Source, o.Flags
	at.Barriers = o.WriteBack != "never" && o.Flags&syscall.MS_RDONLY == 0 && fuse.PinMountNamespace() == nil
	b := fuse.New(top, opts)
	defer b.Close()
	o.bridge.Store(b)
	m, err := o.mount(b, at, log)
	if err != nil {
		log.Error("cannot mount", "reason", err)
		return o.failed(err)
	}
	defer context.AfterFunc(ctx, func() {
		log.Info("shutdown requested, unmounting", "mountpoint", o.MountPoint)
		if err := m.Unmount(); err != nil {
			log.Error("cannot unmount", "reason", err)
		}
	})()
	ended := o.prepareForShutdown(m.Dev(), log)
	o.changeMode(log, func(w *writeBackMode) { w.mounted, w.barriers, w.scope = true, m.HasBarriers(), inScope() })
	log.Info("mounted", "source", o.Source, "mountpoint", o.MountPoint)
	ready()
	if o.supervised != nil {
		leaving, stay := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { takeNewVersion(leaving, m, top, log) })
		defer wg.Wait()
		defer stay()
	}
	left := m.Wait()
	ended()
	if left {
		return &Exit{handOver, ""}
	}
	b.Drain()
	log.Info("unmounted", "mountpoint", o.MountPoint)
	return nil
}

// mount makes the mount, and has the supervisor hold it open, or takes up the one that the supervisor holds.
func (o *Options) mount(b *fuse.Bridge, at fuse.MountOptions, log *slog.Logger) (*fuse.Mount, error) {
	if o.supervised != nil && o.supervised.device != nil {
		return b.Resume(o.MountPoint, at, o.supervised.device)
	}
	m, err := b.Mount(o.MountPoint, at)
	if err == nil && o.supervised != nil {
		if err := sendFile(o.supervised.supervisor, m.File()); err != nil {
			log.Warn("the mount will not survive a crash of this process", "reason", err)
		}
	}
	return m, err
}

// reach waits until the volume of the volfile text answers through top, whose connections are conns. It returns the
// GFID of the directory to mount.
func (o *Options) reach(ctx context.Context, top xlator.Xlator, conns *connections, text string) (fop.GFID, error) {
	clients := strings.Count(text, "type protocol/client\n")
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, max(bricksTimeout, time.Until(o.deadline)))
	defer cancel()
	up := make(chan struct{}, 1)
	top.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp {
			select {
			case up <- struct{}{}:
			default:
			}
		}
	})
	last := error(syscall.ENOTCONN)
	for {
		select {
		case <-ctx.Done():
			if _, stopped := o.bricks.down(clients); stopped {
				return fop.GFID{}, fmt.Errorf("volume %s is not started", o.Volume)
			}
			if fop.IsDown(last) && snapshotIn(text) != "" {
				return fop.GFID{}, errors.New("too few bricks with the snapshot are online; see gofs snapshot status")
			} else if fop.IsDown(last) {
				return fop.GFID{}, errors.New("the volume is not started, or none of its bricks can be reached")
			}
			return fop.GFID{}, last
		case <-up:
		case <-time.After(200 * time.Millisecond): // not every state that matters is an event
		}
		gfid, err := o.walk(ctx, top)
		if err == nil {
			return gfid, nil
		}
		if why := conns.refusal(); why != "" && time.Since(begin) > stoppedTimeout {
			return fop.GFID{}, errors.New(why)
		}
		if down, stopped := o.bricks.down(clients); down && time.Since(begin) > stoppedTimeout && (stopped ||
			time.Now().After(o.deadline)) {
			cancel()
		}
		if last = err; fop.IsGone(err) && o.Subdir != "" {
			return fop.GFID{}, fmt.Errorf("directory %s does not exist in volume %s", o.Subdir, o.Volume)
		}
	}
}

// walk looks the directory to mount up, from the root.
func (o *Options) walk(ctx context.Context, top xlator.Xlator) (fop.GFID, error) {
	q := fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}}
	if _, err := top.Lookup(ctx, &fop.LookupReq{Req: q, GFID: fop.RootGFID}); err != nil {
		return fop.GFID{}, err
	}
	gfid := fop.RootGFID
	for _, name := range strings.Split(o.Subdir, "/") {
		if name == "" || name == "." {
			continue
		}
		if name == ".." {
			return fop.GFID{}, syscall.ENOENT
		}
		r, err := top.Lookup(ctx, &fop.LookupReq{Req: q, Parent: gfid, Name: name})
		if err != nil {
			return fop.GFID{}, err
		}
		if !r.Iatt.IsDir() {
			return fop.GFID{}, syscall.ENOENT
		}
		gfid = r.Iatt.GFID
	}
	return gfid, nil
}

// failed is the sentence for a mount that got nowhere: GlusterFS's words, then why.
func (o *Options) failed(err error) error {
	return &Exit{ExitFailure, fmt.Sprintf("Mounting glusterfs on %s failed. %s.", o.MountPoint, sentence(err))}
}

// sentence makes an error the beginning of a sentence.
func sentence(err error) string {
	s := strings.TrimRight(err.Error(), ".")
	return strings.ToUpper(s[:1]) + s[1:]
}

// logName is where the log goes: named after the mount point, as GlusterFS does.
func (o *Options) logName() string {
	if o.LogFile != "" {
		return o.LogFile
	}
	name := strings.ReplaceAll(strings.Trim(o.MountPoint, "/"), "/", "-")
	return "/var/log/gofs/" + name + ".log"
}

// openLog opens the log; in the foreground without a log-file it is stderr, and the file nil.
func (o *Options) openLog() (*slog.Logger, *logfile.File, error) {
	path := "-"
	if !o.Foreground || o.LogFile != "" {
		path = o.logName()
	}
	level, _ := logfile.Level(o.LogLevel)
	o.level.Set(level)
	return logfile.Logger(path, &o.level)
}

// takeOptions follows what a volfile says to the mount itself. The log gets the level of diagnostics.client-log-level,
// unless the mount was given one of its own.
func (o *Options) takeOptions(text string, log *slog.Logger) {
	g, err := volfile.Parse(text)
	if err != nil {
		return // no graph was built of it
	}
	_, squashes := g.Top().Get("squashes")
	o.squashes.Store(squashes)
	o.manySets.Store(slices.ContainsFunc(g.Nodes,
		func(n *volfile.Node) bool { return n.Type == "cluster/distribute" && len(n.Subvolumes) > 1 }))
	o.snapdir.Store(snapdirSettings(g.Top()))
	if o.LogLevel == "" {
		name, _ := g.Top().Get("log-level")
		level, _ := logfile.Level(name)
		o.level.Set(level)
	}
	const strict = "strict-write-ordering"
	value, _ := g.Top().Get(strict)
	o.changeMode(log, func(w *writeBackMode) {
		w.ofVolume, _ = g.Top().Get("write-back")
		w.strict, _ = xlator.Options{strict: value}.Bool(strict, false) // volume set has validated it
	})
}

// writeBackMode has the facts that decide whether close waits.
type writeBackMode struct {
	mu       sync.Mutex // guards the fields below, and serializes changes of Options.closeWaits
	ofVolume string     // performance.write-back
	strict   bool       // performance.strict-write-ordering, which overrides the mount's own option
	mounted  bool
	barriers bool // sync and umount wait for the mount
	scope    bool // a shutdown does too
}

// changeMode changes those facts and applies the result. "auto" means write-back wherever that is as safe as a local
// disk. Of the three conditions in docs/durability.md, only the second depends on the machine.
func (o *Options) changeMode(log *slog.Logger, change func(*writeBackMode)) {
	w := &o.mode
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w)
	mode := cmp.Or(o.WriteBack, w.ofVolume, "auto")
	o.closeWaits.Store(w.strict || mode != "always" && !(mode == "auto" && w.barriers && w.scope))
	if w.mounted {
		log.Info("write-back mode", "write-back", mode, "barriers", w.barriers, "systemd-scope", w.scope,
			"close-waits", o.closeWaits.Load())
	}
}
