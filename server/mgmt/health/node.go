package health

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
)

const (
	// lookTime is how long a node may ask its bricks and its heal daemon. A frozen brick must be noticed within it.
	lookTime = bricks.AnswerTime + time.Second
	// reportTime is how long a report may take: another look may have just begun.
	reportTime = 2*lookTime + time.Second
	// hangTime is after how long a look counts as stuck on a disk, rather than slowed by a busy machine.
	hangTime = 30 * time.Second
	// atOnce is how many volumes are looked at at the same time.
	atOnce = 16
	// reuse is for how many times its cost a report is used again. So open pages take a tenth of a node's time at most.
	reuse = 10
)

// recent is a node's last report.
type recent struct {
	turn   chan struct{} // a lock that can be given up on; it guards the rest
	report *mgmt.NodeReport
	began  time.Time
	stale  time.Time
}

// get returns the last report if it will do, else what look finds.
func (r *recent) get(ctx context.Context, fresh bool, look func() *mgmt.NodeReport) (*mgmt.NodeReport, error) {
	asked := time.Now()
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	found := make(chan *mgmt.NodeReport, 1)
	go func() { // nothing ends a system call on a disk that hangs; it keeps the turn, so there is only one such look
		defer func() { <-r.turn }()
		if r.began.Before(asked) && (fresh || r.stale.Before(asked)) {
			r.began = time.Now()
			r.report = look()
			r.stale = r.began.Add(reuse * min(time.Since(r.began), lookTime))
		}
		found <- r.report
	}()
	select {
	case report := <-found:
		return report, nil
	case <-time.After(hangTime):
		return nil, context.DeadlineExceeded
	}
}

// report answers mgmt.MemberHealth.
func (g *gatherer) report(ctx context.Context, q *mgmt.HealthReq) (*mgmt.NodeReport, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	// Other callers get this report too, so a caller that gives up must not interrupt it.
	last, err := g.own[q.Passive].get(ctx, q.Fresh, func() *mgmt.NodeReport {
		return g.look(context.WithoutCancel(ctx), q.Passive)
	})
	if err != nil {
		return nil, err
	}
	r := *last
	r.Time, r.Started, r.Index = time.Now(), g.started, g.Pool.Index()
	r.StateDisk = mgmt.StateDisk{Dir: g.StateDir, Room: bricks.SpaceOf(g.StateDir), CommitTime: g.Pool.CommitTime()}
	return &r, nil
}

// look asks this node's bricks, and meanwhile its heal daemon: either may be frozen.
func (g *gatherer) look(ctx context.Context, passive bool) *mgmt.NodeReport {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	s := g.Pool.State()
	r := &mgmt.NodeReport{Certificate: g.Certificate(), Bricks: map[string]mgmt.BrickHealth{},
		Mounts: map[string][]mgmt.Mount{}, NFSCutOff: g.NFSCutOff()}
	var pending map[string]*mgmt.HealInfo
	var conflicts map[string]*mgmt.Conflicts
	var rot map[string]*mgmt.Rot
	var wg sync.WaitGroup
	wg.Go(func() {
		r.Healer = g.Bricks.Healer(ctx).Online
		pending = askAll(ctx, g, s, mgmt.AskHealInfo, &mgmt.HealInfoAsk{Passive: passive},
			func(v *store.Volume) bool { return v.Replica > 1 })
	})
	wg.Go(func() {
		conflicts = askAll(ctx, g, s, mgmt.AskConflicts, &mgmt.None{}, func(*store.Volume) bool { return true })
	})
	wg.Go(func() {
		rot = askAll(ctx, g, s, mgmt.AskRot, &mgmt.RotAsk{Files: mgmt.MaxConflicts},
			func(v *store.Volume) bool { return bricks.Bitrot(v).Enabled })
	})
	wg.Go(func() { r.NFSDown = g.Bricks.NFSIsDown(ctx) })
	wg.Go(func() {
		if r.S3, _ = mgmt.MemberS3.Here(ctx, g.Routes, &mgmt.None{}); r.S3 != nil && r.S3.Status != nil {
			r.S3.Status.Buckets = nil
		}
	})
	wg.Go(func() { r.GatewayDown = g.Bricks.GatewayIsDown(ctx) })
	r.Withheld = g.Pool.Withheld()
	wg.Go(func() { r.Insecure = g.Bricks.InsecureClients(ctx) })
	if !passive {
		wg.Go(func() { r.Importable = g.Importable(ctx) })
	}
	var mu sync.Mutex // guards the maps of r
	eachStarted(s, func(v *store.Volume) {
		found, mounts := g.Bricks.Health(ctx, v)
		mu.Lock()
		defer mu.Unlock()
		for _, b := range found {
			r.Bricks[b.Path] = b
		}
		if mounts != nil {
			r.Mounts[v.Name] = distinct(mounts)
		}
	})
	wg.Wait()
	for path, b := range r.Bricks {
		b.Heal, b.Rot = pending[path], rot[path]
		if found := conflicts[path]; found != nil {
			b.Conflicts = *found
		}
		if b.State != mgmt.BrickOnline || b.Exposed || b.Rot != nil && b.Rot.Corrupt+b.Rot.Evidence > 0 {
			b.Filesystem = bricks.FilesystemOf(path)
		}
		r.Bricks[path] = b
	}
	_ = g.growth.note(time.Now(), r.Bricks) // doctor reports a disk of the daemon that is full
	return r
}

// askAll puts a question to this node's bricks of the volumes that it concerns, and returns the answers by path.
func askAll[Q, R any](ctx context.Context, g *gatherer, s *store.State, m mgmt.Method[Q, R], q *Q,
	concerns func(*store.Volume) bool) map[string]R {

	var mu sync.Mutex // guards out
	out := map[string]R{}
	eachStarted(s, func(v *store.Volume) {
		if !concerns(v) || ctx.Err() != nil {
			return
		}
		for _, a := range g.Bricks.Ask(ctx, v, m.Question(v.Name, "", q)) {
			if reply, err := m.Read(&a); err == nil {
				mu.Lock()
				out[a.Path] = reply
				mu.Unlock()
			}
		}
	})
	return out
}

// eachStarted calls do for the started volumes, for several at once.
func eachStarted(s *store.State, do func(*store.Volume)) {
	var group errgroup.Group
	group.SetLimit(atOnce)
	for _, v := range s.Volumes {
		if v.Status == store.Started {
			group.Go(func() error { do(v); return nil })
		}
	}
	group.Wait()
}
