package fuse_test

import (
	"bytes"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// telling is a brick that sends events when a test wants it to.
type telling struct {
	xlator.Pass
	xlator.Watchers
}

func (b *telling) Watch(f func(xlator.Event)) { b.Add(f); b.Child.Watch(f) }

// TestNoticeOvertakesNoSize: a program that gets a lock reads all that another client has written before, also while
// the mount hears that the file is to be forgotten. That happens when the other client blames a brick.
func TestNoticeOvertakesNoSize(t *testing.T) {
	if writeback {
		t.Skip("the kernel believes its own sizes only")
	}
	brick := &telling{}
	v := newVolumeOn(t, fuse.DefaultOptions(), func(t testing.TB, env xlator.Env) xlator.Xlator {
		brick.Child = memBrick(t, env)
		return brick
	})
	f := must(os.Create(v.dir + "/f"))
	defer f.Close()
	now := func() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }
	g := must(brick.Lookup(t.Context(), &fop.LookupReq{Req: now(), Parent: fop.RootGFID, Name: "f"})).Iatt.GFID
	other := must(brick.Open(t.Context(), &fop.OpenReq{Req: now(), GFID: g, Flags: syscall.O_WRONLY})).File
	defer other.Close()

	var end atomic.Bool
	var blames sync.WaitGroup
	defer blames.Wait()
	defer end.Store(true)
	blames.Go(func() {
		for !end.Load() {
			brick.Tell(xlator.Event{Kind: xlator.Invalidate, GFID: g})
			<-v.events
		}
	})
	for size := 1; size <= 2000; size++ {
		want, got := bytes.Repeat([]byte{byte(size)}, size), make([]byte, 4096)
		must(other.Writev(t.Context(), &fop.WritevReq{Req: now(), Data: want}))
		check(t, "lock", syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
		if n, err := syscall.Pread(int(f.Fd()), got, 0); err != nil || !bytes.Equal(got[:n], want) {
			t.Fatalf("%d bytes are read of %d: %v", n, size, err)
		}
		check(t, "unlock", syscall.Flock(int(f.Fd()), syscall.LOCK_UN))
	}
}
