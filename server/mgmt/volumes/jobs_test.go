package volumes

import (
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A dry run says how long a rebalance takes: as fast as the last one that moved files. Else it is a guess for each
// node.
func TestEstimate(t *testing.T) {
	ended := func(files, bytes uint64, took time.Duration) *store.Job {
		return &store.Job{Parts: []store.Part{{Progress: store.Progress{Files: files, Bytes: bytes, Took: took}}}}
	}
	dry := ended(5000, 0, time.Minute)
	dry.DryRun, dry.Rate = true, store.Rate{Files: 100, Bytes: 1 << 20, Took: 10 * time.Second}
	for _, c := range []struct {
		name         string
		before       *store.Job
		files, bytes uint64 // on each of two nodes
		want         time.Duration
		measured     bool
	}{
		{"no job before", nil, 1000, 0, 5 * time.Second, false},
		{"large files", nil, 10, 500 << 20, 10 * time.Second, false},
		{"the last one moved nothing", ended(0, 0, time.Hour), 1000, 0, 5 * time.Second, false},
		{"small files", ended(100, 1<<20, 10*time.Second), 500, 1 << 20, 100 * time.Second, true},
		{"large files, measured", ended(100, 1<<20, 10*time.Second), 50, 50 << 20, 1000 * time.Second, true},
		{"the last one was a dry run, too", dry, 500, 0, 100 * time.Second, true},
	} {
		n := mgmt.JobNode{JobProgress: mgmt.JobProgress{Files: c.files, Bytes: c.bytes}}
		j := &mgmt.Job{Nodes: []mgmt.JobNode{n, n}}
		j.Total.Files, j.Total.Bytes = 2*c.files, 2*c.bytes
		if took, measured := estimate(j, c.before.Measured()); took != c.want || measured != c.measured {
			t.Errorf("%s: %v, measured: %v; want %v, %v", c.name, took, measured, c.want, c.measured)
		}
	}
}
