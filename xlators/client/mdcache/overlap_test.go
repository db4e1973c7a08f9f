package mdcache

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// must returns a reply; the setup of a test cannot fail.
func must[R any](r R, err error) R {
	if err != nil {
		panic(err)
	}
	return r
}

// mknod makes an empty file in the root.
func mknod(t *testing.T, x xlator.Xlator, name string) fop.GFID {
	return must(x.Mknod(t.Context(), &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: 0o644})).Iatt.GFID
}

// A listing begins while another client has the directory's lease, and ends when the directory is delegated. No brick
// has sent a recall for what was removed in between.
func TestListingFromBeforeKeeping(t *testing.T) {
	brick, ctx := newBrick(t), t.Context()
	c, _ := connect(t, brick, 1)
	other, _ := connect(t, brick, 2)
	for i := range 5 {
		mknod(t, other, fmt.Sprint("f", i))
	}
	mark := []fop.Xattr{{Name: "trusted.afr.dirty", Value: []byte{0, 0, 0, 1}}}
	must(other.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: fop.RootGFID, Op: fop.XattropAdd32, Deltas: mark}))
	d := must(c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})).Dir
	defer d.Close()
	first := must(d.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1, Plus: true})).Entries[0]
	must(other.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: first.Name}))
	mark[0].Value = []byte{0xff, 0xff, 0xff, 0xff}
	must(other.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: fop.RootGFID, Op: fop.XattropAdd32, Deltas: mark}))
	must(c.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}))
	must(d.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Off: first.Off, Size: 1 << 16, Plus: true}))
	got, want := seen(ctx, c, fop.GFID{}, fop.RootGFID, ""), seen(ctx, brick, fop.GFID{}, fop.RootGFID, "")
	if !slices.Equal(got, want) {
		t.Errorf("the next listing is\n%v, want\n%v", got, want)
	}
}

// A recall overtakes the first reply about a file. That reply is void if the recall is of this file, and only then. The
// trash recalls a directory that no program has seen for each file that it keeps.
func TestRecallOfUncachedInode(t *testing.T) {
	for _, same := range []bool{true, false} {
		brick := newBrick(t)
		c, l := connect(t, brick, 1)
		g, recalled := mknod(t, brick, "f"), fop.NewGFID()
		if same {
			recalled = g
		}
		l.SetRule(func(fop.Fop, any) faults.Action {
			c.event(xlator.Event{Kind: xlator.Recall, GFID: recalled})
			return faults.Action{}
		})
		q := &fop.StatReq{Req: req(), GFID: g}
		must(c.Stat(t.Context(), q))
		if _, cached := c.attributes(c.ask(&q.Req), g); cached == same {
			t.Errorf("the recall is of the same file: %v; the file is cached: %v", same, cached)
		}
	}
}

// A listing goes on from memory after a name has gone. With attributes, the kernel would take the name for looked up.
func TestListingAfterRename(t *testing.T) {
	c, _ := connect(t, newBrick(t), 1)
	ctx := t.Context()
	mknod(t, c, "a")
	mknod(t, c, "b")
	seen(ctx, c, fop.GFID{}, fop.RootGFID, "")
	d := must(c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})).Dir
	defer d.Close()
	first := must(d.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1, Plus: true})).Entries[0]
	next := map[string]string{"a": "b", "b": "a"}[first.Name]
	must(c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: next, NewParent: fop.RootGFID,
		NewName: "c"}))
	rest := must(d.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Off: first.Off, Size: 1 << 16, Plus: true}))
	for _, e := range rest.Entries {
		if e.Name == next && e.Iatt.Nlink > 0 {
			t.Errorf("%s is gone, and listed with attributes", next)
		}
	}
}

// A program opens a file while this client is about to remove it. If that succeeds, the file can be read.
func TestOpenDuringRemoval(t *testing.T) {
	c, l := connect(t, newBrick(t), 1)
	ctx, g := t.Context(), mknod(t, c, "f")
	must(c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 1 << 20}))
	var opened *xlator.OpenReply
	l.SetRule(func(f fop.Fop, _ any) faults.Action {
		if f == fop.OpUnlink {
			l.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{} })
			opened = must(c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY}))
		}
		return faults.Action{}
	})
	must(c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}))
	defer opened.File.Close()
	if _, err := opened.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)}); err != nil {
		t.Errorf("the open file cannot be read: %v", err)
	}
}

// A file is closed just when a rename over it has it opened on the bricks. The rename succeeds. The kernel tells of a
// close late, so git met this when it replaced its config (TestEndurance).
func TestCloseDuringRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, l := connect(t, newBrick(t), 1)
		ctx, g := t.Context(), mknod(t, c, "f")
		mknod(t, c, "new")
		open := &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY}
		files := []xlator.File{must(c.Open(ctx, open)).File, must(c.Open(ctx, open)).File}
		var closing sync.WaitGroup
		defer closing.Wait()
		l.SetRule(func(op fop.Fop, _ any) faults.Action {
			if op == fop.OpOpen { // of one of them: the other one is closed before its turn
				for _, f := range files {
					closing.Go(func() { f.Close() })
				}
				files = nil
				synctest.Wait()
			}
			return faults.Action{}
		})
		_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "new",
			NewParent: fop.RootGFID, NewName: "f"})
		if err != nil || files != nil {
			t.Errorf("the rename: %v; files that are still open: %d", err, len(files))
		}
	})
}

// An exchange changes the ctime of two files, and its reply tells of one. The other one's name is not remembered.
func TestExchangeWithUnknownName(t *testing.T) {
	brick, ctx := newBrick(t), t.Context()
	c, _ := connect(t, brick, 1)
	mknod(t, c, "a")
	b := mknod(t, c, "b")
	q := req()
	q.Caller.Time.Sec++
	must(c.Rename(ctx, &fop.RenameReq{Req: q, OldParent: fop.RootGFID, OldName: "a", NewParent: fop.RootGFID,
		NewName: "b", Flags: fop.RenameExchange}))
	if got, want := seen(ctx, c, fop.GFID{}, b, ""), seen(ctx, brick, fop.GFID{}, b, ""); !slices.Equal(got, want) {
		t.Errorf("the other file is\n%v, want\n%v", got, want)
	}
}

// The answer to a mkdir is late. Meanwhile another client makes a name in the directory, and a program looks at it.
func TestLateAnswerToMkdir(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brick, ctx, dir := newBrick(t), t.Context(), fop.NewGFID()
		c, l := connect(t, brick, 1)
		other, _ := connect(t, brick, 2)
		answered := make(chan struct{})
		l.SetRule(func(f fop.Fop, _ any) (a faults.Action) {
			if f == fop.OpMkdir {
				a.Late = answered
			}
			return a
		})
		go func() {
			defer close(answered)
			time.Sleep(time.Second)
			must(other.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: "sub", GFID: fop.NewGFID()}))
			time.Sleep(time.Minute)
			must(c.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
		}()
		must(c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir, Mode: 0o755}))
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "sub"}); err != nil {
			t.Errorf("the other client's name: %v", err)
		}
	})
}

// endingTerm has its term end right after it was first asked for.
type endingTerm struct {
	xlator.Delegator
	c    *cache
	term uint64
	told uint64 // the term that it has last returned
}

func (e *endingTerm) DelegationTerm() (uint64, bool) {
	was := e.term
	if was == 1 {
		e.term++
		e.c.event(xlator.Event{Kind: xlator.Recall})
	}
	e.told = was
	return was, true
}

func (e *endingTerm) RecallsSince(fop.Sets) (uint64, bool) { return e.told, true }

// A program opens a file just when the delegation term ends. No brick would send a recall before the file is removed,
// so it is opened there at once.
func TestOpenWhileTermEnds(t *testing.T) {
	c, _ := connect(t, newBrick(t), 1)
	g := mknod(t, c, "f")
	c.source = &endingTerm{Delegator: c.source, c: c, term: 1}
	f := must(c.Open(t.Context(), &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})).File
	defer f.Close()
	if c.someUnopened() {
		t.Error("the bricks do not know that the file is open")
	}
}

// A file that has been open for a while survives its removal, although its client misses the recall.
func TestRemovedWhileClientSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, brick := t.Context(), newBrick(t)
		reader, link := connect(t, brick, 1)
		other, _ := connect(t, brick, 2)
		g := mknod(t, other, "f")
		seen(ctx, reader, fop.RootGFID, fop.GFID{}, "f")
		f := must(reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})).File
		defer f.Close()
		time.Sleep(time.Second)
		link.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.ENOTCONN} })
		must(other.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}))
		link.SetRule(nil)
		if _, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 1)}); err != nil {
			t.Errorf("reading the open file: %v", err)
		}
	})
}
