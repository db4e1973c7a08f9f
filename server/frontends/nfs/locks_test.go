package nfs

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/nfsclient"
	"github.com/gofs/gofs/xlators/fop"
)

// machine starts a client at 127.0.0.n, which follows the site's address.
func (p *site) machine(n byte, boot int) *nfsclient.Client {
	own := netip.AddrFrom4([4]byte{127, 0, 0, n})
	dial := func(ctx context.Context) (net.Conn, error) {
		p.listMu.Lock()
		address := p.current.address
		p.listMu.Unlock()
		return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: own.AsSlice()}}).DialContext(ctx, "tcp", address)
	}
	c, err := nfsclient.Mount(p.t.Context(), nfsclient.Config{Export: "/v", Dial: dial, Boot: boot,
		Mapper: netip.AddrPortFrom(own, p.mapperPort)})
	check(p.t, err)
	p.t.Cleanup(c.Close)
	return c
}

// A contest is about the file "f", between a program on an NFS client and one with a connection of its own.
type contest struct {
	*testServer
	t       *testing.T
	machine *nfsclient.Client
	file    *nfsclient.File
	rival   *gofs.File
	mount   *gofs.Volume // the rival's
}

func newContest(t *testing.T) *contest {
	t.Parallel()
	c := &contest{testServer: newServer(t), t: t}
	c.machine = c.site.machine(2, 0)
	c.file = c.open(c.machine, os.O_CREATE)
	v, err := gofs.Dial(t.Context(), c.volume.NewLink().URL, &gofs.Options{Credential: t.TempDir() + "/key"})
	check(t, err)
	t.Cleanup(func() { v.Close() })
	c.mount = v
	c.rival = c.openAsRival("f")
	return c
}

func (c *contest) openAsRival(name string) *gofs.File {
	f, err := c.mount.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666)
	check(c.t, err)
	c.t.Cleanup(func() { f.Close() })
	return f
}

func (c *contest) open(on *nfsclient.Client, flags int) *nfsclient.File {
	f, err := on.Open("f", flags)
	check(c.t, err)
	return f
}

// isFree reports whether the rival can lock the file.
func (c *contest) isFree() bool {
	c.t.Helper()
	err := c.rival.TryLock(gofs.Lock{})
	if errors.Is(err, syscall.EAGAIN) {
		return false
	}
	check(c.t, err)
	check(c.t, c.rival.Unlock(gofs.Lock{}))
	return true
}

func (c *contest) wantFree(want bool, when string) {
	if c.t.Helper(); c.isFree() != want {
		c.t.Fatalf("%s, the lock is free: %v", when, !want)
	}
}

func (c *contest) eventually(what string, happened func() bool) {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); !happened(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("it has not happened that %s", what)
		}
	}
}

// waiters returns how many locks the server has blocked or is working on.
func (s *testServer) waiters() (n int) {
	_, hosts := s.everyone()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range hosts {
		n += h.waiters
	}
	return n
}

func wantError(t *testing.T, err, want error) {
	if t.Helper(); !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func writeTo(f *nfsclient.File) error {
	_, err := f.WriteAt([]byte("text"), 0)
	return err
}

func TestLocksConflictWithMounts(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{Offset: 10, Length: 5}))
	c.wantFree(false, "while it is held")
	neighbour := c.open(c.machine, 0)
	wantError(t, neighbour.Lock(nfsclient.Lock{Offset: 14, Shared: true}), syscall.EAGAIN)
	check(t, neighbour.Lock(nfsclient.Lock{Offset: 15}))
	check(t, neighbour.Close())
	check(t, writeTo(c.file))
	if clients := c.Status().Clients; len(clients) != 1 || clients[0].Locks != 1 || clients[0].Written != 4 {
		t.Errorf("the status has %+v", clients)
	}
	check(t, c.file.Unlock())
	c.wantFree(true, "after the unlock")
	check(t, c.rival.Lock(gofs.Lock{}))
	wantError(t, c.file.Lock(nfsclient.Lock{Shared: true}), syscall.EAGAIN)
}

// A client sends flock(2) as a lock on the whole file.
func TestWholeFileConflictsWithFlock(t *testing.T) {
	c, flock := newContest(t), gofs.Lock{Flock: true}
	check(t, c.rival.Lock(flock))
	wantError(t, c.file.Lock(nfsclient.Lock{}), syscall.EAGAIN)
	c.wantFree(true, "after the refusal")
	waited := make(chan error)
	go func() { waited <- c.file.Lock(nfsclient.Lock{Wait: true}) }()
	c.eventually("the lock is blocked", func() bool { return c.waiters() == 1 })
	check(t, c.rival.Lock(gofs.Lock{})) // which the waiter must not keep from the holder of the flock
	check(t, c.rival.Unlock(gofs.Lock{}))
	check(t, c.rival.Unlock(flock))
	check(t, <-waited)
	c.Close()
	c.successor()
	check(t, writeTo(c.file))
	wantError(t, c.rival.TryLock(flock), syscall.EAGAIN)
	check(t, c.file.Unlock())
	check(t, c.rival.Lock(flock))
}

// An owner makes calls of NLM that nfsclient does not, about the file of a contest.
type owner struct {
	*client
	t      *testing.T
	handle []byte
}

func (c *contest) owner() *owner {
	h, err := c.machine.Lookup("f")
	check(c.t, err)
	return &owner{c.dialFrom(2), c.t, h}
}

func (o *owner) at(offset, length uint64) netLock {
	return netLock{Handle: o.handle, Offset: offset, Length: length}
}

func (o *owner) gets(want lockStatus, procedure uint32, args ...any) {
	o.t.Helper()
	o.send(o.record(lockProgram, procedure, "", args))
	var got lockStatus
	if _, results := o.receive(); results.Decode(&got) != nil || got != want {
		o.t.Fatalf("procedure %d has the status %d, want %d", procedure, got, want)
	}
}

// The arguments of a LOCK.
const (
	atOnce, blocking       = false, true
	forReading, forWriting = false, true
	anew, reclaim          = false, true
	firstBoot              = int32(1)
)

func TestFlockGoesWhenItsLockIsSplit(t *testing.T) {
	c := newContest(t)
	o := c.owner()
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(0, 0), anew, firstBoot)
	o.gets(granted, nlmLock, atOnce, forReading, o.at(0, 10), anew, firstBoot)
	o.gets(granted, nlmUnlock, o.at(0, 10))
	o.gets(granted, nlmUnlock, o.at(10, 0))
	check(t, c.rival.TryLock(gofs.Lock{Flock: true}))
	o.gets(denied, nlmTest, forWriting, o.at(0, 0))
}

func TestCancelledUpgradeKeepsTheSharedLock(t *testing.T) {
	c := newContest(t)
	o := c.owner()
	o.gets(granted, nlmLock, atOnce, forReading, o.at(0, 0), anew, firstBoot)
	check(t, c.rival.TryLock(gofs.Lock{Flock: true, Shared: true}))
	o.gets(blocked, nlmLock, blocking, forWriting, o.at(0, 0), anew, firstBoot)
	o.gets(granted, nlmCancel, blocking, forWriting, o.at(0, 0))
	c.eventually("the waiter is gone", func() bool { return c.waiters() == 0 })
	wantError(t, c.rival.TryLock(gofs.Lock{Flock: true}), syscall.EAGAIN)
	c.wantFree(false, "after the cancellation")
	check(t, c.rival.TryLock(gofs.Lock{Shared: true}))
	o.gets(blocked, nlmLock, blocking, forWriting, o.at(0, 10), anew, firstBoot)
	o.gets(granted, nlmCancel, blocking, forWriting, o.at(0, 10))
	c.eventually("the second waiter is gone", func() bool { return c.waiters() == 0 })
	wantError(t, c.rival.TryLock(gofs.Lock{Flock: true}), syscall.EAGAIN)
	check(t, writeTo(c.file))
}

func TestReclaimThatLosesItsFlockLeavesNothing(t *testing.T) {
	c := newContest(t)
	o := c.owner()
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(0, 10), anew, firstBoot)
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(10, 0), anew, firstBoot) // the client merges the two
	check(t, c.rival.TryLock(gofs.Lock{Flock: true}))
	c.Close()
	o.client = c.successor().dialFrom(2)
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(0, 0), reclaim, int32(0))
	wantError(t, writeTo(c.file), syscall.EIO)
	c.wantFree(true, "after the refusal")
}

func TestLockOnVersionLeavesTheFileAlone(t *testing.T) {
	c := newContest(t)
	raw := c.dialFrom(2)
	live, err := c.machine.Lookup("f")
	check(t, err)
	h, _ := parseHandle(live)
	h.Format, h.Snapshot, h.Under = versionFormat, 1, fop.RootGFID
	raw.send(raw.record(lockProgram, nlmLock, "", false, true, netLock{Handle: h.bytes()}, false, int32(1)))
	raw.receive()
	c.wantFree(true, "after a lock under .snaps")
}

// macOS sends messages, and expects each result as a call.
func TestLockByMessages(t *testing.T) {
	c := newContest(t)
	h, err := c.machine.Lookup("f")
	check(t, err)
	check(t, c.rival.Lock(gofs.Lock{}))
	raw := c.dialFrom(2)
	raw.send(raw.record(lockProgram, nlmLock+asMessage, "id", true, true, netLock{Handle: h}, false, int32(1)))
	var id string
	var s lockStatus
	if call := <-c.machine.Messages; call.Number != nlmLock+asResult || call.Decode(&id, &s) != nil || id != "id" ||
		s != blocked {
		t.Fatalf("procedure %d has the cookie %q and the status %d", call.Number, id, s)
	}
	check(t, c.rival.Unlock(gofs.Lock{}))
	if call := <-c.machine.Messages; call.Number != nlmGranted+asMessage || call.Decode(&id) != nil {
		t.Fatalf("got procedure %d", call.Number)
	}
	raw.send(raw.record(lockProgram, nlmGranted+asResult, id, granted))
	c.eventually("the waiter is gone", func() bool { return c.waiters() == 0 })
	c.wantFree(false, "after the grant")
}

// The grant has to come by the callback, since the waiter is gone only then.
func TestBlockedLockIsGranted(t *testing.T) {
	c := newContest(t)
	check(t, c.rival.Lock(gofs.Lock{}))
	var waiting sync.WaitGroup
	waiting.Go(func() { c.file.Lock(nfsclient.Lock{Wait: true}) })
	c.eventually("the lock is blocked", func() bool { return c.waiters() == 1 })
	time.Sleep(100 * time.Millisecond) // it should also work if the call has not got that far
	check(t, c.rival.Unlock(gofs.Lock{}))
	waiting.Wait()
	if n := c.Status().Calls["nlm"]; n != 1 {
		t.Errorf("the lock has taken %d calls", n)
	}
	c.wantFree(false, "after the grant")
}

// A blocked lock that nobody waits for any more does not stay, and leaves the owner's other lock alone.
func TestAbandonedWaiters(t *testing.T) {
	c := newContest(t)
	raw := c.dialFrom(2) // whose lockd knows of no waiter
	h, err := c.machine.Lookup("f")
	check(t, err)
	ask := func(want lockStatus, procedure uint32, args ...any) {
		t.Helper()
		raw.send(raw.record(lockProgram, procedure, "", args))
		var got lockStatus
		if _, results := raw.receive(); results.Decode(&got) != nil || got != want {
			t.Fatalf("procedure %d: got %d, want %d", procedure, got, want)
		}
	}
	whole, part := netLock{Handle: h}, netLock{Handle: h, Offset: 5, Length: 1}
	for _, cancel := range []bool{true, false} {
		check(t, c.rival.Lock(gofs.Lock{Length: 1}))
		ask(granted, nlmLock, false, false, part, false, int32(1))
		ask(denied, nlmTest, true, whole)
		ask(blocked, nlmLock, true, true, whole, false, int32(1))
		if cancel {
			ask(granted, nlmCancel, true, true, whole)
		}
		check(t, c.rival.Unlock(gofs.Lock{}))
		c.eventually("the waiter is gone", func() bool { return c.waiters() == 0 })
		c.wantFree(false, "with the owner's first lock")
		ask(granted, nlmCancel, true, true, whole)
		ask(denied, nlmCancel, true, false, part) // it has that one
		ask(granted, nlmUnlock, part)
		c.wantFree(true, "without that lock")
	}
}

// The first server ends its tenure properly. The second is cut off, and wakes up after the third has taken over.
func TestLockOutlastsItsServers(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Close()
	c.wantFree(false, "without a server")
	second := c.successor()
	c.eventually("the client has reclaimed", func() bool { return c.machine.Reclaims() == 1 })
	check(t, writeTo(c.file))

	restore := second.link.Cut()
	c.wantFree(false, "with a server that is cut off")
	third := c.successor()
	conns, _ := second.everyone()
	for _, conn := range conns { // as the tickle does
		conn.nc.Close()
	}
	c.eventually("the client has reclaimed again", func() bool { return c.machine.Reclaims() == 2 })
	restore()
	time.Sleep(1500 * time.Millisecond) // it should also work if the second has not tried to reconnect yet
	second.Export(nil)                  // which closes its files for good
	time.Sleep(1500 * time.Millisecond)
	c.wantFree(false, "after the old server has come back")
	check(t, writeTo(c.file))
	if clients := third.Status().Clients; len(clients) != 1 || clients[0].Locks != 1 {
		t.Errorf("the status has %+v", clients)
	}
	check(t, c.file.Unlock())
	c.wantFree(true, "after the unlock")
}

// The client has unlocked by the time that it is notified, so it reclaims nothing.
func TestUnlockAtTheNextServer(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Close()
	c.machine.Deaf.Store(true)
	next := c.successor()
	next.mounted()
	next.connected().graph.AwaitBricks(t.Context()) // one that missed the unlock would keep the lock for a while
	check(t, c.file.Unlock())
	c.wantFree(true, "after the unlock")
}

// A write that is paused at the old server must not follow the ones that its client has since made at the new.
func TestEarlierIncarnationIsFenced(t *testing.T) {
	s := newServer(t)
	c := s.mounted()
	f := c.create(c.top, "f", 0o644)
	restore := s.link.Cut()
	c.send(c.record(nfsProgram, write, writing(f, "old")))
	next := s.successor().mounted()
	next.write(f, "new")
	restore()
	if st, _ := c.receive(); st != errLater {
		t.Errorf("the old server has answered %v", st)
	}
	next.wantContent(f, "new")
}

// Promise 3: the lock ends on the bricks, and the next server is slow to reach the client.
func TestLostLockFailsIO(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Export(nil)
	c.eventually("the rival has had the lock", c.isFree)
	c.Close()
	c.machine.Deaf.Store(true)
	c.successor()
	h, err := c.machine.Lookup("f")
	check(t, err)
	raw := c.current.dialFrom(2)
	for range maxCalls + 10 { // which leave no place for the reclaim
		raw.send(raw.record(nfsProgram, write, writing(h, "text")))
	}
	c.machine.Deaf.Store(false)
	for range maxCalls + 10 {
		if st, _ := raw.receive(); st != statusOf(syscall.EIO) && st != errLater { // it has been held for too long
			t.Fatalf("a write has the status %v", st)
		}
	}
	wantError(t, writeTo(c.file), syscall.EIO)
	wantError(t, c.open(c.machine, 0).Lock(nfsclient.Lock{}), syscall.ENOLCK)
	wantError(t, c.machine.Mkdir("protected"), syscall.EIO)
	check(t, c.site.machine(3, 0).Mkdir("of another machine"))
	check(t, c.file.Unlock())
	check(t, c.machine.Mkdir("protected"))
	check(t, c.file.Lock(nfsclient.Lock{}))
	check(t, writeTo(c.file))
}

func TestClientRestarts(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.doubt(netip.MustParseAddr("127.0.0.2"))
	time.Sleep(2 * time.Second)
	c.wantFree(false, "after a forged notice")
	c.machine.Close()
	c.site.machine(2, 1)
	c.eventually("its lock is released", c.isFree)
}

// Perhaps only its statd has died, so the programs may still be there.
func TestClientWithoutStatdIsSaidToHaveRestarted(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	h, err := c.machine.Lookup("f")
	check(t, err)
	c.machine.Close()
	c.doubt(netip.MustParseAddr("127.0.0.2"))
	c.eventually("its lock is released", c.isFree)
	c.dialFrom(2).fails(syscall.EIO, write, writing(h, "text"))
	f := c.open(c.site.machine(2, 1), 0)
	c.eventually("it can write again", func() bool { return writeTo(f) == nil })
}

func TestNoLockWithoutStatd(t *testing.T) {
	c := newContest(t)
	c.machine.Deaf.Store(true)
	wantError(t, c.file.Lock(nfsclient.Lock{}), syscall.ENOLCK)
	c.wantFree(true, "after the refusal")
}

func TestExcludedClientLosesItsLocks(t *testing.T) {
	for name, exclude := range map[string]func(*contest){
		"rejected":  func(c *contest) { c.export("auth.reject", "127.0.0.2") },
		"withdrawn": func(c *contest) { c.Export(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newContest(t)
			check(t, c.file.Lock(nfsclient.Lock{}))
			exclude(c)
			c.eventually("its lock is released", c.isFree)
			c.export()
			wantError(t, writeTo(c.file), syscall.EIO)
			exclude(c)
			check(t, c.file.Unlock())
			c.export()
			check(t, writeTo(c.file))
		})
	}
}

func TestReclaimWhileExcludedLosesTheLock(t *testing.T) {
	c := newContest(t)
	o := c.owner()
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(0, 0), anew, firstBoot)
	c.Close()
	next := c.successor()
	next.export("auth.reject", "127.0.0.2")
	o.client = next.dialFrom(2)
	o.gets(granted, nlmLock, atOnce, forWriting, o.at(0, 0), reclaim, int32(0))
	next.export()
	wantError(t, writeTo(c.file), syscall.EIO)
}

func TestExcludedClientCanUnlock(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.export("auth.reject", "127.0.0.2")
	check(t, c.file.Unlock())
	c.export()
	c.wantFree(true, "after the unlock")
}

// A floating address is served only during its lease, and is never taken for one of the node's own.
func TestLapsedTenure(t *testing.T) {
	s := newServer(t)
	ip := netip.MustParseAddr("127.0.0.1")
	q := &mgmt.ServeAsk{Tenures: []mgmt.Tenure{s.tenure, {ID: "other", IP: ip, Incarnation: 1}},
		Floating: []netip.Addr{ip}, For: time.Hour}
	s.Assign(q)
	c := s.mounted()
	q.For = time.Millisecond
	if got := s.Assign(q).Connections["other"]; len(got) != 1 || got[0] != addrOf(c.nc.LocalAddr()) {
		t.Errorf("the connections are %v", got)
	}
	for _, nc := range []func() net.Conn{func() net.Conn { return c.nc }, func() net.Conn { return s.dial().nc }} {
		conn := nc()
		conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("a connection has stayed: %v", err)
		}
	}
}

// Linux does not reclaim a lock again that has been refused, and the next server would know nothing of it.
func TestLostLockOutlastsAnotherRestart(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Export(nil)
	c.eventually("the rival has had the lock", c.isFree)
	c.Close()
	for restarts := 1; restarts <= 2; restarts++ {
		next := c.successor()
		c.eventually("the client has reclaimed", func() bool { return c.machine.Reclaims() == restarts })
		wantError(t, writeTo(c.file), syscall.EIO)
		next.Close()
	}
}

func TestClearedLockFailsIO(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	h, err := c.machine.Lookup("f")
	check(t, err)
	file, _ := parseHandle(h)
	c.volume.ClearLocks(file.GFID)
	c.eventually("its writes fail", func() bool { return errors.Is(writeTo(c.file), syscall.EIO) })
	wantError(t, c.machine.Mkdir("protected"), syscall.EIO)
	c.file.Unlock() // which may report the loss
	check(t, c.machine.Mkdir("protected"))
}

func TestMachineThatCannotBeToldFails(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Close()
	c.machine.Deaf.Store(true)
	c.longestHold = time.Millisecond
	c.successor()
	wantError(t, writeTo(c.file), syscall.EIO)
	c.machine.Deaf.Store(false)
	c.eventually("it can write again", func() bool { return writeTo(c.file) == nil })
	c.wantFree(false, "after the reclaim")
}

func TestRejectedMachineIsForgotten(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.Close()
	c.machine.Deaf.Store(true)
	c.longestHold = time.Millisecond
	next := c.successor()
	wantError(t, writeTo(c.file), syscall.EIO)
	next.export("auth.allow", "127.0.0.9")
	if next.exports.Load().reject(netip.MustParseAddr("127.0.0.2")) {
		t.Error("a machine counts as rejected because it is not admitted")
	}
	next.export("auth.reject", "127.0.0.2")
	c.eventually("it is off the list", func() bool {
		c.listMu.Lock()
		defer c.listMu.Unlock()
		return len(c.site.tenure.Hosts) == 0
	})
	next.export()
	c.eventually("its address can write without a statd", func() bool { return writeTo(c.file) == nil })
}

func TestOneMachineUsesWALIndex(t *testing.T) {
	c := newContest(t)
	byte128 := nfsclient.Lock{Offset: 128, Length: 1, Shared: true}
	open := func(on *nfsclient.Client, name string) *nfsclient.File {
		f, err := on.Open(name, 0)
		check(t, err)
		return f
	}
	_, err := c.machine.Open("f-shm", os.O_CREATE)
	check(t, err)
	first, second := open(c.machine, "f-shm"), open(c.machine, "f-shm")
	check(t, first.Lock(byte128))
	check(t, second.Lock(byte128))
	check(t, c.file.Lock(byte128))
	other := c.site.machine(3, 0)
	database, index := open(other, "f"), open(other, "f-shm")
	check(t, database.Lock(byte128)) // it is no index
	wantError(t, index.Lock(byte128), syscall.EAGAIN)
	check(t, first.Unlock())
	check(t, second.Unlock())
	mounts := c.openAsRival("f-shm")
	isFree := func() bool { return mounts.TryLock(gofs.Lock{}) == nil && mounts.Unlock(gofs.Lock{}) == nil }
	if isFree() {
		t.Fatal("the index is free before its last user has closed the log, and with that sent its commits")
	}
	check(t, c.file.Unlock())
	c.eventually("the index is free", isFree)
	wantError(t, index.Lock(byte128), syscall.EAGAIN) // its cache is outdated
	check(t, database.Unlock())
	check(t, database.Lock(byte128))
	check(t, index.Lock(byte128))
}

// The client has cached the database and its log by the time that SQLite asks for the index.
func TestCommitWhileWALDatabaseIsOpened(t *testing.T) {
	c := newContest(t)
	shared := nfsclient.Lock{Offset: 0x40000002, Length: 510, Shared: true}
	byte128 := nfsclient.Lock{Offset: 128, Length: 1, Shared: true}
	index, err := c.machine.Open("f-shm", os.O_CREATE)
	check(t, err)
	check(t, c.file.Lock(shared))
	log := c.openAsRival("f-wal") // an empty one is as good as none
	for _, changed := range []*gofs.File{nil, log, c.rival} {
		if changed != nil {
			_, err = changed.Write([]byte("commit"))
			check(t, cmp.Or(err, changed.Sync()))
			wantError(t, index.Lock(byte128), syscall.EAGAIN)
			check(t, c.file.Unlock())
			check(t, c.file.Lock(shared))
		}
		check(t, index.Lock(byte128))
		check(t, c.file.Unlock())
		check(t, index.Unlock())
		check(t, c.file.Lock(shared))
	}

	// A program is not refused for what another on its machine has committed.
	neighbour := c.open(c.machine, 0)
	check(t, neighbour.Lock(shared))
	check(t, index.Lock(byte128))
	check(t, writeTo(c.file))
	check(t, index.Unlock())
	check(t, c.file.Unlock())
	check(t, index.Lock(byte128))
}

// Behind NAT, the statd that answers is another machine's, which would not pass a notice on.
func TestTwoMachinesAtOneAddress(t *testing.T) {
	c := newContest(t)
	hidden, itsBoot := c.owner(), firstBoot+2
	hidden.gets(noLocks, nlmLock, atOnce, forWriting, hidden.at(0, 0), anew, itsBoot)
	check(t, c.file.Lock(nfsclient.Lock{}))
	hidden.gets(noLocks, nlmLock, atOnce, forWriting, hidden.at(0, 0), anew, itsBoot)
	c.wantFree(false, "after the other machine has asked")
	check(t, writeTo(c.file))
}

func TestLockComesBeforeNoticeOfRestart(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{}))
	c.machine.Close()
	check(t, c.open(c.site.machine(2, 1), 0).Lock(nfsclient.Lock{Offset: 1}))
	check(t, c.rival.TryLock(gofs.Lock{Length: 1}))
}

// A reclaim carries no state, so the first that this tenure hears from the machine is that of its next boot.
func TestLockAfterRestartOfBothIsKept(t *testing.T) {
	c := newContest(t)
	check(t, c.file.Lock(nfsclient.Lock{Length: 1}))
	c.Close()
	next := c.successor()
	c.eventually("the client has reclaimed", func() bool { return c.machine.Reclaims() == 1 })
	c.machine.Close()
	check(t, c.open(next.site.machine(2, 1), 0).Lock(nfsclient.Lock{Offset: 1}))
	c.eventually("the old lock is gone", func() bool { return c.rival.TryLock(gofs.Lock{Length: 1}) == nil })
	wantError(t, c.rival.TryLock(gofs.Lock{Offset: 1}), syscall.EAGAIN)
}
