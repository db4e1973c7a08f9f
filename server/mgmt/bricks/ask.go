package bricks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/store"
)

// AnswerTime is how long bricks may take to answer what they have in memory.
const AnswerTime = 2 * time.Second

// Limit is how long bricks may take for a question.
func Limit(q *mgmt.BrickAsk) time.Duration {
	switch q.Method {
	case mgmt.AskDump.Name, mgmt.AskTop.Name, mgmt.AskBlame.Name, mgmt.AskHealInfo.Name,
		mgmt.AskHealResolve.Name, mgmt.AskHealFind.Name, mgmt.AskHealLost.Name:
		return 10 * time.Minute // they read or write files
	case mgmt.AskPaths.Name:
		return 10 * time.Second // it reads directories, and a brick that misses it counts as dead
	case mgmt.AskDirectory.Name:
		return 10 * time.Second // a client may have to be recalled first
	case mgmt.AskPair.Name:
		return 10 * time.Second // it may wait for the log, or for a disk
	case mgmt.AskClear.Name:
		return 5 * time.Second // clients are asked first to give their locks up
	}
	return cmp.Or(q.Limit, AnswerTime)
}

// Describe is brick i of v as the daemon shows it to others.
func Describe(v *store.Volume, i int) mgmt.Brick {
	b := v.Bricks[i]
	return mgmt.Brick{Host: b.Host, Path: b.Path, ID: b.ID, NodeID: b.Node, Arbiter: v.IsArbiter(i)}
}

// askFor answers mgmt.MemberAskBricks.
func (b *Bricks) askFor(ctx context.Context, q *mgmt.BrickAsk) ([]mgmt.BrickAnswer, error) {
	v, err := b.pool.Volume(q.Volume)
	if err != nil {
		return nil, err
	}
	return b.Ask(ctx, v, q), nil
}

// Ask asks the bricks of v on this node, or the one that q names, at once.
func (b *Bricks) Ask(ctx context.Context, v *store.Volume, q *mgmt.BrickAsk) []mgmt.BrickAnswer {
	ctx, cancel := context.WithTimeout(ctx, Limit(q))
	defer cancel()
	out := []mgmt.BrickAnswer{}
	for _, brick := range b.described(v, q.Brick) {
		out = append(out, mgmt.BrickAnswer{Brick: brick})
	}
	var wg sync.WaitGroup
	for i := range out {
		a := &out[i]
		wg.Go(func() {
			body, err := b.askOne(ctx, v, &a.Brick, q)
			a.Body, a.Online = body, mgmt.ErrorCode(err) != mgmt.CodeOffline
			if err != nil {
				a.Code, a.Error = max(mgmt.ErrorCode(err), 1), err.Error()
			}
			if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, mgmt.ErrConnection) ||
				errors.Is(err, brickproc.ErrSilent) {
				a.Online, a.Silent, a.Code, a.Error = false, true, mgmt.CodeOffline, brickproc.ErrSilent.Message
			}
		})
	}
	wg.Wait()
	return out
}

// described lists the bricks of v on this node, or the one called only ("host:path").
func (b *Bricks) described(v *store.Volume, only string) (out []mgmt.Brick) {
	for i := range v.Bricks {
		if d := Describe(v, i); d.NodeID == b.pool.Self() && (only == "" || only == d.Name()) {
			out = append(out, d)
		}
	}
	return out
}

// askOne asks the process of a brick, or the heal daemon about the brick if the question is one for it.
func (b *Bricks) askOne(
	ctx context.Context, v *store.Volume, brick *mgmt.Brick, q *mgmt.BrickAsk) (json.RawMessage, error) {

	switch q.Method {
	case mgmt.AskHeal.Name, mgmt.AskHealInfo.Name, mgmt.AskHealStats.Name,
		mgmt.AskHealResolve.Name, mgmt.AskHealFind.Name, mgmt.AskHealLost.Name:
	case mgmt.AskBlame.Name:
		// A large index may take minutes. A repair asks several times, and cannot wait that long for a frozen brick.
		for _, a := range b.Ask(ctx, v, mgmt.AskPaths.Question(v.Name, brick.Name(), &mgmt.PathsAsk{})) {
			if !a.Online {
				return nil, &mgmt.Error{Code: a.Code, Message: a.Error}
			}
		}
		fallthrough
	default:
		return b.procs.Ask(ctx, brick.Path, q.Method, q.Args)
	}
	// The question is the same for all bricks of the volume; here it is completed to one about this brick.
	args := map[string]any{}
	if err := json.Unmarshal(q.Args, &args); err != nil {
		return nil, err
	}
	args["volume"], args["brick"] = v.Name, brick.Name()
	body, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	return b.procs.Ask(ctx, child.HealdPath, q.Method, body)
}

// healer is the heal daemon as a process that should run.
var healer = brickproc.Spec{Role: child.Heald, Path: child.HealdPath}

// Healer is the state of this node's heal daemon.
func (b *Bricks) Healer(ctx context.Context) *mgmt.ProcessState {
	st := b.procs.State(ctx, child.HealdPath)
	return &mgmt.ProcessState{Name: "Self-heal Daemon", Online: st.Online, PID: st.PID}
}
