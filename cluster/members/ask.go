package members

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/xlator"
)

// Answers are what several children said to one request.
type Answers[R any] struct {
	Children []int              // which were asked, lowest first
	Results  []xlator.Result[R] // their answers, in the same order
}

// List lists the children in s, lowest first.
func List(s quorum.Set) []int {
	out := make([]int, 0, s.Len())
	for i := range s.Each {
		out = append(out, i)
	}
	return out
}

// Ask calls do for the children in to in parallel, and waits for all of them.
func Ask[R any](to quorum.Set, do func(i int) (R, error)) Answers[R] {
	children := List(to)
	return Answers[R]{children, xlator.Each(len(children), func(k int) (R, error) { return do(children[k]) })}
}

// AskFop is Ask for fop f, a method expression such as xlator.Xlator.Mkdir; request makes each child's request. It
// costs fewer goroutines than Ask.
func AskFop[Q, R any](ctx context.Context, g *Group, to quorum.Set,
	f func(xlator.Xlator, context.Context, *Q) (R, error), request func(i int) *Q) Answers[R] {
	a := Answers[R]{Children: List(to)}
	children := make([]xlator.Xlator, len(a.Children))
	for k, i := range a.Children {
		children[k] = g.Children[i]
	}
	a.Results = xlator.WindEach(ctx, children, f, func(k int) *Q { return request(a.Children[k]) })
	return a
}

// Each yields each child that was asked, with its answer.
func (a Answers[R]) Each(yield func(i int, r xlator.Result[R]) bool) {
	for k, i := range a.Children {
		if !yield(i, a.Results[k]) {
			return
		}
	}
}

// OK returns the children that answered without an error.
func (a Answers[R]) OK() quorum.Set {
	var ok quorum.Set
	for i, r := range a.Each {
		if r.Err == nil {
			ok |= quorum.Of(i)
		}
	}
	return ok
}

// Of returns child i's reply, or the zero value if it failed or was not asked.
func (a Answers[R]) Of(i int) (reply R) {
	for j, r := range a.Each {
		if i == j && r.Err == nil {
			return r.Reply
		}
	}
	return reply
}

// Set replaces the answer of child i, which was asked.
func (a Answers[R]) Set(i int, r xlator.Result[R]) { a.Results[slices.Index(a.Children, i)] = r }

// Errs returns the errors by child, with nil for those that succeeded or were not asked.
func (a Answers[R]) Errs() []error {
	errs := make([]error, quorum.MaxBricks)
	for i, r := range a.Each {
		errs[i] = r.Err
	}
	return errs
}

// Worst returns the error to report for a failed request, or ErrDown if no child returned one.
func (a Answers[R]) Worst() error {
	if err := Worst(a.Errs()); err != nil {
		return err
	}
	return ErrDown
}

// And combines a and b, which must come from different children.
func (a Answers[R]) And(b Answers[R]) Answers[R] {
	return Answers[R]{Children: append(a.Children, b.Children...), Results: append(a.Results, b.Results...)}
}

// AskBricks makes one call of xlator.Brick on all children in s at once.
func AskBricks[Q, R any](ctx context.Context, g *Group, s quorum.Set, call func(xlator.Brick, context.Context,
	Q) (R, error), q Q) Answers[R] {
	return Ask(s, func(i int) (R, error) { return call(g.Children[i].Brick(), ctx, q) })
}
