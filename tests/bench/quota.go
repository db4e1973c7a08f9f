package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// noQuota, as a setup's quota, sets a limit and disables quotas again. The rows to compare then both follow the same
// pause and a change of the mount's graph.
const noQuota = "off"

// quotaSetups measure the same work without quotas and under a limit, and then how well a limit holds.
func quotaSetups() []setup {
	return []setup{
		{sets: 1, quota: noQuota, runs: basicRuns("quota off: ")},
		{sets: 1, quota: "1TB", runs: basicRuns("quota on: ")},
		{sets: 3, quota: "100MB", runs: [][]step{{
			{name: "quota of 100 MiB: 8 writers get", unit: "MiB", rated: true, mounts: sharers, shared: fillQuota}}}},
	}
}

// limitRoot gives the whole volume a quota.
func (g *grown) limitRoot(size string) error {
	if size == noQuota {
		defer time.Sleep(settling) // until the mount has dropped the translator
		return cmp.Or(g.limitRoot("1TB"), sh("%s volume quota g disable", g.cli()))
	}
	return cmp.Or(sh("%s volume quota g enable", g.cli()),
		eventually("%s volume quota g limit-usage / %s", g.cli(), size))
}

// fillQuota has each mount write a file until EDQUOT, or up to 64 MiB, and returns how many MiB they wrote together.
func fillQuota(dirs []string) (float64, error) {
	var wg sync.WaitGroup
	var total atomic.Int64
	errs, chunk := make([]error, len(dirs)), make([]byte, 128<<10)
	for i, dir := range dirs {
		wg.Go(func() {
			f, err := os.Create(fmt.Sprint(dir, "/f", i))
			for size, n := 0, 0; err == nil && size < 64<<20; size += n {
				n, err = f.Write(chunk)
				total.Add(int64(n))
			}
			if err = cmp.Or(err, f.Close()); !errors.Is(err, syscall.EDQUOT) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return float64(total.Load()) / (1 << 20), errors.Join(errs...)
}
