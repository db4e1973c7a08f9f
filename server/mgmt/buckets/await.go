package buckets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

const (
	// applyTime is how long a command waits for the servers, which may have to start first.
	applyTime = 15 * time.Second
	// listenTime is how long it waits for one that says that it cannot listen, or whose process keeps ending.
	listenTime = 3 * time.Second
)

// grant commits a change that only adds access. The reply names the nodes through which it does not work yet.
func (sv *Service) grant(ctx context.Context, c *store.Command) (*mgmt.S3Reply, error) {
	index, err := sv.Pool.Commit(ctx, c)
	if err != nil {
		return nil, err
	}
	return &mgmt.S3Reply{Warnings: Await(ctx, sv.Pool, index)}, nil
}

// withdraw commits a change that takes access away. Like pool.Pool.Revoke, it fails if that may not hold everywhere.
func (sv *Service) withdraw(ctx context.Context, c *store.Command) (*mgmt.S3Reply, error) {
	index, err := sv.Pool.Commit(ctx, c)
	if err != nil {
		return nil, err
	}
	behind := lagging(ctx, sv.Pool, index)
	stale := slices.DeleteFunc(slices.Sorted(maps.Keys(behind)), func(node string) bool { return !behind[node].Stale })
	if len(stale) > 0 {
		return nil, mgmt.Errorf("the change is committed, but the old access may still work on %s, which did not "+
			"confirm it. It takes effect there once the node and its S3 server catch up; run 'gofs doctor' to see "+
			"why they have not", strings.Join(stale, ", "))
	}
	return &mgmt.S3Reply{Warnings: warnings(behind)}, nil
}

// Await gives all S3 servers some time to apply the log up to index. It returns a sentence for each that does not.
func Await(ctx context.Context, p *pool.Pool, index uint64) []string {
	return warnings(lagging(ctx, p, index))
}

// lagging is Await, with the results by the nodes' names.
func lagging(ctx context.Context, p *pool.Pool, index uint64) map[string]mgmt.S3Progress {
	answers, errs := pool.Each(ctx, p, p.State().NodeIDs(), applyTime+pool.Attempt, mgmt.MemberAwaitS3,
		&mgmt.AwaitReq{Index: index, Timeout: applyTime})
	behind := map[string]mgmt.S3Progress{}
	for id, r := range answers {
		if r.Problem != "" {
			behind[p.NameOf(id)] = *r
		}
	}
	for id, err := range errs {
		behind[p.NameOf(id)] = mgmt.S3Progress{Stale: true, Problem: whyUnanswered(err)}
	}
	return behind
}

func whyUnanswered(err error) string {
	if errors.Is(err, mgmt.ErrConnection) {
		return "the node is not connected"
	}
	return err.Error()
}

func warnings(behind map[string]mgmt.S3Progress) (out []string) {
	for _, node := range slices.Sorted(maps.Keys(behind)) {
		out = append(out, fmt.Sprintf("The S3 server on %s is not ready: %s.", node, behind[node].Problem))
	}
	return out
}

// awaitServer answers mgmt.MemberAwaitS3.
func (sv *Service) awaitServer(ctx context.Context, q *mgmt.AwaitReq) (*mgmt.S3Progress, error) {
	ctx, cancel := context.WithTimeout(ctx, q.Timeout)
	defer cancel()
	if err := sv.Pool.Await(ctx, q.Index); err != nil {
		return &mgmt.S3Progress{Stale: true, Problem: "the node has not received the change"}, nil
	}
	revision := sv.Bricks.RetryS3().S3Revision
	pauses := sleep.Doubling(2*time.Millisecond, 100*time.Millisecond)
	r := &mgmt.S3Progress{Stale: true, Problem: "it does not answer"}
	for lastStale := time.Now(); ; {
		now, final := sv.progress(ctx, revision)
		if ctx.Err() != nil { // which may have cut the question short
			return r, nil
		}
		if r = now; r.Stale {
			lastStale = time.Now()
		} else if final || time.Since(lastStale) > listenTime {
			return r, nil
		}
		_ = sleep.For(ctx, pauses.NextBackOff())
	}
}

// progress asks whether this node's server has reached a revision. final says that waiting would change nothing.
func (sv *Service) progress(ctx context.Context, revision uint64) (_ *mgmt.S3Progress, final bool) {
	process, status := sv.Bricks.S3(ctx)
	s := sv.Pool.State()
	// A revision beyond the pool's is from before 'cluster recover' took the log back.
	applied := status != nil && status.Revision >= revision && status.Revision <= s.S3Revision
	switch {
	case len(s.Buckets) == 0 && (applied || process.PID == 0):
		return &mgmt.S3Progress{}, true
	case applied:
		return &mgmt.S3Progress{Problem: status.Problem}, status.Problem == ""
	case process.PID == 0 && !sv.isInstalled():
		return &mgmt.S3Progress{Problem: notInstalled(sv.Program)}, true
	case status == nil:
		return &mgmt.S3Progress{Stale: process.PID != 0, Problem: whyDown(process)}, false
	}
	return &mgmt.S3Progress{Stale: true, Problem: "it has not applied the change"}, false
}
