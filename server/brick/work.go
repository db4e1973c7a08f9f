package brick

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A jobFunc does the brick's part of a job. It returns soon after ctx ends, which is also how a job is paused. It may
// then be called again, in this process or the next, and should continue from the Cursor of the part's progress.
type jobFunc func(ctx context.Context, p *part) error

// jobKinds returns the jobs that a brick does in its own process, by kind.
func (b *process) jobKinds() map[string]jobFunc {
	return map[string]jobFunc{
		jobkind.Scrub: b.scrub,
	}
}

// workLease is how long a part keeps running after the daemon last asked for it.
const workLease = 10 * time.Second

// jobs runs the brick's parts of jobs. They keep no state on the brick, because the pool records their progress.
type jobs struct {
	ctx   context.Context // ends when the brick stops
	kinds map[string]jobFunc
	wg    sync.WaitGroup

	mu    sync.Mutex          // guards parts; taken before part.mu
	parts map[[2]string]*part // the latest, by kind and subject
}

// A part is the brick's share of one job.
type part struct {
	subject string

	mu       sync.Mutex // guards what follows
	progress mgmt.JobProgress
	throttle mgmt.Throttle
	lease    *time.Timer // cancels the jobFunc when it fires; nil while that is not running
	counted  time.Time   // how far progress.Took has been counted
}

func newJobs(ctx context.Context, kinds map[string]jobFunc) *jobs {
	return &jobs{ctx: ctx, kinds: kinds, parts: map[[2]string]*part{}}
}

// wait returns when all parts have stopped. The context of newJobs must have ended.
func (js *jobs) wait() {
	js.mu.Lock()
	defer js.mu.Unlock()
	js.wg.Wait()
}

// work answers mgmt.AskWork.
func (js *jobs) work(_ context.Context, q *mgmt.Work) (*mgmt.JobProgress, error) {
	do := js.kinds[q.Kind]
	if do == nil {
		return nil, mgmt.Errorf("it does not know jobs of kind %s; restart it with a newer version of gofs", q.Kind)
	}
	js.mu.Lock()
	defer js.mu.Unlock()
	slot := [2]string{q.Kind, q.Subject}
	p := js.parts[slot]
	if p == nil {
		p = &part{subject: q.Subject}
		js.parts[slot] = p
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.progress.Job != q.Job {
		if p.lease != nil { // the previous job has to stop first
			p.lease.Reset(0)
			return &q.From, nil
		}
		p.progress = q.From
		p.progress.Job, p.progress.State = q.Job, mgmt.JobRuns
	}
	p.throttle = q.Throttle
	switch {
	case p.lease != nil && q.Throttle.Paused:
		p.lease.Reset(0)
	case p.lease != nil:
		p.lease.Reset(workLease)
	case p.progress.State == mgmt.JobRuns && !q.Throttle.Paused && js.ctx.Err() == nil:
		js.start(p, do)
	}
	p.countTime()
	now := p.progress
	now.Problems = slices.Clone(now.Problems)
	return &now, nil
}

// start runs a part until it is done or its lease ends. p.mu is held.
func (js *jobs) start(p *part, do jobFunc) {
	ctx, cancel := context.WithCancel(js.ctx)
	p.lease, p.counted = time.AfterFunc(workLease, cancel), time.Now()
	js.wg.Go(func() {
		defer cancel()
		err := do(ctx, p)
		p.update(func(progress *mgmt.JobProgress) {
			p.lease.Stop()
			p.lease, progress.Left = nil, 0
			if err == nil {
				progress.State = mgmt.JobCompleted
			} else if ctx.Err() == nil {
				progress.State, progress.Error = mgmt.JobFailed, err.Error()
			}
		})
	})
}

// update lets a jobFunc read or change its progress, and returns the throttle that applies now.
func (p *part) update(change func(*mgmt.JobProgress)) mgmt.Throttle {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.countTime()
	change(&p.progress)
	return p.throttle
}

func (p *part) countTime() {
	if now := time.Now(); p.lease != nil {
		p.progress.Took += now.Sub(p.counted)
		p.counted = now
	}
}

// openThrottle returns the brick's account with the throttle.
func (c *Config) openThrottle() *throttle.Account {
	if c.Socket == "" {
		return throttle.NewAccount()
	}
	a, err := throttle.SharedAccount(filepath.Dir(c.Socket), c.Path)
	if err != nil {
		c.Log.Info("background jobs will not yield to the applications of other bricks on the disk", "reason", err)
		return throttle.NewAccount()
	}
	return a
}

// throttled begins work in the brick's own process that yields to applications. The goroutine that does it may change
// mode, which is a value of cluster.rebal-throttle, between pieces.
func (b *process) throttled(mode *string) *throttle.Job {
	return throttle.Begin(func(_ context.Context, took time.Duration) fop.BusyReply {
		return b.throttle.Book(&fop.BusyReq{Took: took, Parts: throttle.PartsOf(*mode)})
	})
}

// yielding makes each call of a handler a piece of background work, and rests before the reply.
func yielding[Q, R any](b *process, handle func(context.Context, *Q) (R, error)) func(context.Context, *Q) (R, error) {
	return func(ctx context.Context, q *Q) (R, error) {
		defer b.throttled(new("normal")).EndPiece(ctx)
		return handle(ctx, q)
	}
}
