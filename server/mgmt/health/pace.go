package health

import (
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

// paceMemory is after how long without a look the peaks are forgotten: they may be those of an earlier healing.
const paceMemory = 5 * time.Minute

// paces estimates how long healing takes, from how fast the entries to heal have become fewer.
type paces struct {
	mu     sync.Mutex // guards the rest
	peaks  map[string]peak
	looked time.Time
}

// A peak is the last moment at which a volume had the most entries to heal.
type peak struct {
	at      time.Time
	entries int
}

// healing returns a job for each volume of h that has entries to heal.
func (p *paces) healing(h *mgmt.Health) (out []mgmt.Job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.peaks
	if h.Time.Sub(p.looked) > paceMemory {
		before = nil
	}
	p.peaks, p.looked = map[string]peak{}, h.Time
	for _, v := range h.Volumes {
		left := v.Pending
		if left <= 0 {
			continue
		}
		j := mgmt.Job{Volume: v.Name, Kind: jobkind.Heal, State: mgmt.JobRuns}
		if !v.SelfHeal {
			j.State, j.Waiting = mgmt.JobWaits, "self-heal is disabled"
		} else if slices.ContainsFunc(v.Sets, func(s mgmt.SetHealth) bool { return s.Missing > 0 }) {
			j.State, j.Waiting = mgmt.JobWaits, "a brick is not online"
		} else if v.Stuck == left {
			j.State, j.Waiting = mgmt.JobWaits, "the remaining entries cannot be healed; see gofs doctor"
		}
		top := before[v.Name]
		if left >= top.entries || j.Waiting != "" {
			top = peak{h.Time, left}
		}
		p.peaks[v.Name] = top
		done := top.entries - left
		j.Total.State, j.Total.Total, j.Total.Scanned = j.State, uint64(top.entries), uint64(done)
		if done > 0 {
			j.Total.Left = mgmt.TimeLeft(max(h.Time.Sub(top.at), 0), j.Total.Scanned, j.Total.Total)
		}
		out = append(out, j)
	}
	return out
}
