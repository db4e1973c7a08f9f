package disperse

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/brick/fragment"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

var ctx = context.Background()

// without is what bricks in memory lack, and the counters that afr keeps to itself.
var without = []xlatortest.Feature{xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL, xlatortest.Xattrop,
	xlatortest.InternalXattr}

type client struct {
	xlator.Xlator
	links []*faults.Faults
}

func req() fop.Req { return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9}} }

func create(t *testing.T, x xlator.Xlator, name string) (xlator.File, fop.GFID) {
	t.Helper()
	g := fop.NewGFID()
	r, err := x.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatalf("Create(%s): %v", name, err)
	}
	return r.File, g
}

func write(t *testing.T, f xlator.File, off int64, s string) {
	t.Helper()
	if r, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: off, Data: []byte(s)}); err != nil || r.N != len(s) {
		t.Fatalf("Writev(%q) = %v, %v", s, r, err)
	}
}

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
		newFragment := func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			return fragment.New(env, opts, subvols,
				func(logs fragment.Logs, _ fop.Geometry) fragment.Logs { return logs })
		}
		link := build(faults.New, journal.Over(build(locks.New, build(newFragment, build(mem.New))), nil, nil))
		link.(*faults.Faults).SetClient(1)
		links, c.links = append(links, link), append(c.links, link.(*faults.Faults))
	}
	c.Xlator = build(New, links...)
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
				mark := fop.Xattr{Name: changelog.KeyPrefix + c.Xlator.(*disperse).Group().Names[i],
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

// A quorum that lacks a change cannot make it durable, whether or not its lease has ended.
func TestSyncFSWaitsForEnoughFragments(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := dispersedClient(t, 3, 1)
			f, _ := create(t, c, "f")
			time.Sleep(time.Minute)
			c.links[0].SetDown(true)
			write(t, f, 0, "x")
			c.links[1].SetDown(true)
			c.links[0].SetDown(false)
			f.Close()
			time.Sleep(pause)
			for i, want := range []syscall.Errno{syscall.ENOTCONN, 0, 0} { // offline, back, and offline again
				c.links[1].SetDown(i != 1)
				if err := xlator.SyncFS(ctx, c, req()); fop.Errno(err) != want {
					t.Errorf("sync %d after %v: %v, want %v", i, pause, err, want)
				}
				time.Sleep(time.Minute)
			}
		})
	}
}
