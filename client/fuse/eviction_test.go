package fuse_test

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program changes a mapping under a lock on another file, loses that lock, and unlocks. Its page is never written.
func TestEvictedProgramsMappingIsDropped(t *testing.T) {
	v, ctx := newVolume(t, fuse.DefaultOptions()), t.Context()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	check(t, "write", os.WriteFile(v.dir+"/data", []byte("old"), 0o644))
	lock, data := must(os.Create(v.dir+"/lock")), must(os.OpenFile(v.dir+"/data", os.O_RDWR, 0))
	defer lock.Close()
	defer data.Close()
	check(t, "lock", unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	page := must(unix.Mmap(int(data.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED))
	defer unix.Munmap(page)
	r, w, err := os.Pipe() // the kernel touches the page, since our own fault could stall the bridge
	check(t, "pipe", err)
	defer r.Close()
	defer w.Close()
	must(w.WriteString("new"))
	must(r.Read(page))

	other := fop.Req{Caller: &fop.Caller{Client: 4711}}
	open := func(name string) xlator.File {
		g := must(v.brick.Lookup(ctx, &fop.LookupReq{Req: other, Parent: fop.RootGFID, Name: name})).Iatt.GFID
		return must(v.brick.Open(ctx, &fop.OpenReq{Req: other, GFID: g, Flags: unix.O_RDWR})).File
	}
	theirLock, theirData := open("lock"), open("data")
	defer theirLock.Close()
	defer theirData.Close()
	v.cut(true)
	v.wait(xlator.ChildDown)
	must(theirLock.Lk(ctx, &fop.LkReq{Req: other, Cmd: fop.LkWait, Type: fop.LkWrite, End: 1<<63 - 1, Flock: true}))
	v.cut(false)
	v.wait(xlator.ChildUp)
	time.Sleep(timeouts.Heartbeat) // this bridge does not follow connections, and so trusts its last check that long

	unix.Flock(int(lock.Fd()), unix.LOCK_UN)
	err, got := unix.Msync(page, unix.MS_SYNC), make([]byte, 3)
	if must(theirData.Readv(ctx, &fop.ReadvReq{Req: other, Buf: got})); string(got) != "old" || err == nil {
		t.Errorf("the file has %q, and msync returns %v", got, err)
	}
}
