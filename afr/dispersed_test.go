package afr

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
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

// A migration copies whatever content a lookup returns, so a lost file must have none, even if it looks empty.
func TestLostFragmentsHaveNoContent(t *testing.T) {
	for _, text := range []string{"", "old"} {
		synctest.Test(t, func(t *testing.T) {
			c := dispersedClient(t, 3, 1)
			f, g := create(t, c, "f")
			write(t, f, 0, text)
			f.Close()
			time.Sleep(time.Minute)
			wantContent := func(want bool) {
				r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f", Content: 100})
				if err != nil || r.HasContent != want {
					t.Errorf("lookup of %q: %+v, %v; want content: %v", text, r, err, want)
				}
			}
			wantContent(true)
			for i, link := range c.links {
				mark := fop.Xattr{Name: changelog.KeyPrefix + c.Xlator.(*disperse).group.Names[i],
					Value: changes.Counters{changes.Data: changelog.Lost}.Bytes()}
				q := &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{mark}}
				if _, err := link.Xattrop(ctx, q); err != nil {
					t.Fatal(err)
				}
			}
			wantContent(false)
		})
	}
}
