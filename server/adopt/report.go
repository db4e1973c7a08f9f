package adopt

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Kind says what a Finding means for the move.
type Kind string

// The kinds of findings.
const (
	Carries Kind = "carries"
	Differs Kind = "differs"
	Risk    Kind = "risk" // blocks the move unless it is forced
	Blocks  Kind = "blocks"
)

// A Finding is one result of a check. If it is in the way, its text says what to do.
type Finding struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text"`
}

// A Report is the result of a check.
type Report []Finding

// ErrBlocked is returned after a Report with something in the way.
var ErrBlocked = errors.New("the pool is not ready, and nothing has been changed")

// add ignores repetitions, as when all bricks of a set show the same.
func (r *Report) add(kind Kind, format string, a ...any) {
	if f := (Finding{kind, fmt.Sprintf(format, a...)}); !slices.Contains(*r, f) {
		*r = append(*r, f)
	}
}

// obstacles returns the findings that are in the way as an error, or nil.
func (r Report) obstacles(force bool) (err error) {
	for _, f := range r {
		if f.Kind == Blocks || f.Kind == Risk && !force {
			err = errors.Join(err, errors.New(f.Text))
		}
	}
	return err
}

// sortedKeys returns the keys that any of the maps has.
func sortedKeys[M ~map[string]V, V any](ms ...M) (keys []string) {
	for _, m := range ms {
		keys = slices.AppendSeq(keys, maps.Keys(m))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// list joins names in order, each once.
func list(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}
