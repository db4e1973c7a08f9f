package afr

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fragment"
	"github.com/gofs/gofs/xlators/journal"
	"github.com/gofs/gofs/xlators/locks"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
	"github.com/gofs/gofs/xlators/xlatortest"
)

func TestDispersedConformance(t *testing.T) {
	for _, c := range []struct{ bricks, redundancy, offline int }{{3, 1, 0}, {5, 2, 2}, {6, 2, 0}} {
		open := func(t *testing.T) xlator.Xlator {
			opts := xlator.Options{"bricks": fmt.Sprint(c.bricks), "redundancy": fmt.Sprint(c.redundancy)}
			build := func(create xlator.New, below ...xlator.Xlator) xlator.Xlator {
				x, err := create(xlator.Env{Name: "v"}, opts, below)
				if err != nil {
					t.Fatal(err)
				}
				return x
			}
			var links []xlator.Xlator
			for range c.bricks {
				opts["log-directory"] = t.TempDir()
				link := build(faults.New, journal.Over(build(locks.New, build(fragment.New, build(mem.New))), nil, nil))
				link.(*faults.Faults).SetClient(1)
				links = append(links, link)
			}
			x := build(NewDisperse, links...)
			t.Cleanup(func() { x.Close() })
			for _, link := range links[:c.offline] {
				link.(*faults.Faults).SetDown(true)
			}
			return x
		}
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			xlatortest.Run(t, open, append(without, xlatortest.Checksums)...)
			xlatortest.RunProgramLocks(t, open, without...)
		})
	}
}
