package dht

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A cost is what an operation needs of the subvolumes.
type cost struct {
	rounds int // round trips one after the other
	syncs  int // how many of those wait for a disk
	sets   int // subvolumes that get a request
}

// TestCost pins the cost of namespace operations on 4 and 16 subvolumes. A file is described by two digits: the
// subvolume that its name hashes to, and the one with its data. "-" is a free name and "d" a directory.
func TestCost(t *testing.T) {
	const all = 16
	for _, c := range []struct {
		op   string
		want cost
	}{
		{"create 0-", cost{1, 0, 1}},
		{"unlink 00", cost{2, 0, 1}},
		{"unlink 01", cost{8, 1, 2}},
		{"unlink-cached 00", cost{1, 0, 1}},
		{"unlink-cached 01", cost{6, 1, 2}},
		{"link 00 0-", cost{2, 0, 1}},
		{"link 00 1-", cost{8, 1, 2}},
		{"rename 00 0-", cost{6, 0, 1}},
		{"rename 00 00", cost{6, 0, 1}},
		{"rename 00 1-", cost{9, 1, 2}},
		{"rename 01 2-", cost{12, 2, 3}},
		{"rename 00 10", cost{9, 0, 2}},
		{"rename 00 11", cost{15, 3, 2}},
		{"rename 00 01", cost{15, 3, 2}},
		{"rename 00 12", cost{19, 4, 3}},
		{"rename 01 23", cost{21, 4, 4}},
		{"mkdir 0-", cost{5, 1, all}},
		{"chmod 0d", cost{3, 0, all}},
		{"list 0d", cost{3, 0, all}},
		{"fsync 0d", cost{2, 0, all}},
		{"rmdir 0d", cost{9, 1, all}},
		{"rename 0d 1-", cost{11, 2, all}},
		{"rename 0d 1d", cost{15, 3, all}},
	} {
		for _, width := range []int{4, all} {
			got, want := cost{}, c.want
			want.sets = min(want.sets, width)
			synctest.Test(t, func(t *testing.T) { got = measure(t, width, strings.Fields(c.op)) })
			if got != want {
				t.Errorf("%s on %d subvolumes costs %v, want %v", c.op, width, got, want)
			}
		}
	}
}

// placeEntry creates an entry in the root from a description as in TestCost.
func placeEntry(t *testing.T, d *distribute, prefix, where string) (name string, g fop.GFID) {
	name, g = nameOn(d, fop.RootGFID, int(where[0]-'0'), prefix), fop.NewGFID()
	switch where[1] {
	case '-':
	case 'd':
		make1(t, d, fop.RootGFID, name, g, true)
	default:
		born := nameOn(d, fop.RootGFID, int(where[1]-'0'), "born")
		make1(t, d, fop.RootGFID, born, g, false)
		must(t, move1(d, fop.RootGFID, born, name))
	}
	return name, g
}

func measure(t *testing.T, width int, op []string) cost {
	c, root := connect(t, newSubs(t, width), 1), fop.RootGFID
	name, g := placeEntry(t, c.distribute, "old", op[1])
	to, _ := placeEntry(t, c.distribute, "new", op[len(op)-1])
	var mu sync.Mutex
	sets, syncs := map[int]bool{}, map[time.Time]bool{} // guarded by mu
	for i, l := range c.links {
		l.SetRule(func(_ fop.Fop, q any) faults.Action {
			mu.Lock()
			defer mu.Unlock()
			if r, is := q.(*fop.ReleaseReq); is && r.Sync {
				syncs[time.Now()] = true
			}
			sets[i] = true
			return faults.Action{Delay: time.Millisecond}
		})
	}
	var err error
	start := time.Now()
	switch op[0] {
	case "create", "mkdir":
		make1(t, c, root, name, g, op[0] == "mkdir")
	case "unlink":
		_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name})
	case "unlink-cached":
		_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name, Was: fop.Iatt{GFID: g}})
	case "list", "fsync":
		o, opened := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
		must(t, opened)
		defer o.Dir.Close()
		if op[0] == "list" {
			_, err = o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 128 << 10})
		} else {
			_, err = o.Dir.Fsync(ctx, &fop.FsyncReq{Req: req()})
		}
	case "link":
		_, err = c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: root, Name: to})
	case "chmod":
		_, err = c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o700})
	case "rmdir":
		_, err = c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: root, Name: name})
	case "rename":
		err = move1(c, root, name, to)
	}
	must(t, err)
	return cost{int(time.Since(start) / time.Millisecond), len(syncs), len(sets)}
}

// Another client has replaced the file that the caller's cache has under the name.
func TestUnlinkWithStaleCache(t *testing.T) {
	for _, places := range [][2]string{{"00", "00"}, {"00", "01"}, {"01", "00"}, {"01", "02"}} {
		subs := newSubs(t, 3)
		c, other := connect(t, subs, 1), connect(t, subs, 2)
		name, old := placeEntry(t, c.distribute, "f", places[0])
		_, g := placeEntry(t, other.distribute, "f", places[1])
		r, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name, Was: fop.Iatt{GFID: old}})
		if err != nil || r.Iatt.GFID != g {
			t.Fatalf("%v: the unlink returns %+v, %v", places, r, err)
		}
		for i, a := range c.vol.LookupAll(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name}) {
			if !fop.IsGone(a.Err) {
				t.Errorf("%v: subvolume %d still has the name: %v", places, i, a.Err)
			}
		}
	}
}
