package afr

import (
	"sync"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// relayPlan returns a function for fop.WritevReq.Relay of the write q. It may be called once t has its targets, and
// gives all of them the same plan. A child on which the file is not open yet is left out.
func (f *file) relayPlan(t *transaction, q *fop.WritevReq) func() any {
	return sync.OnceValue(func() any {
		files := make([]xlator.File, 0, t.targets.Len())
		f.mu.Lock()
		for i := range t.targets.Each {
			files = append(files, f.files[i])
		}
		f.mu.Unlock()
		for _, c := range files {
			if r, ok := c.(xlator.Relayer); ok {
				return r.PlanRelay(files, q)
			}
		}
		return nil
	})
}
