package dht

import (
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestFull(t *testing.T) {
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	disk := func(space, inodes uint64) *fop.StatfsReply { // free percentages
		return &fop.StatfsReply{Frsize: 1, Blocks: 1000, Bavail: space * 10, Files: 1000, Favail: inodes * 10}
	}
	for _, c := range []struct {
		opts xlator.Options
		disk *fop.StatfsReply
		want bool
	}{
		{nil, disk(11, 6), false},
		{nil, disk(9, 6), true},
		{nil, disk(11, 4), true},
		{nil, nil, false},
		{xlator.Options{"min-free-inodes": "30%"}, disk(50, 20), true},
		{xlator.Options{"min-free-inodes": "0"}, disk(50, 0), false},
		{xlator.Options{"min-free-disk": "60%"}, disk(50, 50), true},
		{xlator.Options{"min-free-disk": "600B"}, disk(50, 50), true},
		{xlator.Options{"min-free-disk": "400B"}, disk(50, 50), false},
	} {
		x, err := New(xlator.Env{}, c.opts, []xlator.Xlator{m})
		if err != nil {
			t.Fatal(err)
		}
		if got := x.(*distribute).vol.Full(c.disk); got != c.want {
			t.Errorf("%v: full(%+v) = %v, want %v", c.opts, c.disk, got, c.want)
		}
		x.Close()
	}
	for _, v := range []string{"x", "-1", "101%", "NaN"} {
		if _, err := New(xlator.Env{}, xlator.Options{"min-free-inodes": v}, []xlator.Xlator{m}); err == nil {
			t.Errorf("min-free-inodes %s was taken", v)
		}
	}
}

// A starvedSet refuses new inodes once starved is set.
type starvedSet struct {
	xlator.Xlator
	starved atomic.Bool
}

func (s *starvedSet) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := s.Xlator.Statfs(ctx, q)
	if err == nil && s.starved.Load() {
		r.Files, r.Ffree, r.Favail = 1000, 0, 0
	}
	return r, err
}

func (s *starvedSet) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if s.starved.Load() {
		return nil, syscall.ENOSPC
	}
	return s.Xlator.Mknod(ctx, q)
}

func (s *starvedSet) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if s.starved.Load() {
		return nil, syscall.ENOSPC
	}
	return s.Xlator.Mkdir(ctx, q)
}

func TestNamesAvoidSetWithoutInodes(t *testing.T) {
	for _, op := range []string{"create", "mkdir", "link", "rename"} {
		t.Run(op, func(t *testing.T) {
			m, err := mem.New(xlator.Env{}, nil, nil)
			must(t, err)
			set := &starvedSet{Xlator: m}
			subs := append(newSubs(t, 2), brickOver(t, set))
			d, want := newDHT(t, subs), tree{}
			dir := dirs(t, d, fop.RootGFID, "dir")
			name, there, elsewhere := nameOn(d, dir, 2, "new"), nameOn(d, dir, 2, "old"), nameOn(d, dir, 0, "other")
			for _, n := range []string{there, elsewhere} {
				want[n] = fop.NewGFID()
				make1(t, d, dir, n, want[n], false)
			}
			set.starved.Store(true)
			switch want[name] = want[elsewhere]; op {
			case "link":
				_, err = d.Link(ctx, &fop.LinkReq{Req: req(), GFID: want[name], Parent: dir, Name: name})
			case "rename":
				err = move1(d, dir, elsewhere, name)
				delete(want, elsewhere)
			default:
				want[name] = fop.NewGFID()
				make1(t, d, dir, name, want[name], op == "mkdir")
			}
			must(t, err)
			if got := look(t, newDHT(t, subs), dir, name, there, elsewhere); !maps.Equal(got, want) {
				t.Errorf("another client finds %v, want %v", got, want)
			}
		})
	}
}

// The set that takes over the range was added a moment ago, and has no copies of the subdirectories yet.
func TestRelievedDirectoryKeepsItsSubdirectories(t *testing.T) {
	m, err := mem.New(xlator.Env{}, nil, nil)
	must(t, err)
	set := &starvedSet{Xlator: m}
	subs := append([]xlator.Xlator{brickOver(t, set)}, newSubs(t, 2)...)
	before, want := newDHT(t, subs[:2]), tree{}
	dir := dirs(t, before, fop.RootGFID, "dir")
	for i := range 20 {
		want[fmt.Sprint(i)] = dirs(t, before, dir, fmt.Sprint(i))
	}
	set.starved.Store(true)
	late := nameOn(before, dir, 1, "late") // it has no copy on the starved set, and needs none
	want[late] = dirs(t, before, dir, late)
	d := newDHT(t, subs)
	d.tree.Optimize = false // otherwise they are missing only until the directory has been arranged
	look(t, d, fop.RootGFID, "dir")
	name := nameOn(d, dir, 0, "new")
	want[name] = fop.NewGFID()
	make1(t, d, dir, name, want[name], false)
	if got := list(t, d, dir); !maps.Equal(got, want) {
		t.Errorf("%d of %d names are listed", len(got), len(want))
	}
}

// A setAtLimit has reached its size limit if full is set.
type setAtLimit struct {
	xlator.Xlator
	full bool
}

func (s setAtLimit) Statfs(context.Context, *fop.StatfsReq) (*fop.StatfsReply, error) {
	if s.full {
		return &fop.StatfsReply{Frsize: 4096, Blocks: 10000}, nil
	}
	return &fop.StatfsReply{Frsize: 4096, Blocks: 10000, Bfree: 5000, Bavail: 5000}, nil
}

func (s setAtLimit) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if s.full && !q.SpaceElsewhere {
		return nil, syscall.EDQUOT
	}
	return s.Xlator.Mkdir(ctx, q)
}

// A split can fill a new set while the volume has space. Only a full volume refuses a directory.
func TestMkdirOnFullSet(t *testing.T) {
	for otherIsFull, want := range map[bool]syscall.Errno{false: 0, true: syscall.EDQUOT} {
		subs := newSubs(t, 2)
		d := newDHT(t, []xlator.Xlator{setAtLimit{subs[0], true}, setAtLimit{subs[1], otherIsFull}})
		for i := range 20 { // some hash to each
			_, err := d.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint(i),
				GFID: fop.NewGFID()})
			if fop.Errno(err) != want {
				t.Fatalf("with the other set full %v: %v", otherIsFull, err)
			}
		}
	}
}
