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

// dispersedClient returns the client of a new dispersed set.
func dispersedClient(t *testing.T, bricks, redundancy int) *client {
	opts := xlator.Options{"bricks": fmt.Sprint(bricks), "redundancy": fmt.Sprint(redundancy)}
	build := func(create xlator.New, below ...xlator.Xlator) xlator.Xlator {
		x, err := create(xlator.Env{Name: "v"}, opts, below)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	c := &client{}
	var links []xlator.Xlator
	for range bricks {
		opts["log-directory"] = t.TempDir()
		link := build(faults.New, journal.Over(build(locks.New, build(fragment.New, build(mem.New))), nil, nil))
		link.(*faults.Faults).SetClient(1)
		links, c.links = append(links, link), append(c.links, link.(*faults.Faults))
	}
	c.Xlator = build(NewDisperse, links...)
	t.Cleanup(func() { c.Close() })
	return c
}

func TestDispersedConformance(t *testing.T) {
	for _, c := range []struct{ bricks, redundancy, offline int }{{3, 1, 0}, {5, 2, 2}, {6, 2, 0}} {
		open := func(t *testing.T) xlator.Xlator {
			x := dispersedClient(t, c.bricks, c.redundancy)
			for _, link := range x.links[:c.offline] {
				link.SetDown(true)
			}
			return x.Xlator
		}
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			xlatortest.Run(t, open, append(without, xlatortest.Checksums)...)
			xlatortest.RunProgramLocks(t, open, without...)
		})
	}
}
