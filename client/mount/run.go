package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/logfile"
	"github.com/gofs/gofs/xlators/fop"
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
		return (&process{Options: *o, supervised: s}).serveSupervised(ctx)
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
		if err := volume.AcceptInvitation(ctx, o.Config, o.Invitation); err != nil {
			return &Exit{ExitFailure, err.Error()}
		}
	}
	o.markNetwork()
	if o.Foreground {
		return (&process{Options: *o}).serve(ctx, func() {})
	}
	return o.startBackground(ctx)
}

// A process is the state of the process that serves a mount.
type process struct {
	Options
	supervised *supervised   // nil: the mount ends with this process
	level      slog.LevelVar // of the log
	mode       writeBackMode
	bridge     atomic.Pointer[fuse.Bridge] // nil until the volume is attached

	// The bridge reads these; see fuse.Options.
	squashes, closeWaits, commits, manySets, trash, strictOrder atomic.Bool
}

// serveSupervised serves a mount that outlives this process.
func (p *process) serveSupervised(ctx context.Context) error {
	s := p.supervised
	p.Fuse.Memory = s.memory
	if s.ready == nil {
		p.Retry = max(p.Retry, 24*time.Hour) // programs wait, and there is no mount command to report a failure to
		return p.serve(ctx, func() {})
	}
	defer s.ready.Close()
	told := false
	err := p.serve(ctx, func() {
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
func (p *process) serve(ctx context.Context, ready func()) error {
	log, file, err := p.openLog()
	if err != nil {
		return p.failed(err)
	}
	if file != nil {
		defer file.Close()
	}
	if p.OOMScore != 0 {
		os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(p.OOMScore)), 0)
	}
	wanted, stopWatching := p.whileNeeded(ctx, log)
	v, err := p.connect(wanted, log)
	if stopWatching(); errors.Is(err, volume.ErrUnreachable) {
		return &Exit{ExitFailure,
			fmt.Sprintf("Mount failed. %s. Check the log file %s for more details.", sentence(err), p.logName())}
	} else if err != nil {
		return p.failed(err)
	}
	defer v.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	a := &admin{p: p, volume: v, stats: v.Stats(), log: log, file: file, started: time.Now()}
	wg.Go(func() { a.run(watching) })
	return p.attach(ctx, v, log, ready)
}

// connect connects to the volume, with this process as its front end.
func (p *process) connect(ctx context.Context, log *slog.Logger) (*volume.Volume, error) {
	cfg, err := p.VolumeConfig()
	if err != nil {
		log.Error("cannot read the volfile", "reason", err)
		return nil, err
	}
	p.closeWaits.Store(true) // until we know whether the mount has full sync
	cfg.Log, cfg.Label, cfg.OwnTrash = log, p.MountPoint, true
	cfg.FrontEnd = volume.FrontEnd{Holds: p.kernelHolds, CloseWaits: &p.closeWaits,
		OnSettings: func(s volume.Settings) { p.takeSettings(s, log) }}
	if p.supervised != nil {
		cfg.FrontEnd.Memory, cfg.FrontEnd.Resumes = p.supervised.memory, p.supervised.kernel != nil
	}
	return volume.Connect(ctx, cfg)
}

func (p *process) kernelHolds(g fop.GFID) bool {
	b := p.bridge.Load()
	return b != nil && b.Holds(g)
}

// attach mounts the graph and waits for the end of the mount.
func (p *process) attach(ctx context.Context, v *volume.Volume, log *slog.Logger, ready func()) error {
	if v.Settings().Snapshot {
		p.Flags |= syscall.MS_RDONLY | syscall.MS_NOSUID | syscall.MS_NODEV // they may have been removed for a reason
	}
	top, opts, at := v.Xlator, p.Fuse, p.Attach
	opts.Options, opts.MostNodes = v.RecoveryOptions(opts.Options), p.mostNodes()
	opts.Squashes, opts.CloseWaits, opts.ManySets, opts.Trash = &p.squashes, &p.closeWaits, &p.manySets, &p.trash
	opts.StrictOrder, opts.Shown, opts.Snapshot = &p.strictOrder, p.shownOptions(), v.Settings().Snapshot
	opts.Delegation, opts.Commits = v.Delegation, &p.commits
	if at.Source, at.Flags = p.Source, p.Flags; !hasSELinux() {
		at.Labels = ""
	}
	at.FullSync = p.Flags&syscall.MS_RDONLY == 0 && !at.AsGlusterFS && fuse.PinMountNamespace() == nil
	defer p.replaySpool(ctx, v, &opts.Options)()
	b := fuse.New(top, opts)
	defer b.Close()
	p.bridge.Store(b)
	m, err := p.mount(b, at, log)
	if err != nil {
		log.Error("cannot mount", "reason", err)
		return p.failed(err)
	}
	keepMounted := context.AfterFunc(ctx, func() {
		log.Info("shutdown requested, unmounting", "mountpoint", p.MountPoint)
		if err := m.Unmount(); err != nil {
			log.Error("cannot unmount", "reason", err)
		}
	})
	ended := p.prepareForShutdown(m.Dev(), log)
	p.changeMode(log, func(w *writeBackMode) { w.mounted, w.fullSync, w.scope = true, m.HasFullSync(), inScope() })
	log.Info("mounted", "source", p.Source, "mountpoint", p.MountPoint)
	ready()
	if p.supervised != nil {
		leaving, stay := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() { p.supervised.takeNewVersion(leaving, m, v, log) })
		defer wg.Wait()
		defer stay()
	}
	left := m.Wait()
	keepMounted() // what is mounted there from now on is another mount, even if it has this one's number
	ended()
	if left {
		return &Exit{exitUpgrade, ""}
	}
	b.Drain()
	log.Info("unmounted", "mountpoint", p.MountPoint)
	return nil
}

// mount makes the mount, and has the supervisor hold it open, or takes up the one that the supervisor holds.
func (p *process) mount(b *fuse.Bridge, at fuse.MountOptions, log *slog.Logger) (*fuse.Mount, error) {
	if p.supervised != nil && p.supervised.kernel != nil {
		return b.Resume(p.MountPoint, at, p.supervised.kernel)
	}
	m, err := b.Mount(p.MountPoint, at)
	if err == nil && p.supervised != nil {
		if err := sendKernel(p.supervised.supervisor, m.Kernel()); err != nil {
			log.Warn("the mount will not survive a crash of this process", "reason", err)
		}
	}
	return m, err
}

// failed is the sentence for a mount that got nowhere.
func (o *Options) failed(err error) error {
	return &Exit{ExitFailure, fmt.Sprintf("Mounting gofs on %s failed. %s.", o.MountPoint, sentence(err))}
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
func (p *process) openLog() (*slog.Logger, *logfile.File, error) {
	path := "-"
	if !p.Foreground || p.LogFile != "" {
		path = p.logName()
	}
	level, _ := logfile.Level(p.LogLevel)
	p.level.Set(level)
	return logfile.Logger(path, &p.level)
}

// takeSettings follows what a volfile says to the mount itself. The log gets the level of diagnostics.client-log-level,
// unless the mount was given one of its own.
func (p *process) takeSettings(s volume.Settings, log *slog.Logger) {
	p.squashes.Store(s.Squashes)
	p.trash.Store(s.Trash)
	p.strictOrder.Store(s.StrictWriteOrdering)
	p.manySets.Store(s.ManySets)
	if p.LogLevel == "" {
		level, _ := logfile.Level(s.LogLevel)
		p.level.Set(level)
	}
	p.changeMode(log, func(w *writeBackMode) { w.ofVolume, w.strict = s.WriteBack, s.StrictWriteOrdering })
}

// writeBackMode has the facts that decide whether close waits.
type writeBackMode struct {
	mu       sync.Mutex // guards the fields below, and serializes changes of process.closeWaits
	ofVolume string     // performance.write-back
	strict   bool       // performance.strict-write-ordering, which overrides the mount's own option
	mounted  bool
	fullSync bool // sync and umount wait for the mount
	scope    bool // a shutdown does too
}

// changeMode changes those facts and applies the result. "auto" means write-back wherever that is as safe as a local
// disk. Of the three conditions in docs/reference/durability.md, only the second depends on the machine.
func (p *process) changeMode(log *slog.Logger, change func(*writeBackMode)) {
	w := &p.mode
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w)
	mode := cmp.Or(p.WriteBack, w.ofVolume, "auto")
	p.closeWaits.Store(w.strict || mode != "always" && !(mode == "auto" && w.fullSync && w.scope))
	p.commits.Store(p.closeWaits.Load() && !w.fullSync) // or else sync would return with nothing on the disks
	if w.mounted {
		log.Info("write-back mode", "write-back", mode, "close-commits", p.commits.Load(), "barriers", w.fullSync,
			"systemd-scope", w.scope, "close-waits", p.closeWaits.Load())
	}
}
