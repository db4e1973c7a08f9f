package volumes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
)

// An answer is what one brick answered.
type answer[R any] struct {
	mgmt.BrickAnswer
	Reply R
	Err   error // why there is no Reply
}

// ask asks all bricks of v, or the one called only ("host:path"), on all nodes at once. The answers are in the volume's
// order. A brick whose node did not answer has an answer that says so.
func ask[Q, R any](
	ctx context.Context, vs *Volumes, v *store.Volume, only string, m mgmt.Method[Q, R], q *Q) []answer[R] {

	question := m.Question(v.Name, only, q)
	nodes := vs.nodesOf(v)
	if i := v.BrickCalled(only); i >= 0 {
		nodes = []string{v.Bricks[i].Node}
	}
	got, errs := pool.Each(ctx, vs.pool, nodes, bricks.Limit(question)+time.Second, mgmt.MemberAskBricks, question)
	out := []answer[R]{}
	for i := range v.Bricks {
		b := bricks.Describe(v, i)
		if only != "" && only != b.Name() {
			continue
		}
		a := answer[R]{BrickAnswer: mgmt.BrickAnswer{Brick: b, Code: mgmt.CodeOffline,
			Error: "its node did not respond"}}
		if errors.Is(errs[b.NodeID], mgmt.ErrConnection) {
			a.Error = "Host " + vs.pool.NameOf(b.NodeID) + " not connected"
		}
		answers := got[b.NodeID]
		if k := slices.IndexFunc(answers, func(a mgmt.BrickAnswer) bool { return a.Path == b.Path }); k >= 0 {
			a.BrickAnswer = answers[k]
		}
		a.Reply, a.Err = m.Read(&a.BrickAnswer)
		out = append(out, a)
	}
	return out
}

// hear puts q to the bricks of some sets of v, on all nodes at once, and enters their answers.
func (vs *Volumes) hear(ctx context.Context, v *store.Volume, q *mgmt.BlameAsk, sets ...*safety.Report) {
	asked := slices.DeleteFunc(slices.Clone(v.Bricks), func(b store.Brick) bool {
		return !slices.ContainsFunc(sets, func(r *safety.Report) bool { return r.WithIDs(b.ID) != 0 })
	})
	for _, a := range ask(ctx, vs, only(v, asked...), "", mgmt.AskBlame, q) {
		for _, r := range sets {
			r.Hear(q, &a.BrickAnswer)
		}
	}
}

// started returns a volume that can be asked about. format is the sentence if it is not started, with its name.
func (vs *Volumes) started(name, format string) (*store.Volume, error) {
	v, err := vs.pool.Volume(name)
	if err == nil && v.Status != store.Started {
		err = mgmt.Errorf(format, name)
	}
	return v, err
}

// hasBrick tells whether v has this brick; "" stands for all of them.
func hasBrick(v *store.Volume, brick string) bool { return brick == "" || v.BrickCalled(brick) >= 0 }
