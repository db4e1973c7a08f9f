package recovery

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// unsyncable is a graph whose directories cannot be opened, and so not synced, for some attempts.
type unsyncable struct {
	xlator.Pass
	failures, opened int
}

func (u *unsyncable) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if u.failures > 0 {
		u.failures--
		return nil, syscall.ENOTCONN
	}
	u.opened++
	return u.Child.Opendir(ctx, q)
}

// An outage begins between a namespace operation and the sync of its directory. The next attempt has to make up for it.
func TestDirSyncAfterLostReply(t *testing.T) {
	disk, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	graph := &unsyncable{Pass: xlator.Pass{Child: disk}}
	x := NewTranslator(graph, Options{WriteThrough: true, DirSync: true})
	defer x.Close()
	c, ctx, top, file, dir := x.(*translator).c, t.Context(), fop.RootGFID, fop.NewGFID(), fop.NewGFID()
	h := fop.Req{Caller: &fop.Caller{}}
	errorOf := func(_ any, err error) error { return err }
	for i, attempt := range []func(Attempt) error{
		func(a Attempt) error {
			return errorOf(c.Create(ctx, a, &fop.CreateReq{Req: h, Parent: top, Name: "f", GFID: file}))
		},
		func(a Attempt) error {
			return errorOf(c.Mkdir(ctx, a, &fop.MkdirReq{Req: h, Parent: top, Name: "d", GFID: dir}))
		},
		func(a Attempt) error {
			return errorOf(c.Link(ctx, a, &fop.LinkReq{Req: h, GFID: file, Parent: top, Name: "g"}))
		},
		func(a Attempt) error {
			return errorOf(c.Unlink(ctx, a, &fop.UnlinkReq{Req: h, Parent: top, Name: "g"}))
		},
		func(a Attempt) error {
			return errorOf(c.Rename(ctx, a,
				&fop.RenameReq{Req: h, OldParent: top, OldName: "f", NewParent: top, NewName: "h"}))
		},
	} {
		graph.failures, graph.opened = 1, 0
		a := Attempt{Request: uint64(i + 1), Subject: file}
		if err := attempt(a); !IsTransient(err) {
			t.Fatalf("operation %d, at first: %v", i, err)
		}
		a.Repeated = true
		if err := attempt(a); err != nil && err != ErrAlreadyDone || graph.opened == 0 {
			t.Errorf("operation %d: %v, after %d syncs", i, err, graph.opened)
		}
	}
}

// connection is the client of a brick.
type connection struct {
	xlator.Pass
	watchers xlator.Watchers
}

func (c *connection) Watch(f func(xlator.Event)) { c.watchers.Add(f) }

// withOfflineSet is an open directory of which one set is offline.
type withOfflineSet struct{ xlator.Dir }

func (withOfflineSet) Fsync(_ context.Context, q *fop.FsyncReq) (*fop.Empty, error) {
	if q.EverySet {
		return nil, syscall.ENOTCONN
	}
	return &fop.Empty{}, nil
}

// The fsync of a directory waits for an offline set if, and only if, that may have one of its unsynced names.
func TestFsyncOfDirectoryWithOfflineSet(t *testing.T) {
	s, brick, other := newSite(t), &connection{}, &connection{}
	s.c.opts.Connections.Follow("brick", brick)
	s.c.opts.Connections.Follow("other", other)
	mkdir := func(in *Inode) {
		_, err := s.c.Mkdir(background, Attempt{},
			&fop.MkdirReq{Req: anyone(), Parent: in.gfid, Name: fop.NewGFID().String(), GFID: fop.NewGFID()})
		s.ok(err)
	}
	brick.watchers.Tell(xlator.Event{Kind: xlator.ChildUp})
	mkdir(s.a)
	brick.watchers.Tell(xlator.Event{Kind: xlator.ChildDown})
	for dir, want := range map[*Inode]error{s.a: syscall.ENOTCONN, s.z: nil} {
		mkdir(dir)
		for _, kind := range []xlator.EventKind{xlator.ChildUp, xlator.ChildDown, xlator.ChildUp} { // a restart
			other.watchers.Tell(xlator.Event{Kind: kind})
		}
		time.Sleep(reconnectTime) // until then its set may not be in use
		err := s.c.FsyncDir(background, dir.gfid, withOfflineSet{}, &KnownLoss{}, &fop.FsyncReq{Req: anyone()})
		if err != want {
			t.Errorf("fsync of %s: %v, want %v", dir.Name().Name, err, want)
		}
	}
}
