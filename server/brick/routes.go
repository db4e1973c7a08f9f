package brick

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/inspect"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/barrier"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// routes are the daemon's requests that the brick answers.
func (b *process) routes() mgmt.Routes {
	r := mgmt.Routes{}
	mgmt.AskStatus.Handle(r, func(context.Context, *mgmt.None) (*mgmt.BrickStatus, error) { return b.status(), nil })
	mgmt.AskMetrics.Handle(r, func(context.Context, *mgmt.None) (*mgmt.ProcessMetrics, error) {
		return b.metrics(), nil
	})
	mgmt.AskProfile.Handle(r, b.profile)
	mgmt.AskTop.Handle(r, b.top)
	mgmt.AskActivity.Handle(r, b.activity)
	mgmt.AskView.Handle(r, b.view)
	mgmt.AskDump.Handle(r, func(_ context.Context, q *mgmt.DumpAsk) (*mgmt.DumpReport, error) {
		file, err := b.cfg.Dump(q.Parts, b.dump)
		return &mgmt.DumpReport{File: file}, err
	})
	mgmt.AskClear.Handle(r, b.clear)
	mgmt.AskBarrier.Handle(r, mgmt.Done(b.setBarrier))
	b.snapshots.addRoutes(r)
	mgmt.AskRotate.Handle(r, mgmt.Done(func(context.Context, *mgmt.None) error { return b.cfg.RotateLog() }))
	mgmt.AskQuota.Handle(r, b.quota)
	mgmt.AskAvailable.Handle(r, b.available)
	mgmt.AskCount.Handle(r, b.count)
	mgmt.AskDirectory.Handle(r, b.directory)
	mgmt.AskBlame.Handle(r, b.blame)
	mgmt.AskPair.Handle(r, b.pair)
	mgmt.AskMissed.Handle(r, mgmt.Done(func(ctx context.Context, q *mgmt.MissedAsk) error {
		return b.blameForAll(ctx, q.Brick)
	}))
	mgmt.AskPaths.Handle(r, b.paths)
	mgmt.AskConflicts.Handle(r, b.conflicts)
	mgmt.AskUnlinked.Handle(r, b.unlinked)
	mgmt.AskRot.Handle(r, b.rot)
	mgmt.AskWork.Handle(r, b.jobs.work)
	mgmt.AskGraph.Handle(r, b.graph)
	b.offlineIfDown(r)
	return r
}

// count is the answer to mgmt.AskCount.
func (b *process) count(context.Context, *mgmt.None) (*mgmt.Count, error) {
	used, whole, err := posix.Count(b.stack.Posix)
	return &mgmt.Count{Used: used, Whole: whole}, err
}

// available is the answer to mgmt.AskAvailable.
func (b *process) available(ctx context.Context, _ *mgmt.None) (*mgmt.Available, error) {
	st, err := b.stack.Posix.Statfs(ctx, &fop.StatfsReq{Req: fop.OwnRequest(), GFID: fop.RootGFID})
	if err != nil {
		return nil, err
	}
	return &mgmt.Available{Bytes: mgmt.Supply{Total: st.Blocks * st.Frsize, Free: st.Bavail * st.Frsize},
		Inodes: mgmt.Supply{Total: st.Files, Free: st.Ffree}, Disk: st.Disk}, nil
}

// barrierTime is how long a barrier stays up at most, as in GlusterFS.
const barrierTime = 120 * time.Second

// setBarrier raises or lowers the barrier. While it is up, programs wait for the brick's answers.
func (b *process) setBarrier(ctx context.Context, q *mgmt.BarrierAsk) error {
	hold := func(d time.Duration) {
		b.barrierEnds.Set(time.Now().Add(d))
		if b.stack.Upcall != nil {
			b.stack.Upcall.SuspendWriteBack(ctx, d)
		}
	}
	if !q.Up {
		hold(0)
		err := b.stack.Barrier.Disable()
		if errors.Is(err, barrier.ErrDown) {
			err = mgmt.Errorf("Failed to reconfigure barrier.")
		}
		return err
	}
	d := barrierTime
	if q.Seconds > 0 {
		d = min(time.Duration(q.Seconds*float64(time.Second)), time.Hour)
	}
	hold(d)
	err := b.stack.Barrier.Enable(d)
	if errors.Is(err, barrier.ErrUp) {
		err = mgmt.Errorf("Failed to reconfigure barrier.")
	}
	return err
}

const (
	// recallTimeout is how long a client may take to give up a lock that is to be cleared.
	recallTimeout = 2 * time.Second
	// recallPoll is how often the brick looks whether it has.
	recallPoll = 10 * time.Millisecond
)

// clear takes locks away. A client that works gives up the locks of its translators when the brick asks for them. One
// that does not is disconnected: else it would go on as if it still held the lock.
func (b *process) clear(ctx context.Context, q *mgmt.ClearAsk) (*mgmt.ClearReport, error) {
	kind := map[string]locks.Kind{"inode": locks.Inode, "entry": locks.Entry, "posix": locks.Posix}[q.Kind]
	if kind == 0 || b.stack.Locks == nil {
		return nil, &mgmt.Error{Code: mgmt.CodeBadRequest, Message: fmt.Sprintf("unknown lock kind %q", q.Kind)}
	}
	a, err := xlator.Resolve(ctx, b.stack.Posix, fop.OwnRequest(), mgmt.UnquotePath(q.Path))
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) {
		return nil, &mgmt.Error{Code: mgmt.CodeNoFile, Message: "No such file or directory"}
	}
	if err != nil {
		return nil, err
	}
	which := &locks.ClearReq{GFID: a.GFID, Kind: kind, Granted: q.Granted, Blocked: q.Blocked,
		Ranged: q.Ranged, Start: q.Start, Len: q.Len, Named: q.Named, Name: q.Name}
	count, left := b.stack.Locks.Recall(which)
	for end := time.Now().Add(recallTimeout); left() > 0 && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(recallPoll)
	}
	given := count - left()
	c := b.stack.Locks.Clear(which)
	c.Granted += given
	if c.Granted+c.Blocked > 0 {
		b.cfg.Log.Warn("locks were cleared", "vol", b.cfg.Volume, "brick", b.cfg.Path, "gfid", a.GFID, "kind", q.Kind,
			"granted", c.Granted, "blocked", c.Blocked)
	}
	b.srv.Disconnect(c.Holders, "its locks were cleared")
	b.srv.Reconnect(c.Programs, "a lock of one of its programs was cleared")
	return &mgmt.ClearReport{Xlator: b.stack.LocksName, Granted: c.Granted, Blocked: c.Blocked}, nil
}

// metrics are the counters of this process.
func (b *process) metrics() *mgmt.ProcessMetrics {
	s := b.stack.Stats
	m := &mgmt.ProcessMetrics{Volume: b.cfg.Volume, Brick: b.cfg.Path, Started: b.started, Fops: inspect.Fops(s),
		Memory: inspect.Memory(), CPU: inspect.CPU(), PID: syscall.Getpid()}
	m.Serving = b.status().Serving
	m.Read, m.Written = s.Bytes()
	m.ByClient = b.clientCounts()
	m.Relay = mgmt.RelayCounts(b.srv.Relayed())
	m.Open, _, _ = s.OpenFiles()
	for _, c := range b.srv.Clients() {
		m.Clients++
		m.Received += c.BytesIn
		m.Sent += c.BytesOut
		m.InFlight += c.InFlight
	}
	if b.stack.Locks != nil {
		for _, in := range b.stack.Locks.Dump() {
			for _, k := range in.Locks {
				if k.Blocked.IsZero() {
					m.Locks++
				} else {
					m.LocksWait++
				}
			}
		}
	}
	return m
}
